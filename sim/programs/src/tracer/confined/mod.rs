//! Determinism under a container's seccomp profile, with only the syscalls that it allows.
//!
//! Docker's default profile (`seccomp/default.json` in moby/profiles) allows `ptrace`, `seccomp`,
//! `process_vm_readv`, `process_vm_writev`, `prctl`, `close_range`, `memfd_create`, timers, and
//! `clone` without namespaces. It denies three things that matter here:
//!
//! - `personality(ADDR_NO_RANDOMIZE)`. `relocation` moves a new program to where Linux would have
//!   loaded it without randomisation, and `placement` chooses the address of each later mapping.
//! - Some syscalls of programs, such as `clone3` and `io_uring_setup`. A denial takes precedence
//!   over our filter, so the tracer watches every syscall's exit, and lets the simulated kernel
//!   answer these too. The real kernel never executes them.
//! - `userfaultfd` and `pidfd_getfd`. The users of `write_tracker` have their own fallback.
//!
//! A seed that fails in a container therefore replays outside it.

mod relocation;

use std::sync::LazyLock;

pub use relocation::relocate;

/// Whether the real kernel refuses to turn off address randomisation.
pub fn is_confined() -> bool {
    static IS_CONFINED: LazyLock<bool> = LazyLock::new(|| !super::sys::can_disable_randomisation());
    *IS_CONFINED
}
