//! A bounded byte buffer between a writer and a reader, used for pipes and for each direction of a
//! connection. A writer waits for a notification when the buffer is full, and a reader when it is
//! empty.
//!
//! A packet queue preserves message boundaries, as datagram sockets do.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use bytes::{Buf, Bytes};

use crate::bell::{Bell, lock};
use crate::descriptor::Descriptor;
use crate::errno::{AGAIN, Errno, Outcome};
use crate::fifos::End;

/// What a pipe holds. Source: pipe(7).
pub const PIPE: usize = 65_536;
/// What a connection holds at each end. Source: tcp(7), where `tcp_rmem` begins at 87,380 and grows.
pub const CONNECTION: usize = 262_144;

/// Bytes that were put at once, and descriptors that travel with the first of them.
struct Part {
    data: Bytes,
    passed: Vec<Arc<Descriptor>>,
}

/// What a reader got.
#[derive(Default)]
pub struct Taken {
    pub data: Vec<u8>,
    /// The length of a packet that was cut to the reader's room.
    pub whole: usize,
    pub passed: Vec<Arc<Descriptor>>,
}

#[derive(Default)]
struct Inner {
    parts: VecDeque<Part>,
    len: usize,
    /// Nothing more will come, and why if that was no orderly end.
    ended: Option<Option<Errno>>,
    /// Nobody reads any more.
    unread: bool,
    /// The reader waits for nothing more, which its writer does not know.
    shut: bool,
    /// A writer has found it full.
    was_full: bool,
}

/// A queue. Its two bells are those of the descriptors at its ends.
pub struct Queue {
    inner: Mutex<Inner>,
    room: usize,
    packets: bool,
    pub reader: Arc<Bell>,
    pub writer: Arc<Bell>,
}

impl Queue {
    pub fn new(room: usize, packets: bool, reader: Arc<Bell>, writer: Arc<Bell>) -> Arc<Queue> {
        Arc::new(Queue { inner: Mutex::default(), room, packets, reader, writer })
    }

    /// Takes up to so many bytes; nothing at the end. Descriptors that came with them are closed.
    pub fn take(&self, most: usize, keep: bool) -> Outcome<Vec<u8>> {
        self.receive(most, keep).map(|taken| taken.data)
    }

    /// The same with all that came. Bytes behind those that brought descriptors wait for the next time.
    /// Source: unix(7).
    pub fn receive(&self, most: usize, keep: bool) -> Outcome<Taken> {
        let mut taken = Taken::default();
        let wakes = {
            let mut inner = lock(&self.inner);
            let inner = &mut *inner;
            if inner.parts.is_empty() {
                return match inner.ended {
                    None if inner.shut => Ok(taken),
                    None => Err(AGAIN),
                    Some(None) => Ok(taken),
                    // An error is told once; after it comes the end.
                    Some(Some(errno)) => {
                        inner.ended = Some(None);
                        Err(errno)
                    }
                };
            }
            let mut done = 0;
            for part in &mut inner.parts {
                let len = part.data.len().min(most - taken.data.len());
                taken.data.extend_from_slice(&part.data[..len]);
                taken.whole += if self.packets { part.data.len() } else { len };
                taken.passed.clone_from(&part.passed);
                if !keep {
                    part.passed.clear();
                    part.data.advance(if self.packets { part.data.len() } else { len });
                    done += usize::from(part.data.is_empty());
                }
                if self.packets || !taken.passed.is_empty() || taken.data.len() == most {
                    break;
                }
            }
            if keep {
                return Ok(taken);
            }
            inner.parts.drain(..done);
            inner.len -= taken.whole;
            std::mem::take(&mut inner.was_full)
        };
        if wakes {
            self.writer.ring();
        }
        Ok(taken)
    }

    /// Puts as many bytes as there is room for; a packet whole or not at all.
    pub fn put(&self, data: &[u8]) -> Outcome<usize> {
        self.put_with(data, &mut Vec::new())
    }

    /// The same, and with the first bytes that find room go these descriptors.
    pub fn put_with(&self, data: &[u8], passed: &mut Vec<Arc<Descriptor>>) -> Outcome<usize> {
        let len = {
            let mut inner = lock(&self.inner);
            if inner.unread || inner.ended.is_some() {
                return Err(Errno(libc::EPIPE));
            }
            let room = self.room.saturating_sub(inner.len);
            let whole = self.room == PIPE && data.len() <= libc::PIPE_BUF;
            let full = match self.packets {
                true => !self.is_writable(inner.len),
                false => room == 0 && !data.is_empty() || whole && room < data.len(),
            };
            if full {
                inner.was_full = true;
                return Err(AGAIN);
            }
            let len = if self.packets { data.len() } else { data.len().min(room) };
            inner.was_full |= len < data.len();
            if len > 0 || self.packets {
                let data = Bytes::copy_from_slice(&data[..len]);
                inner.parts.push_back(Part { data, passed: std::mem::take(passed) });
                inner.len += len;
            }
            len
        };
        self.reader.ring();
        Ok(len)
    }

    /// Whether who waits for room is told that there is some: a pipe has to take a whole small write, and a
    /// socket for packets any packet.
    fn is_writable(&self, len: usize) -> bool {
        match (self.packets, self.room) {
            (true, room) => len <= room / 2,
            (false, PIPE) => len + libc::PIPE_BUF <= PIPE,
            (false, room) => len < room,
        }
    }

    /// Puts something whole, however full it is.
    pub fn push(&self, part: Bytes) {
        {
            let mut inner = lock(&self.inner);
            if inner.unread {
                return;
            }
            inner.len += part.len();
            inner.parts.push_back(Part { data: part, passed: Vec::new() });
        }
        self.reader.ring();
    }

    /// Whether there is room, or nobody reads any more.
    pub fn has_room(&self) -> bool {
        let mut inner = lock(&self.inner);
        let room = self.is_writable(inner.len) || inner.unread;
        inner.was_full |= !room;
        room
    }

    /// Nothing more comes.
    pub fn end(&self, why: Option<Errno>) {
        lock(&self.inner).ended.get_or_insert(why);
        self.reader.ring();
        self.writer.ring();
    }

    /// The reader wants no more than has come.
    pub fn shut(&self) {
        lock(&self.inner).shut = true;
        self.reader.ring();
    }

    /// Nobody reads any more.
    pub fn abandon(&self) {
        let mut inner = lock(&self.inner);
        inner.unread = true;
        let parts = std::mem::take(&mut inner.parts);
        inner.len = 0;
        drop(inner);
        drop(parts);
        self.writer.ring();
    }

    /// Somebody has opened an end again.
    pub fn begin_again(&self, reads: bool) {
        let mut inner = lock(&self.inner);
        match reads {
            true => inner.unread = false,
            false => inner.ended = None,
        }
    }

    pub fn is_abandoned(&self) -> bool {
        lock(&self.inner).unread
    }

    /// Whether it has ended, all read or not.
    pub fn has_ended(&self) -> bool {
        let inner = lock(&self.inner);
        inner.ended.is_some() || inner.shut
    }

    /// Why it ended, if that was no orderly end and was not told yet.
    pub fn failure(&self, keep: bool) -> Option<Errno> {
        let mut inner = lock(&self.inner);
        let why = inner.ended.flatten()?;
        if !keep {
            inner.ended = Some(None);
        }
        Some(why)
    }

    /// Whether a reader would not wait.
    pub fn is_readable(&self) -> bool {
        let inner = lock(&self.inner);
        !inner.parts.is_empty() || inner.ended.is_some() || inner.shut
    }

    /// Bytes that wait.
    pub fn len(&self) -> usize {
        lock(&self.inner).len
    }
}

/// The reading end of a pipe.
pub struct Reader {
    pub queue: Arc<Queue>,
    pub bell: Arc<Bell>,
    /// Of a pipe with a name, which others may read and write too. Who opens it for both has both ends.
    pub named: Vec<End>,
}

impl Reader {
    /// What has arrived. A pipe with a name that nobody writes is at its end. Source: fifo(7).
    pub fn take(&self, most: usize) -> Outcome<Vec<u8>> {
        match self.queue.take(most, false) {
            Err(AGAIN) if self.named.first().is_some_and(End::is_alone) => Ok(Vec::new()),
            other => other,
        }
    }

    pub fn ready(&self) -> u32 {
        let data = if self.queue.len() > 0 { libc::EPOLLIN } else { 0 };
        let over = if self.queue.has_ended() { libc::EPOLLHUP } else { 0 };
        let both = self.named.len() > 1 && self.queue.has_room();
        (data | over | if both { libc::EPOLLOUT } else { 0 }) as u32
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        if self.named.is_empty() {
            self.queue.abandon();
        }
    }
}

/// The writing end of a pipe.
pub struct Writer {
    pub queue: Arc<Queue>,
    pub bell: Arc<Bell>,
    pub named: Vec<End>,
}

impl Writer {
    pub fn ready(&self) -> u32 {
        let room = if self.queue.has_room() { libc::EPOLLOUT } else { 0 };
        let over = if self.queue.is_abandoned() { libc::EPOLLERR } else { 0 };
        (room | over) as u32
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        if self.named.is_empty() {
            self.queue.end(None);
        }
    }
}

/// Both ends of a new pipe.
pub fn pipe() -> (Reader, Writer) {
    let reader = Arc::<Bell>::default();
    let writer = Arc::<Bell>::default();
    let queue = Queue::new(PIPE, false, reader.clone(), writer.clone());
    (
        Reader { queue: queue.clone(), bell: reader, named: Vec::new() },
        Writer { queue, bell: writer, named: Vec::new() },
    )
}
