//! What one connection has yet to send: the frames in its window, those that wait for room in it, and the one
//! write to the operating system that comes next. The window counts bytes until the kernel took them, and for
//! each frame what it takes beside them: a reader that reads nothing is answered with many that are short.
//!
//! Left out: the socket's own states (`net`), and any order but that of the calls.

use std::collections::VecDeque;
use std::io::{self, IoSlice};

use bytes::{Buf, Bytes};
use tokio_real::net::tcp::OwnedWriteHalf;
use tokio_real::sync::oneshot;

use crate::Chunks;
use crate::backend::Done;

/// What a frame in the window counts beside its bytes: about the memory that the shortest takes.
const FRAME_COST: u64 = 256;
/// How many slices go into one write.
const WRITE_SLICES: usize = 128;

/// A frame whose sender waits until the window has room for it.
pub(super) struct Waiting {
    pub(super) frame: Chunks,
    pub(super) taken: oneshot::Sender<io::Result<Done>>,
}

#[derive(Default)]
pub(super) struct Outbox {
    queue: VecDeque<Chunks>,
    /// What is in the queue or on its way to the kernel, as the window counts it.
    pub(super) queued: u64,
    pub(super) waiting: VecDeque<Waiting>,
    pub(super) half_closed: bool,
    pub(super) reader_gone: bool,
    pub(super) failed: Option<io::ErrorKind>,
}

impl Outbox {
    /// Takes a frame if there is room and nobody waits for that; else it comes back.
    pub(super) fn offer(&mut self, frame: Chunks, window: u64) -> Result<(), Chunks> {
        if !self.waiting.is_empty() || !self.has_room(&frame, window) {
            return Err(frame);
        }
        self.take(frame);
        Ok(())
    }

    fn has_room(&self, frame: &Chunks, window: u64) -> bool {
        self.queued == 0 || self.queued + cost(frame) <= window
    }

    fn take(&mut self, frame: Chunks) {
        self.queued += cost(&frame);
        self.queue.push_back(frame);
    }

    /// Moves waiting frames into the window. Those whose sender no longer waits are not sent.
    pub(super) fn admit(&mut self, window: u64) {
        while let Some(first) = self.waiting.front() {
            if !first.taken.is_closed() && !self.has_room(&first.frame, window) {
                return;
            }
            let Some(first) = self.waiting.pop_front() else { return };
            if first.taken.is_closed() {
                continue;
            }
            if first.taken.send(Ok(Done::Unit)).is_ok() {
                self.take(first.frame);
            }
        }
    }

    pub(super) fn fail(&mut self, kind: io::ErrorKind) {
        self.failed.get_or_insert(kind);
        self.queue.clear();
        self.queued = 0;
        for waiting in self.waiting.drain(..) {
            let _ = waiting.taken.send(Err(kind.into()));
        }
    }

    /// Takes frames for one write, with their lengths in front.
    pub(super) fn next(&mut self) -> Next {
        let mut parts = VecDeque::new();
        let mut taken = 0;
        while parts.len() < WRITE_SLICES {
            let Some(frame) = self.queue.pop_front() else { break };
            // The bound on a frame keeps its length below 2^31.
            parts.push_back(Bytes::copy_from_slice(&(frame.len() as u32).to_be_bytes()));
            parts.extend(frame.parts().cloned());
            taken += cost(&frame);
        }
        if !parts.is_empty() {
            return Next::Write(parts, taken);
        }
        // An aborted connection must not end in order: a FIN would hide the reset to come.
        let finished = self.half_closed && self.waiting.is_empty() && self.failed.is_none();
        if finished { Next::Finish } else { Next::Wait }
    }
}

fn cost(frame: &Chunks) -> u64 {
    frame.len() + FRAME_COST
}

/// What the writer task does next.
pub(super) enum Next {
    /// These slices, whose frames count so much.
    Write(VecDeque<Bytes>, u64),
    Wait,
    Finish,
}

/// Writes all of these slices.
pub(super) async fn write_all(
    write: &OwnedWriteHalf,
    mut parts: VecDeque<Bytes>,
) -> io::Result<()> {
    while !parts.is_empty() {
        write.writable().await?;
        let slices: Vec<IoSlice<'_>> =
            parts.iter().take(WRITE_SLICES).map(|part| IoSlice::new(part)).collect();
        let mut written = match write.try_write_vectored(&slices) {
            Ok(written) => written,
            Err(why) if why.kind() == io::ErrorKind::WouldBlock => continue,
            Err(why) => return Err(why),
        };
        while let Some(part) = parts.front_mut() {
            if written < part.len() {
                part.advance(written);
                break;
            }
            written -= part.len();
            parts.pop_front();
        }
    }
    Ok(())
}
