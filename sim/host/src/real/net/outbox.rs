//! The send queue of a connection: the frames in its window, the frames waiting for space, and the
//! next write to the socket. Bytes count against the window until the kernel accepts them. Each
//! frame also counts a fixed overhead, because many short responses can pile up for a peer that
//! does not read.
//!
//! Frames are always sent in call order. The socket's state is in `net`.

use std::collections::VecDeque;
use std::io::{self, IoSlice};

use bytes::{Buf, Bytes};
use tokio_real::net::tcp::OwnedWriteHalf;
use tokio_real::sync::oneshot;

use crate::Chunks;
use crate::backend::OpOutput;

/// The overhead that each frame counts against the window, roughly the memory used by the shortest
/// frame.
const FRAME_WINDOW_OVERHEAD: u64 = 256;
/// The maximum number of slices per vectored write.
const MAX_SLICES_PER_WRITE: usize = 128;

/// A frame whose sender is waiting for space in the window.
pub(super) struct BlockedSend {
    pub(super) frame: Chunks,
    pub(super) result_tx: oneshot::Sender<io::Result<OpOutput>>,
}

#[derive(Default)]
pub(super) struct Outbox {
    queue: VecDeque<Chunks>,
    /// The bytes that are queued or being written, including the overhead per frame.
    pub(super) queued_bytes: u64,
    pub(super) blocked_sends: VecDeque<BlockedSend>,
    pub(super) half_closed: bool,
    pub(super) local_reader_closed: bool,
    pub(super) error_kind: Option<io::ErrorKind>,
}

impl Outbox {
    /// Queues the frame if it fits and no other sender is waiting. Otherwise returns it.
    pub(super) fn try_enqueue(&mut self, frame: Chunks, window: u64) -> Result<(), Chunks> {
        if !self.blocked_sends.is_empty() || !self.has_room(&frame, window) {
            return Err(frame);
        }
        self.enqueue(frame);
        Ok(())
    }

    fn has_room(&self, frame: &Chunks, window: u64) -> bool {
        self.queued_bytes == 0 || self.queued_bytes + window_cost(frame) <= window
    }

    fn enqueue(&mut self, frame: Chunks) {
        self.queued_bytes += window_cost(&frame);
        self.queue.push_back(frame);
    }

    /// Moves waiting frames into the window. Discards frames whose sender has stopped waiting.
    pub(super) fn admit_blocked_sends(&mut self, window: u64) {
        while let Some(first) = self.blocked_sends.front() {
            if !first.result_tx.is_closed() && !self.has_room(&first.frame, window) {
                return;
            }
            let Some(first) = self.blocked_sends.pop_front() else { return };
            if first.result_tx.is_closed() {
                continue;
            }
            if first.result_tx.send(Ok(OpOutput::Unit)).is_ok() {
                self.enqueue(first.frame);
            }
        }
    }

    pub(super) fn fail(&mut self, kind: io::ErrorKind) {
        self.error_kind.get_or_insert(kind);
        self.queue.clear();
        self.queued_bytes = 0;
        for waiting in self.blocked_sends.drain(..) {
            let _ = waiting.result_tx.send(Err(kind.into()));
        }
    }

    /// Returns the writer's next action, dequeuing as many frames as fit in one write and adding
    /// their length prefixes.
    pub(super) fn next_action(&mut self) -> WriterAction {
        let mut parts = VecDeque::new();
        let mut window_bytes = 0;
        while parts.len() < MAX_SLICES_PER_WRITE {
            let Some(frame) = self.queue.pop_front() else { break };
            // The frame size limit keeps the length below 2^31.
            parts.push_back(Bytes::copy_from_slice(&(frame.len() as u32).to_be_bytes()));
            parts.extend(frame.parts().cloned());
            window_bytes += window_cost(&frame);
        }
        if !parts.is_empty() {
            return WriterAction::Write(parts, window_bytes);
        }
        // An aborted connection must not close gracefully, because a FIN would hide the reset that
        // follows.
        let finished =
            self.half_closed && self.blocked_sends.is_empty() && self.error_kind.is_none();
        if finished { WriterAction::HalfClose } else { WriterAction::Wait }
    }
}

fn window_cost(frame: &Chunks) -> u64 {
    frame.len() + FRAME_WINDOW_OVERHEAD
}

/// The writer task's next action.
pub(super) enum WriterAction {
    /// Write these slices, which free the given number of bytes in the window.
    Write(VecDeque<Bytes>, u64),
    Wait,
    HalfClose,
}

/// Writes all of `parts` to the socket.
pub(super) async fn write_all(
    write: &OwnedWriteHalf,
    mut parts: VecDeque<Bytes>,
) -> io::Result<()> {
    while !parts.is_empty() {
        write.writable().await?;
        let slices: Vec<IoSlice<'_>> =
            parts.iter().take(MAX_SLICES_PER_WRITE).map(|part| IoSlice::new(part)).collect();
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
