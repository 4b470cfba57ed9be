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

use super::Inner;
use super::recover::{Replay, ReplayedSegment, damaged, load_closed_segment, open_segment};
use super::segment::{Segment, index_file, log_file};
use super::start::Start;
use super::writer::{ActiveSegment, LOG_CLASS, Writer, remove};

/// A pending truncation request.
pub(crate) struct Truncation {
    /// The new log end offset.
    pub(crate) to: i64,
    /// Whether to discard the whole log and restart it empty at `to`.
    pub(crate) reset: bool,
    /// Receives the new log end offset, or the error.
    pub(crate) done: oneshot::Sender<io::Result<i64>>,
}

impl Inner {
    /// Performs the pending truncation.
    pub(crate) async fn run_truncation(&self, writer: &mut Writer) -> io::Result<()> {
        let guard = self.queue.lock().await;
        let Some(Truncation { to, reset, done }) = self.state().pending_truncation.take() else {
            return Ok(());
        };
        let outcome = match reset {
            true => self.reset_to(writer, to).await,
            false => self.truncate_to(writer, to).await,
        };
        drop(guard);
        match outcome {
            Ok(()) => {
                let _ = done.send(Ok(self.state().end));
                Ok(())
            }
            Err(error) => {
                let _ = done.send(Err(io::Error::new(error.kind(), error.to_string())));
                Err(error)
            }
        }
    }

    async fn truncate_to(&self, writer: &mut Writer, end: i64) -> io::Result<()> {
        let _guard = self.segments_lock.lock().await;
        let end = end.max(self.state().base);
        let (waiting, shortened) = {
            let mut state = self.state();
            let shortened = end < state.end;
            if shortened {
                state.truncate_cache(end);
                let end = state.end;
                state.rolls.retain(|(base, _)| *base < end);
            }
            (state.take(u64::MAX, u64::MAX), shortened)
        };
        if !self.persist(writer, &waiting).await? {
            return Err(io::Error::new(
                io::ErrorKind::StorageFull,
                "closed without room for a log",
            ));
        }
        if !shortened {
            return Ok(());
        }
        let (mut segments, written) = {
            let state = self.state();
            (state.segments.clone(), state.written)
        };
        let truncates_files = end < written;
        let keep = match truncates_files {
            true => segments.partition_point(|s| s.base < end).max(1),
            false => segments.len(),
        };
        let later = segments.split_off(keep);
        let Some(target) = segments.pop() else {
            let mut state = self.state();
            state.producers = state.producers.emptied();
            state.finish_truncation(written);
            return Ok(());
        };
        let rebuild_producers = !self.state().producers.is_empty();
        if !truncates_files && !rebuild_producers && writer.active.is_some() {
            self.state().finish_truncation(written);
            return Ok(());
        }
        let (replayed, replay) =
            self.read_up_to(writer, &segments, target, (end, rebuild_producers)).await?;
        if truncates_files {
            self.drop_files(writer, &later, replayed.segment.base).await?;
        }
        self.reopen(writer, &replayed, truncates_files).await?;
        let end = replayed.segment.end;
        let deleted = {
            let mut state = self.state();
            if rebuild_producers {
                state.producers = replay.producers;
            }
            segments.push(replayed.segment);
            state.segments = segments;
            state.finish_truncation(end);
            state.start
        };
        if deleted > end {
            let start = Start::read(&writer.disk, &writer.place).await?;
            self.state().start = start.clamp_to(end, &writer.disk, &writer.place).await?.first;
        }
        Ok(())
    }

    /// Replays the segment that contains `end`, up to `end`. If `rebuild_producers` is set, also
    /// loads the state of all earlier segments.
    async fn read_up_to(
        &self,
        writer: &Writer,
        before: &[Segment],
        mut target: Segment,
        (end, rebuild_producers): (i64, bool),
    ) -> io::Result<(ReplayedSegment, Replay)> {
        let disk = &writer.disk;
        let place = &writer.place;
        let to = target.bytes;
        let mut replay = match rebuild_producers {
            true => self.replay().await?,
            false => Replay::new(place, self.state().producers.emptied()),
        };
        if rebuild_producers {
            for segment in before {
                let at = (segment.base, self.index_interval);
                load_closed_segment(disk, &self.thread, place, at, &mut replay).await?;
            }
            target = Segment::new(target.base, target.salt);
        } else {
            target.rewind_to_marker(end);
        }
        let (file, ..) = open_segment(disk, place, target.base).await?;
        let upto = (to, end);
        let replayed =
            replay.segment(&self.thread, file, target, upto, self.index_interval).await?;
        if let Some(why) = replayed.invalid_tail {
            return Err(damaged(place, replayed.segment.base, replayed.segment.bytes, why));
        }
        Ok((replayed, replay))
    }

    async fn drop_files(
        &self,
        writer: &Writer,
        later: &[Segment],
        target_base: i64,
    ) -> io::Result<()> {
        let disk = &writer.disk;
        let place = &writer.place;
        for segment in later.iter().rev() {
            remove(disk, &index_file(place, segment.base)).await?;
            remove(disk, &log_file(place, segment.base)).await?;
        }
        remove(disk, &index_file(place, target_base)).await?;
        disk.sync_dir().await
    }

    /// Reopens the replayed segment for appending, at the position where replay stopped.
    async fn reopen(
        &self,
        writer: &mut Writer,
        replayed: &ReplayedSegment,
        truncates_files: bool,
    ) -> io::Result<()> {
        let ReplayedSegment { segment, stamp_crc: stamps, .. } = replayed;
        let name = log_file(&writer.place, segment.base);
        let file = writer.disk.open(&name, host::OpenMode::Existing).await?;
        if truncates_files {
            file.truncate(segment.bytes).await?;
        }
        file.sync(LOG_CLASS).await?;
        let len = segment.bytes;
        let salt = segment.salt;
        let stamps = *stamps;
        writer.active =
            Some(ActiveSegment { file, salt, len, durable: len, confirmed: 0, stamp_crc: stamps });
        Ok(())
    }
}
