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
use super::recover::{Reading, Replay, closed_segment, damaged, open_segment};
use super::segment::{Segment, index_file, log_file};
use super::start::Start;
use super::writer::{LOG, Open, Writer, remove};

/// A pending truncation request.
pub(crate) struct Cut {
    /// The new log end offset.
    pub(crate) to: i64,
    /// Whether to discard the whole log and restart it empty at `to`.
    pub(crate) anew: bool,
    /// Receives the new log end offset, or the error.
    pub(crate) done: oneshot::Sender<io::Result<i64>>,
}

impl Inner {
    /// Performs the pending truncation.
    pub(crate) async fn cut(&self, writer: &mut Writer) -> io::Result<()> {
        let held = self.queue.lock().await;
        let Some(Cut { to, anew, done }) = self.state().cut.take() else { return Ok(()) };
        let outcome = match anew {
            true => self.begin_anew(writer, to).await,
            false => self.cut_to(writer, to).await,
        };
        drop(held);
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

    async fn cut_to(&self, writer: &mut Writer, end: i64) -> io::Result<()> {
        let _alone = self.front.lock().await;
        let end = end.max(self.state().base);
        let (waiting, shortened) = {
            let mut state = self.state();
            let shortened = end < state.end;
            if shortened {
                state.cut_recent(end);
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
        let touched = end < written;
        let keep = match touched {
            true => segments.partition_point(|s| s.base < end).max(1),
            false => segments.len(),
        };
        let later = segments.split_off(keep);
        let Some(cut) = segments.pop() else {
            let mut state = self.state();
            state.producers = state.producers.emptied();
            state.settle(written);
            return Ok(());
        };
        let anew = !self.state().producers.is_empty();
        if !touched && !anew && writer.open.is_some() {
            self.state().settle(written);
            return Ok(());
        }
        let (reading, replay) = self.read_up_to(writer, &segments, cut, (end, anew)).await?;
        if touched {
            self.drop_files(writer, &later, reading.segment.base).await?;
        }
        self.reopen(writer, &reading, touched).await?;
        let end = reading.segment.end;
        let deleted = {
            let mut state = self.state();
            if anew {
                state.producers = replay.producers;
            }
            segments.push(reading.segment);
            state.segments = segments;
            state.settle(end);
            state.start
        };
        if deleted > end {
            let start = Start::read(&writer.disk, &writer.place).await?;
            self.state().start = start.within(end, &writer.disk, &writer.place).await?.first;
        }
        Ok(())
    }

    /// Replays the segment that contains `end`, up to `end`. If `rebuild_producers` is set, also
    /// loads the state of all earlier segments.
    async fn read_up_to(
        &self,
        writer: &Writer,
        before: &[Segment],
        mut cut: Segment,
        (end, anew): (i64, bool),
    ) -> io::Result<(Reading, Replay)> {
        let disk = &writer.disk;
        let place = &writer.place;
        let to = cut.bytes;
        let mut replay = match anew {
            true => self.replay().await?,
            false => Replay::new(place, self.state().producers.emptied()),
        };
        if anew {
            for segment in before {
                let at = (segment.base, self.interval);
                closed_segment(disk, &self.thread, place, at, &mut replay).await?;
            }
            cut = Segment::new(cut.base, cut.salt);
        } else {
            cut.cut_before(end);
        }
        let (file, ..) = open_segment(disk, place, cut.base).await?;
        let upto = (to, end);
        let reading = replay.segment(&self.thread, file, cut, upto, self.interval).await?;
        if let Some(why) = reading.bad {
            return Err(damaged(place, reading.segment.base, reading.segment.bytes, why));
        }
        Ok((reading, replay))
    }

    async fn drop_files(&self, writer: &Writer, later: &[Segment], cut: i64) -> io::Result<()> {
        let disk = &writer.disk;
        let place = &writer.place;
        for segment in later.iter().rev() {
            remove(disk, &index_file(place, segment.base)).await?;
            remove(disk, &log_file(place, segment.base)).await?;
        }
        remove(disk, &index_file(place, cut)).await?;
        disk.sync_dir().await
    }

    /// Reopens the replayed segment for appending, at the position where replay stopped.
    async fn reopen(
        &self,
        writer: &mut Writer,
        reading: &Reading,
        touched: bool,
    ) -> io::Result<()> {
        let Reading { segment, stamps, .. } = reading;
        let name = log_file(&writer.place, segment.base);
        let file = writer.disk.open(&name, host::OpenMode::Existing).await?;
        if touched {
            file.truncate(segment.bytes).await?;
        }
        file.sync(LOG).await?;
        let len = segment.bytes;
        let salt = segment.salt;
        let stamps = *stamps;
        writer.open = Some(Open { file, salt, len, durable: len, vouched: 0, stamps });
        Ok(())
    }
}
