//! Replaces functions of libc. They differ from libc's only while simulated code is running, or on a
//! simulated descriptor. It also has the other unsafe code that running in one process needs.
//!
//! The definitions are all in this file, so that they end up in the object file that has
//! [`activate`], and the linker cannot leave them out.

#![allow(unsafe_code)]

mod address;
pub(crate) mod caller;
mod clocks;
mod errno;
mod files;
pub(crate) mod fork;
pub(crate) mod metadata;
#[cfg(target_arch = "x86_64")]
mod raw_syscalls;
pub(crate) mod sockets;
pub(crate) mod statics;
mod stdio;
pub(crate) mod thread;
pub(crate) mod unseeded_libraries;

use std::ffi::{CStr, c_char, c_int, c_long, c_uint, c_void};
use std::os::unix::ffi::OsStrExt;
use std::sync::atomic::{AtomicPtr, Ordering::Relaxed};

use caller::is_simulated;
use errno::{fail_with, refuse};
use files::{USE_FS, on_fopen, on_open, refuse_file, to_path};
use libc::{epoll_event, iovec, msghdr, sockaddr, socklen_t, timespec};

use crate::machine::Machine;
use crate::machine::disk::WORKING_DIRECTORY;
use crate::net::descriptor::is_simulated_fd;

/// Enables the hooks for the run that `machine` is in.
#[inline(never)]
pub(crate) fn activate(machine: &Machine) {
    if !caller::is_thread_of_run() {
        #[cfg(target_arch = "x86_64")]
        if let Err(error) = raw_syscalls::trap_on_this_thread() {
            let text = format!("without seccomp, a raw syscall can change a real file: {error}");
            machine.host.note(host::NoteKind::Warning, &text);
        }
        caller::mark_thread_of_run();
    }
    clocks::check_linked(machine);
    stdio::configure(machine);
}

/// The address of libc's own function of this name, which must end with NUL.
fn original(cache: &AtomicPtr<c_void>, name: &str) -> *mut c_void {
    if cache.load(Relaxed).is_null() {
        // SAFETY: the name is a C string.
        cache.store(unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr().cast()) }, Relaxed);
    }
    let address = cache.load(Relaxed);
    assert!(!address.is_null(), "libc has no {name}");
    address
}

/// Defines functions of libc. If the condition after `if` holds, a function returns the value of its
/// expression, unless that is `None`. Otherwise it calls libc's function, whose name may follow `for`.
///
/// A variadic function is declared with the most arguments that it takes. On Linux, integers are
/// passed in the same way in both cases.
macro_rules! hooks {
    ($(
        fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty $(, for $replaced:ident)?
            $(, if $condition:expr)? => $simulated:expr;
    )*) => {$(
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name($($argument: $type),*) -> $result {
            type Function = unsafe extern "C" fn($($type),*) -> $result;
            // Not a `OnceLock`, which may itself call `syscall`.
            static ORIGINAL: AtomicPtr<c_void> = AtomicPtr::new(std::ptr::null_mut());
            // SAFETY: the caller keeps the contract of libc's function, which has this signature.
            unsafe {
                if hooks!(@first $($condition,)? is_simulated()) && let Some(result) = $simulated {
                    return result;
                }
                let name = hooks!(@first $(concat!(stringify!($replaced), "\0"),)? concat!(stringify!($name), "\0"));
                std::mem::transmute::<*mut c_void, Function>(original(&ORIGINAL, name))($($argument),*)
            }
        }
    )*};
    (@first $first:expr $(, $rest:expr)?) => { $first };
}

type Text = *const c_char;
type Opaque = *mut c_void;

hooks! {
    fn open64(path: Text, flags: c_int, mode: c_uint) -> c_int => on_open(to_path(path), flags);
    fn openat(at: c_int, path: Text, flags: c_int, mode: c_uint) -> c_int =>
        on_open(to_path(path), flags);
    fn openat64(at: c_int, path: Text, flags: c_int, mode: c_uint) -> c_int =>
        on_open(to_path(path), flags);
    fn opendir(path: Text) -> Opaque =>
        on_open(to_path(path), libc::O_RDONLY).map(|_| std::ptr::null_mut());
    fn fopen(path: Text, mode: Text) -> Opaque => on_fopen(to_path(path), CStr::from_ptr(mode));
    fn fopen64(path: Text, mode: Text) -> Opaque => on_fopen(to_path(path), CStr::from_ptr(mode));
    fn readlink(path: Text, out: Opaque, len: usize) -> isize =>
        on_open(to_path(path), libc::O_RDONLY).map(|_| -1);
    fn creat(path: Text, mode: c_uint) -> c_int => refuse_file("creating", to_path(path));
    fn creat64(path: Text, mode: c_uint) -> c_int => refuse_file("creating", to_path(path));
    fn mkstemp(path: Text) -> c_int => refuse_file("creating", to_path(path));
    fn mkstemp64(path: Text) -> c_int => refuse_file("creating", to_path(path));
    fn mkdirat(at: c_int, path: Text, mode: c_uint) -> c_int =>
        refuse_file("creating", to_path(path));
    fn mkdir(path: Text, mode: c_uint) -> c_int => refuse_file("creating", to_path(path));
    fn rmdir(path: Text) -> c_int => refuse_file("removing", to_path(path));
    fn unlink(path: Text) -> c_int => refuse_file("removing", to_path(path));
    fn unlinkat(at: c_int, path: Text, flags: c_int) -> c_int =>
        refuse_file("removing", to_path(path));
    fn rename(from: Text, to: Text) -> c_int => refuse_file("renaming", to_path(from));
    fn renameat(from_at: c_int, from: Text, at: c_int, to: Text) -> c_int =>
        refuse_file("renaming", to_path(from));
    fn remove(path: Text) -> c_int => refuse_file("removing", to_path(path));
    fn link(from: Text, path: Text) -> c_int => refuse_file("creating", to_path(path));
    fn linkat(from_at: c_int, from: Text, at: c_int, path: Text, flags: c_int) -> c_int =>
        refuse_file("creating", to_path(path));
    fn symlink(target: Text, path: Text) -> c_int => refuse_file("creating", to_path(path));
    fn chmod(path: Text, mode: c_uint) -> c_int => refuse_file("changing", to_path(path));
    fn truncate(path: Text, len: c_long) -> c_int => refuse_file("changing", to_path(path));
    fn truncate64(path: Text, len: i64) -> c_int => refuse_file("changing", to_path(path));
    fn chdir(path: Text) -> c_int => refuse("changing the working directory", Some("join paths instead"));
    fn fsync(fd: c_int) -> c_int => refuse("an fsync of a real file", Some(USE_FS));
    fn fdatasync(fd: c_int) -> c_int => refuse("an fsync of a real file", Some(USE_FS));
    fn statx(at: c_int, path: Text, flags: c_int, mask: c_uint, out: *mut libc::statx) -> c_int =>
        metadata::simulated_statx(at, to_path(path), flags).map(|result| match result {
            Ok(statx) => {
                out.write(statx);
                0
            }
            Err(error) => fail_with(error.raw_os_error().unwrap_or(libc::ENOENT)),
        });
    fn getcwd(out: *mut u8, len: usize) -> *mut u8 =>
        (!out.is_null() && len > WORKING_DIRECTORY.len()).then(|| {
            out.copy_from(WORKING_DIRECTORY.as_ptr(), WORKING_DIRECTORY.len());
            out.add(WORKING_DIRECTORY.len()).write(0);
            out
        });

    fn fork() -> c_int => refuse("starting a process", None);
    fn posix_spawnp(
        pid: Opaque, file: Text, actions: Opaque, attributes: Opaque, args: Opaque, env: Opaque
    ) -> c_int => refuse(&format!("starting {:?}", to_path(file)), None).map(|_| libc::EPERM);

    fn nanosleep(span: Opaque, left: Opaque) -> c_int => on_sleep();
    fn clock_nanosleep(clock: c_int, flags: c_int, span: Opaque, left: Opaque) -> c_int => on_sleep();

    // A handler of the real tokio would keep Ctrl-C from ending the test.
    fn sigaction(signal: c_int, new: Opaque, old: *mut libc::sigaction) -> c_int =>
        (signal == libc::SIGINT || signal == libc::SIGTERM).then(|| {
            old.as_mut().into_iter().for_each(|old| *old = std::mem::zeroed());
            0
        });
    fn abort() -> () => stdio::on_abort();

    fn syscall(
        number: c_long, a: usize, b: usize, c: usize, d: usize, e: usize, f: usize
    ) -> c_long => match number {
        // rand 0.8 seeds itself with the bare syscall, which bypasses madsim's `getrandom`.
        libc::SYS_getrandom => Some(libc::getrandom(a as Opaque, b, 0) as c_long),
        libc::SYS_futex => on_futex(b as c_int, d != 0),
        _ => None,
    };
}

// madsim defines the first two under libc's names. `build.rs` makes the linker prefer these.
hooks! {
    fn wavetank_clock_gettime(id: c_int, out: *mut timespec) -> c_int, for clock_gettime, if true =>
        clocks::read(id).map(|time| {
            out.write(timespec { tv_sec: time.as_secs() as _, tv_nsec: time.subsec_nanos() as _ });
            0
        });
    fn wavetank_gettimeofday(out: *mut libc::timeval, zone: Opaque) -> c_int, for gettimeofday, if !out.is_null() =>
        clocks::read(libc::CLOCK_REALTIME).map(|time| {
            out.write(libc::timeval { tv_sec: time.as_secs() as _, tv_usec: time.subsec_micros() as _ });
            0
        });
    fn time(out: *mut libc::time_t) -> libc::time_t =>
        clocks::read(libc::CLOCK_REALTIME).map(|time| {
            out.as_mut().into_iter().for_each(|out| *out = time.as_secs() as _);
            time.as_secs() as _
        });
}

hooks! {
    fn socket(domain: c_int, kind: c_int, protocol: c_int) -> c_int => sockets::socket(domain, kind);
    fn socketpair(domain: c_int, kind: c_int, protocol: c_int, out: *mut [c_int; 2]) -> c_int =>
        sockets::socketpair(domain, kind, &mut *out);
    fn getaddrinfo(name: Text, service: Text, hints: *const libc::addrinfo, out: *mut *mut libc::addrinfo) -> c_int =>
        Some(address::getaddrinfo(to_path(name), to_path(service), hints.as_ref(), &mut *out));
    fn epoll_create1(flags: c_int) -> c_int => sockets::descriptor_for_runtime();
    fn eventfd(count: c_uint, flags: c_int) -> c_int => sockets::descriptor_for_runtime();
    fn epoll_ctl(epoll: c_int, operation: c_int, fd: c_int, event: *mut epoll_event) -> c_int,
        if is_simulated_fd(epoll) || is_simulated_fd(fd) =>
        Some(sockets::epoll_ctl(epoll, operation, fd, event.as_ref()));
    fn epoll_wait(epoll: c_int, out: *mut epoll_event, len: c_int, timeout: c_int) -> c_int,
        if is_simulated_fd(epoll) || is_simulated() => sockets::epoll_wait(epoll, out, len, timeout);
    fn poll(fds: *mut libc::pollfd, len: libc::nfds_t, timeout: c_int) -> c_int =>
        (0..len as usize).any(|index| is_simulated_fd((*fds.add(index)).fd)).then(sockets::refuse_blocking);

    fn bind(fd: c_int, address: *const sockaddr, len: socklen_t) -> c_int, if is_simulated_fd(fd) =>
        Some(sockets::bind(fd, address::read(address, len)));
    fn listen(fd: c_int, backlog: c_int) -> c_int, if is_simulated_fd(fd) => Some(sockets::listen(fd));
    fn connect(fd: c_int, address: *const sockaddr, len: socklen_t) -> c_int, if is_simulated_fd(fd) =>
        Some(sockets::connect(fd, address::read(address, len)));
    fn accept(fd: c_int, out: *mut sockaddr, len: *mut socklen_t) -> c_int, if is_simulated_fd(fd) =>
        Some(sockets::accept(fd, address::Out::new(out, len), 0));
    fn accept4(fd: c_int, out: *mut sockaddr, len: *mut socklen_t, flags: c_int) -> c_int, if is_simulated_fd(fd) =>
        Some(sockets::accept(fd, address::Out::new(out, len), flags));
    fn shutdown(fd: c_int, how: c_int) -> c_int, if is_simulated_fd(fd) => Some(sockets::shutdown(fd, how));
    fn close(fd: c_int) -> c_int, if is_simulated_fd(fd) => Some(sockets::close(fd));
    fn getsockname(fd: c_int, out: *mut sockaddr, len: *mut socklen_t) -> c_int, if is_simulated_fd(fd) =>
        Some(sockets::getsockname(fd, address::Out::new(out, len)));
    fn getpeername(fd: c_int, out: *mut sockaddr, len: *mut socklen_t) -> c_int, if is_simulated_fd(fd) =>
        Some(sockets::getpeername(fd, address::Out::new(out, len)));
    fn setsockopt(fd: c_int, level: c_int, name: c_int, value: *const u8, len: socklen_t) -> c_int,
        if is_simulated_fd(fd) => Some(sockets::setsockopt(fd, (level, name), sockets::slice(value, len as usize)));
    fn getsockopt(fd: c_int, level: c_int, name: c_int, out: *mut u8, len: *mut socklen_t) -> c_int,
        if is_simulated_fd(fd) => Some(sockets::getsockopt(fd, (level, name), out, &mut *len));
    fn fcntl(fd: c_int, command: c_int, argument: c_long) -> c_int, if true =>
        sockets::fcntl(fd, command, argument as c_int);
    fn ioctl(fd: c_int, request: std::ffi::c_ulong, argument: *mut c_int) -> c_int, if is_simulated_fd(fd) =>
        Some(sockets::ioctl(fd, request as _, argument.as_mut()));

    fn read(fd: c_int, out: Opaque, len: usize) -> isize, if is_simulated_fd(fd) =>
        Some(sockets::receive(fd, &[iovec { iov_base: out, iov_len: len }], 0, address::Out::NONE));
    fn readv(fd: c_int, out: *const iovec, count: c_int) -> isize, if is_simulated_fd(fd) =>
        Some(sockets::receive(fd, sockets::slice(out, count as usize), 0, address::Out::NONE));
    fn recv(fd: c_int, out: Opaque, len: usize, flags: c_int) -> isize, if is_simulated_fd(fd) =>
        Some(sockets::receive(fd, &[iovec { iov_base: out, iov_len: len }], flags, address::Out::NONE));
    fn recvfrom(fd: c_int, out: Opaque, len: usize, flags: c_int, from: *mut sockaddr, from_len: *mut socklen_t) -> isize,
        if is_simulated_fd(fd) =>
        Some(sockets::receive(fd, &[iovec { iov_base: out, iov_len: len }], flags, address::Out::new(from, from_len)));
    fn recvmsg(fd: c_int, message: *mut msghdr, flags: c_int) -> isize, if is_simulated_fd(fd) =>
        Some(sockets::recvmsg(fd, &mut *message, flags));

    fn write(fd: c_int, data: *const c_void, len: usize) -> isize, if is_simulated_fd(fd) || is_simulated() => {
        let data = sockets::slice(data.cast::<u8>(), len);
        if is_simulated_fd(fd) {
            Some(sockets::send(fd, data, 0, None))
        } else {
            (len > 0 && stdio::on_write(fd, data)).then_some(len as isize)
        }
    };
    fn writev(fd: c_int, data: *const iovec, count: c_int) -> isize, if is_simulated_fd(fd) =>
        Some(sockets::send(fd, &sockets::gather(sockets::slice(data, count as usize)), 0, None));
    fn send(fd: c_int, data: *const u8, len: usize, flags: c_int) -> isize, if is_simulated_fd(fd) =>
        Some(sockets::send(fd, sockets::slice(data, len), flags, None));
    fn sendto(fd: c_int, data: *const u8, len: usize, flags: c_int, to: *const sockaddr, to_len: socklen_t) -> isize,
        if is_simulated_fd(fd) => Some(sockets::send(fd, sockets::slice(data, len), flags, address::read(to, to_len)));
    fn sendmsg(fd: c_int, message: *const msghdr, flags: c_int) -> isize, if is_simulated_fd(fd) =>
        Some(sockets::sendmsg(fd, &*message, flags));
}

/// Not in [`hooks`], because rustc requires the exact signature of this function.
#[unsafe(no_mangle)]
unsafe extern "C" fn open(path: Text, flags: c_int, mut rest: ...) -> c_int {
    let has_mode = flags & libc::O_CREAT != 0 || flags & libc::O_TMPFILE == libc::O_TMPFILE;
    // SAFETY: with either flag, the caller passes a mode. On 64-bit Linux, `open64` is `open`.
    unsafe { open64(path, flags, if has_mode { rest.next_arg() } else { 0 }) }
}

/// Not in [`hooks`], because before glibc 2.36 `dlsym` finds a version that rejects a null `out`.
#[unsafe(no_mangle)]
unsafe extern "C" fn realpath(path: Text, out: *mut c_char) -> *mut c_char {
    unsafe extern "C" {
        fn canonicalize_file_name(path: Text) -> *mut c_char;
    }

    // SAFETY: `path` is a C string, and `out` is null or has room for `PATH_MAX` bytes.
    unsafe {
        let resolved =
            match is_simulated().then(|| metadata::simulated_realpath(to_path(path))).flatten() {
                None => canonicalize_file_name(path),
                Some(Ok(path)) => libc::strndup(path.as_bytes().as_ptr().cast(), path.len()),
                Some(Err(error)) => {
                    fail_with(error.raw_os_error().unwrap_or(libc::ENOENT));
                    std::ptr::null_mut()
                }
            };
        if resolved.is_null() || out.is_null() {
            return resolved;
        }
        let result = if libc::strlen(resolved) < libc::PATH_MAX as usize {
            libc::strcpy(out, resolved)
        } else {
            fail_with(libc::ENAMETOOLONG);
            std::ptr::null_mut()
        };
        libc::free(resolved.cast());
        result
    }
}

/// Virtual time cannot pass inside a call. The standard library panics if a sleep fails.
fn on_sleep() -> Option<c_int> {
    refuse("`std::thread::sleep`", Some("use `tokio::time::sleep`")).map(|_| 0)
}

/// No task can run during a timed wait, so it would always expire.
fn on_futex(operation: c_int, has_timeout: bool) -> Option<c_long> {
    let waits =
        matches!(operation & libc::FUTEX_CMD_MASK, libc::FUTEX_WAIT | libc::FUTEX_WAIT_BITSET);
    (waits && has_timeout).then(|| {
        refuse(
            "blocking a thread with a timeout",
            Some("use `tokio::sync` and `tokio::time::timeout`"),
        );
        fail_with(libc::ETIMEDOUT).into()
    })
}
