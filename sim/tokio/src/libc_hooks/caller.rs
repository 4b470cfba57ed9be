//! Whose code has called libc.

use std::cell::Cell;
use std::sync::Arc;

use crate::machine::Machine;

thread_local! {
    static IS_THREAD_OF_RUN: Cell<bool> = const { Cell::new(false) };
}

pub(super) fn mark_thread_of_run() {
    IS_THREAD_OF_RUN.set(true);
}

pub(super) fn is_thread_of_run() -> bool {
    IS_THREAD_OF_RUN.get()
}

pub(super) fn is_simulated() -> bool {
    is_thread_of_run() && seed::panics::is_node_code_running()
}

/// The process whose code is running. Unlike [`Machine::current`], this never panics.
pub(crate) fn caller() -> Option<Arc<Machine>> {
    Machine::entered().or_else(|| {
        // madsim drops killed tasks outside any node, and only its `gethostname` can tell.
        let mut name = [0u8; 64];
        // SAFETY: the buffer has that length.
        unsafe { libc::gethostname(name.as_mut_ptr().cast(), name.len()) };
        name.starts_with(b"wavetank\0").then(Machine::of_madsim_task)?
    })
}
