//! A connected pair of Unix sockets. Both ends are in one process, so no fault reaches them. Source:
//! unix(7).

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::task::Waker;

use bytes::{Buf, BufMut, Bytes};
use rustix::event::epoll::EventFlags;
use rustix::io::Errno;

use super::request::{Waiters, would_block};

/// The default of `net.core.wmem_default`.
const CAPACITY_BYTES: usize = 212_992;

/// One direction.
#[derive(Default)]
struct Queue {
    messages: RefCell<VecDeque<Bytes>>,
    bytes: Cell<usize>,
    has_ended: Cell<bool>,
    has_lost_reader: Cell<bool>,
    readers: Waiters,
    writers: Waiters,
}

pub(crate) struct PairEnd {
    incoming: Rc<Queue>,
    outgoing: Rc<Queue>,
    /// Otherwise each read takes one message.
    is_stream: bool,
}

impl PairEnd {
    pub fn pair(is_stream: bool) -> [PairEnd; 2] {
        let [one, other] = <[Rc<Queue>; 2]>::default();
        [
            PairEnd { incoming: one.clone(), outgoing: other.clone(), is_stream },
            PairEnd { incoming: other, outgoing: one, is_stream },
        ]
    }

    fn check_readable(&self) -> io::Result<()> {
        let is_at_end = self.is_stream && self.incoming.has_ended.get();
        if self.incoming.messages.borrow().is_empty() && !is_at_end {
            would_block()
        } else {
            Ok(())
        }
    }

    fn check_writable(&self) -> io::Result<()> {
        let queue = &self.outgoing;
        if queue.has_lost_reader.get() && !self.is_stream {
            Err(Errno::CONNREFUSED.into())
        } else if queue.has_lost_reader.get() || queue.has_ended.get() {
            Err(Errno::PIPE.into())
        } else if queue.bytes.get() >= CAPACITY_BYTES {
            would_block()
        } else {
            Ok(())
        }
    }

    pub fn receive(&self, buffer: &mut impl BufMut, peeks: bool) -> io::Result<usize> {
        self.check_readable()?;
        let queue = &self.incoming;
        let mut messages = queue.messages.borrow_mut();
        let room = buffer.remaining_mut();
        for message in messages.iter().take(if self.is_stream { usize::MAX } else { 1 }) {
            if !buffer.has_remaining_mut() {
                break;
            }
            buffer.put_slice(&message[..message.len().min(buffer.remaining_mut())]);
        }
        let len = room - buffer.remaining_mut();
        if peeks {
            return Ok(len);
        }
        if self.is_stream {
            let mut left = len;
            while let Some(message) = messages.pop_front_if(|message| message.len() <= left) {
                left -= message.len();
            }
            messages.front_mut().into_iter().for_each(|message| message.advance(left));
            queue.bytes.update(|bytes| bytes - len);
        } else {
            // The rest of a datagram that does not fit is lost.
            let whole = messages.pop_front().map_or(0, |message| message.len());
            queue.bytes.update(|bytes| bytes - whole);
        }
        queue.writers.wake_all();
        Ok(len)
    }

    pub fn send(&self, mut data: &[u8]) -> io::Result<usize> {
        self.check_writable()?;
        let queue = &self.outgoing;
        if self.is_stream {
            data = &data[..data.len().min(CAPACITY_BYTES - queue.bytes.get())];
        }
        if !self.is_stream || !data.is_empty() {
            queue.messages.borrow_mut().push_back(Bytes::copy_from_slice(data));
            queue.bytes.update(|bytes| bytes + data.len());
            queue.readers.wake_all();
        }
        Ok(data.len())
    }

    pub fn shut_down(&self) {
        self.outgoing.has_ended.set(true);
        self.outgoing.readers.wake_all();
    }

    pub fn poll_events(&self, waker: &Waker) -> EventFlags {
        let mut events = EventFlags::empty();
        events.set(EventFlags::IN, self.incoming.readers.is_ready(waker, self.check_readable()));
        events.set(EventFlags::OUT, self.outgoing.writers.is_ready(waker, self.check_writable()));
        events.set(EventFlags::RDHUP, self.is_stream && self.incoming.has_ended.get());
        events
    }
}

impl Drop for PairEnd {
    fn drop(&mut self) {
        self.shut_down();
        self.incoming.has_lost_reader.set(true);
        self.incoming.writers.wake_all();
    }
}
