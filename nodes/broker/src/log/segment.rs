//! Segment metadata and its index file. The sparse index holds one marker position per
//! `index_interval` bytes, with the next offset and the largest timestamp before it. The active
//! segment's index is only in memory. When a segment is closed, its index is written next to it
//! under one checksum, with the leader epochs that start in it and the producer state at its end.
//! Recovery therefore scans only the last segment. A missing or mismatched index is rebuilt from
//! the segment.

use bytes::Buf;

use super::epochs::LeaderEpochCache;
use super::producers::ProducerTable;
use crate::batch::RecordBatch;
use crate::place::PartitionId;

/// An index entry, which points to a marker in the segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentIndexEntry {
    /// The offset of the first record after the marker.
    pub(crate) offset: i64,
    /// The marker's byte position in the file.
    pub(crate) position: u64,
    /// The largest timestamp in the segment before the marker, in ms since the Unix epoch.
    pub(crate) max_timestamp: i64,
}

/// The metadata and sparse index of one segment file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Segment {
    /// The offset of the segment's first record.
    pub(crate) base_offset: i64,
    /// The offset after the segment's last record.
    pub(crate) end_offset: i64,
    /// The length of the segment file.
    pub(crate) file_len: u64,
    /// The largest record timestamp, in ms since the Unix epoch.
    pub(crate) max_timestamp: i64,
    /// The random seed for the checksums of the segment's markers.
    pub(crate) salt: u32,
    /// The index entries, in ascending order.
    pub(crate) index_entries: Vec<SegmentIndexEntry>,
}

/// Returns the directory of a partition's log.
pub(crate) fn partition_log_dir(partition_id: &PartitionId) -> String {
    format!("log/{partition_id}/")
}

/// Returns the temporary path of a new segment, before it is renamed.
pub(crate) fn temp_segment_path(partition_id: &PartitionId) -> String {
    format!("log/{partition_id}/begun")
}

/// Returns the path of the segment with base offset `base`.
pub(crate) fn segment_path(partition_id: &PartitionId, base: i64) -> String {
    format!("log/{partition_id}/{base:020}.log")
}

/// Returns the path of the index for the segment with base offset `base`.
pub(crate) fn index_path(partition_id: &PartitionId, base: i64) -> String {
    format!("log/{partition_id}/{base:020}.index")
}

/// Returns a checksum of the partition's name, which identifies its log.
pub(crate) fn partition_name_crc(partition_id: &PartitionId) -> u32 {
    crc32c::crc32c(partition_id.to_string().as_bytes())
}

impl Segment {
    /// Creates an empty segment, which holds only its header.
    pub(crate) fn new(base_offset: i64, salt: u32) -> Segment {
        Segment {
            base_offset,
            end_offset: base_offset,
            file_len: super::frame::HEADER_OR_MARKER_LEN as u64,
            max_timestamp: i64::MIN,
            salt,
            index_entries: Vec::new(),
        }
    }

    /// Accounts for an appended marker, and indexes it if `interval` bytes have passed since the
    /// last entry.
    pub(crate) fn record_durability_marker(&mut self, interval: u64) {
        let offset = self.end_offset;
        let at = self.file_len;
        let max_timestamp = self.max_timestamp;
        self.file_len += super::frame::HEADER_OR_MARKER_LEN as u64;
        if self.index_entries.last().is_none_or(|entry| at - entry.position >= interval) {
            self.index_entries.push(SegmentIndexEntry { offset, position: at, max_timestamp });
        }
    }

    /// Accounts for an appended batch.
    pub(crate) fn add_batch(&mut self, batch: &RecordBatch) {
        self.end_offset = batch.last_offset() + 1;
        self.file_len += batch.len();
        self.max_timestamp = self.max_timestamp.max(batch.header().max_timestamp);
    }

    /// Returns the record offset and file position from which to scan for `offset`. The position is
    /// at a marker or after the segment header.
    pub(crate) fn scan_start_for_offset(&self, offset: i64) -> (i64, u64) {
        let after = self.index_entries.partition_point(|entry| entry.offset <= offset);
        let entry = after.checked_sub(1).map(|i| self.index_entries[i]);
        entry.map_or((self.base_offset, super::frame::HEADER_OR_MARKER_LEN as u64), |entry| {
            (entry.offset, entry.position)
        })
    }

    /// Returns the offset from which to search for the first record with a timestamp of at least
    /// `ms`.
    pub(crate) fn scan_start_for_time(&self, ms: i64) -> i64 {
        let after = self.index_entries.partition_point(|entry| entry.max_timestamp < ms);
        after.checked_sub(1).map_or(self.base_offset, |i| self.index_entries[i].offset)
    }

    /// Rewinds the metadata to just before the marker from which a scan for `offset` starts.
    pub(crate) fn rewind_to_marker(&mut self, offset: i64) {
        let keep = self.index_entries.partition_point(|entry| entry.offset <= offset);
        let at = keep.checked_sub(1).map(|i| self.index_entries[i]);
        let new = Segment::new(self.base_offset, self.salt);
        let (end, bytes, max_timestamp) = at
            .map_or((new.end_offset, new.file_len, new.max_timestamp), |at| {
                (at.offset, at.position, at.max_timestamp)
            });
        self.index_entries.truncate(keep.saturating_sub(1));
        (self.end_offset, self.file_len, self.max_timestamp) = (end, bytes, max_timestamp);
    }

    /// Encodes the index file: a checksum of the rest, salt, offsets, length, largest timestamp,
    /// entries, epochs and producers.
    pub(crate) fn encode_index(&self, epochs: &[(i32, i64)], producers: &[u8]) -> Vec<u8> {
        let mut out = vec![0; 4];
        out.extend_from_slice(&self.salt.to_be_bytes());
        out.extend_from_slice(&self.base_offset.to_be_bytes());
        out.extend_from_slice(&self.end_offset.to_be_bytes());
        out.extend_from_slice(&self.file_len.to_be_bytes());
        out.extend_from_slice(&self.max_timestamp.to_be_bytes());
        out.extend_from_slice(&(self.index_entries.len() as u32).to_be_bytes());
        for entry in &self.index_entries {
            out.extend_from_slice(&entry.offset.to_be_bytes());
            out.extend_from_slice(&entry.position.to_be_bytes());
            out.extend_from_slice(&entry.max_timestamp.to_be_bytes());
        }
        out.extend_from_slice(&(epochs.len() as u32).to_be_bytes());
        for (epoch, start) in epochs {
            out.extend_from_slice(&epoch.to_be_bytes());
            out.extend_from_slice(&start.to_be_bytes());
        }
        out.extend_from_slice(producers);
        let crc = crc32c::crc32c(&out[4..]);
        out[..4].copy_from_slice(&crc.to_be_bytes());
        out
    }

    /// Decodes an index file and applies it to `epochs` and `producers`. Returns `None`, and
    /// applies nothing, if the file is truncated or corrupt.
    pub(crate) fn decode_index(
        bytes: &[u8],
        epochs: &mut LeaderEpochCache,
        producers: &mut ProducerTable,
    ) -> Option<Segment> {
        let mut from = bytes;
        let crc = from.try_get_u32().ok()?;
        if crc32c::crc32c(from) != crc {
            return None;
        }
        let mut segment = Segment {
            salt: from.try_get_u32().ok()?,
            base_offset: from.try_get_i64().ok()?,
            end_offset: from.try_get_i64().ok()?,
            file_len: from.try_get_u64().ok()?,
            max_timestamp: from.try_get_i64().ok()?,
            index_entries: Vec::new(),
        };
        for _ in 0..from.try_get_u32().ok()? {
            segment.index_entries.push(SegmentIndexEntry {
                offset: from.try_get_i64().ok()?,
                position: from.try_get_u64().ok()?,
                max_timestamp: from.try_get_i64().ok()?,
            });
        }
        let mut known = epochs.clone();
        for _ in 0..from.try_get_u32().ok()? {
            let epoch = from.try_get_i32().ok()?;
            if !known.assign(epoch, from.try_get_i64().ok()?) {
                return None;
            }
        }
        producers.decode_in_place(&mut from)?;
        *epochs = known;
        from.is_empty().then_some(segment)
    }
}
