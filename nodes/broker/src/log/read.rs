//! Log reads. Recent batches come from memory. Older ones are read from the segment file, starting
//! at the nearest marker, and their checksums are verified. Corrupt data is never returned.
//! Corruption fails the log, so that a replica with an intact copy becomes leader. It also deletes
//! the segment's index, so that the next recovery scans the whole segment. A read restarts if a
//! truncation happens concurrently.

use std::io;

use host::{File, OpenMode};

use super::recover::{damaged, stamp_mismatch, unknown_format};
use super::scan::{Scan, ScanItem};
use super::segment::{Segment, index_file, log_file};
use super::writer::remove;
use super::{Inner, Log};
use crate::batch::{Batch, first_since};

/// Extra bytes to read beyond the requested size, because a batch may start this far after its
/// marker.
const READ_SLACK: u64 = 64 << 10;

/// The location of the requested batches.
enum ReadSource {
    /// The requested offset was deleted.
    Deleted,
    Memory(Vec<Batch>),
    File(ReadPosition),
}

/// The position in a segment file at which a read starts.
struct ReadPosition {
    base: i64,
    salt: u32,
    /// The length of the segment file.
    bytes: u64,
    at: u64,
    /// The offset of the first record after the marker at this position.
    offset: i64,
    /// The log's `truncation_seq` when this position was looked up.
    truncation_seq: u64,
}

impl Inner {
    /// Returns the requested batches if they are cached, or else their position on disk.
    fn find(&self, from: i64, before: i64, max: u64) -> ReadSource {
        let state = self.state();
        if from < state.base {
            return ReadSource::Deleted;
        }
        let before = before.min(state.end);
        if from >= before || from >= state.recent_from() {
            let skip = state.recent.partition_point(|batch| batch.last() < from);
            let mut collector = BatchCollector::new(before, max);
            let _ = state.recent.range(skip..).all(|batch| collector.add(batch));
            return ReadSource::Memory(collector.batches);
        }
        let after = state.segments.partition_point(|s| s.base <= from);
        let found = &state.segments[after - 1];
        let (offset, at) = found.seek(from);
        let Segment { base, salt, bytes, .. } = *found;
        ReadSource::File(ReadPosition {
            base,
            salt,
            bytes,
            at,
            offset,
            truncation_seq: state.truncation_seq,
        })
    }

    /// Reads and verifies batches from a segment file.
    async fn read_file(
        &self,
        file: File,
        position: &ReadPosition,
        (from, before): (i64, i64),
        max: u64,
    ) -> io::Result<Vec<Batch>> {
        let mut scan = Scan::new(file, position.salt, position.at, position.bytes)
            .with_chunk_size(max.saturating_add(READ_SLACK));
        let mut collector = BatchCollector::new(before, max);
        let mut next = position.offset;
        loop {
            // Do not read a batch that would exceed the size limit.
            if scan.peek_batch_len().is_some_and(|length| !collector.fits(length)) {
                break;
            }
            let bad = |at, why| Err(damaged(&self.place, position.base, at, why));
            let at = scan.position();
            match scan.next().await? {
                ScanItem::Invalid(why) => return bad(at, why),
                ScanItem::UnknownFormat => {
                    return Err(unknown_format(&self.place, position.base, at));
                }
                ScanItem::StampMismatch => {
                    return Err(stamp_mismatch(&self.place, position.base, at));
                }
                ScanItem::End => break,
                ScanItem::Marker(_) => {}
                ScanItem::Batch(batch) => {
                    let epoch = self.state().epochs.at(batch.first());
                    if batch.first() != next || batch.header().leader_epoch != epoch {
                        return bad(at, "a batch has another offset or epoch");
                    }
                    next = batch.last() + 1;
                    if batch.last() >= from && !collector.add(&batch) {
                        break;
                    }
                }
            }
        }
        Ok(collector.batches)
    }

    /// Handles unreadable durable data by deleting the segment's index and failing the log.
    async fn fail_corrupt_segment(&self, base: i64, why: &io::Error) {
        let _ = remove(&self.host.disk(), &index_file(&self.place, base)).await;
        self.fail(why);
    }
}

/// Collects the batches for one read, within its offset and size limits.
struct BatchCollector {
    batches: Vec<Batch>,
    bytes: u64,
    before: i64,
    max: u64,
}

impl BatchCollector {
    fn new(before: i64, max: u64) -> BatchCollector {
        BatchCollector { batches: Vec::new(), bytes: 0, before, max }
    }

    /// Whether another batch of `length` bytes fits.
    fn fits(&self, length: u64) -> bool {
        self.batches.is_empty() || self.bytes.saturating_add(length) <= self.max
    }

    /// Adds `batch` if it is within the offset and size limits. The first batch ignores the size
    /// limit.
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
    /// Reads batches that end before `before`, starting with the one that contains `from`. Returns
    /// up to `max` bytes, but at least one batch, and reads at most one segment. Batches that are
    /// not yet durable are included.
    ///
    /// # Errors
    /// `NotFound` if `from` was deleted, `InvalidData` if the file is corrupt, or any disk error.
    /// If the file opens but cannot be read, the log fails.
    pub(crate) async fn read(&self, from: i64, before: i64, max: u64) -> io::Result<Vec<Batch>> {
        loop {
            let position = match self.inner.find(from, before, max) {
                ReadSource::Deleted => {
                    let text = format!("{from} of {} was deleted", self.inner.place);
                    return Err(io::Error::new(io::ErrorKind::NotFound, text));
                }
                ReadSource::Memory(batches) => return Ok(batches),
                ReadSource::File(position) => position,
            };
            let name = log_file(&self.inner.place, position.base);
            // A failed open may only mean that the process is out of file descriptors.
            let opened = self.inner.host.disk().open(&name, OpenMode::Existing).await;
            let (did_open, outcome) = match opened {
                Ok(file) => {
                    (true, self.inner.read_file(file, &position, (from, before), max).await)
                }
                Err(why) => (false, Err(why)),
            };
            let (truncation_seq, is_truncating, deleted) = {
                let state = self.inner.state();
                (state.truncation_seq, state.is_truncating(), position.base < state.base)
            };
            if truncation_seq != position.truncation_seq || (deleted && outcome.is_err()) {
                continue;
            }
            if let Err(why) = &outcome
                && did_open
                && !is_truncating
            {
                self.inner.fail_corrupt_segment(position.base, why).await;
            }
            return outcome;
        }
    }

    /// Returns the timestamp and offset of the first record whose timestamp is at least `ms` (since
    /// the Unix epoch).
    ///
    /// # Errors
    /// The same as [`Log::read`].
    pub(crate) async fn offset_for_time(&self, ms: i64) -> io::Result<Option<(i64, i64)>> {
        let (start, mut from) = {
            let state = self.inner.state();
            let segment = state.segments.iter().find(|segment| segment.max_timestamp >= ms);
            let from = segment.map_or(state.written, |segment| segment.seek_time(ms));
            (state.start, from.max(state.start))
        };
        loop {
            from = from.max(self.base());
            let batches = self.read(from, i64::MAX, super::scan::READ_CHUNK_BYTES).await?;
            let Some(last) = batches.last() else { return Ok(None) };
            from = last.last() + 1;
            if let Some(batch) = batches.iter().find(|batch| batch.header().max_timestamp >= ms) {
                // A search decompresses only one batch.
                let (time, offset) = first_since(batch, &self.inner.limits, ms);
                return Ok(Some((time, offset.max(start))));
            }
        }
    }
}
