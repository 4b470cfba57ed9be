//! The beginning of a log that is not 0: a small file beside the segments says from which offset on records
//! count, at which offset the first segment begins, and what was known there of epochs and producers, for
//! the segments that said it are gone. The file is written anew and renamed, and only then do segments go: a
//! start that finds some from before that drops them. So nothing that was deleted comes back, whenever the
//! power fails. A log without that file begins at 0.
//!
//! A follower that its leader is too far ahead of begins anew where the leader's files begin. Of producers
//! from before it knows nothing then, and says so to those that it does not know.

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

/// The format of the file.
const VERSION: u8 = 1;

/// Where a log begins, and what was known there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Start {
    /// The first offset that counts.
    pub(crate) first: i64,
    /// The first offset of the first segment.
    pub(crate) base: i64,
    /// The epoch of the record before that, and where it begins.
    epoch: Option<(i32, i64)>,
    /// Whether there may have been producers of which nothing is known.
    blank: bool,
    /// The others.
    producers: Vec<u8>,
}

/// The file.
pub(super) fn start_file(place: &Place) -> String {
    folder(place) + "start"
}

/// Its name while it is written.
fn begun_start_file(place: &Place) -> String {
    start_file(place) + ".begun"
}

fn damaged(place: &Place) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged", start_file(place)))
}

impl Start {
    /// What is known where the reading of segments has come to `base`.
    fn after(replay: &Replay, first: i64, base: i64) -> Start {
        let epoch = replay.epochs.latest();
        let blank = replay.producers.blank;
        Start { first, base, epoch, blank, producers: replay.producers.encode() }
    }

    /// A log that begins there with nothing.
    fn anew(base: i64) -> Start {
        Start { first: base, base, blank: base > 0, ..Start::default() }
    }

    /// The same of a log that ends there: what comes behind a lost end is something else, and counts.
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

    /// The beginning of reading the segments.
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

    /// A checksum over what follows it; the format, whether producers are missing, the offsets, the epoch,
    /// the producers.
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

    /// `None` if that is not whole; an error if another version wrote it.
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

    /// What the file says.
    pub(super) async fn read(disk: &Disk, place: &Place) -> io::Result<Start> {
        let name = start_file(place);
        let file = disk.open(&name, OpenMode::Existing).await?;
        let bytes = file.read_at(0, file.len().await?).await?.to_bytes();
        Start::decode(&bytes).unwrap_or_else(|| Err(damaged(place)))
    }

    /// Makes that the beginning, durably.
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
    /// What was known where the first segment begins.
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

    /// Has the log begin at `first`, or where it is durable up to, and drops the segments before that.
    pub(super) async fn begin_at(&self, first: i64) -> io::Result<()> {
        let _alone = self.front.lock().await;
        let (first, base, gone) = {
            let state = self.state();
            let first = first.min(state.durable).max(state.start);
            // The folder of a log that is closed may be somebody else's soon.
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
                // An index has as many producers, and is made again if this fails as well.
                for base in &gone {
                    remove(&disk, &index_file(place, *base)).await?;
                }
                start.write(&disk, place).await?;
            }
            written => written?,
        }
        self.state().begin(first, base);
        self.host.emit(BrokerEvent::LogStarts { place: place.clone(), start: first });
        // Who reads one of them has it open, and reads on.
        drop_segments(&disk, place, gone.iter()).await
    }

    /// Drops everything; the log begins at `base`. For the committer.
    pub(super) async fn begin_anew(&self, writer: &mut Writer, base: i64) -> io::Result<()> {
        let _alone = self.front.lock().await;
        let gone: Vec<i64> = {
            let mut state = self.state();
            assert!(state.may_begin_anew(base), "{} has records from {base} on", self.place);
            let before = state.base;
            state.cut_recent(before);
            state.segments.iter().map(|s| s.base).collect()
        };
        writer.open = None;
        // Without any file it would pass for a new log, of which a start syncs nothing.
        match writer.disk.open(&begun_start_file(&self.place), OpenMode::CreateIfMissing).await {
            // There will be room once the segments are gone.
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

/// Removes the files of segments, in that order.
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
    /// The first offset that counts.
    pub(crate) fn start(&self) -> i64 {
        let state = self.inner.state();
        // A cut may be under way.
        state.start.min(state.end)
    }

    /// The first offset that the files have: where a follower begins that has nothing.
    pub(crate) fn base(&self) -> i64 {
        self.inner.state().base
    }

    /// Whether anything is known of the epoch of the record before the first that the files have.
    pub(crate) fn knows_before(&self) -> bool {
        let state = self.inner.state();
        state.base == 0 || state.epochs.at(state.base - 1) >= 0
    }

    /// The closed segments, the oldest first, and the bytes of all segments.
    pub(crate) fn closed(&self) -> (Vec<Closed>, u64) {
        self.inner.state().closed()
    }

    /// Deletes what lies before that offset, as far as the log is durable; that it is so is durable then.
    ///
    /// # Errors
    /// What the disk says; then the log goes on from where it began.
    pub(crate) async fn begin_at(&self, first: i64) -> io::Result<()> {
        if !self.inner.state().may_begin_at(first) {
            return Ok(());
        }
        let (tx, rx) = tokio::sync::oneshot::channel();
        let inner = self.inner.clone();
        // Who asks may go away half way.
        drop(self.inner.thread.spawn("log_start", async move {
            let _ = tx.send(inner.begin_at(first).await);
        }));
        rx.await.unwrap_or_else(|_| Err(io::Error::other("the log has ended")))
    }

    /// Drops everything; the log begins at `base`. Must not be called beside `append`.
    ///
    /// # Errors
    /// `InvalidInput` if there are records from `base` on; what ended the log.
    pub(crate) async fn begin_anew(&self, base: i64) -> io::Result<()> {
        if !self.inner.state().may_begin_anew(base) {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        self.cut(|done| Cut { to: base, anew: true, done }).await.map(drop)
    }
}
