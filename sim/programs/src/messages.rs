//! Socket send and receive syscalls: stream data, datagrams, and fds passed with either.
//!
//! Not supported: out-of-band data, and errors in the ancillary data of `recvmsg`.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use crate::address::Address;
use crate::bell::{any_until, lock};
use crate::call::{Call, Fields, calls, int};
use crate::descriptor::Descriptor;
use crate::errno::{AGAIN, Errno, Outcome};
use crate::interfaces;
use crate::io::{all, gather, scatter, sum, until_by};
use crate::queue::Taken;
use crate::signals;
use crate::socket::Socket;

calls! {
    SYS_sendto => sendto,
    SYS_recvfrom => recvfrom,
    SYS_sendmsg => sendmsg,
    SYS_recvmsg => recvmsg,
    SYS_sendmmsg | SYS_recvmmsg => many,
}

/// Sends what a call has collected; `to` is where a datagram goes, and `passed` goes with the first bytes.
pub async fn deliver(
    call: &Call,
    data: &[u8],
    to: Option<Address>,
    flags: i32,
    mut passed: Vec<Arc<Descriptor>>,
) -> Outcome {
    let (open, socket) = call.socket()?;
    if socket.family == libc::AF_NETLINK {
        return interfaces::ask(call, &socket, data);
    }
    let waits = open.waits() && flags & libc::MSG_DONTWAIT == 0;
    if socket.is_datagram() {
        return post(call, &socket, data, to, waits).await;
    }
    let deadline = socket.deadline(libc::SO_SNDTIMEO);
    let sent = all(call, &open, waits, &deadline, data, |rest| socket.put(rest, &mut passed)).await;
    if sent == Err(Errno(libc::EPIPE)) && flags & libc::MSG_NOSIGNAL == 0 {
        signals::raise(call, libc::SIGPIPE);
    }
    sent.map(|len| len as i64)
}

/// Sends a datagram.
async fn post(
    call: &Call,
    socket: &Arc<Socket>,
    data: &[u8],
    to: Option<Address>,
    waits: bool,
) -> Outcome {
    let connected = to.is_none();
    let nobody = if socket.family == libc::AF_UNIX { libc::ENOTCONN } else { libc::EDESTADDRREQ };
    let to = to.or_else(|| lock(&socket.state).peer.clone()).ok_or(Errno(nobody))?.reached();
    socket.untold()?;
    if socket.is_shut()[1] {
        return Err(Errno(libc::EPIPE));
    }
    call.name_source(socket).await?;
    let host = &call.machine.host;
    if to.is_here(host.name()) {
        let letter = Bytes::copy_from_slice(data);
        let deadline = socket.deadline(libc::SO_SNDTIMEO);
        let from = call.machine.source(socket, &to);
        loop {
            match call.listener(socket.kind, &to, Some(&from)) {
                Ok(other) if other.is_shut()[0] && socket.family == libc::AF_UNIX => {
                    return Err(Errno(libc::EPIPE));
                }
                Ok(other) if other.arrives(from.clone(), letter.clone()) => break,
                // Only within a host nothing is lost. Source: unix(7).
                Ok(other) if socket.family == libc::AF_UNIX => {
                    let (clock, until) = match &deadline {
                        Some((clock, until)) => (clock.clone(), Some(*until)),
                        None => (host.clock(), None),
                    };
                    let bells = vec![other.bell.clone(), other.over.clone()];
                    drop(other);
                    if !waits || !any_until(&clock, bells, until).await {
                        return Err(AGAIN);
                    }
                }
                Err(errno) if socket.family == libc::AF_UNIX => return Err(errno),
                // Only who is connected learns that nobody was there.
                Err(_) if connected => {
                    socket.refused();
                    break;
                }
                _ => break,
            }
        }
    } else if let Address::Inet(_, port) = socket.local() {
        socket.links.send(host, port, &to, data)?;
    }
    Ok(data.len() as i64)
}

/// What has arrived. Who waits for datagrams that can't come any more gets an empty one.
fn take(
    socket: &Socket,
    waits: bool,
    most: usize,
    keep: bool,
) -> Outcome<(Taken, Option<Address>)> {
    match socket.take(most, keep) {
        Err(AGAIN) if waits && socket.is_shut()[0] => Ok((Taken::default(), None)),
        other => other,
    }
}

/// Receives up to so many bytes, and from whom. Who wants all of them waits with some: `part` gets those in
/// time, for a signal may end the call.
pub async fn receive(
    open: &Descriptor,
    socket: &Socket,
    most: usize,
    flags: i32,
    part: impl Fn(&[u8]) -> Outcome<()>,
) -> Outcome<(Taken, Option<Address>)> {
    let keep = flags & libc::MSG_PEEK != 0;
    // A packet is one, whoever wants more.
    let all = flags & libc::MSG_WAITALL != 0 && socket.kind == libc::SOCK_STREAM;
    let waits = open.waits() && flags & libc::MSG_DONTWAIT == 0;
    let deadline = socket.deadline(libc::SO_RCVTIMEO);
    let mut so_far = Taken::default();
    let mut from = None;
    loop {
        let room = most - so_far.data.len();
        let (mut more, sender) =
            match until_by(open, waits, &deadline, || take(socket, waits, room, keep)).await {
                Err(AGAIN) if !so_far.data.is_empty() => return Ok((so_far, from)),
                other => other?,
            };
        let over = more.data.is_empty() || !more.passed.is_empty();
        so_far.data.append(&mut more.data);
        so_far.whole += more.whole;
        so_far.passed.append(&mut more.passed);
        from = from.or(sender);
        if over || !all || keep || so_far.data.len() >= most {
            return Ok((so_far, from));
        }
        part(&so_far.data)?;
    }
}

/// Where a datagram goes, if the call says it.
fn address(call: &Call, at: u64, len: u64) -> Outcome<Option<Address>> {
    if at == 0 { Ok(None) } else { call.address(at, len).map(Some) }
}

async fn sendto(call: Call) -> Outcome {
    let data = call.read(call.args[1], call.args[2])?;
    let to = address(&call, call.args[4], call.args[5])?;
    deliver(&call, &data, to, call.int(3), Vec::new()).await
}

async fn recvfrom(call: Call) -> Outcome {
    let (open, socket) = call.socket()?;
    let part = |data: &[u8]| {
        call.thread.progress.store(data.len() as u64, Relaxed);
        call.write(call.args[1], data)
    };
    let (taken, from) = receive(&open, &socket, call.args[2] as usize, call.int(3), part).await?;
    call.write(call.args[1], &taken.data)?;
    match from {
        Some(from) => call.tell(&from, socket.family, call.args[4], call.args[5])?,
        None if call.args[4] != 0 && call.args[5] != 0 => call.write(call.args[5], &[0; 4])?,
        None => {}
    }
    Ok(len_of(&taken, call.int(3)))
}

/// Who asks learns how long a packet was before it was cut.
fn len_of(taken: &Taken, flags: i32) -> i64 {
    let asks = flags & libc::MSG_TRUNC != 0;
    (if asks { taken.whole.max(taken.data.len()) } else { taken.data.len() }) as i64
}

/// The fields of a `msghdr`: name, its length, parts, their count, ancillary data, its length.
fn header(call: &Call) -> Outcome<[u64; 6]> {
    call.numbers(call.args[1])
}

/// The descriptors that a message carries with it.
fn carried(call: &Call, control: u64, len: u64) -> Outcome<Vec<Arc<Descriptor>>> {
    let mut at = control;
    let end = control + len;
    let mut found = Vec::new();
    while at != 0 && at + 16 <= end {
        let size = call.long(at)?;
        let [level, kind] = [call.word(at + 8)? as i32, call.word(at + 12)? as i32];
        if (level, kind) == (libc::SOL_SOCKET, libc::SCM_RIGHTS) {
            for number in call.read(at + 16, size.saturating_sub(16))?.chunks_exact(4) {
                found.push(call.process().table().get(int(number) as i32)?);
            }
        }
        at += size.max(16).next_multiple_of(8);
    }
    Ok(found)
}

/// Gives the process the descriptors that came, as far as there is room to name them; how many bytes that
/// took.
fn unpack(
    call: &Call,
    came: Vec<Arc<Descriptor>>,
    control: u64,
    room: u64,
    flags: i32,
) -> Outcome<u64> {
    let count = came.len().min(room.saturating_sub(16) as usize / 4);
    if count == 0 {
        return Ok(0);
    }
    let passing = flags & libc::MSG_CMSG_CLOEXEC != 0;
    let table = call.process().table();
    let numbers =
        came.into_iter().take(count).map(|open| table.put_open(open, passing).to_le_bytes());
    let len = 16 + 4 * count as u64;
    let head =
        Fields::default().long(len).int(libc::SOL_SOCKET as u32).int(libc::SCM_RIGHTS as u32);
    call.write(control, &[head.0, numbers.flatten().collect()].concat())?;
    Ok(len.next_multiple_of(8).min(room))
}

async fn sendmsg(call: Call) -> Outcome {
    let [name, name_len, parts, count, control, control_len] = header(&call)?;
    let carried = carried(&call, control, control_len)?;
    let data = gather(&call, &call.parts(parts, count)?)?;
    let to = address(&call, name, name_len)?;
    deliver(&call, &data, to, call.int(2), carried).await
}

async fn recvmsg(call: Call) -> Outcome {
    let [name, name_len, parts, count, control, room] = header(&call)?;
    let parts = call.parts(parts, count)?;
    let (open, socket) = call.socket()?;
    let part = |data: &[u8]| {
        call.thread.progress.store(data.len() as u64, Relaxed);
        // Neither a name nor anything else came with it.
        call.write(call.args[1] + 8, &[0; 4])?;
        call.write(call.args[1] + 40, &[0; 12])?;
        scatter(&call, &parts, data)
    };
    let (mut taken, from) = receive(&open, &socket, sum(&parts), call.int(2), part).await?;
    scatter(&call, &parts, &taken.data)?;
    let named = match from {
        Some(from) if name != 0 => {
            let bytes = from.bytes(socket.family);
            call.write(name, &bytes[..bytes.len().min(name_len as usize)])?;
            bytes.len() as u32
        }
        _ => 0,
    };
    call.write(call.args[1] + 8, &named.to_le_bytes())?;
    let came = std::mem::take(&mut taken.passed);
    let room = if control == 0 { 0 } else { room };
    let mut told = if taken.whole > taken.data.len() { libc::MSG_TRUNC } else { 0 };
    told |=
        if came.len() * 4 + 16 > room as usize && !came.is_empty() { libc::MSG_CTRUNC } else { 0 };
    let len = unpack(&call, came, control, room, call.int(2))?;
    call.write(call.args[1] + 40, &Fields::default().long(len).int(told as u32).0)?;
    Ok(len_of(&taken, call.int(2)))
}

/// The size of a `mmsghdr`, which ends with how much was moved.
const MANY: u64 = 64;

/// Sends or receives several messages; how many it were.
async fn many(call: Call) -> Outcome {
    let receives = call.number == libc::SYS_recvmmsg;
    let count = u64::from(call.args[2] as u32).min(1024);
    let mut flags = call.args[3];
    for index in 0..count {
        let at = call.args[1] + index * MANY;
        let one = Call { args: [call.args[0], at, flags, 0, 0, 0], ..call.clone() };
        match if receives { recvmsg(one).await } else { sendmsg(one).await } {
            Ok(len) => call.write(at + 56, &(len as u32).to_le_bytes())?,
            Err(errno) => return if index > 0 { Ok(index as i64) } else { Err(errno) },
        }
        if receives {
            // Only the first one is waited for, or none after that would ever be told.
            flags |= libc::MSG_DONTWAIT as u64;
        }
    }
    Ok(count as i64)
}
