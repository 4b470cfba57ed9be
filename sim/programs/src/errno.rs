//! Syscall error numbers (errno). Maps each error of the simulated host to the errno that Linux
//! returns for the same cause. There are no error names here, because programs print those
//! themselves.

use std::io::{Error, ErrorKind};

/// A reason, as `errno` has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Errno(pub i32);

/// What a call comes to.
pub type Outcome<T = i64> = Result<T, Errno>;

/// The call would have to wait, and was asked not to.
pub const AGAIN: Errno = Errno(libc::EAGAIN);
/// An argument makes no sense.
pub const INVALID: Errno = Errno(libc::EINVAL);
/// An address is not the program's.
pub const FAULT: Errno = Errno(libc::EFAULT);
/// There is no such file.
pub const MISSING: Errno = Errno(libc::ENOENT);
/// There is no such call.
pub const UNKNOWN: Errno = Errno(libc::ENOSYS);

impl From<Error> for Errno {
    fn from(error: Error) -> Errno {
        if let Some(number) = error.raw_os_error() {
            return Errno(number);
        }
        Errno(match error.kind() {
            ErrorKind::NotFound => libc::ENOENT,
            ErrorKind::PermissionDenied => libc::EACCES,
            ErrorKind::AlreadyExists => libc::EEXIST,
            ErrorKind::ConnectionRefused => libc::ECONNREFUSED,
            ErrorKind::ConnectionReset => libc::ECONNRESET,
            ErrorKind::ConnectionAborted => libc::ECONNABORTED,
            ErrorKind::NotConnected => libc::ENOTCONN,
            ErrorKind::AddrInUse => libc::EADDRINUSE,
            ErrorKind::AddrNotAvailable => libc::EADDRNOTAVAIL,
            ErrorKind::BrokenPipe => libc::EPIPE,
            ErrorKind::TimedOut => libc::ETIMEDOUT,
            ErrorKind::InvalidInput => libc::EINVAL,
            ErrorKind::StorageFull => libc::ENOSPC,
            ErrorKind::ResourceBusy => libc::EBUSY,
            ErrorKind::ReadOnlyFilesystem => libc::EROFS,
            ErrorKind::HostUnreachable => libc::EHOSTUNREACH,
            ErrorKind::OutOfMemory => libc::ENOMEM,
            _ => libc::EIO,
        })
    }
}
