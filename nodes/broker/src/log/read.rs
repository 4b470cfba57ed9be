//! Log reads. Recent batches come from memory. Older ones are read from the segment file, starting
//! at the nearest marker, and their checksums are verified. Corrupt data is never returned.
//! Corruption fails the log, so that a replica with an intact copy becomes leader. It also deletes
//! the segment's index, so that the next recovery scans the whole segment. A read restarts if a
//! truncation happens concurrently.

use std::io;

use host::{File, OpenMode};

use super::recover::{HEADERS_CRC_MISMATCH, corrupt_segment_error, unknown_frame_format_error};
use super::scan::{SegmentScanItem, SegmentScanner};
use super::segment::{Segment, index_path, segment_path};
use super::writer::remove_if_exists;
use super::{LogShared, PartitionLog};
use crate::batch::{RecordBatch, find_record_by_timestamp};

/// Extra bytes to read beyond the requested size, because a batch may start this far after its
/// marker.
const MARKER_SLACK_BYTES: u64 = 64 << 10;

/// The location of the requested batches.
enum ReadSource {
    /// The requested offset was deleted.
    OffsetDeleted,
    Memory(Vec<RecordBatch>),
    File(SegmentReadPosition),
}

/// The position in a segment file at which a read starts.
struct SegmentReadPosition {
    base_offset: i64,
    salt: u32,
    /// The length of the segment file.
    file_len: u64,
    file_position: u64,
    /// The offset of the first record after the marker at this position.
    record_offset: i64,
    /// The log's `truncation_seq` when this position was looked up.
    truncation_seq: u64,
}

impl LogShared {
    /// Returns the requested batches if they are cached, or else their position on disk.
    fn locate_batches(&self, from: i64, before: i64, max: u64) -> ReadSource {
        let state = self.lock_state();
        if from < state.first_segment_base {
            return ReadSource::OffsetDeleted;
        }
        let before = before.min(state.end_offset);
        if from >= before || from >= state.first_cached_offset() {
            let skip = state.cached_batches.partition_point(|batch| batch.last_offset() < from);
            let mut collector = BatchCollector::new(before, max);
            let _ = state.cached_batches.range(skip..).all(|batch| collector.try_add(batch));
            return ReadSource::Memory(collector.batches);
        }
        let after = state.segments.partition_point(|s| s.base_offset <= from);
        let found = &state.segments[after - 1];
        let (record_offset, file_position) = found.scan_start_for_offset(from);
        let Segment { base_offset, salt, file_len, .. } = *found;
        ReadSource::File(SegmentReadPosition {
            base_offset,
            salt,
            file_len,
            file_position,
            record_offset,
            truncation_seq: state.truncation_seq,
        })
    }

    /// Reads and verifies batches from a segment file.
    async fn read_segment_file(
        &self,
        file: File,
        position: &SegmentReadPosition,
        (from, before): (i64, i64),
        max: u64,
    ) -> io::Result<Vec<RecordBatch>> {
        let mut scan =
            SegmentScanner::new(file, position.salt, position.file_position, position.file_len)
                .with_chunk_size(max.saturating_add(MARKER_SLACK_BYTES));
        let mut collector = BatchCollector::new(before, max);
        let mut next = position.record_offset;
        let base = position.base_offset;
        loop {
            // Do not read a batch that would exceed the size limit.
            if scan.peek_batch_len().is_some_and(|length| !collector.fits(length)) {
                break;
            }
            let at = scan.position();
            let bad = |why| Err(corrupt_segment_error(&self.partition_id, base, at, why));
            match scan.next_item().await? {
                SegmentScanItem::Invalid(why) => return bad(why),
                SegmentScanItem::UnknownFormat => {
                    return Err(unknown_frame_format_error(&self.partition_id, base, at));
                }
                SegmentScanItem::HeadersCrcMismatch => return bad(HEADERS_CRC_MISMATCH),
                SegmentScanItem::End => break,
                SegmentScanItem::DurabilityMarker(_) => {}
                SegmentScanItem::Batch(batch) => {
                    let epoch = self.lock_state().epochs.epoch_at(batch.first_offset());
                    if batch.first_offset() != next || batch.header().leader_epoch != epoch {
                        return bad("a batch has another offset or epoch");
                    }
                    next = batch.last_offset() + 1;
                    if batch.last_offset() >= from && !collector.try_add(&batch) {
                        break;
                    }
                }
            }
        }
        Ok(collector.batches)
    }

    /// Handles unreadable durable data by deleting the segment's index and failing the log.
    async fn fail_corrupt_segment(&self, base: i64, why: &io::Error) {
        let _ = remove_if_exists(&self.host.disk(), &index_path(&self.partition_id, base)).await;
        self.mark_failed(why);
    }
}

/// Collects the batches for one read, within its offset and size limits.
struct BatchCollector {
    batches: Vec<RecordBatch>,
    collected_bytes: u64,
    end_offset: i64,
    max_bytes: u64,
}

impl BatchCollector {
    fn new(end_offset: i64, max_bytes: u64) -> BatchCollector {
        BatchCollector { batches: Vec::new(), collected_bytes: 0, end_offset, max_bytes }
    }

    /// Whether another batch of `length` bytes fits.
    fn fits(&self, length: u64) -> bool {
        self.batches.is_empty() || self.collected_bytes.saturating_add(length) <= self.max_bytes
    }

    /// Adds `batch` if it is within the offset and size limits. The first batch ignores the size
    /// limit.
    fn try_add(&mut self, batch: &RecordBatch) -> bool {
        if batch.last_offset() >= self.end_offset || !self.fits(batch.len()) {
            return false;
        }
        self.collected_bytes += batch.len();
        self.batches.push(batch.clone());
        true
    }
}

impl PartitionLog {
    /// Reads batches that end before `before`, starting with the one that contains `from`. Returns
    /// up to `max` bytes, but at least one batch, and reads at most one segment. Batches that are
    /// not yet durable are included.
    ///
    /// # Errors
    /// `NotFound` if `from` was deleted, `InvalidData` if the file is corrupt, or any disk error.
    /// If the file opens but cannot be read, the log fails.
    pub(crate) async fn read(
        &self,
        from: i64,
        before: i64,
        max: u64,
    ) -> io::Result<Vec<RecordBatch>> {
        loop {
            let position = match self.inner.locate_batches(from, before, max) {
                ReadSource::OffsetDeleted => {
                    let text = format!("{from} of {} was deleted", self.inner.partition_id);
                    return Err(io::Error::new(io::ErrorKind::NotFound, text));
                }
                ReadSource::Memory(batches) => return Ok(batches),
                ReadSource::File(position) => position,
            };
            let name = segment_path(&self.inner.partition_id, position.base_offset);
            // A failed open may only mean that the process is out of file descriptors.
            let opened = self.inner.host.disk().open(&name, OpenMode::Existing).await;
            let (did_open, outcome) = match opened {
                Ok(file) => {
                    (true, self.inner.read_segment_file(file, &position, (from, before), max).await)
                }
                Err(why) => (false, Err(why)),
            };
            let (truncation_seq, is_truncating, deleted) = {
                let state = self.inner.lock_state();
                (
                    state.truncation_seq,
                    state.is_truncating(),
                    position.base_offset < state.first_segment_base,
                )
            };
            if truncation_seq != position.truncation_seq || (deleted && outcome.is_err()) {
                continue;
            }
            if let Err(why) = &outcome
                && did_open
                && !is_truncating
            {
                self.inner.fail_corrupt_segment(position.base_offset, why).await;
            }
            return outcome;
        }
    }

    /// Returns the timestamp and offset of the first record whose timestamp is at least `ms` (since
    /// the Unix epoch).
    ///
    /// # Errors
    /// The same as [`PartitionLog::read`].
    pub(crate) async fn offset_for_time(&self, ms: i64) -> io::Result<Option<(i64, i64)>> {
        let (start, mut from) = {
            let state = self.inner.lock_state();
            let segment = state.segments.iter().find(|segment| segment.max_timestamp >= ms);
            let from =
                segment.map_or(state.written_offset, |segment| segment.scan_start_for_time(ms));
            (state.start_offset, from.max(state.start_offset))
        };
        loop {
            from = from.max(self.first_segment_base());
            let batches = self.read(from, i64::MAX, super::scan::READ_CHUNK_BYTES).await?;
            let Some(last) = batches.last() else { return Ok(None) };
            from = last.last_offset() + 1;
            if let Some(batch) = batches.iter().find(|batch| batch.header().max_timestamp >= ms) {
                // A search decompresses only one batch.
                let (time, offset) =
                    find_record_by_timestamp(batch, &self.inner.batch_size_limits, ms);
                return Ok(Some((time, offset.max(start))));
            }
        }
    }
}
