//! Reports a process that a signal is about to kill, with a backtrace and a core file.

use std::path::Path;
use std::sync::atomic::Ordering;

use host::NoteKind;

use super::{backtrace, core_file};
use crate::abi::{SigInfo, Signal};
use crate::context::Context;

/// A program may crash at every start, and the first few crashes are enough.
const REPORTS_PER_RUN_MAX: u32 = 3;

/// `ctx.thread` has received the signal in `info`.
pub fn report(ctx: &Context, info: &SigInfo) {
    let debugger = &ctx.machine.debugger;
    let process = ctx.process();
    let mut text =
        format!("{} (pid {}) was killed by {}", process.image().path, process.pid, info.signal());
    if info.is_fault() {
        text += &format!(" at address {:#x}", info.fault_address());
    }
    // Many servers stop on a failed write by aborting, as `no_process_crash` allows.
    let has_given_up = info.signal() == Signal::SIGABRT
        && host::simulated::may_give_up_on_full_disk(&ctx.machine.host);
    match &debugger.options {
        _ if has_given_up => {}
        None => ctx.machine.host.note(NoteKind::Crash, &text),
        Some(options) => {
            let number = options.crash_count.fetch_add(1, Ordering::Relaxed) + 1;
            if number <= REPORTS_PER_RUN_MAX {
                let frames = backtrace::frames(&ctx.thread);
                text.extend((0..).zip(&frames).map(|(index, frame)| format!("\n#{index} {frame}")));
                process.crash_frames.replace(frames);
                let name = format!("core.{}.{number}", ctx.machine.host.name());
                let path = options.core_directory.as_ref().map(|directory| directory.join(name));
                text.extend(path.map(|path| write_core_file(ctx, info, &path)));
                ctx.machine.host.note(NoteKind::Crash, &text);
            }
        }
    }
    debugger.on_fatal_signal(ctx, info.signal());
}

/// Returns the line of the note that says how to open the file.
fn write_core_file(ctx: &Context, info: &SigInfo, path: &Path) -> String {
    let executable = ctx.process().image().real_executable.clone();
    let quote = |path: &Path| util::shell::shell_quote(&path.to_string_lossy());
    match core_file::write(path, &ctx.thread, info) {
        Ok(()) => format!("\ncore file: gdb {} {}", quote(&executable), quote(path)),
        Err(error) => format!("\ncannot write the core file {}: {error}", path.display()),
    }
}
