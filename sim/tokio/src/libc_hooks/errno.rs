//! The ways in which a hook fails.

use std::ffi::c_int;

use crate::machine::refusal;

pub(super) fn fail_with(errno: c_int) -> c_int {
    // SAFETY: each thread has its own `errno`.
    unsafe { libc::__errno_location().write(errno) };
    -1
}

/// Fails the call with `EPERM`, and the run with an error.
pub(super) fn refuse(action: &str, remedy: Option<&str>) -> Option<c_int> {
    refusal::report(&format!("{action} escapes the simulation"), remedy);
    Some(fail_with(libc::EPERM))
}
