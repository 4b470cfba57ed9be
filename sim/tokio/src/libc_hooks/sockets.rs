//! libc's functions for sockets and epoll, on simulated descriptors. Source: socket(7), epoll(7).

use std::ffi::c_int;
use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::os::fd::{FromRawFd, OwnedFd};

use libc::{epoll_event, iovec, msghdr, socklen_t};
use rustix::io::Errno;

use super::address::{self, Out};
use super::caller::{caller, is_simulated};
use super::errno::{fail_with, refuse};
use crate::machine::{Machine, refusal};
use crate::net::descriptor::{self, Description, RUNTIME_FD, is_simulated_fd};
use crate::net::socket::{OptionName, Socket};

/// The bits of a socket's type that are not flags.
const SOCKET_TYPE_MASK: c_int = 0xf;
/// The most that one call reads into several buffers.
const SCATTERED_BYTES_MAX: usize = 1 << 16;

/// Gives a socket of `tokio::net` a descriptor.
pub(crate) fn owned_fd(socket: Socket) -> OwnedFd {
    // SAFETY: the descriptor is new, and the hook on `close` releases it.
    unsafe { OwnedFd::from_raw_fd(descriptor::open(socket, true)) }
}

/// # Safety
/// `items` points to `len` of them that outlive the result, unless `len` is 0.
pub(super) unsafe fn slice<'a, T>(items: *const T, len: usize) -> &'a [T] {
    // SAFETY: the caller guarantees it.
    if len == 0 { &[] } else { unsafe { std::slice::from_raw_parts(items, len) } }
}

/// # Safety
/// The buffers are readable.
pub(super) unsafe fn gather(buffers: &[iovec]) -> Vec<u8> {
    // SAFETY: the caller guarantees it.
    let parts = buffers.iter().map(|it| unsafe { slice(it.iov_base.cast::<u8>(), it.iov_len) });
    parts.collect::<Vec<_>>().concat()
}

fn to_c<T: From<i8>>(result: io::Result<T>) -> T {
    result.unwrap_or_else(|error| {
        fail_with(error.raw_os_error().unwrap_or(libc::EINVAL));
        T::from(-1)
    })
}

/// Virtual time cannot pass inside a call.
pub(super) fn refuse_blocking() -> c_int {
    let problem = "blocking the thread on a socket is not supported in one process";
    refusal::report(problem, Some("use `tokio::net` instead of `std::net`"));
    fail_with(libc::EPERM)
}

/// Makes a call that may block, with the `MSG_` flags of that call.
fn transfer<T>(
    fd: c_int,
    flags: c_int,
    attempt: impl FnOnce(&Description) -> io::Result<T>,
) -> io::Result<T> {
    descriptor::with(fd, |it| {
        let result = attempt(it);
        let errno = result.as_ref().err().and_then(Errno::from_io_error);
        let blocks = !it.is_nonblocking.get() && flags & libc::MSG_DONTWAIT == 0;
        if blocks && matches!(errno, Some(Errno::AGAIN | Errno::INPROGRESS)) {
            refuse_blocking();
            return Err(Errno::PERM.into());
        }
        result
    })
}

fn control(fd: c_int, act: impl FnOnce(&mut Socket) -> io::Result<()>) -> c_int {
    to_c(descriptor::with(fd, |it| act(&mut it.socket.borrow_mut()).map(|()| 0)))
}

pub(super) fn socket(domain: c_int, kind: c_int) -> Option<c_int> {
    if caller().is_none() {
        return refuse("opening a socket outside a host", Some("use `madsim::net`"));
    }
    let Some(socket) = Socket::new(domain, kind & SOCKET_TYPE_MASK) else {
        let what =
            if domain == libc::AF_UNIX { "a Unix socket with a path" } else { "a raw socket" };
        refusal::report(&format!("{what} is not supported in one process"), None);
        return Some(fail_with(libc::EPERM));
    };
    Some(descriptor::open(socket, kind & libc::SOCK_NONBLOCK != 0))
}

pub(super) fn socketpair(domain: c_int, kind: c_int, out: &mut [c_int; 2]) -> Option<c_int> {
    let socket_type = kind & SOCKET_TYPE_MASK;
    (domain == libc::AF_UNIX && !is_building_runtime()).then(|| {
        let ends = Socket::pair(socket_type == libc::SOCK_STREAM);
        *out = ends.map(|end| descriptor::open(end, kind & libc::SOCK_NONBLOCK != 0));
        0
    })
}

fn is_building_runtime() -> bool {
    Machine::with_entered(|machine| machine.poller.is_lending_descriptors()) == Some(true)
}

/// Stands for the epoll of a host's runtime, and for the descriptors that wake it. Those need no
/// state, because the runtime reports its wakeups anyway.
pub(super) fn descriptor_for_runtime() -> Option<c_int> {
    is_building_runtime().then_some(RUNTIME_FD)
}

pub(super) fn epoll_ctl(
    epoll: c_int,
    operation: c_int,
    fd: c_int,
    event: Option<&epoll_event>,
) -> c_int {
    let problem = match (is_simulated_fd(epoll), is_simulated_fd(fd)) {
        _ if fd == RUNTIME_FD => return 0,
        (true, true) => {
            let interest =
                event.filter(|_| operation != libc::EPOLL_CTL_DEL).map(|it| (it.events, it.u64));
            let poller = caller().map(|machine| machine.poller.clone());
            return to_c(descriptor::watch(fd, poller.zip(interest)).map(|()| 0));
        }
        (true, false) => "waiting for a real file descriptor, such as a pipe,",
        (false, _) => "a socket in a second runtime or event loop",
    };
    refusal::report(&format!("{problem} is not supported in one process"), None);
    fail_with(libc::EPERM)
}

/// # Safety
/// `out` has room for `len` events.
pub(super) unsafe fn epoll_wait(
    epoll: c_int,
    out: *mut epoll_event,
    len: c_int,
    timeout: c_int,
) -> Option<c_int> {
    if epoll != RUNTIME_FD {
        if timeout == 0 || !is_simulated() {
            return None;
        }
        refusal::report(
            "blocking the thread on a second runtime is not supported in one process",
            Some("use `.await`"),
        );
        return Some(fail_with(libc::EPERM));
    }
    let take_events = |machine: &Machine| {
        let ready = std::iter::from_fn(|| machine.poller.pop_ready());
        let mut count = 0;
        for (events, token) in ready.filter_map(descriptor::take_events).take(len as usize) {
            // SAFETY: the caller guarantees it.
            unsafe { out.add(count).write(epoll_event { events, u64: token }) };
            count += 1;
        }
        count as c_int
    };
    Some(Machine::with_entered(take_events).unwrap_or(0))
}

pub(super) fn bind(fd: c_int, address: Option<SocketAddr>) -> c_int {
    control(fd, |socket| socket.bind(address.ok_or(Errno::AFNOSUPPORT)?))
}

pub(super) fn listen(fd: c_int) -> c_int {
    control(fd, Socket::listen)
}

pub(super) fn connect(fd: c_int, address: Option<SocketAddr>) -> c_int {
    let connect =
        |it: &Description| it.socket.borrow_mut().connect(address.ok_or(Errno::AFNOSUPPORT)?);
    to_c(transfer(fd, 0, connect).map(|()| 0))
}

pub(super) fn accept(fd: c_int, peer: Out, flags: c_int) -> c_int {
    to_c(transfer(fd, 0, |it| it.socket.borrow().accept()).and_then(|mut socket| {
        peer.write(socket.peer_address()?);
        Ok(descriptor::open(socket, flags & libc::SOCK_NONBLOCK != 0))
    }))
}

pub(super) fn shutdown(fd: c_int, how: c_int) -> c_int {
    control(fd, |socket| socket.shut_down(how != libc::SHUT_RD))
}

pub(super) fn close(fd: c_int) -> c_int {
    descriptor::close(fd);
    0
}

pub(super) fn getsockname(fd: c_int, out: Out) -> c_int {
    control(fd, |socket| socket.local_address().map(|address| out.write(address)))
}

pub(super) fn getpeername(fd: c_int, out: Out) -> c_int {
    control(fd, |socket| socket.peer_address().map(|address| out.write(address)))
}

pub(super) fn setsockopt(fd: c_int, name: OptionName, value: &[u8]) -> c_int {
    to_c(descriptor::with(fd, |it| {
        it.socket.borrow_mut().set_option(name, value)?;
        it.options.borrow_mut().insert(name, value.to_vec());
        Ok(0)
    }))
}

/// An option without an effect reads as it was set, or else as zeroes.
///
/// # Safety
/// `out` has room for `len` bytes.
pub(super) unsafe fn getsockopt(
    fd: c_int,
    name: OptionName,
    out: *mut u8,
    len: &mut socklen_t,
) -> c_int {
    to_c(descriptor::with(fd, |it| {
        let known = it.socket.borrow_mut().option(name).map(|value| value.to_ne_bytes().to_vec());
        let value = known.or_else(|| it.options.borrow().get(&name).cloned());
        let value = value.unwrap_or_else(|| vec![0; *len as usize]);
        *len = (*len).min(value.len() as socklen_t);
        // SAFETY: the caller guarantees it.
        unsafe { out.copy_from(value.as_ptr(), *len as usize) };
        Ok(0)
    }))
}

pub(super) fn fcntl(fd: c_int, command: c_int, argument: c_int) -> Option<c_int> {
    let duplicates = matches!(command, libc::F_DUPFD | libc::F_DUPFD_CLOEXEC);
    // tokio duplicates its epoll, and the real socket on which its signals arrive.
    if duplicates && (fd == RUNTIME_FD || is_simulated() && is_building_runtime()) {
        return Some(RUNTIME_FD);
    }
    is_simulated_fd(fd).then(|| match command {
        _ if duplicates => to_c(descriptor::duplicate(fd)),
        // In a debug build, the standard library aborts if this fails before a `close`.
        libc::F_GETFD => libc::FD_CLOEXEC,
        libc::F_SETFD => 0,
        libc::F_GETFL if fd == RUNTIME_FD => libc::O_RDWR | libc::O_NONBLOCK,
        libc::F_GETFL => to_c(descriptor::with(fd, |it| {
            Ok(libc::O_RDWR | if it.is_nonblocking.get() { libc::O_NONBLOCK } else { 0 })
        })),
        libc::F_SETFL => set_nonblocking(fd, argument & libc::O_NONBLOCK != 0),
        _ => fail_with(libc::EINVAL),
    })
}

fn set_nonblocking(fd: c_int, is_nonblocking: bool) -> c_int {
    to_c(descriptor::with(fd, |it| {
        it.is_nonblocking.set(is_nonblocking);
        Ok(0)
    }))
}

pub(super) fn ioctl(fd: c_int, request: libc::Ioctl, argument: Option<&mut c_int>) -> c_int {
    match (request, argument) {
        (libc::FIOCLEX, _) => 0,
        (libc::FIONBIO, Some(is_on)) => set_nonblocking(fd, *is_on != 0),
        (libc::FIONREAD, Some(out)) => control(fd, |socket| {
            *out = socket.readable_bytes() as c_int;
            Ok(())
        }),
        _ => fail_with(libc::ENOTTY),
    }
}

/// # Safety
/// The buffers are writable.
pub(super) unsafe fn receive(fd: c_int, buffers: &[iovec], flags: c_int, from: Out) -> isize {
    let peeks = flags & libc::MSG_PEEK != 0;
    let receive = |it: &Description| {
        let socket = &mut *it.socket.borrow_mut();
        if let [one @ iovec { iov_len: 1.., .. }] = buffers {
            // SAFETY: the caller guarantees it, and the bytes are not read.
            let mut buffer = unsafe {
                std::slice::from_raw_parts_mut(one.iov_base.cast::<MaybeUninit<u8>>(), one.iov_len)
            };
            return socket.receive(&mut buffer, peeks);
        }
        let room: usize = buffers.iter().map(|it| it.iov_len).sum();
        let mut data = vec![0; room.min(SCATTERED_BYTES_MAX)];
        let (len, from) = socket.receive(&mut &mut data[..], peeks)?;
        let mut rest = &data[..len];
        for buffer in buffers.iter().filter(|it| it.iov_len > 0) {
            let part = rest.split_off(..buffer.iov_len.min(rest.len())).expect("it is in range");
            // SAFETY: the caller guarantees it.
            unsafe { buffer.iov_base.cast::<u8>().copy_from(part.as_ptr(), part.len()) };
        }
        Ok((len, from))
    };
    to_c(transfer(fd, flags, receive).map(|(len, source)| {
        from.write(source);
        len as isize
    }))
}

/// No control message ever arrives.
///
/// # Safety
/// `message` is valid for recvmsg(2).
pub(super) unsafe fn recvmsg(fd: c_int, message: &mut msghdr, flags: c_int) -> isize {
    message.msg_controllen = 0;
    message.msg_flags = 0;
    // SAFETY: the caller guarantees it.
    unsafe {
        let from = Out::new(message.msg_name.cast(), &raw mut message.msg_namelen);
        receive(fd, slice(message.msg_iov, message.msg_iovlen), flags, from)
    }
}

pub(super) fn send(fd: c_int, data: &[u8], flags: c_int, to: Option<SocketAddr>) -> isize {
    if fd == RUNTIME_FD {
        return data.len() as isize;
    }
    to_c(transfer(fd, flags, |it| it.socket.borrow_mut().send(data, to)).map(|len| len as isize))
}

/// # Safety
/// `message` is valid for sendmsg(2).
pub(super) unsafe fn sendmsg(fd: c_int, message: &msghdr, flags: c_int) -> isize {
    // SAFETY: the caller guarantees it.
    unsafe {
        let to = address::read(message.msg_name.cast(), message.msg_namelen);
        send(fd, &gather(slice(message.msg_iov, message.msg_iovlen)), flags, to)
    }
}
