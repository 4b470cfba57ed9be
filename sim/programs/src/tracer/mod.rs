//! Control of the real processes: ptrace, the seccomp filter, their memory, and the instructions
//! that would reveal the real machine. This module knows nothing about the simulated kernel.

pub mod affinity;
pub mod call_sites;
pub mod child;
pub mod confined;
pub mod elf;
pub mod emulator;
pub mod fast_path_code;
pub mod instructions;
mod jump;
pub mod maps;
mod memory;
mod page_ioctls;
mod placement;
pub mod preflight;
pub mod rdtsc_sites;
pub mod real_files;
pub mod real_limits;
pub mod real_memory;
mod scan;
pub mod seccomp;
mod shared_pages;
pub mod spin;
pub mod sys;
mod tracee;
pub mod vdso;
mod vdso_code;
pub mod write_tracker;

pub use memory::{Buffers, Memory};
pub use placement::Placement;
pub use scan::{CodeScan, scan_file};
pub use shared_pages::SharedPages;
pub use sys::{HostPid, Registers, Stop};
pub use tracee::{Resume, SyscallArgs, Tracee, WATCHDOG_SIGNAL, reap};
