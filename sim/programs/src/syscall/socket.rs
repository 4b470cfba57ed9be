//! Syscalls that create, bind, connect and configure sockets.

use std::rc::Rc;

use super::argument::{Argument, InBuffer, InSockaddr, Out, OutSockaddr, Surroundings};
use super::descriptor::open_pair;
use crate::abi::{
    Domain, Errno, Fd, FdFlags, OpenFlags, OptionLevel, Ptr, ShutdownHow, SocketType,
    SocketTypeAndFlags, SysResult,
};
use crate::computation::serving;
use crate::context::{Blocking, Context};
use crate::fd::FileKind;
use crate::net::Socket;

/// The longest value of an option that is stored.
const OPTION_BYTES_MAX: usize = 1024;

/// The socket of a descriptor, and whether the descriptor may block.
pub(super) fn lookup(ctx: &Context, sockfd: Fd) -> SysResult<(Rc<Socket>, Blocking)> {
    let file = ctx.file(sockfd)?;
    let FileKind::Socket(socket) = &file.kind else { return Err(Errno::ENOTSOCK) };
    Ok((socket.clone(), file.blocking()))
}

/// Validates the arguments of `socket`, and returns the type by which the socket behaves.
fn socket_type(
    ctx: &Context,
    domain: Domain,
    kind: SocketType,
    protocol: i32,
) -> SysResult<SocketType> {
    use SocketType as Type;
    let refuse =
        |errno| Err(ctx.refuse(format_args!("socket({domain}, {kind}, {protocol})"), errno));
    match (domain, kind, protocol) {
        (_, Type(11..), _) => Err(Errno::EINVAL),
        (
            Domain::AF_UNIX,
            Type::SOCK_STREAM | Type::SOCK_DGRAM | Type::SOCK_SEQPACKET,
            0 | libc::PF_UNIX,
        )
        | (Domain::AF_INET | Domain::AF_INET6, Type::SOCK_STREAM, 0 | libc::IPPROTO_TCP)
        | (Domain::AF_INET | Domain::AF_INET6, Type::SOCK_DGRAM, 0 | libc::IPPROTO_UDP) => Ok(kind),
        (Domain::AF_NETLINK, Type::SOCK_RAW | Type::SOCK_DGRAM, libc::NETLINK_ROUTE) => {
            Ok(Type::SOCK_DGRAM)
        }
        (Domain::AF_INET | Domain::AF_INET6, Type::SOCK_RAW, _) => refuse(Errno::EPERM),
        (Domain::AF_UNIX | Domain::AF_INET | Domain::AF_INET6, _, 0) => {
            refuse(Errno::ESOCKTNOSUPPORT)
        }
        (Domain::AF_UNIX | Domain::AF_INET | Domain::AF_INET6 | Domain::AF_NETLINK, ..) => {
            refuse(Errno::EPROTONOSUPPORT)
        }
        _ => refuse(Errno::EAFNOSUPPORT),
    }
}

pub fn socket(
    ctx: &Context,
    domain: Domain,
    r#type: SocketTypeAndFlags,
    protocol: i32,
) -> SysResult<Fd> {
    r#type.flags.validate()?;
    let kind = socket_type(ctx, domain, r#type.kind, protocol)?;
    let socket = Socket::new(&ctx.machine.network, domain, kind, ctx.process().ucred());
    ctx.process().open(FileKind::Socket(socket), r#type.flags.with_access(OpenFlags::O_RDWR))
}

pub fn socketpair(
    ctx: &Context,
    domain: Domain,
    r#type: SocketTypeAndFlags,
    protocol: i32,
    sv: Out<[i32; 2]>,
) -> SysResult {
    r#type.flags.validate()?;
    let kind = socket_type(ctx, domain, r#type.kind, protocol)?;
    if domain != Domain::AF_UNIX {
        return Err(Errno::EOPNOTSUPP);
    }
    let flags = r#type.flags.with_access(OpenFlags::O_RDWR);
    let sockets = Socket::pair(&ctx.machine.network, kind, ctx.process().ucred());
    open_pair(ctx, sockets.map(|socket| (FileKind::Socket(socket), flags)), sv)
}

pub async fn bind(ctx: &Context, sockfd: Fd, addr: InSockaddr, addrlen: u32) -> SysResult {
    let (socket, _) = lookup(ctx, sockfd)?;
    socket.bind(ctx, addr.read(ctx, addrlen)?).await
}

pub async fn listen(ctx: &Context, sockfd: Fd, backlog: i32) -> SysResult {
    lookup(ctx, sockfd)?.0.listen(backlog).await
}

pub async fn accept(
    ctx: &Context,
    sockfd: Fd,
    addr: OutSockaddr,
    addrlen: Ptr<i32>,
) -> SysResult<Fd> {
    accept4(ctx, sockfd, addr, addrlen, FdFlags::empty()).await
}

pub async fn accept4(
    ctx: &Context,
    sockfd: Fd,
    addr: OutSockaddr,
    addrlen: Ptr<i32>,
    flags: FdFlags,
) -> SysResult<Fd> {
    flags.validate()?;
    let (listener, blocking) = lookup(ctx, sockfd)?;
    // Without a free descriptor, the connection stays in the queue.
    ctx.process().lowest_free_fd(Fd(0))?;
    let (socket, peer) = listener.accept(ctx, blocking).await?;
    if !socket.is_unix() {
        serving::on_contact(ctx);
    }
    addr.write(ctx, addrlen, &peer.to_bytes(listener.domain))?;
    ctx.process().open(FileKind::Socket(socket), flags.with_access(OpenFlags::O_RDWR))
}

pub async fn connect(ctx: &Context, sockfd: Fd, addr: InSockaddr, addrlen: u32) -> SysResult {
    let (socket, blocking) = lookup(ctx, sockfd)?;
    socket.connect(ctx, addr.read(ctx, addrlen)?, blocking).await
}

pub fn shutdown(ctx: &Context, sockfd: Fd, how: ShutdownHow) -> SysResult {
    lookup(ctx, sockfd)?.0.shutdown(how)
}

pub fn getsockname(ctx: &Context, sockfd: Fd, addr: OutSockaddr, addrlen: Ptr<i32>) -> SysResult {
    let (socket, _) = lookup(ctx, sockfd)?;
    addr.non_null()?.write(ctx, addrlen, &socket.local_address().to_bytes(socket.domain))
}

pub fn getpeername(ctx: &Context, sockfd: Fd, addr: OutSockaddr, addrlen: Ptr<i32>) -> SysResult {
    let (socket, _) = lookup(ctx, sockfd)?;
    addr.non_null()?.write(ctx, addrlen, &socket.peer_address()?.to_bytes(socket.domain))
}

/// The number of a socket option, whose name depends on the level before it.
#[derive(Clone, Copy)]
pub struct OptionName(i32);

impl Argument for OptionName {
    fn from_register(value: u64) -> OptionName {
        OptionName(value as i32)
    }

    fn describe(self, call: &Surroundings) -> Option<String> {
        Some(OptionLevel::from_register(call.previous).option_name(self.0))
    }
}

pub fn setsockopt(
    ctx: &Context,
    sockfd: Fd,
    level: OptionLevel,
    optname: OptionName,
    optval: InBuffer,
    optlen: u32,
) -> SysResult {
    let (socket, _) = lookup(ctx, sockfd)?;
    if (optlen as i32) < 0 {
        return Err(Errno::EINVAL);
    }
    socket.set_option(
        ctx,
        level,
        optname.0,
        ctx.memory().read_bytes(optval.0, (optlen as usize).min(OPTION_BYTES_MAX))?,
    )
}

pub fn getsockopt(
    ctx: &Context,
    sockfd: Fd,
    level: OptionLevel,
    optname: OptionName,
    optval: Out<i32>,
    optlen: Ptr<i32>,
) -> SysResult {
    let (socket, _) = lookup(ctx, sockfd)?;
    let capacity = usize::try_from(ctx.memory().read(optlen)?).map_err(|_| Errno::EINVAL)?;
    let mut value = socket.get_option(ctx, level, optname.0)?;
    value.truncate(capacity);
    ctx.memory().write_bytes(optval.0.address, &value)?;
    ctx.memory().write(optlen, value.len() as i32)
}
