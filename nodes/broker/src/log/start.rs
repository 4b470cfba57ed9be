//! The log start offset. A small `start` file next to the segments stores the log start offset and
//! the first segment's base offset. It also stores the leader epoch and producer state at that
//! base, because the segments that held them are deleted. The file is replaced by a rename before
//! any segment is deleted, and recovery deletes leftover older segments. Deleted records therefore
//! never reappear after a power loss. A log without this file starts at 0.
//!
//! If all records of the active segment are to be deleted, an empty segment is started first.
//!
//! A follower that is too far behind resets its log to the base offset of the leader's first
//! segment. It then has no state for earlier producers, and responds to them with "unknown
//! producer".

use std::io;

use bytes::{Buf, Bytes};
use host::{Disk, OpenMode, is_disk_full};
use raft_driver::unknown_format_error;

use super::policy::ClosedSegment;
use super::producers::ProducerTable;
use super::recover::{ReplayedLogState, load_closed_segment};
use super::segment::{index_path, partition_log_dir, segment_path};
use super::writer::{LOG_IO_CLASS, LogWriter, remove_if_exists};
use super::{LogShared, PartitionLog};
use crate::event::BrokerEvent;
use crate::place::PartitionId;

/// The format version of the `start` file.
const START_FILE_VERSION: u8 = 1;

/// The contents of the `start` file: the log start offset and the state at the first segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogStartCheckpoint {
    /// The log start offset.
    pub(crate) start_offset: i64,
    /// The base offset of the first segment.
    pub(crate) first_segment_base: i64,
    /// The leader epoch of the record before `first_segment_base`, and that epoch's start offset.
    preceding_epoch: Option<(i32, i64)>,
    /// Whether earlier producers may be missing from `encoded_producers`.
    producers_incomplete: bool,
    /// The encoded producer state at `first_segment_base`.
    encoded_producers: Vec<u8>,
}

/// Returns the path of the `start` file.
pub(super) fn start_file_path(partition_id: &PartitionId) -> String {
    partition_log_dir(partition_id) + "start"
}

/// Returns the temporary path of the `start` file while it is written.
fn temp_start_file_path(partition_id: &PartitionId) -> String {
    start_file_path(partition_id) + ".begun"
}

fn corrupt_start_file_error(partition_id: &PartitionId) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("{} is damaged", start_file_path(partition_id)),
    )
}

impl LogStartCheckpoint {
    /// Captures the state of a replay that has reached `base`.
    fn from_replay(replay: &ReplayedLogState, start_offset: i64, base: i64) -> LogStartCheckpoint {
        LogStartCheckpoint {
            start_offset,
            first_segment_base: base,
            preceding_epoch: replay.epochs.latest_entry(),
            producers_incomplete: replay.producers.may_be_incomplete,
            encoded_producers: replay.producers.encode(),
        }
    }

    /// Returns the start state of an empty log that starts at `base`.
    fn empty_at(base: i64) -> LogStartCheckpoint {
        LogStartCheckpoint {
            start_offset: base,
            first_segment_base: base,
            producers_incomplete: base > 0,
            ..LogStartCheckpoint::default()
        }
    }

    /// Lowers the log start offset to `end` if it is higher, and saves it. Records appended after a
    /// lost tail are new and must not count as deleted.
    pub(super) async fn clamp_and_save(
        self,
        end: i64,
        disk: &Disk,
        partition_id: &PartitionId,
    ) -> io::Result<LogStartCheckpoint> {
        if self.start_offset <= end {
            return Ok(self);
        }
        let start = LogStartCheckpoint { start_offset: end, ..self };
        match start.write(disk, partition_id).await {
            Err(error) if !is_disk_full(&error) => Err(error),
            _ => Ok(start),
        }
    }

    /// Returns the initial state for replaying the segments.
    pub(super) fn initial_replay_state(
        &self,
        partition_id: &PartitionId,
        mut producers: ProducerTable,
    ) -> io::Result<ReplayedLogState> {
        let known = &mut &self.encoded_producers[..];
        if !known.is_empty() && producers.decode_in_place(known).is_none() {
            return Err(corrupt_start_file_error(partition_id));
        }
        producers.may_be_incomplete = self.producers_incomplete;
        let mut replay = ReplayedLogState::new(partition_id, producers);
        if let Some((epoch, epoch_start)) = self.preceding_epoch {
            replay.epochs.assign(epoch, epoch_start);
        }
        Ok(replay)
    }

    /// Encodes a checksum of the rest, the version, the `producers_incomplete` flag, the offsets,
    /// the epoch and the producers.
    fn encode(&self) -> Vec<u8> {
        let mut out = vec![0; 4];
        out.extend_from_slice(&[START_FILE_VERSION, u8::from(self.producers_incomplete)]);
        out.extend_from_slice(&self.start_offset.to_be_bytes());
        out.extend_from_slice(&self.first_segment_base.to_be_bytes());
        let (epoch, epoch_start) = self.preceding_epoch.unwrap_or((-1, -1));
        out.extend_from_slice(&epoch.to_be_bytes());
        out.extend_from_slice(&epoch_start.to_be_bytes());
        out.extend_from_slice(&self.encoded_producers);
        let crc = crc32c::crc32c(&out[4..]);
        out[..4].copy_from_slice(&crc.to_be_bytes());
        out
    }

    /// Returns `None` if the data is truncated or corrupt, and an error if another version wrote
    /// it.
    fn decode(mut from: &[u8]) -> Option<io::Result<LogStartCheckpoint>> {
        let crc = from.try_get_u32().ok()?;
        if crc32c::crc32c(from) != crc {
            return None;
        }
        let version = from.try_get_u8().ok()?;
        let incomplete = from.try_get_u8().ok()?;
        if version != START_FILE_VERSION {
            return Some(Err(unknown_format_error("the start of a log")));
        }
        let start_offset = from.try_get_i64().ok()?;
        let first_segment_base = from.try_get_i64().ok()?;
        let epoch = (from.try_get_i32().ok()?, from.try_get_i64().ok()?);
        let preceding_epoch = Some(epoch).filter(|(epoch, _)| *epoch >= 0);
        Some(Ok(LogStartCheckpoint {
            start_offset,
            first_segment_base,
            preceding_epoch,
            producers_incomplete: incomplete != 0,
            encoded_producers: from.to_vec(),
        }))
    }

    /// Reads the partition's `start` file.
    pub(super) async fn read(
        disk: &Disk,
        partition_id: &PartitionId,
    ) -> io::Result<LogStartCheckpoint> {
        let name = start_file_path(partition_id);
        let file = disk.open(&name, OpenMode::Existing).await?;
        let bytes = file.read_at(0, file.len().await?).await?.to_bytes();
        LogStartCheckpoint::decode(&bytes)
            .unwrap_or_else(|| Err(corrupt_start_file_error(partition_id)))
    }

    /// Replaces the `start` file atomically and durably.
    pub(super) async fn write(&self, disk: &Disk, partition_id: &PartitionId) -> io::Result<()> {
        let name = start_file_path(partition_id);
        let temp = temp_start_file_path(partition_id);
        let file = disk.open(&temp, OpenMode::Fresh).await?;
        file.append(LOG_IO_CLASS, Bytes::from(self.encode()).into()).await?;
        file.sync(LOG_IO_CLASS).await?;
        disk.rename(&temp, &name).await?;
        disk.sync_dir().await
    }
}

impl LogShared {
    /// Loads the leader epoch and producer state at the first segment's base offset.
    pub(super) async fn load_start_state(&self) -> io::Result<ReplayedLogState> {
        let (producers, base) = {
            let state = self.lock_state();
            (state.producers.empty_copy(), state.first_segment_base)
        };
        let start = match base {
            0 => LogStartCheckpoint::default(),
            _ => LogStartCheckpoint::read(&self.host.disk(), &self.partition_id).await?,
        };
        start.initial_replay_state(&self.partition_id, producers)
    }

    /// Advances the log start offset to `first`, but not beyond the durable offset, and deletes the
    /// earlier segments.
    pub(super) async fn advance_start_offset(&self, first: i64) -> io::Result<()> {
        let _guard = self.segment_removal_lock.lock().await;
        let (first, base, obsolete) = {
            let state = self.lock_state();
            let first = first.min(state.durable_offset).max(state.start_offset);
            // A closed log's directory may soon be reused by another log.
            if !state.has_data_to_delete(first) || state.append_error_kind().is_some() {
                return Ok(());
            }
            let first_kept =
                state.segments.partition_point(|s| s.base_offset <= first).saturating_sub(1);
            let obsolete: Vec<i64> =
                state.segments[..first_kept].iter().map(|s| s.base_offset).collect();
            (
                first,
                state.segments.get(first_kept).map_or(state.first_segment_base, |s| s.base_offset),
                obsolete,
            )
        };
        let disk = self.host.disk();
        let partition_id = &self.partition_id;
        let mut replay = self.load_start_state().await?;
        for base in &obsolete {
            load_closed_segment(
                &disk,
                &self.thread,
                partition_id,
                (*base, self.index_interval_bytes),
                &mut replay,
            )
            .await?;
        }
        let start = LogStartCheckpoint::from_replay(&replay, first, base);
        if self.injected_bugs.segments_deleted_first {
            self.delete_obsolete_segments(&obsolete).await?;
        }
        match start.write(&disk, partition_id).await {
            Err(error) if is_disk_full(&error) && !obsolete.is_empty() => {
                // Deleting an index frees enough space, because it holds as many producers. It is
                // rebuilt if the retry fails too.
                for base in &obsolete {
                    remove_if_exists(&disk, &index_path(partition_id, *base)).await?;
                }
                start.write(&disk, partition_id).await?;
            }
            written => written?,
        }
        self.lock_state().set_start_offsets(first, base);
        self.host.emit(BrokerEvent::LogStarts { place: partition_id.clone(), start: first });
        self.delete_obsolete_segments(&obsolete).await
    }

    /// Reads in progress have their segment open and are unaffected.
    async fn delete_obsolete_segments(&self, bases: &[i64]) -> io::Result<()> {
        let first_base = self.lock_state().first_segment_base;
        assert!(
            bases.iter().all(|base| *base < first_base),
            "a segment is deleted only after the start file excludes it"
        );
        delete_segments(&self.host.disk(), &self.partition_id, bases.iter()).await
    }

    /// Has the commit task close the active segment if all its records are before `first`.
    pub(super) async fn request_roll_before(&self, first: i64) {
        let (tx, done) = tokio::sync::oneshot::channel();
        {
            let mut state = self.lock_state();
            if !state.active_segment_ends_before(first) || state.append_error_kind().is_some() {
                return;
            }
            state.roll_requests.push((first, tx));
        }
        self.commit_wakeup.notify_one();
        let _ = done.await;
    }

    /// Serves the roll requests. Runs on the commit task. The closed segment gets no index, because
    /// the producer state at its end is unknown while batches are queued. Readers rebuild it.
    pub(super) async fn run_requested_roll(&self, writer: &mut LogWriter) -> io::Result<()> {
        let requests = std::mem::take(&mut self.lock_state().roll_requests);
        let base = {
            let state = self.lock_state();
            if !requests.iter().any(|(first, _)| state.active_segment_ends_before(*first)) {
                return Ok(());
            }
            state.written_offset
        };
        writer.sync().await?;
        self.audit_last_segment_synced();
        match writer.create_segment(base).await {
            Ok(segment) => self.lock_state().push_empty_segment(segment),
            // The old segment stays active.
            Err(error) if is_disk_full(&error) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Deletes all records and restarts the log at `base`. Runs on the commit task.
    pub(super) async fn reset_to(&self, writer: &mut LogWriter, base: i64) -> io::Result<()> {
        let _guard = self.segment_removal_lock.lock().await;
        let obsolete: Vec<i64> = {
            let mut state = self.lock_state();
            assert!(
                state.can_reset_to(base),
                "cannot reset {}: it has records at or after offset {base}",
                self.partition_id
            );
            let before = state.first_segment_base;
            state.truncate_cache(before);
            state.segments.iter().map(|s| s.base_offset).collect()
        };
        writer.active_segment = None;
        // Keep one file in the directory. Otherwise recovery would treat the log as new and skip
        // the directory fsync.
        match writer
            .disk
            .open(&temp_start_file_path(&self.partition_id), OpenMode::CreateIfMissing)
            .await
        {
            // Deleting the segments will free space.
            Err(error) if !is_disk_full(&error) => return Err(error),
            _ => {}
        }
        delete_segments(&writer.disk, &self.partition_id, obsolete.iter().rev()).await?;
        LogStartCheckpoint::empty_at(base).write(&writer.disk, &self.partition_id).await?;
        let mut state = self.lock_state();
        state.producers = state.producers.empty_copy();
        state.producers.may_be_incomplete = base > 0;
        state.reset(base);
        // The queued batches are gone, so nothing waits for space.
        state.disk_full = false;
        drop(state);
        self.host.emit(BrokerEvent::LogStarts { place: self.partition_id.clone(), start: base });
        Ok(())
    }
}

/// Deletes the segments with the given base offsets and their indexes, in order.
pub(super) async fn delete_segments(
    disk: &Disk,
    partition_id: &PartitionId,
    bases: impl Iterator<Item = &i64>,
) -> io::Result<()> {
    for base in bases {
        remove_if_exists(disk, &index_path(partition_id, *base)).await?;
        remove_if_exists(disk, &segment_path(partition_id, *base)).await?;
    }
    Ok(())
}

impl PartitionLog {
    /// The log start offset.
    pub(crate) fn start_offset(&self) -> i64 {
        let state = self.inner.lock_state();
        // A truncation may be in progress.
        state.start_offset.min(state.end_offset)
    }

    /// The base offset of the first segment. An empty follower starts replicating here.
    pub(crate) fn first_segment_base(&self) -> i64 {
        self.inner.lock_state().first_segment_base
    }

    /// Whether the leader epoch of the record before the first segment is known.
    pub(crate) fn has_epoch_before_base(&self) -> bool {
        let state = self.inner.lock_state();
        state.first_segment_base == 0 || state.epochs.epoch_at(state.first_segment_base - 1) >= 0
    }

    /// Returns the closed segments, oldest first, and the total size of all segments in bytes.
    pub(crate) fn closed_segments(&self) -> (Vec<ClosedSegment>, u64) {
        self.inner.lock_state().closed_segments()
    }

    /// Returns the active segment as it would be if closed now, or `None` if it has no records.
    pub(crate) fn active_segment_as_closed(&self) -> Option<ClosedSegment> {
        self.inner.lock_state().active_segment_as_closed()
    }

    /// Deletes the records before `first`, but not beyond the durable offset. The new log start
    /// offset is durable on return.
    ///
    /// # Errors
    /// Any disk error. The log then keeps its previous start offset.
    pub(crate) async fn advance_start_offset(&self, first: i64) -> io::Result<()> {
        {
            let state = self.inner.lock_state();
            if !state.has_data_to_delete(first) && !state.active_segment_ends_before(first) {
                return Ok(());
            }
        }
        let (tx, rx) = tokio::sync::oneshot::channel();
        let inner = self.inner.clone();
        // Run in a separate task, because the caller may be cancelled partway.
        drop(self.inner.thread.spawn("log_start", async move {
            inner.request_roll_before(first).await;
            let _ = tx.send(inner.advance_start_offset(first).await);
        }));
        rx.await.unwrap_or_else(|_| Err(io::Error::other("the log has ended")))
    }

    /// Deletes all records and restarts the log at `base`. Must not run concurrently with
    /// `append_as_leader` or `append_as_follower`.
    ///
    /// # Errors
    /// `InvalidInput` if the log has records at or after `base`. Also fails if the log has failed
    /// or is closed.
    pub(crate) async fn reset_to(&self, base: i64) -> io::Result<()> {
        if !self.inner.lock_state().can_reset_to(base) {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        self.request_truncation(base, true).await.map(drop)
    }
}
