//! Error numbers, and the number that Linux returns for each error of the simulated host.

use std::fmt;
use std::io::{Error, ErrorKind};

/// An error number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Errno(pub i32);

/// The result of a syscall, or of a step in one.
pub type SysResult<T = ()> = Result<T, Errno>;

macro_rules! errno_constants {
    ($($name:ident)*) => {
        impl Errno {
            $(pub const $name: Errno = Errno(libc::$name);)*
        }
    };
}

errno_constants! {
    E2BIG EACCES EADDRINUSE EADDRNOTAVAIL EAFNOSUPPORT EAGAIN EALREADY EBADF EBUSY ECANCELED ECHILD
    ECONNABORTED ECONNREFUSED ECONNRESET EDEADLK EDESTADDRREQ EDOM EEXIST EFAULT EFBIG EHOSTUNREACH
    EINPROGRESS EINTR EINVAL EIO EISCONN EISDIR ELOOP EMFILE EMSGSIZE ENAMETOOLONG
    ENETUNREACH ENODEV ENOBUFS ENOENT ENOEXEC ENOMEM ENOPROTOOPT ENOSPC ENOSYS ENOTCONN ENOTDIR
    ENOTEMPTY ENOTSOCK ENOTTY ENXIO EOPNOTSUPP EOVERFLOW EPERM EPIPE EPROTONOSUPPORT EPROTOTYPE
    ERANGE EROFS ESOCKTNOSUPPORT ESPIPE ESRCH ETIMEDOUT ETXTBSY EXDEV
}

impl Errno {
    /// A signal interrupted the syscall, which restarts if the handler has `SA_RESTART` and fails
    /// with `EINTR` otherwise. Programs never see this number. Source: include/linux/errno.h.
    pub const ERESTARTSYS: Errno = Errno(512);
    /// The real kernel did not start an injected syscall because a signal was pending.
    pub const ERESTARTNOINTR: Errno = Errno(513);

    /// Converts a syscall's raw return value.
    pub fn result(value: i64) -> SysResult<i64> {
        if (-4095..0).contains(&value) { Err(Errno(-value as i32)) } else { Ok(value) }
    }

    /// Turns `ERESTARTSYS` into `EINTR`, for a syscall that never restarts. Source: signal(7).
    pub fn without_restart(self) -> Errno {
        if self == Errno::ERESTARTSYS { Errno::EINTR } else { self }
    }

    /// The text of `strerror`.
    pub fn description(self) -> String {
        let text = Error::from_raw_os_error(self.0).to_string();
        text.split(" (os error").next().unwrap_or_default().to_string()
    }
}

impl fmt::Display for Errno {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match syscalls::Errno::new(self.0).name() {
            Some(name) => f.write_str(name),
            None => write!(f, "errno {}", self.0),
        }
    }
}

impl From<Errno> for Error {
    fn from(errno: Errno) -> Error {
        Error::from_raw_os_error(errno.0)
    }
}

impl From<rustix::io::Errno> for Errno {
    fn from(errno: rustix::io::Errno) -> Errno {
        Errno(errno.raw_os_error())
    }
}

impl From<Error> for Errno {
    fn from(error: Error) -> Errno {
        if let Some(number) = error.raw_os_error() {
            return Errno(number);
        }
        match error.kind() {
            ErrorKind::NotFound => Errno::ENOENT,
            ErrorKind::PermissionDenied => Errno::EACCES,
            ErrorKind::AlreadyExists => Errno::EEXIST,
            ErrorKind::ConnectionRefused => Errno::ECONNREFUSED,
            ErrorKind::ConnectionReset => Errno::ECONNRESET,
            ErrorKind::ConnectionAborted => Errno::ECONNABORTED,
            ErrorKind::NotConnected => Errno::ENOTCONN,
            ErrorKind::AddrInUse => Errno::EADDRINUSE,
            ErrorKind::AddrNotAvailable => Errno::EADDRNOTAVAIL,
            ErrorKind::BrokenPipe => Errno::EPIPE,
            ErrorKind::TimedOut => Errno::ETIMEDOUT,
            ErrorKind::InvalidInput => Errno::EINVAL,
            ErrorKind::StorageFull => Errno::ENOSPC,
            ErrorKind::ResourceBusy => Errno::EBUSY,
            ErrorKind::ReadOnlyFilesystem => Errno::EROFS,
            ErrorKind::HostUnreachable => Errno::EHOSTUNREACH,
            ErrorKind::OutOfMemory => Errno::ENOMEM,
            _ => Errno::EIO,
        }
    }
}
