//! Log truncation, which a follower uses to drop records that its leader does not have. Queued
//! batches below the new end are written first, so that the files hold the whole log. Later
//! segments are then deleted, newest first, so that a power loss cannot leave a gap. Finally, the
//! segment that contains the new end is truncated and fsynced. Its index is deleted beforehand,
//! because a stale index would match again once the segment regrew to its old length. A completed
//! truncation is fully durable.
//!
//! Producer state must revert to the new end. It is rebuilt by replaying that segment from its
//! start, on top of the state in the earlier segments' indexes. If there is no producer state,
//! replay starts at the nearest marker.

use std::io;

use tokio::sync::oneshot;

use super::LogShared;
use super::recover::{
    ReplayedLogState, ReplayedSegment, corrupt_segment_error, load_closed_segment, open_segment,
};
use super::segment::{Segment, index_path, segment_path};
use super::start::LogStartCheckpoint;
use super::writer::{ActiveSegment, LOG_IO_CLASS, LogWriter, remove_if_exists};

/// A pending truncation request.
pub(crate) struct TruncationRequest {
    /// The new log end offset.
    pub(crate) new_end_offset: i64,
    /// Whether to discard the whole log and restart it empty at `new_end_offset`.
    pub(crate) discards_whole_log: bool,
    /// Receives the new log end offset, or the error.
    pub(crate) result_sender: oneshot::Sender<io::Result<i64>>,
}

impl LogShared {
    /// Performs the pending truncation.
    pub(crate) async fn run_truncation(&self, writer: &mut LogWriter) -> io::Result<()> {
        let guard = self.queue_lock.lock().await;
        let Some(TruncationRequest { new_end_offset, discards_whole_log, result_sender }) =
            self.lock_state().pending_truncation.take()
        else {
            return Ok(());
        };
        let outcome = match discards_whole_log {
            true => self.reset_to(writer, new_end_offset).await,
            false => self.truncate_to(writer, new_end_offset).await,
        };
        drop(guard);
        match outcome {
            Ok(()) => {
                self.audit_state();
                let _ = result_sender.send(Ok(self.lock_state().end_offset));
                Ok(())
            }
            Err(error) => {
                let _ = result_sender.send(Err(io::Error::new(error.kind(), error.to_string())));
                Err(error)
            }
        }
    }

    async fn truncate_to(&self, writer: &mut LogWriter, end: i64) -> io::Result<()> {
        let _guard = self.segment_removal_lock.lock().await;
        let end = end.max(self.lock_state().first_segment_base);
        let (mut waiting, shortened) = {
            let mut state = self.lock_state();
            let shortened = end < state.end_offset;
            if shortened {
                state.truncate_cache(end);
                let end = state.end_offset;
                state.pending_rolls.retain(|(base, _)| *base < end);
            }
            (state.dequeue_write_group(u64::MAX, u64::MAX), shortened)
        };
        while !self.persist_batches(writer, &waiting).await? {
            if !self.wait_before_disk_full_retry().await {
                return Err(io::Error::new(
                    io::ErrorKind::StorageFull,
                    "closed without room for a log",
                ));
            }
            waiting = self.lock_state().dequeue_write_group(u64::MAX, u64::MAX);
        }
        if !shortened {
            return Ok(());
        }
        let (mut segments, written) = {
            let state = self.lock_state();
            (state.segments.clone(), state.written_offset)
        };
        let truncates_files = end < written;
        let keep = match truncates_files {
            true => segments.partition_point(|s| s.base_offset < end).max(1),
            false => segments.len(),
        };
        let later = segments.split_off(keep);
        let Some(target) = segments.pop() else {
            let mut state = self.lock_state();
            state.producers = state.producers.empty_copy();
            state.finish_truncation(written);
            return Ok(());
        };
        let rebuild_producers = !self.lock_state().producers.is_empty();
        if !truncates_files && !rebuild_producers && writer.active_segment.is_some() {
            self.lock_state().finish_truncation(written);
            return Ok(());
        }
        let (replayed, replay) =
            self.replay_segment_up_to(writer, &segments, target, (end, rebuild_producers)).await?;
        if truncates_files && !later.is_empty() && self.injected_bugs.truncation_deletes_last {
            self.reopen_segment(writer, &replayed, true).await?;
        }
        if truncates_files {
            self.delete_truncated_files(writer, &later, replayed.segment.base_offset).await?;
        }
        self.reopen_segment(writer, &replayed, truncates_files).await?;
        let end = replayed.segment.end_offset;
        let deleted = {
            let mut state = self.lock_state();
            if rebuild_producers && !self.injected_bugs.truncation_keeps_producers {
                state.producers = replay.producers;
            }
            segments.push(replayed.segment);
            state.segments = segments;
            state.finish_truncation(end);
            state.start_offset
        };
        self.audit_last_segment_synced();
        if deleted > end {
            let start = LogStartCheckpoint::read(&writer.disk, &writer.partition_id).await?;
            self.lock_state().start_offset =
                start.clamp_and_save(end, &writer.disk, &writer.partition_id).await?.start_offset;
        }
        Ok(())
    }

    /// Replays the segment that contains `end`, up to `end`. If `rebuild_producers` is set, also
    /// loads the state of all earlier segments.
    async fn replay_segment_up_to(
        &self,
        writer: &LogWriter,
        before: &[Segment],
        mut target: Segment,
        (end, rebuild_producers): (i64, bool),
    ) -> io::Result<(ReplayedSegment, ReplayedLogState)> {
        let disk = &writer.disk;
        let partition_id = &writer.partition_id;
        let to = target.file_len;
        let mut replay = match rebuild_producers {
            true => self.load_start_state().await?,
            false => ReplayedLogState::new(partition_id, self.lock_state().producers.empty_copy()),
        };
        if rebuild_producers {
            for segment in before {
                let at = (segment.base_offset, self.index_interval_bytes);
                load_closed_segment(disk, &self.thread, partition_id, at, &mut replay).await?;
            }
            target = Segment::new(target.base_offset, target.salt);
        } else {
            target.rewind_to_marker(end);
        }
        let (file, ..) = open_segment(disk, partition_id, target.base_offset).await?;
        let upto = (to, end);
        let replayed = replay
            .replay_segment(&self.thread, file, target, upto, self.index_interval_bytes)
            .await?;
        if let Some(why) = replayed.invalid_tail_reason {
            return Err(corrupt_segment_error(
                partition_id,
                replayed.segment.base_offset,
                replayed.segment.file_len,
                why,
            ));
        }
        Ok((replayed, replay))
    }

    async fn delete_truncated_files(
        &self,
        writer: &LogWriter,
        later: &[Segment],
        target_base: i64,
    ) -> io::Result<()> {
        let disk = &writer.disk;
        let partition_id = &writer.partition_id;
        for segment in later.iter().rev() {
            remove_if_exists(disk, &index_path(partition_id, segment.base_offset)).await?;
            self.audit_truncation_of(segment.base_offset, true);
            remove_if_exists(disk, &segment_path(partition_id, segment.base_offset)).await?;
        }
        if !self.injected_bugs.truncation_keeps_index {
            remove_if_exists(disk, &index_path(partition_id, target_base)).await?;
        }
        if self.injected_bugs.truncation_skips_dir_sync {
            return Ok(());
        }
        disk.sync_dir().await
    }

    /// Reopens the replayed segment for appending, at the position where replay stopped.
    async fn reopen_segment(
        &self,
        writer: &mut LogWriter,
        replayed: &ReplayedSegment,
        truncates_files: bool,
    ) -> io::Result<()> {
        let segment = &replayed.segment;
        let name = segment_path(&writer.partition_id, segment.base_offset);
        let file = writer.disk.open(&name, host::OpenMode::Existing).await?;
        if truncates_files {
            self.audit_truncation_of(segment.base_offset, false);
            file.truncate(segment.file_len).await?;
        }
        file.sync(LOG_IO_CLASS).await?;
        writer.active_segment = Some(ActiveSegment {
            file,
            salt: segment.salt,
            file_len: segment.file_len,
            durable_bytes: segment.file_len,
            marker_confirmed_bytes: 0,
            batch_prefixes_crc: replayed.batch_prefixes_crc,
        });
        Ok(())
    }
}
