//! Reports a process that a signal is about to kill, with a backtrace and a core file.

use std::sync::atomic::Ordering;

use host::NoteKind;

use super::{backtrace, core_file};
use crate::abi::SigInfo;
use crate::context::Context;

/// A program may crash at every start, and the first few crashes are enough.
const REPORTS_PER_RUN_MAX: u32 = 3;

/// `ctx.thread` has received the signal in `info`.
pub fn report(ctx: &Context, info: &SigInfo) {
    let debugger = &ctx.machine.debugger;
    let Some(options) = &debugger.options else { return };
    if options.crash_count.fetch_add(1, Ordering::Relaxed) < REPORTS_PER_RUN_MAX {
        let process = ctx.process();
        let address = if info.is_fault() {
            format!(" at address {:#x}", info.fault_address())
        } else {
            String::new()
        };
        let mut text = format!(
            "{} (pid {}) was killed by {}{address}",
            process.image().path,
            process.pid,
            info.signal()
        );
        for frame in backtrace::of_thread(&ctx.thread) {
            text += &format!("\n{frame}");
        }
        if let Some(directory) = &options.core_directory {
            let count = options.crash_count.load(Ordering::Relaxed);
            let path = directory.join(format!("core.{}.{count}", ctx.machine.host.name()));
            let executable = ctx.machine.vfs.real.project.to_real(&process.image().executable);
            text += &match core_file::write(&path, &ctx.thread, info) {
                Ok(()) => {
                    let quote =
                        |path: &std::path::Path| host::text::shell_quote(&path.to_string_lossy());
                    format!("\ncore file: gdb {} {}", quote(&executable), quote(&path))
                }
                Err(error) => format!("\ncannot write the core file {}: {error}", path.display()),
            };
        }
        ctx.machine.host.note(NoteKind::Crash, &text);
    }
    debugger.on_fatal_signal(ctx, info.signal());
}
