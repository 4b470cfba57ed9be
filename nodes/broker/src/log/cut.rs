//! Cutting a log: a follower drops what its leader does not have. What waits and stays is written
//! first, so that the files are all there is. Files of later segments go before anything else, the last
//! of them first, so that whatever a power loss brings back has no gap; then the segment that holds the
//! new end is cut and synced. Its index goes before that: one from before the cut would fit the segment
//! again once that has grown to the same length. When a cut is done, all of it is durable.
//!
//! Producers are what they were at the new end, so the segment is read from its beginning, from the
//! producers that the indexes before it remember. Where there are none, reading from the nearest mark
//! is enough.

use std::io;

use tokio::sync::oneshot;

use super::Inner;
use super::recover::{Reading, Replay, closed_segment, damaged, open_segment};
use super::segment::{Segment, index_file, log_file};
use super::start::Start;
use super::writer::{LOG, Open, Writer, remove};

/// A cut that was asked for.
pub(crate) struct Cut {
    /// The new end.
    pub(crate) to: i64,
    /// Whether the log begins there as well, with nothing.
    pub(crate) anew: bool,
    /// Who waits for it.
    pub(crate) done: oneshot::Sender<io::Result<i64>>,
}

impl Inner {
    /// Cuts as asked for.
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

    /// Reads the segment that holds `end` up to there, with all before it where producers are wanted
    /// anew.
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

    /// Goes on in the segment that was read, from where reading ended.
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
