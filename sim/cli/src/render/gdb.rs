//! The messages of `run --gdb`: where the run stopped and how to attach, or why it never stopped.

use std::net::SocketAddr;

use programs::{GdbOptions, GdbStop, GdbTarget};
use report::terminal::print_stderr;
use report::text::format_instant;
use util::shell::shell_quote;

/// Says that `target` on `host` is stopped, and prints the command that connects gdb to `address`.
pub(crate) fn announce_stop(host: &str, address: SocketAddr, target: &GdbTarget) {
    let name = target.executable.file_name().unwrap_or_default().display();
    let time = target.at_ns.map_or(String::new(), |ns| format!(" at {} s", format_instant(ns)));
    let mut text = format!("{host}: {name} (pid {}) {}{time}\n", target.pid, target.reason);
    if !target.other_processes.is_empty() {
        let others = target.other_processes.iter().map(|(pid, name)| format!("{name} (pid {pid})"));
        let others = others.collect::<Vec<_>>().join(", ");
        text += &format!("other processes, for --gdb {host}:PROCESS: {others}\n");
    }
    text += "waiting for gdb; run this in another terminal:\n";
    print_stderr(&format!("{text}  {}\n", gdb_command(address, target)));
}

fn gdb_command(address: SocketAddr, target: &GdbTarget) -> String {
    // Without a sysroot, gdb would try to download the libraries from the target.
    let mut commands = vec!["set sysroot /".to_string()];
    if !target.library_directories.is_empty() {
        let directories = target.library_directories.iter().map(|path| path.to_string_lossy());
        commands
            .push(format!("set solib-search-path {}", directories.collect::<Vec<_>>().join(":")));
    }
    commands.push(format!("target remote {address}"));
    let options: String =
        commands.iter().map(|command| format!(" -ex {}", shell_quote(command))).collect();
    format!("gdb{options} {}", shell_quote(&target.executable.to_string_lossy()))
}

/// Warns if the run has ended without stopping for gdb.
pub(crate) fn warn_if_never_stopped(options: &GdbOptions) {
    if options.has_stopped() {
        return;
    }
    let host = &options.host;
    let process =
        options.process.as_ref().map_or("process".into(), |name| format!("process `{name}`"));
    warn_never_stopped(&match options.stop {
        GdbStop::At(ns) => format!("{host} had no {process} at or after {} s", format_instant(ns)),
        GdbStop::AtCrash => format!("no {process} crashed on {host}"),
        _ => format!(
            "no {process} crashed on {host}, and none was running at the end; choose a time with --at"
        ),
    });
}

/// Warns that the run does not stop for gdb, for the reason `why`.
pub(crate) fn warn_never_stopped(why: &str) {
    print_stderr(&format!("warning: --gdb never stopped: {why}\n"));
}
