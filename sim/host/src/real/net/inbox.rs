//! The receive buffer of a connection, which holds a partially received frame.
//!
//! Memory use depends on the bytes received, not on the declared length. The buffer at most doubles
//! per step, and a silent connection has no buffer. After a long frame, the same capacity (up to a
//! limit) is reserved for the next frame in one step, to avoid copying as it grows. A large frame
//! that holds a permit ([`super::admission`]) gets its full size immediately. A negative or
//! excessive length is rejected as soon as its four bytes arrive.
//!
//! A connection's first frame may come from any peer, and may never end. If it does not fit in the
//! initial buffer, the rest is kept in a [`MappedBuffer`] until the frame is complete. Dropping the
//! connection therefore returns that memory to the kernel, whichever allocator the program uses.
//! Later frames use the heap, which avoids a copy and new page faults for each. The allocator may
//! keep their memory for reuse.
//!
//! The frame timeout counts only the time that readers spend waiting for the rest of a frame. There
//! is no timeout between frames. That is left to the node, which knows when to expect one.

use std::io;
use std::time::{Duration, Instant};

use bytes::{Buf, BufMut, BytesMut};

use super::admission::LargeFramePermit;
use super::mapped_buffer::MappedBuffer;
use crate::Chunks;

/// The initial buffer size, used before a frame's length is known.
const INITIAL_BUFFER_LEN: usize = 4 << 10;
/// The first increment by which the buffer grows for a longer frame.
const BUFFER_GROWTH_STEP: usize = 16 << 10;
/// The maximum capacity that is reserved in advance because the previous frame was that long.
const MAX_PREALLOCATION: usize = 1 << 20;
/// Spare capacity of at least this many bytes is used before the buffer grows.
const MIN_SPARE_CAPACITY: usize = 512;

#[derive(Default)]
pub(super) struct Inbox {
    buffer: BytesMut,
    /// The bytes of a long first frame that follow those in `buffer`.
    first_frame_tail: MappedBuffer,
    /// The length of the next frame including its prefix, or 0 if not yet known.
    frame_len: usize,
    /// The length of the previous frame including its prefix, or 0 before the first frame.
    previous_frame_len: usize,
    /// How long readers have waited for the rest of the next frame.
    frame_wait_time: Duration,
    /// The permit for a large frame. It is held until the node requests the frame after it.
    pub(super) large_frame_permit: Option<LargeFramePermit>,
    pub(super) reached_eof: bool,
}

/// A guard that measures a reader's wait for more bytes, and adds it to the total when dropped.
pub(super) struct WaitStopwatch<'a> {
    total_wait: &'a mut Duration,
    started_at: Instant,
}

impl Drop for WaitStopwatch<'_> {
    fn drop(&mut self) {
        *self.total_wait += self.started_at.elapsed();
    }
}

impl Inbox {
    /// Removes and returns the next frame, if it is complete.
    pub(super) fn take_frame(&mut self, max: u64) -> io::Result<Option<Chunks>> {
        let Some(head) = self.buffer.first_chunk::<4>() else { return Ok(None) };
        let announced = i32::from_be_bytes(*head);
        let Some(len) = u32::try_from(announced).ok().filter(|len| u64::from(*len) <= max) else {
            let text =
                format!("the peer declared a frame of {announced} bytes; allowed: 0 to {max}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        };
        self.frame_len = 4 + len as usize;
        if self.buffered_len() < self.frame_len {
            return Ok(None);
        }
        std::mem::take(&mut self.first_frame_tail).move_into(&mut self.buffer);
        self.previous_frame_len = std::mem::take(&mut self.frame_len);
        self.frame_wait_time = Duration::ZERO;
        self.buffer.advance(4);
        let frame = self.buffer.split_to(len as usize).freeze();
        // The spare capacity shares the frame's allocation, and would keep all of it alive until
        // more data arrives.
        if self.buffer.is_empty() && frame.len() > BUFFER_GROWTH_STEP {
            self.buffer = BytesMut::new();
        }
        Ok(Some(frame.into()))
    }

    fn buffered_len(&self) -> usize {
        self.buffer.len() + self.first_frame_tail.len()
    }

    /// Returns whether any bytes of the next frame have arrived.
    pub(super) fn has_partial_frame(&self) -> bool {
        self.buffered_len() > 0
    }

    /// The length of the next frame including its prefix, or 0 if not yet known.
    pub(super) fn next_frame_len(&self) -> u64 {
        self.frame_len as u64
    }

    /// Returns the time left until the frame timeout `within` expires, or `None` if no frame has
    /// started.
    pub(super) fn frame_time_left(&self, within: Duration) -> Option<Duration> {
        self.has_partial_frame().then(|| within.saturating_sub(self.frame_wait_time))
    }

    /// If a frame has started, returns a guard that counts waiting time until it is dropped.
    pub(super) fn start_frame_wait_timer(&mut self) -> Option<WaitStopwatch<'_>> {
        self.has_partial_frame().then(|| WaitStopwatch {
            total_wait: &mut self.frame_wait_time,
            started_at: Instant::now(),
        })
    }

    /// Calls `read` once to append bytes, and returns their number. Called when the socket is
    /// readable and [`Self::take_frame`] has found no complete frame.
    pub(super) fn read_from(
        &mut self,
        read: impl FnOnce(&mut dyn BufMut) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let is_first_frame = self.previous_frame_len == 0;
        if is_first_frame && self.frame_len > INITIAL_BUFFER_LEN {
            let missing = self.frame_len - self.buffered_len();
            return self.first_frame_tail.append_from(missing, |mut space| read(&mut space));
        }
        self.reserve_for_read();
        read(&mut self.buffer)
    }

    /// Reserves buffer space for the next read.
    fn reserve_for_read(&mut self) {
        let buffered = self.buffer.len();
        let step = match self.frame_len {
            0 => INITIAL_BUFFER_LEN,
            // The permit covers the whole frame.
            frame_len if self.large_frame_permit.is_some() => frame_len.saturating_sub(buffered),
            // Double the buffer, but not beyond the end of the frame.
            frame_len => {
                let preallocation = self.previous_frame_len.min(MAX_PREALLOCATION);
                buffered
                    .max(BUFFER_GROWTH_STEP)
                    .max(preallocation)
                    .min(frame_len.saturating_sub(buffered))
            }
        };
        if self.buffer.capacity() - buffered < step.min(MIN_SPARE_CAPACITY) {
            self.buffer.reserve(step);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Reads at most `piece` bytes from `input`, like a socket that has no more ready.
    fn read_piece(inbox: &mut Inbox, input: &mut &[u8], piece: usize) {
        let count = inbox.read_from(|space| {
            let count = input.len().min(piece).min(space.chunk_mut().len());
            space.put_slice(&input[..count]);
            Ok(count)
        });
        input.advance(count.unwrap());
    }

    /// Returns an inbox that has received one empty frame.
    fn inbox_after_first_frame() -> Inbox {
        let mut inbox = Inbox::default();
        read_piece(&mut inbox, &mut &[0; 4][..], 4);
        assert!(inbox.take_frame(0).unwrap().is_some());
        inbox
    }

    proptest! {
        #[test]
        fn incomplete_first_frame_does_not_grow_the_heap(
            received in 0usize..300_000, piece in 1usize..70_000,
        ) {
            let mut inbox = Inbox::default();
            prop_assert_eq!(inbox.buffer.capacity(), 0);
            let mut sent = (60u32 << 20).to_be_bytes().to_vec();
            sent.resize(4 + received, 7);
            let mut rest = &sent[..];
            while !rest.is_empty() {
                read_piece(&mut inbox, &mut rest, piece);
                prop_assert_eq!(inbox.take_frame(64 << 20).unwrap(), None);
            }
            prop_assert!(inbox.has_partial_frame());
            prop_assert_eq!(inbox.buffer.capacity(), INITIAL_BUFFER_LEN);
        }

        #[test]
        fn memory_depends_on_received_bytes_not_declared_length(
            announced in 0u32..64 << 20, received in 0usize..300_000, piece in 1usize..70_000,
        ) {
            let mut inbox = inbox_after_first_frame();
            let mut sent = announced.to_be_bytes().to_vec();
            sent.resize(4 + received.min(announced as usize), 7);
            let mut rest = &sent[..];
            while !rest.is_empty() {
                prop_assert_eq!(inbox.take_frame(64 << 20).unwrap(), None);
                read_piece(&mut inbox, &mut rest, piece);
                let max_capacity = 3 * inbox.buffer.len() + INITIAL_BUFFER_LEN + BUFFER_GROWTH_STEP;
                prop_assert!(inbox.buffer.capacity() <= max_capacity, "{}", inbox.buffer.capacity());
            }
            let frame = inbox.take_frame(64 << 20).unwrap();
            let complete = received >= announced as usize;
            prop_assert_eq!(frame.map(|f| f.len()), complete.then_some(u64::from(announced)));
        }

        #[test]
        fn long_frame_preallocates_for_the_next(length in 20_000usize..3 << 20) {
            let mut inbox = Inbox::default();
            let mut capacity = || {
                inbox.buffer.extend_from_slice(&(length as u32).to_be_bytes());
                assert_eq!(inbox.take_frame(64 << 20).unwrap(), None);
                inbox.reserve_for_read();
                let capacity = inbox.buffer.capacity();
                inbox.buffer.extend_from_slice(&vec![7; length]);
                assert!(inbox.take_frame(64 << 20).unwrap().is_some());
                capacity
            };
            let first = capacity();
            let second = capacity();
            prop_assert!(first <= 4 + INITIAL_BUFFER_LEN + BUFFER_GROWTH_STEP, "{first}");
            prop_assert!(second >= length.min(MAX_PREALLOCATION) && second <= 4 + length + INITIAL_BUFFER_LEN, "{second}");
        }

        #[test]
        fn negative_or_excessive_length_is_rejected(announced: i32, max in 0u64..64 << 20) {
            let mut inbox = Inbox::default();
            inbox.buffer.extend_from_slice(&announced.to_be_bytes());
            let allowed = u64::try_from(announced).is_ok_and(|len| len <= max);
            prop_assert_eq!(inbox.take_frame(max).is_ok(), allowed);
        }

        #[test]
        fn frames_round_trip(
            frames in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..40_000), 1..6),
            piece in 1usize..6000,
        ) {
            let mut sent = Vec::new();
            for frame in &frames {
                sent.extend_from_slice(&(frame.len() as u32).to_be_bytes());
                sent.extend_from_slice(frame);
            }
            let mut inbox = Inbox::default();
            let mut got = Vec::new();
            let mut rest = &sent[..];
            while !rest.is_empty() {
                read_piece(&mut inbox, &mut rest, piece);
                while let Some(frame) = inbox.take_frame(40_000).unwrap() {
                    got.push(frame.to_bytes().to_vec());
                }
            }
            prop_assert_eq!(got, frames);
        }
    }
}
