//! Syscalls that send and receive on sockets, including descriptors passed with `SCM_RIGHTS`.
//! Source: send(2), recv(2), cmsg(3).

use std::rc::Rc;

use super::argument::{InBuffer, InSockaddr, Out, OutBuffer, OutSockaddr};
use super::socket::lookup;
use crate::abi::structs::{FromUser, ToUser, cmsghdr, mmsghdr, msghdr};
use crate::abi::{Domain, Errno, Fd, MessageFlags, Ptr, SysResult, field};
use crate::context::Context;
use crate::fd::OpenFile;
use crate::net::{Incoming, Outgoing, Socket};

/// The most messages of `sendmmsg` and `recvmmsg`. `UIO_MAXIOV`.
const MESSAGES_MAX: usize = 1024;
/// The most ancillary data that can be sent. `net.core.optmem_max`.
const CONTROL_BYTES_MAX: usize = 20_480;

pub async fn sendto(
    ctx: &Context,
    sockfd: Fd,
    buf: InBuffer,
    len: usize,
    flags: MessageFlags,
    dest_addr: InSockaddr,
    addrlen: u32,
) -> SysResult<usize> {
    let (socket, blocking) = lookup(ctx, sockfd)?;
    let data = ctx.memory().read_bytes(buf.0, len)?;
    let message =
        Outgoing { to: dest_addr.read_if_not_null(ctx, addrlen)?, ..Outgoing::data(&data) };
    socket.send(ctx, message, flags, blocking).await
}

pub async fn recvfrom(
    ctx: &Context,
    sockfd: Fd,
    buf: OutBuffer,
    len: usize,
    flags: MessageFlags,
    src_addr: OutSockaddr,
    addrlen: Ptr<i32>,
) -> SysResult<usize> {
    let (socket, blocking) = lookup(ctx, sockfd)?;
    let buffer = ctx.memory().buffer(buf.0, len);
    let incoming = socket.receive(ctx, buffer.capacity(), flags, blocking).await?;
    buffer.scatter(&incoming.data)?;
    src_addr.write(ctx, addrlen, &sender(&socket, &incoming))?;
    Ok(received_len(&incoming, flags))
}

/// The sender's `sockaddr`. It is empty for a stream.
fn sender(socket: &Socket, incoming: &Incoming) -> Vec<u8> {
    incoming.from.as_ref().map_or(Vec::new(), |from| from.to_bytes(socket.domain))
}

/// With `MSG_TRUNC`, the result is the length of the whole datagram.
fn received_len(incoming: &Incoming, flags: MessageFlags) -> usize {
    incoming.data.len()
        + if flags.contains(MessageFlags::MSG_TRUNC) { incoming.truncated_bytes } else { 0 }
}

pub async fn sendmsg(
    ctx: &Context,
    sockfd: Fd,
    msg: Ptr<msghdr>,
    flags: MessageFlags,
) -> SysResult<usize> {
    let (socket, blocking) = lookup(ctx, sockfd)?;
    let header = ctx.memory().read(msg)?;
    if header.msg_controllen > CONTROL_BYTES_MAX {
        return Err(Errno::ENOBUFS);
    }
    let control = ctx.memory().read_bytes(header.msg_control as u64, header.msg_controllen)?;
    let files = passed_files(ctx, &socket, &control)?;
    let to = InSockaddr(header.msg_name as u64).read_if_not_null(ctx, header.msg_namelen as u32)?;
    let data =
        ctx.memory().buffers(Ptr::new(header.msg_iov as u64), header.msg_iovlen)?.gather()?;
    socket.send(ctx, Outgoing { data: &data, to, files }, flags, blocking).await
}

/// The files that the ancillary data passes. Other messages are ignored.
fn passed_files(
    ctx: &Context,
    socket: &Socket,
    mut control: &[u8],
) -> SysResult<Vec<Rc<OpenFile>>> {
    let mut files = Vec::new();
    while let Some(header) = cmsghdr::from_prefix(control) {
        let data = control.get(size_of::<cmsghdr>()..header.cmsg_len).ok_or(Errno::EINVAL)?;
        if (header.cmsg_level, header.cmsg_type) == (libc::SOL_SOCKET, libc::SCM_RIGHTS)
            && socket.domain == Domain::AF_UNIX
        {
            for fd in data.chunks_exact(size_of::<i32>()).filter_map(i32::from_prefix) {
                files.push(ctx.file(Fd(fd))?);
            }
        }
        control = control.get(header.cmsg_len.next_multiple_of(8)..).unwrap_or_default();
    }
    Ok(files)
}

pub async fn recvmsg(
    ctx: &Context,
    sockfd: Fd,
    msg: Out<msghdr>,
    flags: MessageFlags,
) -> SysResult<usize> {
    let (socket, blocking) = lookup(ctx, sockfd)?;
    let memory = ctx.memory();
    let header = memory.read(msg.0)?;
    let buffers = memory.buffers(Ptr::new(header.msg_iov as u64), header.msg_iovlen)?;
    let incoming = socket.receive(ctx, buffers.capacity(), flags, blocking).await?;
    buffers.scatter(&incoming.data)?;
    OutSockaddr(header.msg_name as u64).write(
        ctx,
        field!(msg.0, msghdr.msg_namelen),
        &sender(&socket, &incoming),
    )?;

    let control_capacity = if header.msg_control.is_null() { 0 } else { header.msg_controllen };
    let fds = install_files(ctx, &incoming.files, control_capacity, flags);
    let mut control = rights_message(&fds);
    control.truncate(control_capacity);
    memory.write_bytes(header.msg_control as u64, &control)?;
    memory.write(field!(msg.0, msghdr.msg_controllen), control.len())?;

    let mut result_flags = flags & MessageFlags::MSG_CMSG_CLOEXEC;
    result_flags.set(MessageFlags::MSG_TRUNC, incoming.truncated_bytes > 0);
    result_flags.set(MessageFlags::MSG_CTRUNC, fds.len() < incoming.files.len());
    memory.write(field!(msg.0, msghdr.msg_flags), result_flags.bits())?;
    Ok(received_len(&incoming, flags))
}

/// Gives the process descriptors for as many of `files` as `control_capacity` bytes can name.
fn install_files(
    ctx: &Context,
    files: &[Rc<OpenFile>],
    control_capacity: usize,
    flags: MessageFlags,
) -> Vec<i32> {
    let capacity = control_capacity.saturating_sub(size_of::<cmsghdr>()) / size_of::<i32>();
    let cloexec = flags.contains(MessageFlags::MSG_CMSG_CLOEXEC);
    let install = |file: &Rc<OpenFile>| ctx.process().add_fd(file.clone(), cloexec, Fd(0)).ok();
    files.iter().take(capacity).map_while(install).map(|fd| fd.0).collect()
}

/// An `SCM_RIGHTS` message with its padding, or nothing if there are no descriptors.
fn rights_message(fds: &[i32]) -> Vec<u8> {
    if fds.is_empty() {
        return Vec::new();
    }
    let cmsg_len = size_of::<cmsghdr>() + size_of_val(fds);
    let mut message =
        cmsghdr { cmsg_len, cmsg_level: libc::SOL_SOCKET, cmsg_type: libc::SCM_RIGHTS }.to_bytes();
    message.extend_from_slice(bytemuck::cast_slice(fds));
    message.resize(cmsg_len.next_multiple_of(8), 0);
    message
}

pub async fn sendmmsg(
    ctx: &Context,
    sockfd: Fd,
    msgvec: Ptr<mmsghdr>,
    vlen: u32,
    flags: MessageFlags,
) -> SysResult<usize> {
    for_each_message(ctx, msgvec, vlen, async |_, msg| sendmsg(ctx, sockfd, msg, flags).await).await
}

/// Waits only for the first message, as with `MSG_WAITFORONE`.
pub async fn recvmmsg(
    ctx: &Context,
    sockfd: Fd,
    msgvec: Ptr<mmsghdr>,
    vlen: u32,
    flags: MessageFlags,
) -> SysResult<usize> {
    let receive = async |index, msg| {
        let flags = if index == 0 { flags } else { flags | MessageFlags::MSG_DONTWAIT };
        recvmsg(ctx, sockfd, Out(msg), flags).await
    };
    for_each_message(ctx, msgvec, vlen, receive).await
}

/// Transfers messages until one fails, and returns their number.
async fn for_each_message(
    ctx: &Context,
    msgvec: Ptr<mmsghdr>,
    vlen: u32,
    transfer: impl AsyncFn(usize, Ptr<msghdr>) -> SysResult<usize>,
) -> SysResult<usize> {
    let count = (vlen as usize).min(MESSAGES_MAX);
    for index in 0..count {
        let message = msgvec.element(index);
        match transfer(index, field!(message, mmsghdr.msg_hdr)).await {
            Ok(len) => ctx.memory().write(field!(message, mmsghdr.msg_len), len as u32)?,
            Err(_) if index > 0 => return Ok(index),
            Err(errno) => return Err(errno),
        }
    }
    Ok(count)
}
