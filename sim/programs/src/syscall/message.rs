//! Syscalls that send and receive on sockets, including descriptors passed with `SCM_RIGHTS`.
//! Source: send(2), recv(2), cmsg(3).

use std::rc::Rc;

use super::argument::{InBuffer, InSockaddr, Out, OutBuffer, OutSockaddr};
use super::socket::lookup;
use super::time::read_timeout;
use crate::abi::structs::{FromUser, ToUser, cmsghdr, mmsghdr, msghdr, timespec};
use crate::abi::{Domain, Errno, Fd, MessageFlags, OptionLevel, Ptr, SysResult, field};
use crate::context::Context;
use crate::fd::OpenFile;
use crate::net::{ControlMessage, Incoming, Outgoing, Socket};

/// The most messages of `sendmmsg` and `recvmmsg`. `UIO_MAXIOV`.
const MESSAGES_MAX: usize = 1024;
/// The most ancillary data that can be sent. `net.core.optmem_max`.
const CONTROL_BYTES_MAX: usize = 20_480;
/// The level and type of the message that passes descriptors.
const RIGHTS: (OptionLevel, i32) = (OptionLevel::SOL_SOCKET, libc::SCM_RIGHTS);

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
    deliver(ctx, &socket, &buffer, &incoming, flags)?;
    src_addr.write(ctx, addrlen, &sender(&socket, &incoming))?;
    Ok(received_len(&incoming, flags))
}

/// Copies what was received to the program, unless TCP is to discard it. Source: tcp(7).
fn deliver(
    ctx: &Context,
    socket: &Socket,
    buffers: &crate::tracer::Buffers,
    incoming: &Incoming,
    flags: MessageFlags,
) -> SysResult {
    if !(flags.contains(MessageFlags::MSG_TRUNC) && socket.is_tcp_stream()) {
        ctx.scatter(buffers, &incoming.data)
            .inspect_err(|_| socket.put_back(&incoming.data, &incoming.files, flags))?;
    }
    Ok(())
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
    let control = parse_control(&control)?;
    if let Some(ControlMessage { level, kind, .. }) = control.iter().find(|it| !it.is_supported()) {
        return Err(ctx.refuse(format_args!("sendmsg(cmsg {level}, {kind})"), Errno::EINVAL));
    }
    let files = passed_files(ctx, &socket, &control)?;
    let to = InSockaddr(header.msg_name as u64).read_if_not_null(ctx, header.msg_namelen as u32)?;
    let data =
        ctx.memory().buffers(Ptr::new(header.msg_iov as u64), header.msg_iovlen)?.gather()?;
    socket.send(ctx, Outgoing { data: &data, to, files, control }, flags, blocking).await
}

fn parse_control(mut control: &[u8]) -> SysResult<Vec<ControlMessage>> {
    let mut messages = Vec::new();
    while let Some(header) = cmsghdr::from_prefix(control) {
        let data =
            control.get(size_of::<cmsghdr>()..header.cmsg_len).ok_or(Errno::EINVAL)?.to_vec();
        messages.push(ControlMessage {
            level: OptionLevel(header.cmsg_level),
            kind: header.cmsg_type,
            data,
        });
        control = control.get(header.cmsg_len.next_multiple_of(8)..).unwrap_or_default();
    }
    Ok(messages)
}

/// The files that the ancillary data passes.
fn passed_files(
    ctx: &Context,
    socket: &Socket,
    control: &[ControlMessage],
) -> SysResult<Vec<Rc<OpenFile>>> {
    control
        .iter()
        .filter(|message| {
            (message.level, message.kind) == RIGHTS && socket.domain == Domain::AF_UNIX
        })
        .flat_map(|message| message.data.as_chunks().0.iter().copied().map(i32::from_ne_bytes))
        .map(|fd| ctx.file_or_path(Fd(fd)))
        .collect()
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
    let mut incoming = socket.receive(ctx, buffers.capacity(), flags, blocking).await?;
    deliver(ctx, &socket, &buffers, &incoming, flags)?;
    OutSockaddr(header.msg_name as u64).write(
        ctx,
        field!(msg.0, msghdr.msg_namelen),
        &sender(&socket, &incoming),
    )?;

    let control_capacity = if header.msg_control.is_null() { 0 } else { header.msg_controllen };
    let fds = install_files(ctx, &incoming.files, control_capacity, flags);
    if !fds.is_empty() {
        let (level, kind) = RIGHTS;
        incoming.control.push(ControlMessage {
            level,
            kind,
            data: bytemuck::cast_slice(&fds).to_vec(),
        });
    }
    let (control, is_control_truncated) = encode_control(&incoming.control, control_capacity);
    memory.write_bytes(header.msg_control as u64, &control)?;
    memory.write(field!(msg.0, msghdr.msg_controllen), control.len())?;

    let mut result_flags = flags & (MessageFlags::MSG_CMSG_CLOEXEC | MessageFlags::MSG_ERRQUEUE);
    result_flags.set(MessageFlags::MSG_TRUNC, incoming.truncated_bytes > 0);
    result_flags
        .set(MessageFlags::MSG_CTRUNC, is_control_truncated || fds.len() < incoming.files.len());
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

/// Encodes as much of `messages` as fits, and returns whether any was truncated. Source: `put_cmsg`
/// in net/core/scm.c.
fn encode_control(messages: &[ControlMessage], capacity: usize) -> (Vec<u8>, bool) {
    let mut control = Vec::new();
    let mut is_truncated = false;
    for ControlMessage { level, kind, data } in messages {
        let Some(room) = (capacity - control.len()).checked_sub(size_of::<cmsghdr>()) else {
            return (control, true);
        };
        is_truncated |= data.len() > room;
        let data = &data[..data.len().min(room)];
        let cmsg_len = size_of::<cmsghdr>() + data.len();
        control.extend(cmsghdr { cmsg_len, cmsg_level: level.0, cmsg_type: *kind }.to_bytes());
        control.extend(data);
        control.resize(control.len().next_multiple_of(8).min(capacity), 0);
    }
    (control, is_truncated)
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

/// As on Linux, the timeout is checked only after each message.
pub async fn recvmmsg(
    ctx: &Context,
    sockfd: Fd,
    msgvec: Ptr<mmsghdr>,
    vlen: u32,
    flags: MessageFlags,
    timeout: Ptr<timespec>,
) -> SysResult<usize> {
    let clocks = &ctx.machine.clocks;
    let deadline = read_timeout(ctx, timeout)?.map(|timeout| clocks.after(timeout));
    let receive = async |index, msg| {
        if index > 0 && deadline.is_some_and(|deadline| clocks.is_due(deadline)) {
            return Err(Errno::EAGAIN);
        }
        let has_waited = index > 0 && flags.contains(MessageFlags::MSG_WAITFORONE);
        let flags = if has_waited { flags | MessageFlags::MSG_DONTWAIT } else { flags };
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
