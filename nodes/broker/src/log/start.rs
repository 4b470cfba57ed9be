//! The log start offset. A small `start` file next to the segments stores the log start offset and
//! the first segment's base offset. It also stores the leader epoch and producer state at that
//! base, because the segments that held them are deleted. The file is replaced by a rename before
//! any segment is deleted, and recovery deletes leftover older segments. Deleted records therefore
//! never reappear after a power loss. A log without this file starts at 0.
//!
//! A follower that is too far behind resets its log to the base offset of the leader's first
//! segment. It then has no state for earlier producers, and responds to them with "unknown
//! producer".

use std::io;

use bytes::Bytes;
use host::{Disk, OpenMode, is_full};
use raft_driver::foreign;

use super::policy::ClosedSegment;
use super::producers::{Producers, take};
use super::recover::{Replay, load_closed_segment};
use super::segment::{index_file, log_dir, log_file};
use super::truncate::Truncation;
use super::writer::{LOG_CLASS, Writer, remove};
use super::{Inner, Log};
use crate::event::BrokerEvent;
use crate::place::PartitionId;

/// The format version of the `start` file.
const VERSION: u8 = 1;

/// The contents of the `start` file: the log start offset and the state at the first segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Start {
    /// The log start offset.
    pub(crate) first: i64,
    /// The base offset of the first segment.
    pub(crate) base: i64,
    /// The leader epoch of the record before `base`, and that epoch's start offset.
    epoch: Option<(i32, i64)>,
    /// Whether earlier producers may be missing from `producers`.
    producers_incomplete: bool,
    /// The encoded producer state at `base`.
    producers: Vec<u8>,
}

/// Returns the path of the `start` file.
pub(super) fn start_file(place: &PartitionId) -> String {
    log_dir(place) + "start"
}

/// Returns the temporary path of the `start` file while it is written.
fn temp_start_file(place: &PartitionId) -> String {
    start_file(place) + ".begun"
}

fn damaged(place: &PartitionId) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged", start_file(place)))
}

impl Start {
    /// Captures the state of a replay that has reached `base`.
    fn from_replay(replay: &Replay, first: i64, base: i64) -> Start {
        let epoch = replay.epochs.latest();
        let incomplete = replay.producers.incomplete;
        Start {
            first,
            base,
            epoch,
            producers_incomplete: incomplete,
            producers: replay.producers.encode(),
        }
    }

    /// Returns the start state of an empty log that starts at `base`.
    fn empty_at(base: i64) -> Start {
        Start { first: base, base, producers_incomplete: base > 0, ..Start::default() }
    }

    /// Lowers the log start offset to `end` if it is higher, and saves it. Records appended after a
    /// lost tail are new and must not count as deleted.
    pub(super) async fn clamp_to(
        self,
        end: i64,
        disk: &Disk,
        place: &PartitionId,
    ) -> io::Result<Start> {
        if self.first <= end {
            return Ok(self);
        }
        let start = Start { first: end, ..self };
        match start.write(disk, place).await {
            Err(error) if !is_full(&error) => Err(error),
            _ => Ok(start),
        }
    }

    /// Returns the initial state for replaying the segments.
    pub(super) fn replay(
        &self,
        place: &PartitionId,
        mut producers: Producers,
    ) -> io::Result<Replay> {
        let known = &mut &self.producers[..];
        if !known.is_empty() && producers.decode(known).is_none() {
            return Err(damaged(place));
        }
        producers.incomplete = self.producers_incomplete;
        let mut replay = Replay::new(place, producers);
        if let Some((epoch, epoch_start)) = self.epoch {
            replay.epochs.assign(epoch, epoch_start);
        }
        Ok(replay)
    }

    /// Encodes a checksum of the rest, the version, the `producers_incomplete` flag, the offsets,
    /// the epoch and the producers.
    fn encode(&self) -> Vec<u8> {
        let mut out = vec![0; 4];
        out.extend_from_slice(&[VERSION, u8::from(self.producers_incomplete)]);
        out.extend_from_slice(&self.first.to_be_bytes());
        out.extend_from_slice(&self.base.to_be_bytes());
        let (epoch, epoch_start) = self.epoch.unwrap_or((-1, -1));
        out.extend_from_slice(&epoch.to_be_bytes());
        out.extend_from_slice(&epoch_start.to_be_bytes());
        out.extend_from_slice(&self.producers);
        let crc = crc32c::crc32c(&out[4..]);
        out[..4].copy_from_slice(&crc.to_be_bytes());
        out
    }

    /// Returns `None` if the data is truncated or corrupt, and an error if another version wrote
    /// it.
    fn decode(mut from: &[u8]) -> Option<io::Result<Start>> {
        let crc = u32::from_be_bytes(take(&mut from)?);
        if crc32c::crc32c(from) != crc {
            return None;
        }
        let [version, incomplete] = take(&mut from)?;
        if version != VERSION {
            return Some(Err(foreign("the start of a log")));
        }
        let first = i64::from_be_bytes(take(&mut from)?);
        let base = i64::from_be_bytes(take(&mut from)?);
        let epoch = (i32::from_be_bytes(take(&mut from)?), i64::from_be_bytes(take(&mut from)?));
        let epoch = Some(epoch).filter(|(epoch, _)| *epoch >= 0);
        Some(Ok(Start {
            first,
            base,
            epoch,
            producers_incomplete: incomplete != 0,
            producers: from.to_vec(),
        }))
    }

    /// Reads the partition's `start` file.
    pub(super) async fn read(disk: &Disk, place: &PartitionId) -> io::Result<Start> {
        let name = start_file(place);
        let file = disk.open(&name, OpenMode::Existing).await?;
        let bytes = file.read_at(0, file.len().await?).await?.to_bytes();
        Start::decode(&bytes).unwrap_or_else(|| Err(damaged(place)))
    }

    /// Replaces the `start` file atomically and durably.
    pub(super) async fn write(&self, disk: &Disk, place: &PartitionId) -> io::Result<()> {
        let name = start_file(place);
        let temp = temp_start_file(place);
        let file = disk.open(&temp, OpenMode::Fresh).await?;
        file.append(LOG_CLASS, Bytes::from(self.encode()).into()).await?;
        file.sync(LOG_CLASS).await?;
        disk.rename(&temp, &name).await?;
        disk.sync_dir().await
    }
}

impl Inner {
    /// Loads the leader epoch and producer state at the first segment's base offset.
    pub(super) async fn replay(&self) -> io::Result<Replay> {
        let (producers, base) = {
            let state = self.state();
            (state.producers.emptied(), state.base)
        };
        let start = match base {
            0 => Start::default(),
            _ => Start::read(&self.host.disk(), &self.place).await?,
        };
        start.replay(&self.place, producers)
    }

    /// Advances the log start offset to `first`, but not beyond the durable offset, and deletes the
    /// earlier segments.
    pub(super) async fn advance_start(&self, first: i64) -> io::Result<()> {
        let _guard = self.segments_lock.lock().await;
        let (first, base, obsolete) = {
            let state = self.state();
            let first = first.min(state.durable).max(state.start);
            // A closed log's directory may soon be reused by another log.
            if !state.has_data_to_delete(first) || state.stop_reason().is_some() {
                return Ok(());
            }
            let first_kept = state.segments.partition_point(|s| s.base <= first).saturating_sub(1);
            let obsolete: Vec<i64> = state.segments[..first_kept].iter().map(|s| s.base).collect();
            (first, state.segments.get(first_kept).map_or(state.base, |s| s.base), obsolete)
        };
        let disk = self.host.disk();
        let place = &self.place;
        let mut replay = self.replay().await?;
        for base in &obsolete {
            load_closed_segment(
                &disk,
                &self.thread,
                place,
                (*base, self.index_interval),
                &mut replay,
            )
            .await?;
        }
        let start = Start::from_replay(&replay, first, base);
        match start.write(&disk, place).await {
            Err(error) if is_full(&error) && !obsolete.is_empty() => {
                // Deleting an index frees enough space, because it holds as many producers. It is
                // rebuilt if the retry fails too.
                for base in &obsolete {
                    remove(&disk, &index_file(place, *base)).await?;
                }
                start.write(&disk, place).await?;
            }
            written => written?,
        }
        self.state().set_start(first, base);
        self.host.emit(BrokerEvent::LogStarts { place: place.clone(), start: first });
        // Reads in progress have their segment open and are unaffected.
        drop_segments(&disk, place, obsolete.iter()).await
    }

    /// Deletes all records and restarts the log at `base`. Runs on the commit task.
    pub(super) async fn reset_to(&self, writer: &mut Writer, base: i64) -> io::Result<()> {
        let _guard = self.segments_lock.lock().await;
        let obsolete: Vec<i64> = {
            let mut state = self.state();
            assert!(
                state.can_reset_to(base),
                "cannot reset {}: it has records at or after offset {base}",
                self.place
            );
            let before = state.base;
            state.truncate_cache(before);
            state.segments.iter().map(|s| s.base).collect()
        };
        writer.active = None;
        // Keep one file in the directory. Otherwise recovery would treat the log as new and skip
        // the directory fsync.
        match writer.disk.open(&temp_start_file(&self.place), OpenMode::CreateIfMissing).await {
            // Deleting the segments will free space.
            Err(error) if !is_full(&error) => return Err(error),
            _ => {}
        }
        drop_segments(&writer.disk, &self.place, obsolete.iter().rev()).await?;
        Start::empty_at(base).write(&writer.disk, &self.place).await?;
        let mut state = self.state();
        state.producers = state.producers.emptied();
        state.producers.incomplete = base > 0;
        state.reset(base);
        drop(state);
        self.host.emit(BrokerEvent::LogStarts { place: self.place.clone(), start: base });
        Ok(())
    }
}

/// Deletes the segments with the given base offsets and their indexes, in order.
pub(super) async fn drop_segments(
    disk: &Disk,
    place: &PartitionId,
    bases: impl Iterator<Item = &i64>,
) -> io::Result<()> {
    for base in bases {
        remove(disk, &index_file(place, *base)).await?;
        remove(disk, &log_file(place, *base)).await?;
    }
    Ok(())
}

impl Log {
    /// The log start offset.
    pub(crate) fn start(&self) -> i64 {
        let state = self.inner.state();
        // A truncation may be in progress.
        state.start.min(state.end)
    }

    /// The base offset of the first segment. An empty follower starts replicating here.
    pub(crate) fn base(&self) -> i64 {
        self.inner.state().base
    }

    /// Whether the leader epoch of the record before the first segment is known.
    pub(crate) fn has_epoch_before_base(&self) -> bool {
        let state = self.inner.state();
        state.base == 0 || state.epochs.at(state.base - 1) >= 0
    }

    /// Returns the closed segments, oldest first, and the total size of all segments in bytes.
    pub(crate) fn closed_segments(&self) -> (Vec<ClosedSegment>, u64) {
        self.inner.state().closed_segments()
    }

    /// Deletes the records before `first`, but not beyond the durable offset. The new log start
    /// offset is durable on return.
    ///
    /// # Errors
    /// Any disk error. The log then keeps its previous start offset.
    pub(crate) async fn advance_start(&self, first: i64) -> io::Result<()> {
        if !self.inner.state().has_data_to_delete(first) {
            return Ok(());
        }
        let (tx, rx) = tokio::sync::oneshot::channel();
        let inner = self.inner.clone();
        // Run in a separate task, because the caller may be cancelled partway.
        drop(self.inner.thread.spawn("log_start", async move {
            let _ = tx.send(inner.advance_start(first).await);
        }));
        rx.await.unwrap_or_else(|_| Err(io::Error::other("the log has ended")))
    }

    /// Deletes all records and restarts the log at `base`. Must not run concurrently with `append`.
    ///
    /// # Errors
    /// `InvalidInput` if the log has records at or after `base`. Also fails if the log has failed
    /// or is closed.
    pub(crate) async fn reset_to(&self, base: i64) -> io::Result<()> {
        if !self.inner.state().can_reset_to(base) {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        self.request_truncation(|done| Truncation { to: base, reset: true, done }).await.map(drop)
    }
}
