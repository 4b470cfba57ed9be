//! The types of syscall parameters, and how each is printed in a trace.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

use super::strace::{self, Describe};
use crate::abi::structs::{FromUser, iovec, pollfd};
use crate::abi::{AtFlags, Errno, Fd, Mode, Ptr, Symbolic, SysResult};
use crate::context::Context;
use crate::net;
use crate::tracer::Memory;
use crate::vfs::path::{self, LastLink, Place};

/// The longest argument or environment variable. `MAX_ARG_STRLEN`.
const ARGUMENT_BYTES_MAX: usize = 128 << 10;

/// The syscall whose arguments are being printed.
pub struct Surroundings {
    pub memory: Memory,
    pub previous: u64,
    /// The next argument, which is the length of a buffer or an array.
    pub next: u64,
    /// The syscall's result, once it has succeeded.
    pub result: Option<i64>,
}

/// A parameter of a handler.
pub trait Argument: Copy + 'static {
    /// Whether the syscall fills it, so that it is printed afterwards.
    const IS_OUTPUT: bool = false;

    fn from_register(value: u64) -> Self;

    /// Returns `None` to print the register as an address.
    fn describe(self, call: &Surroundings) -> Option<String>;
}

/// [`Argument`] without its type.
pub struct Formatter {
    pub is_output: bool,
    pub describe: fn(u64, &Surroundings) -> Option<String>,
}

impl Formatter {
    pub fn of<A: Argument>() -> Formatter {
        Formatter {
            is_output: A::IS_OUTPUT,
            describe: |value, call| A::from_register(value).describe(call),
        }
    }
}

impl<T: Symbolic> Argument for T {
    fn from_register(value: u64) -> T {
        T::from_bits32(value as u32)
    }

    fn describe(self, _: &Surroundings) -> Option<String> {
        Some(self.to_string())
    }
}

/// Implements [`Argument`] from the two conversions, written as closures.
macro_rules! arguments {
    ($($type:ty $(, $output:ident)?: |$value:ident| $convert:expr, |$this:ident, $call:pat_param| $describe:expr;)*) => {$(
        impl Argument for $type {
            $(const $output: bool = true;)?

            fn from_register($value: u64) -> Self {
                $convert
            }

            fn describe(self, $call: &Surroundings) -> Option<String> {
                let $this = self;
                $describe
            }
        }
    )*};
}

/// An address that is not dereferenced, or whose meaning depends on another argument.
#[derive(Clone, Copy)]
pub struct Address(pub u64);

/// A NUL-terminated path.
#[derive(Clone, Copy)]
pub struct PathPtr(pub u64);

/// A null-terminated array of strings.
#[derive(Clone, Copy)]
pub struct StringArray(Ptr<u64>);

/// Bytes that the syscall reads. The next argument is their length.
#[derive(Clone, Copy)]
pub struct InBuffer(pub u64);

/// Bytes that the syscall writes. It returns their length.
#[derive(Clone, Copy)]
pub struct OutBuffer(pub u64);

/// Buffers that the syscall reads. The next argument is their number.
#[derive(Clone, Copy)]
pub struct InVector(pub Ptr<iovec>);

/// Buffers that the syscall writes.
#[derive(Clone, Copy)]
pub struct OutVector(pub Ptr<iovec>);

/// A `sockaddr` that the syscall reads. The next argument is its length.
#[derive(Clone, Copy)]
pub struct InSockaddr(pub u64);

/// A `sockaddr` that the syscall writes. The next argument points to its length.
#[derive(Clone, Copy)]
pub struct OutSockaddr(pub u64);

/// An array of `pollfd`. The next argument is its length.
#[derive(Clone, Copy)]
pub struct PollFds(pub Ptr<pollfd>);

/// An array of pointers to `iocb`. The previous argument is its length.
#[derive(Clone, Copy)]
pub struct IocbArray(pub Ptr<u64>);

/// A value that the syscall writes.
pub struct Out<T>(pub Ptr<T>);

/// An array that the syscall writes. It returns the number of elements.
pub struct OutArray<T>(pub Ptr<T>);

arguments! {
    i32: |value| value as i32, |this, _| Some(this.to_string());
    u32: |value| value as u32, |this, _| Some(this.to_string());
    i64: |value| value as i64, |this, _| Some(this.to_string());
    u64: |value| value, |this, _| Some(this.to_string());
    usize: |value| value as usize, |this, _| Some(this.to_string());
    Mode: |value| Mode(value as u32), |this, _| Some(format!("0{:02o}", this.0));
    Fd: |value| Fd(value as i32),
        |this, _| Some(if this == Fd::AT_FDCWD { "AT_FDCWD".into() } else { this.0.to_string() });
    Address: |value| Address(value), |_this, _| None;
    PathPtr: |value| PathPtr(value), |this, call| strace::path(call.memory, this.0);
    StringArray: |value| StringArray(Ptr::new(value)),
        |this, call| Some(strace::strings(&this.read(call.memory).ok()?));
    InBuffer: |value| InBuffer(value),
        |this, call| strace::buffer(call.memory, this.0, call.next as usize);
    OutBuffer, IS_OUTPUT: |value| OutBuffer(value),
        |this, call| strace::buffer(call.memory, this.0, call.result?.min(call.next as i64) as usize);
    InVector: |value| InVector(Ptr::new(value)),
        |this, call| strace::iovecs(call.memory, this.0, call.next as usize, usize::MAX);
    OutVector, IS_OUTPUT: |value| OutVector(Ptr::new(value)),
        |this, call| strace::iovecs(call.memory, this.0, call.next as usize, call.result? as usize);
    InSockaddr: |value| InSockaddr(value),
        |this, call| strace::sockaddr(call.memory, this.0, call.next as u32);
    OutSockaddr, IS_OUTPUT: |value| OutSockaddr(value), |this, call| {
        let len = call.result.and(call.memory.read(Ptr::new(call.next)).ok())?;
        strace::sockaddr(call.memory, this.0, len)
    };
    IocbArray: |value| IocbArray(Ptr::new(value)),
        |this, call| strace::iocbs(call.memory, this.0, call.previous as usize);
    PollFds, IS_OUTPUT: |value| PollFds(Ptr::new(value)),
        |this, call| strace::array(call.memory, this.0, call.next as usize);
}

impl<T: FromUser + Describe> Argument for Ptr<T> {
    fn from_register(value: u64) -> Ptr<T> {
        Ptr::new(value)
    }

    fn describe(self, call: &Surroundings) -> Option<String> {
        call.memory.read(self).ok()?.describe(call.memory)
    }
}

macro_rules! output_pointers {
    ($($type:ident: |$pointer:ident, $call:ident, $result:pat_param| $describe:expr;)*) => {$(
        impl<T> Clone for $type<T> {
            fn clone(&self) -> Self {
                *self
            }
        }

        impl<T> Copy for $type<T> {}

        impl<T: FromUser + Describe> Argument for $type<T> {
            const IS_OUTPUT: bool = true;

            fn from_register(value: u64) -> Self {
                $type(Ptr::new(value))
            }

            fn describe(self, $call: &Surroundings) -> Option<String> {
                let $pointer = self.0;
                let $result = $call.result?;
                $describe
            }
        }
    )*};
}

output_pointers! {
    Out: |pointer, call, _| pointer.describe(call);
    OutArray: |pointer, call, count| strace::array(call.memory, pointer, count as usize);
}

impl PathPtr {
    pub fn read(self, ctx: &Context) -> SysResult<PathBuf> {
        Ok(OsString::from_vec(ctx.memory().read_c_string(self.0, libc::PATH_MAX as usize)?).into())
    }

    /// Resolves the path of a file that exists, observing `AT_EMPTY_PATH` and `AT_SYMLINK_NOFOLLOW`.
    pub fn resolve(self, ctx: &Context, dirfd: Fd, flags: AtFlags) -> SysResult<Place> {
        let allows_empty = flags.contains(AtFlags::AT_EMPTY_PATH);
        let path = if self.0 == 0 && allows_empty { PathBuf::new() } else { self.read(ctx)? };
        if allows_empty && path.as_os_str().is_empty() {
            return path::start_of(ctx, dirfd);
        }
        path::resolve(
            ctx,
            dirfd,
            &path,
            LastLink::keep_if(flags.contains(AtFlags::AT_SYMLINK_NOFOLLOW)),
        )
    }
}

impl StringArray {
    pub fn read(self, memory: Memory) -> SysResult<Vec<Vec<u8>>> {
        let mut strings = Vec::new();
        while let Some(address @ 1..) = memory.read_if_not_null(self.element(strings.len()))? {
            let string = memory.read_c_string(address, ARGUMENT_BYTES_MAX);
            strings.push(
                string
                    .map_err(|errno| if errno == Errno::EFAULT { errno } else { Errno::E2BIG })?,
            );
        }
        Ok(strings)
    }

    fn element(self, index: usize) -> Ptr<u64> {
        if self.0.is_null() { self.0 } else { self.0.element(index) }
    }
}

impl InSockaddr {
    pub fn read(self, ctx: &Context, len: u32) -> SysResult<net::Address> {
        if len as usize > net::address::ADDRESS_BYTES_MAX {
            return Err(Errno::EINVAL);
        }
        net::Address::parse(&ctx.memory().read_bytes(self.0, len as usize)?)
    }

    pub fn read_if_not_null(self, ctx: &Context, len: u32) -> SysResult<Option<net::Address>> {
        if self.0 == 0 || len == 0 { Ok(None) } else { self.read(ctx, len).map(Some) }
    }
}

impl OutSockaddr {
    pub fn non_null(self) -> SysResult<OutSockaddr> {
        if self.0 == 0 { Err(Errno::EFAULT) } else { Ok(self) }
    }

    /// Writes as much of `sockaddr` as fits, and its full length, unless the pointer is null.
    pub fn write(self, ctx: &Context, len: Ptr<i32>, sockaddr: &[u8]) -> SysResult {
        if self.0 == 0 {
            return Ok(());
        }
        let capacity = usize::try_from(ctx.memory().read(len)?).map_err(|_| Errno::EINVAL)?;
        ctx.memory().write_bytes(self.0, &sockaddr[..sockaddr.len().min(capacity)])?;
        ctx.memory().write(len, sockaddr.len() as i32)
    }
}
