//! Read and write syscalls for every kind of fd. File I/O completes after the simulated disk's
//! latency. Other I/O completes immediately or blocks until the fd is ready.
//!
//! Not supported: terminals and `io_uring`.

use std::sync::atomic::Ordering::Relaxed;

use crate::bell::{any, any_until};
use crate::call::{Call, MOST, calls};
use crate::descriptor::{Descriptor, Object, fcntl};
use crate::errno::{AGAIN, Errno, INVALID, Outcome};
use crate::interfaces;
use crate::signals;
use crate::socket::Deadline;

calls! {
    SYS_read => read,
    SYS_readv => readv,
    SYS_pread64 => pread,
    SYS_preadv | SYS_preadv2 => preadv,
    SYS_write => write,
    SYS_writev => writev,
    SYS_pwrite64 => pwrite,
    SYS_pwritev | SYS_pwritev2 => pwritev,
    SYS_sendfile => sendfile,
    SYS_ioctl => ioctl,
    SYS_pipe2 => pipe2,
    SYS_eventfd2 => eventfd2,
    SYS_inotify_init | SYS_inotify_init1 => watches_nothing;
    SYS_pipe(Same) => pipe2,
    SYS_eventfd(Same) => eventfd2,
}

/// Tries until the answer is not that it would have to wait; at most once if the descriptor does not wait.
pub async fn until<T>(
    open: &Descriptor,
    waits: bool,
    attempt: impl FnMut() -> Outcome<T>,
) -> Outcome<T> {
    until_by(open, waits, &None, attempt).await
}

/// The same, but not beyond a deadline.
pub async fn until_by<T>(
    open: &Descriptor,
    waits: bool,
    deadline: &Deadline,
    mut attempt: impl FnMut() -> Outcome<T>,
) -> Outcome<T> {
    loop {
        match (attempt(), deadline) {
            (Err(AGAIN), None) if waits => any(vec![open.bell()]).await,
            (Err(AGAIN), Some((clock, until))) if waits => {
                if !any_until(clock, vec![open.bell()], Some(*until)).await {
                    return Err(AGAIN);
                }
            }
            (other, _) => return other,
        }
    }
}

/// Reads up to so many bytes from where the descriptor stands, or from `at`.
pub async fn take(
    call: &Call,
    open: &Descriptor,
    most: usize,
    at: Option<u64>,
) -> Outcome<Vec<u8>> {
    let most = most.min(MOST as usize);
    if open.flags() & libc::O_ACCMODE == libc::O_WRONLY {
        return Err(Errno(libc::EBADF));
    }
    let waits = open.waits();
    let eight = |n: Outcome<u64>| n.map(|n| n.to_le_bytes().to_vec());
    match &open.object {
        Object::File(file) => {
            if let Some(at) = at {
                return file.read(at, most as u64).await;
            }
            // Who shares the descriptor goes on behind this, though the bytes take their time.
            let len = file.file.len().await?.saturating_sub(open.position.load(Relaxed));
            let len = len.min(most as u64);
            let from = open.position.fetch_add(len, Relaxed);
            let read = file.read(from, most as u64).await;
            // What could not be read is still to be read.
            if read.is_err() {
                open.position.fetch_sub(len, Relaxed);
            }
            read
        }
        Object::Text(text) => {
            let from = at.unwrap_or(open.position.load(Relaxed));
            let data = text.read(from, most)?;
            if at.is_none() {
                open.position.store(from + data.len() as u64, Relaxed);
            }
            Ok(data)
        }
        Object::Folder(_) => Err(Errno(libc::EISDIR)),
        Object::Reader(reader) => until(open, waits, || reader.take(most)).await,
        Object::Socket(socket) => {
            let (taken, _) = crate::messages::receive(open, socket, most, 0, |_| Ok(())).await?;
            Ok(taken.data)
        }
        Object::Counter(_) | Object::Timer(_) if most < 8 => Err(INVALID),
        Object::Counter(counter) => eight(until(open, waits, || counter.take()).await),
        Object::Timer(timer) => eight(until(open, waits, || timer.take()).await),
        Object::Signals(signals) => until(open, waits, || signals.take(call)).await,
        Object::Null => Ok(Vec::new()),
        Object::Zero => Ok(vec![0; most]),
        Object::Random => Ok(call.process().random(most)),
        Object::Writer(_) | Object::Epoll(_) | Object::Output(_) => Err(Errno(libc::EBADF)),
    }
}

/// Writes where the descriptor stands, or at `at`.
pub async fn put(call: &Call, open: &Descriptor, data: &[u8], at: Option<u64>) -> Outcome {
    let waits = open.waits();
    let done = match &open.object {
        Object::File(_) if open.flags() & libc::O_ACCMODE == libc::O_RDONLY => {
            Err(Errno(libc::EBADF))
        }
        Object::File(file) => {
            let appends = open.flags() & libc::O_APPEND != 0;
            let to = match at {
                _ if appends => None,
                Some(at) => Some(at),
                None => Some(open.position.fetch_add(data.len() as u64, Relaxed)),
            };
            let end = file.write(to, data).await.inspect_err(|_| {
                if at.is_none() && !appends {
                    open.position.fetch_sub(data.len() as u64, Relaxed);
                }
            })?;
            if appends && at.is_none() {
                open.position.store(end, Relaxed);
            }
            if open.flags() & libc::O_DSYNC != 0 {
                let only_data = open.flags() & libc::O_SYNC != libc::O_SYNC;
                call.machine.disk.sync(&file.file, &file.node, only_data).await?;
            }
            Ok(data.len())
        }
        Object::Writer(writer) => {
            all(call, open, waits, &None, data, |rest| writer.queue.put(rest)).await
        }
        Object::Reader(pipe) if open.flags() & libc::O_ACCMODE == libc::O_RDWR => {
            all(call, open, waits, &None, data, |rest| pipe.queue.put(rest)).await
        }
        Object::Socket(_) => {
            return crate::messages::deliver(call, data, None, 0, Vec::new()).await;
        }
        Object::Counter(counter) => {
            let more = u64::from_le_bytes(data.try_into().map_err(|_| INVALID)?);
            until(open, waits, || counter.add(more)).await.map(|()| 8)
        }
        Object::Output(output) => {
            output.print(data);
            Ok(data.len())
        }
        Object::Null | Object::Zero | Object::Random => Ok(data.len()),
        _ => Err(Errno(libc::EBADF)),
    };
    if done == Err(Errno(libc::EPIPE)) {
        signals::raise(call, libc::SIGPIPE);
    }
    done.map(|len| len as i64)
}

/// Who waits writes everything; who does not, as much as there is room for.
pub async fn all(
    call: &Call,
    open: &Descriptor,
    waits: bool,
    deadline: &Deadline,
    data: &[u8],
    mut write: impl FnMut(&[u8]) -> Outcome<usize>,
) -> Outcome<usize> {
    let mut done = 0;
    loop {
        match until_by(open, waits, deadline, || write(&data[done..])).await {
            Ok(len) => {
                done += len;
                call.thread.progress.store(done as u64, Relaxed);
            }
            Err(_) if done > 0 => return Ok(done),
            Err(errno) => return Err(errno),
        }
        if done == data.len() || !waits {
            return Ok(done);
        }
    }
}

async fn read(call: Call) -> Outcome {
    read_parts(&call, &[(call.args[1], call.args[2])], None).await
}

async fn pread(call: Call) -> Outcome {
    read_parts(&call, &[(call.args[1], call.args[2])], Some(call.args[3])).await
}

/// Spreads what was read over the parts of a vector.
pub fn scatter(call: &Call, parts: &[(u64, u64)], data: &[u8]) -> Outcome<()> {
    let mut rest = data;
    for (at, len) in parts {
        let (now, later) = rest.split_at(rest.len().min(*len as usize));
        call.write(*at, now)?;
        rest = later;
    }
    Ok(())
}

/// Collects the parts of a vector, as much as one call moves.
pub fn gather(call: &Call, parts: &[(u64, u64)]) -> Outcome<Vec<u8>> {
    let mut data = Vec::new();
    for (at, len) in parts {
        data.extend(call.read(*at, (*len).min(MOST - data.len() as u64))?);
    }
    Ok(data)
}

pub fn sum(parts: &[(u64, u64)]) -> usize {
    parts.iter().map(|(_, len)| *len as usize).sum()
}

async fn read_parts(call: &Call, parts: &[(u64, u64)], at: Option<u64>) -> Outcome {
    let data = take(call, &*call.open(0)?, sum(parts), at).await?;
    scatter(call, parts, &data)?;
    Ok(data.len() as i64)
}

async fn readv(call: Call) -> Outcome {
    read_parts(&call, &call.parts(call.args[1], call.args[2])?, None).await
}

async fn preadv(call: Call) -> Outcome {
    read_parts(&call, &call.parts(call.args[1], call.args[2])?, place(&call)).await
}

async fn write(call: Call) -> Outcome {
    let data = call.read(call.args[1], call.args[2])?;
    put(&call, &*call.open(0)?, &data, None).await
}

async fn pwrite(call: Call) -> Outcome {
    let data = call.read(call.args[1], call.args[2])?;
    put(&call, &*call.open(0)?, &data, Some(call.args[3])).await
}

async fn writev(call: Call) -> Outcome {
    let data = gather(&call, &call.parts(call.args[1], call.args[2])?)?;
    put(&call, &*call.open(0)?, &data, None).await
}

async fn pwritev(call: Call) -> Outcome {
    if call.number == libc::SYS_pwritev2 && call.args[5] != 0 {
        // Programs do the same by other calls then.
        return Err(Errno(libc::EOPNOTSUPP));
    }
    let data = gather(&call, &call.parts(call.args[1], call.args[2])?)?;
    put(&call, &*call.open(0)?, &data, place(&call)).await
}

/// Where a vector is read or written; the newer calls take -1 for where the descriptor stands.
fn place(call: &Call) -> Option<u64> {
    Some(call.args[3]).filter(|at| *at != u64::MAX)
}

async fn sendfile(call: Call) -> Outcome {
    let to = call.open(0)?;
    let from = call.open(1)?;
    if !matches!(from.object, Object::File(_) | Object::Text(_)) {
        return Err(INVALID);
    }
    // The position moves by what was sent, not by what was read for it.
    let start = match call.args[2] {
        0 => from.position.load(Relaxed),
        at => call.long(at)?,
    };
    let data = take(&call, &from, (call.args[3] as usize).min(1 << 18), Some(start)).await?;
    let done = match data.is_empty() {
        true => 0,
        false => put(&call, &to, &data, None).await?,
    };
    match call.args[2] {
        0 => from.position.store(start + done as u64, Relaxed),
        at => call.write(at, &(start + done as u64).to_le_bytes())?,
    }
    Ok(done)
}

async fn ioctl(call: Call) -> Outcome {
    let open = call.open(0)?;
    match call.args[1] {
        libc::FIONBIO => {
            let on = call.word(call.args[2])? != 0;
            let flags = open.flags() & !libc::O_NONBLOCK;
            open.set_flags(if on { flags | libc::O_NONBLOCK } else { flags });
            Ok(0)
        }
        libc::FIONREAD => {
            let waiting = match &open.object {
                Object::Reader(reader) => reader.queue.len(),
                Object::Socket(socket) => socket.waiting(),
                _ => return Err(Errno(libc::ENOTTY)),
            };
            call.write(call.args[2], &(waiting as u32).to_le_bytes()).map(|()| 0)
        }
        libc::FIOCLEX => {
            drop(open);
            let set = Call { args: [call.args[0], libc::F_SETFD as u64, 1, 0, 0, 0], ..call };
            fcntl(set).await
        }
        // Nobody is told by a signal, and nobody needs it.
        libc::FIOASYNC if !matches!(open.object, Object::File(_) | Object::Text(_)) => Ok(0),
        request => {
            let about = match &open.object {
                Object::Socket(_) => interfaces::ioctl(&call, request, call.args[2]),
                _ => None,
            };
            // Nothing here is a terminal.
            about.unwrap_or(Err(Errno(libc::ENOTTY)))
        }
    }
}

async fn pipe2(call: Call) -> Outcome {
    let (reader, writer) = crate::queue::pipe();
    let table = call.process().table();
    let read = table.put(Object::Reader(reader), call.int(1) & !libc::O_ACCMODE);
    let write = table.put(Object::Writer(writer), call.int(1) | libc::O_WRONLY);
    call.write(call.args[0], &[read.to_le_bytes(), write.to_le_bytes()].concat()).map(|()| 0)
}

async fn eventfd2(call: Call) -> Outcome {
    let single = call.int(1) & libc::EFD_SEMAPHORE != 0;
    let counter = crate::objects::Counter::new(u64::from(call.args[0] as u32), single);
    call.give(Object::Counter(counter), call.int(1) | libc::O_RDWR)
}

/// Too many files are watched already: so programs look at them from time to time, and wait for nothing.
async fn watches_nothing(_: Call) -> Outcome {
    Err(Errno(libc::EMFILE))
}
