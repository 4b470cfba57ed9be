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

use super::cut::Cut;
use super::policy::Closed;
use super::producers::{Producers, take};
use super::recover::{Replay, closed_segment};
use super::segment::{folder, index_file, log_file};
use super::writer::{LOG, Writer, remove};
use super::{Inner, Log};
use crate::event::BrokerEvent;
use crate::place::Place;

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
    blank: bool,
    /// The encoded producer state at `base`.
    producers: Vec<u8>,
}

/// Returns the path of the `start` file.
pub(super) fn start_file(place: &Place) -> String {
    folder(place) + "start"
}

/// Returns the temporary path of the `start` file while it is written.
fn begun_start_file(place: &Place) -> String {
    start_file(place) + ".begun"
}

fn damaged(place: &Place) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged", start_file(place)))
}

impl Start {
    /// Captures the state of a replay that has reached `base`.
    fn after(replay: &Replay, first: i64, base: i64) -> Start {
        let epoch = replay.epochs.latest();
        let blank = replay.producers.blank;
        Start { first, base, epoch, blank, producers: replay.producers.encode() }
    }

    /// Returns the start state of an empty log that starts at `base`.
    fn anew(base: i64) -> Start {
        Start { first: base, base, blank: base > 0, ..Start::default() }
    }

    /// Lowers the log start offset to `end` if it is higher, and saves it. Records appended after a
    /// lost tail are new and must not count as deleted.
    pub(super) async fn within(self, end: i64, disk: &Disk, place: &Place) -> io::Result<Start> {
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
    pub(super) fn replay(&self, place: &Place, mut producers: Producers) -> io::Result<Replay> {
        let known = &mut &self.producers[..];
        if !known.is_empty() && producers.decode(known).is_none() {
            return Err(damaged(place));
        }
        producers.blank = self.blank;
        let mut replay = Replay::new(place, producers);
        if let Some((epoch, begins)) = self.epoch {
            replay.epochs.note(epoch, begins);
        }
        Ok(replay)
    }

    /// Encodes a checksum of the rest, the version, the `producers_incomplete` flag, the offsets,
    /// the epoch and the producers.
    fn encode(&self) -> Vec<u8> {
        let mut out = vec![0; 4];
        out.extend_from_slice(&[VERSION, u8::from(self.blank)]);
        out.extend_from_slice(&self.first.to_be_bytes());
        out.extend_from_slice(&self.base.to_be_bytes());
        let (epoch, begins) = self.epoch.unwrap_or((-1, -1));
        out.extend_from_slice(&epoch.to_be_bytes());
        out.extend_from_slice(&begins.to_be_bytes());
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
        let [version, blank] = take(&mut from)?;
        if version != VERSION {
            return Some(Err(foreign("the start of a log")));
        }
        let first = i64::from_be_bytes(take(&mut from)?);
        let base = i64::from_be_bytes(take(&mut from)?);
        let epoch = (i32::from_be_bytes(take(&mut from)?), i64::from_be_bytes(take(&mut from)?));
        let epoch = Some(epoch).filter(|(epoch, _)| *epoch >= 0);
        Some(Ok(Start { first, base, epoch, blank: blank != 0, producers: from.to_vec() }))
    }

    /// Reads the partition's `start` file.
    pub(super) async fn read(disk: &Disk, place: &Place) -> io::Result<Start> {
        let name = start_file(place);
        let file = disk.open(&name, OpenMode::Existing).await?;
        let bytes = file.read_at(0, file.len().await?).await?.to_bytes();
        Start::decode(&bytes).unwrap_or_else(|| Err(damaged(place)))
    }

    /// Replaces the `start` file atomically and durably.
    pub(super) async fn write(&self, disk: &Disk, place: &Place) -> io::Result<()> {
        let name = start_file(place);
        let begun = begun_start_file(place);
        let file = disk.open(&begun, OpenMode::Fresh).await?;
        file.append(LOG, Bytes::from(self.encode()).into()).await?;
        file.sync(LOG).await?;
        disk.rename(&begun, &name).await?;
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
    pub(super) async fn begin_at(&self, first: i64) -> io::Result<()> {
        let _alone = self.front.lock().await;
        let (first, base, gone) = {
            let state = self.state();
            let first = first.min(state.durable).max(state.start);
            // A closed log's directory may soon be reused by another log.
            if !state.may_begin_at(first) || state.refuses().is_some() {
                return Ok(());
            }
            let holds = state.segments.partition_point(|s| s.base <= first).saturating_sub(1);
            let gone: Vec<i64> = state.segments[..holds].iter().map(|s| s.base).collect();
            (first, state.segments.get(holds).map_or(state.base, |s| s.base), gone)
        };
        let disk = self.host.disk();
        let place = &self.place;
        let mut replay = self.replay().await?;
        for base in &gone {
            closed_segment(&disk, &self.thread, place, (*base, self.interval), &mut replay).await?;
        }
        let start = Start::after(&replay, first, base);
        match start.write(&disk, place).await {
            Err(error) if is_full(&error) && !gone.is_empty() => {
                // Deleting an index frees enough space, because it holds as many producers. It is
                // rebuilt if the retry fails too.
                for base in &gone {
                    remove(&disk, &index_file(place, *base)).await?;
                }
                start.write(&disk, place).await?;
            }
            written => written?,
        }
        self.state().begin(first, base);
        self.host.emit(BrokerEvent::LogStarts { place: place.clone(), start: first });
        // Reads in progress have their segment open and are unaffected.
        drop_segments(&disk, place, gone.iter()).await
    }

    /// Deletes all records and restarts the log at `base`. Runs on the commit task.
    pub(super) async fn begin_anew(&self, writer: &mut Writer, base: i64) -> io::Result<()> {
        let _alone = self.front.lock().await;
        let gone: Vec<i64> = {
            let mut state = self.state();
            assert!(
                state.may_begin_anew(base),
                "cannot reset {}: it has records at or after offset {base}",
                self.place
            );
            let before = state.base;
            state.cut_recent(before);
            state.segments.iter().map(|s| s.base).collect()
        };
        writer.open = None;
        // Keep one file in the directory. Otherwise recovery would treat the log as new and skip
        // the directory fsync.
        match writer.disk.open(&begun_start_file(&self.place), OpenMode::CreateIfMissing).await {
            // Deleting the segments will free space.
            Err(error) if !is_full(&error) => return Err(error),
            _ => {}
        }
        drop_segments(&writer.disk, &self.place, gone.iter().rev()).await?;
        Start::anew(base).write(&writer.disk, &self.place).await?;
        let mut state = self.state();
        state.producers = state.producers.emptied();
        state.producers.blank = base > 0;
        state.empty(base);
        drop(state);
        self.host.emit(BrokerEvent::LogStarts { place: self.place.clone(), start: base });
        Ok(())
    }
}

/// Deletes the segments with the given base offsets and their indexes, in order.
pub(super) async fn drop_segments(
    disk: &Disk,
    place: &Place,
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
    pub(crate) fn knows_before(&self) -> bool {
        let state = self.inner.state();
        state.base == 0 || state.epochs.at(state.base - 1) >= 0
    }

    /// Returns the closed segments, oldest first, and the total size of all segments in bytes.
    pub(crate) fn closed(&self) -> (Vec<Closed>, u64) {
        self.inner.state().closed()
    }

    /// Deletes the records before `first`, but not beyond the durable offset. The new log start
    /// offset is durable on return.
    ///
    /// # Errors
    /// Any disk error. The log then keeps its previous start offset.
    pub(crate) async fn begin_at(&self, first: i64) -> io::Result<()> {
        if !self.inner.state().may_begin_at(first) {
            return Ok(());
        }
        let (tx, rx) = tokio::sync::oneshot::channel();
        let inner = self.inner.clone();
        // Run in a separate task, because the caller may be cancelled partway.
        drop(self.inner.thread.spawn("log_start", async move {
            let _ = tx.send(inner.begin_at(first).await);
        }));
        rx.await.unwrap_or_else(|_| Err(io::Error::other("the log has ended")))
    }

    /// Deletes all records and restarts the log at `base`. Must not run concurrently with `append`.
    ///
    /// # Errors
    /// `InvalidInput` if the log has records at or after `base`. Also fails if the log has failed
    /// or is closed.
    pub(crate) async fn begin_anew(&self, base: i64) -> io::Result<()> {
        if !self.inner.state().may_begin_anew(base) {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        self.cut(|done| Cut { to: base, anew: true, done }).await.map(drop)
    }
}
