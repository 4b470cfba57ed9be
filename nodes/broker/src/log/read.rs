//! Reading: recent batches come out of memory, older ones out of the file, from the nearest mark on.
//! What comes from a file was verified by its checksums: damage is an error and never an answer. It ends the
//! log, so that a replica leads which can read what this one cannot, and takes the segment's index, so that
//! the next start reads all of it. A cut that comes between has the reading begin anew.

use std::io;

use host::{File, OpenMode};

use super::recover::{damaged, restamped, strange};
use super::scan::{Found, Scan};
use super::segment::{Segment, index_file, log_file};
use super::writer::remove;
use super::{Inner, Log};
use crate::batch::{Batch, first_since};

/// What is read of a file at once, beside what was asked for: a batch may begin so much later than its
/// mark.
const BESIDE: u64 = 64 << 10;

/// Where to read on.
enum From {
    /// It was deleted.
    Nowhere,
    Memory(Vec<Batch>),
    File(Spot),
}

/// A mark in a segment.
struct Spot {
    base: i64,
    salt: u32,
    /// The length of the segment.
    bytes: u64,
    at: u64,
    /// The offset behind the mark.
    offset: i64,
    /// The log's `cuts` when that was so.
    cuts: u64,
}

impl Inner {
    /// The batches of memory, or where to find them.
    fn find(&self, from: i64, before: i64, max: u64) -> From {
        let state = self.state();
        if from < state.base {
            return From::Nowhere;
        }
        let before = before.min(state.end);
        if from >= before || from >= state.recent_from() {
            let skip = state.recent.partition_point(|batch| batch.last() < from);
            let mut gathered = Gathered::new(before, max);
            let _ = state.recent.range(skip..).all(|batch| gathered.add(batch));
            return From::Memory(gathered.batches);
        }
        let after = state.segments.partition_point(|s| s.base <= from);
        let found = &state.segments[after - 1];
        let (offset, at) = found.seek(from);
        let Segment { base, salt, bytes, .. } = *found;
        From::File(Spot { base, salt, bytes, at, offset, cuts: state.cuts })
    }

    /// The batches of a segment.
    async fn read_file(
        &self,
        file: File,
        spot: &Spot,
        (from, before): (i64, i64),
        max: u64,
    ) -> io::Result<Vec<Batch>> {
        let mut scan =
            Scan::new(file, spot.salt, spot.at, spot.bytes).by(max.saturating_add(BESIDE));
        let mut gathered = Gathered::new(before, max);
        let mut next = spot.offset;
        loop {
            // A batch for which there is no room is not read in vain.
            if scan.length_ahead().is_some_and(|length| !gathered.fits(length)) {
                break;
            }
            let bad = |at, why| Err(damaged(&self.place, spot.base, at, why));
            let at = scan.at();
            match scan.next().await? {
                Found::Bad(why) => return bad(at, why),
                Found::Foreign => return Err(strange(&self.place, spot.base, at)),
                Found::Damage => return Err(restamped(&self.place, spot.base, at)),
                Found::End => break,
                Found::Mark(_) => {}
                Found::Batch(batch) => {
                    let epoch = self.state().epochs.at(batch.first());
                    if batch.first() != next || batch.header().leader_epoch != epoch {
                        return bad(at, "a batch has another offset or epoch");
                    }
                    next = batch.last() + 1;
                    if batch.last() >= from && !gathered.add(&batch) {
                        break;
                    }
                }
            }
        }
        Ok(gathered.batches)
    }

    /// Bytes of a segment that were durable cannot be read.
    async fn distrust(&self, base: i64, why: &io::Error) {
        let _ = remove(&self.host.disk(), &index_file(&self.place, base)).await;
        self.fail(why);
    }
}

/// Batches that answer a request.
struct Gathered {
    batches: Vec<Batch>,
    bytes: u64,
    before: i64,
    max: u64,
}

impl Gathered {
    fn new(before: i64, max: u64) -> Gathered {
        Gathered { batches: Vec::new(), bytes: 0, before, max }
    }

    /// Whether there is room for another batch of that length.
    fn fits(&self, length: u64) -> bool {
        self.batches.is_empty() || self.bytes.saturating_add(length) <= self.max
    }

    /// Takes a batch that may be read and for which there is room; the first has room.
    fn add(&mut self, batch: &Batch) -> bool {
        if batch.last() >= self.before || !self.fits(batch.len()) {
            return false;
        }
        self.bytes += batch.len();
        self.batches.push(batch.clone());
        true
    }
}

impl Log {
    /// The batches from the one that holds `from` on, as far as they end before `before`: up to `max`
    /// bytes, but at least one, and none from a second segment. What is not durable yet is among them.
    ///
    /// # Errors
    /// `NotFound` if that was deleted; `InvalidData` if the file is damaged; what the disk says. A file that
    /// opens and cannot be read ends the log.
    pub(crate) async fn read(&self, from: i64, before: i64, max: u64) -> io::Result<Vec<Batch>> {
        loop {
            let spot = match self.inner.find(from, before, max) {
                From::Nowhere => {
                    let text = format!("{from} of {} was deleted", self.inner.place);
                    return Err(io::Error::new(io::ErrorKind::NotFound, text));
                }
                From::Memory(batches) => return Ok(batches),
                From::File(spot) => spot,
            };
            let name = log_file(&self.inner.place, spot.base);
            // That a file does not open may be for want of descriptors.
            let opened = self.inner.host.disk().open(&name, OpenMode::Existing).await;
            let (opens, outcome) = match opened {
                Ok(file) => (true, self.inner.read_file(file, &spot, (from, before), max).await),
                Err(why) => (false, Err(why)),
            };
            let (cuts, is_cut, gone) = {
                let state = self.inner.state();
                (state.cuts, state.is_cut(), spot.base < state.base)
            };
            if cuts != spot.cuts || (gone && outcome.is_err()) {
                continue;
            }
            if let Err(why) = &outcome
                && opens
                && !is_cut
            {
                self.inner.distrust(spot.base, why).await;
            }
            return outcome;
        }
    }

    /// Time stamp and offset of the first record whose time stamp, in ms since 1970, is that or a later
    /// one.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub(crate) async fn offset_for_time(&self, ms: i64) -> io::Result<Option<(i64, i64)>> {
        let (start, mut from) = {
            let state = self.inner.state();
            let segment = state.segments.iter().find(|segment| segment.latest >= ms);
            let from = segment.map_or(state.written, |segment| segment.seek_time(ms));
            (state.start, from.max(state.start))
        };
        loop {
            from = from.max(self.base());
            let batches = self.read(from, i64::MAX, super::scan::PIECE).await?;
            let Some(last) = batches.last() else { return Ok(None) };
            from = last.last() + 1;
            if let Some(batch) = batches.iter().find(|batch| batch.header().max_timestamp >= ms) {
                // A search unpacks one batch.
                let (time, offset) = first_since(batch, &self.inner.limits, ms);
                return Ok(Some((time, offset.max(start))));
            }
        }
    }
}
