//! What becomes of the stdout and stderr of simulated code.

use std::cell::{Cell, RefCell};
use std::ffi::c_int;
use std::io::Write;

use util::certificates::rejects_certificate;

use super::caller::caller;
use crate::machine::Machine;

const TAIL_BYTES: usize = 1_024;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Unchanged,
    Discarded,
    Recorded,
}

thread_local! {
    static MODE: Cell<Mode> = const { Cell::new(Mode::Unchanged) };
    /// The end of stderr, after zeroes. It is needed when allocation has failed.
    static STDERR_TAIL: RefCell<[u8; TAIL_BYTES]> = const { RefCell::new([0; TAIL_BYTES]) };
}

pub(super) fn configure(machine: &Machine) {
    if machine.environment.captures_output {
        MODE.set(if machine.output.is_recorded() { Mode::Recorded } else { Mode::Discarded });
    }
}

/// Returns whether the data was taken.
pub(super) fn on_write(fd: c_int, data: &[u8]) -> bool {
    if MODE.get() == Mode::Unchanged || !matches!(fd, libc::STDOUT_FILENO | libc::STDERR_FILENO) {
        return false;
    }
    if fd == libc::STDERR_FILENO {
        let data = &data[data.len().saturating_sub(TAIL_BYTES)..];
        STDERR_TAIL.with_borrow_mut(|tail| {
            tail.copy_within(data.len().., 0);
            tail[TAIL_BYTES - data.len()..].copy_from_slice(data);
        });
    }
    if str::from_utf8(data).is_ok_and(rejects_certificate) {
        Machine::entered().inspect(|machine| machine.suspect_certificate());
    }
    if MODE.get() == Mode::Discarded {
        return true;
    }
    if let Some(machine) = Machine::entered() {
        machine.output.push(data);
        return true;
    }
    // No turn ends after a madsim task. The nodes that a test has created even have no process.
    let Some(machine) = caller().or_else(Machine::any) else { return false };
    machine.output.push(data);
    machine.output.report_lines(&machine.host);
    true
}

/// Prints what was withheld of the reason for an abort, such as a stack overflow.
pub(super) fn on_abort() -> Option<()> {
    if MODE.replace(Mode::Unchanged) != Mode::Unchanged {
        let mut stderr = std::io::stderr();
        let thread = std::thread::current();
        _ = writeln!(stderr, "\nsimulated code aborts in {}:", thread.name().unwrap_or_default());
        STDERR_TAIL.with_borrow(|tail| {
            _ = stderr.write_all(tail.rsplit(|byte| *byte == 0).next().unwrap_or_default());
        });
    }
    None
}
