//! What has arrived on one connection and is no whole frame yet. Memory follows the bytes that came, not the
//! length that was announced: the buffer at most doubles, and a connection that says nothing has none. Who
//! has sent a long frame gets as much room for the next at once, within bounds, so that nothing is moved as
//! it grows; a great frame whose turn has come ([`super::room`]) gets room for all of it. A length beyond
//! the bound, or a negative one, is refused as soon as its four bytes are there. The time that a reader has
//! waited for the rest of a frame is summed up; while nobody reads, nobody is kept waiting, and that time
//! does not count.
//!
//! Left out: a bound on the time between frames; that is the node's, which knows what it waits for.

use std::io;
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};

use super::room::Turn;
use crate::Chunks;

/// Room for the first bytes of a frame whose length is not known yet.
const FIRST_READ: usize = 4 << 10;
/// The step in which a longer frame's buffer begins to grow.
const READ_STEP: usize = 16 << 10;
/// The most that a connection gets at once because its last frame was as long.
const TRUSTED: usize = 1 << 20;
/// Room that is left over is used first, if it is so much.
const WORTH_A_READ: usize = 512;

#[derive(Default)]
pub(super) struct Inbox {
    pub(super) bytes: BytesMut,
    /// Bytes of the next frame with its length; 0 while that is not known.
    whole: usize,
    /// The same of the last one.
    last: usize,
    /// How long readers have waited for the rest of the next frame.
    waited: Duration,
    /// The turn of a great frame: the next one, or the last one for as long as nobody asks for more.
    pub(super) turn: Option<Turn>,
    pub(super) ended: bool,
}

/// Somebody waits for more bytes, until this is dropped.
pub(super) struct Waits<'a> {
    sum: &'a mut Duration,
    since: Instant,
}

impl Drop for Waits<'_> {
    fn drop(&mut self) {
        *self.sum += self.since.elapsed();
    }
}

impl Inbox {
    /// The next frame if all of it is here.
    pub(super) fn frame(&mut self, max: u64) -> io::Result<Option<Chunks>> {
        let Some(head) = self.bytes.first_chunk::<4>() else { return Ok(None) };
        let announced = i32::from_be_bytes(*head);
        let Some(len) = u32::try_from(announced).ok().filter(|len| u64::from(*len) <= max) else {
            let text = format!("a frame of {announced} bytes is announced; allowed are 0 to {max}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        };
        self.whole = 4 + len as usize;
        if self.bytes.len() < self.whole {
            return Ok(None);
        }
        self.last = std::mem::take(&mut self.whole);
        self.waited = Duration::ZERO;
        self.bytes.advance(4);
        let frame = self.bytes.split_to(len as usize).freeze();
        // The room behind a frame is of the same memory, all of which it would keep until more comes.
        if self.bytes.is_empty() && frame.len() > READ_STEP {
            self.bytes = BytesMut::new();
        }
        Ok(Some(frame.into()))
    }

    /// Bytes of the next frame with its length; 0 while that is not known.
    pub(super) fn whole(&self) -> u64 {
        self.whole as u64
    }

    /// What is left of the time that a frame may take; `None` if none has begun.
    pub(super) fn left(&self, within: Duration) -> Option<Duration> {
        (!self.bytes.is_empty()).then(|| within.saturating_sub(self.waited))
    }

    /// Counts the time until the answer is dropped, if a frame has begun.
    pub(super) fn waits(&mut self) -> Option<Waits<'_>> {
        let begun = !self.bytes.is_empty();
        begun.then(|| Waits { sum: &mut self.waited, since: Instant::now() })
    }

    /// Makes room for what is about to be read: called when there is something.
    pub(super) fn make_room(&mut self) {
        let here = self.bytes.len();
        let step = match self.whole {
            0 => FIRST_READ,
            // There is room for all of it.
            whole if self.turn.is_some() => whole.saturating_sub(here),
            // Doubling, and no more than is missing.
            whole => {
                let trusted = self.last.min(TRUSTED);
                here.max(READ_STEP).max(trusted).min(whole.saturating_sub(here))
            }
        };
        if self.bytes.capacity() - here < step.min(WORTH_A_READ) {
            self.bytes.reserve(step);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn memory_follows_what_came_and_not_what_was_announced(
            announced in 0u32..64 << 20, came in 0usize..300_000, piece in 1usize..70_000,
        ) {
            let mut inbox = Inbox::default();
            prop_assert_eq!(inbox.bytes.capacity(), 0);
            let mut sent = announced.to_be_bytes().to_vec();
            sent.resize(4 + came.min(announced as usize), 7);
            let mut rest = &sent[..];
            while !rest.is_empty() {
                prop_assert_eq!(inbox.frame(64 << 20).unwrap(), None);
                inbox.make_room();
                let room = inbox.bytes.capacity() - inbox.bytes.len();
                let (now, later) = rest.split_at(rest.len().min(piece).min(room));
                inbox.bytes.extend_from_slice(now);
                rest = later;
                let most = 3 * inbox.bytes.len() + FIRST_READ + READ_STEP;
                prop_assert!(inbox.bytes.capacity() <= most, "{}", inbox.bytes.capacity());
            }
            let frame = inbox.frame(64 << 20).unwrap();
            let whole = came >= announced as usize;
            prop_assert_eq!(frame.map(|f| f.len()), whole.then_some(u64::from(announced)));
        }

        #[test]
        fn who_has_sent_a_long_frame_has_room_for_the_next(length in 20_000usize..3 << 20) {
            let mut inbox = Inbox::default();
            let mut room = || {
                inbox.bytes.extend_from_slice(&(length as u32).to_be_bytes());
                assert_eq!(inbox.frame(64 << 20).unwrap(), None);
                inbox.make_room();
                let room = inbox.bytes.capacity();
                inbox.bytes.extend_from_slice(&vec![7; length]);
                assert!(inbox.frame(64 << 20).unwrap().is_some());
                room
            };
            let first = room();
            let second = room();
            prop_assert!(first <= 4 + FIRST_READ + READ_STEP, "{first}");
            prop_assert!(second >= length.min(TRUSTED) && second <= 4 + length + FIRST_READ, "{second}");
        }

        #[test]
        fn a_length_beyond_the_bound_or_below_nothing_is_refused(announced: i32, max in 0u64..64 << 20) {
            let mut inbox = Inbox::default();
            inbox.bytes.extend_from_slice(&announced.to_be_bytes());
            let allowed = u64::try_from(announced).is_ok_and(|len| len <= max);
            prop_assert_eq!(inbox.frame(max).is_ok(), allowed);
        }

        #[test]
        fn frames_come_out_as_they_went_in(
            frames in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..9000), 1..6),
            piece in 1usize..6000,
        ) {
            let mut sent = Vec::new();
            for frame in &frames {
                sent.extend_from_slice(&(frame.len() as u32).to_be_bytes());
                sent.extend_from_slice(frame);
            }
            let mut inbox = Inbox::default();
            let mut got = Vec::new();
            for part in sent.chunks(piece) {
                inbox.make_room();
                inbox.bytes.extend_from_slice(part);
                while let Some(frame) = inbox.frame(9000).unwrap() {
                    got.push(frame.to_bytes().to_vec());
                }
            }
            prop_assert_eq!(got, frames);
        }
    }
}
