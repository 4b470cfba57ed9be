//! The Linux x86-64 ABI as types: error numbers, flags, structs and pointers into a program's
//! memory. Nothing here has state.

mod errno;
mod flags;
mod pointer;
mod siginfo;
mod signal;
pub mod structs;
pub mod time;

pub use errno::{Errno, SysResult};
pub use filesystem::{PAGE_BYTES, USER_ID};
pub use flags::*;
pub use pointer::Ptr;
pub(crate) use pointer::field;
pub use siginfo::{SigInfo, WaitStatus};
pub use signal::{DefaultAction, SigSet, Signal};

/// A simulated process or thread id. It is the same in every run of a seed.
pub type Pid = u32;

/// A file descriptor, or `AT_FDCWD` where a syscall takes a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fd(pub i32);

impl Fd {
    pub const AT_FDCWD: Fd = Fd(libc::AT_FDCWD);
}

/// The type and permission bits of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mode(pub u32);

impl Mode {
    pub fn permissions(self) -> u32 {
        self.0 & 0o7777
    }
}
