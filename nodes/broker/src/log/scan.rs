//! Scans a segment from start to end. It verifies the checksum of each batch and the stamp checksum
//! in each marker. Invalid data is reported with its position, and the caller decides how to handle
//! it. The file is read in chunks of 1 MiB, or of one batch if that is larger. No allocation
//! exceeds the file's size.

use std::io;

use bytes::Bytes;
use host::File;

use super::frame::{
    DurabilityMarker, HEADER_OR_MARKER_LEN, LEN_THROUGH_MAGIC, SEGMENT_FRAME_MAGIC,
    extend_batch_headers_crc, is_unknown_frame_kind,
};
use crate::batch::{self, RecordBatch};

/// The default number of bytes per read.
pub(crate) const READ_CHUNK_BYTES: u64 = 1 << 20;

/// The item at the scanner's position in a segment file.
pub(crate) enum SegmentScanItem {
    /// A valid batch.
    Batch(RecordBatch),
    /// A valid marker.
    DurabilityMarker(DurabilityMarker),
    /// The end of the file.
    End,
    /// Neither a valid batch nor a valid marker, with the reason.
    Invalid(&'static str),
    /// An intact frame that another version of the broker wrote.
    UnknownFormat,
    /// A marker whose stamp checksum does not match the preceding valid batches. A torn write
    /// cannot cause this.
    HeadersCrcMismatch,
}

/// A sequential reader of a segment file.
pub(crate) struct SegmentScanner {
    file: File,
    salt: u32,
    /// The file position of the next batch or marker.
    position: u64,
    /// The file position at which the scan stops.
    end_position: u64,
    chunk_bytes: u64,
    /// The bytes read ahead from `position`.
    buffer: Bytes,
    /// The stamp checksum since the last marker, or `None` if the scan did not see all of those
    /// batches.
    batch_prefixes_crc: Option<u32>,
}

/// Returns the total length of the batch at the start of `bytes`.
fn batch_len(bytes: &[u8]) -> u64 {
    u64::from(u32::from_be_bytes(batch::array_at(bytes, 8))) + 12
}

impl SegmentScanner {
    /// Creates a scanner from position `at`, which is at a marker or after the segment header, up
    /// to `to`.
    pub(crate) fn new(file: File, salt: u32, at: u64, to: u64) -> SegmentScanner {
        let stamps = (at == HEADER_OR_MARKER_LEN as u64).then_some(0);
        SegmentScanner {
            file,
            salt,
            position: at,
            end_position: to,
            chunk_bytes: READ_CHUNK_BYTES,
            buffer: Bytes::new(),
            batch_prefixes_crc: stamps,
        }
    }

    /// Sets the number of bytes per read.
    pub(crate) fn with_chunk_size(self, chunk_bytes: u64) -> SegmentScanner {
        SegmentScanner {
            chunk_bytes: chunk_bytes.clamp(HEADER_OR_MARKER_LEN as u64, READ_CHUNK_BYTES),
            ..self
        }
    }

    /// The file position of the next batch or marker.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// The checksum of the batch stamps (offset and leader epoch) since the last marker.
    pub(crate) fn batch_stamps_crc(&self) -> u32 {
        self.batch_prefixes_crc.unwrap_or(0)
    }

    /// Returns the length of the next batch, if its prefix is already buffered.
    pub(crate) fn peek_batch_len(&self) -> Option<u64> {
        let is_batch = self
            .buffer
            .get(LEN_THROUGH_MAGIC - 1)
            .is_some_and(|format| *format != SEGMENT_FRAME_MAGIC);
        is_batch.then(|| batch_len(&self.buffer))
    }

    /// Buffers at least `count` bytes. Returns false if fewer remain.
    async fn fill_buffer(&mut self, count: u64) -> io::Result<bool> {
        if count <= self.buffer.len() as u64 {
            return Ok(true);
        }
        if count > self.end_position - self.position {
            return Ok(false);
        }
        let len = count.max(self.chunk_bytes).min(self.end_position - self.position);
        self.buffer = self.file.read_at(self.position, len).await?.to_bytes();
        Ok(count <= self.buffer.len() as u64)
    }

    fn advance(&mut self, bytes: u64) {
        self.position += bytes;
        self.buffer =
            self.buffer.slice(usize::try_from(bytes).expect("a buffered length fits in usize")..);
    }

    /// Returns the next item. The position advances only past a valid batch or marker.
    pub(crate) async fn next_item(&mut self) -> io::Result<SegmentScanItem> {
        if self.position == self.end_position {
            return Ok(SegmentScanItem::End);
        }
        if !self.fill_buffer(LEN_THROUGH_MAGIC as u64).await? {
            return Ok(SegmentScanItem::Invalid("the file ends too early"));
        }
        if self.buffer[LEN_THROUGH_MAGIC - 1] == SEGMENT_FRAME_MAGIC {
            if !self.fill_buffer(HEADER_OR_MARKER_LEN as u64).await? {
                return Ok(SegmentScanItem::Invalid("a mark is cut off"));
            }
            return Ok(match DurabilityMarker::decode(self.salt, self.position, &self.buffer) {
                None if is_unknown_frame_kind(self.salt, &self.buffer) => {
                    SegmentScanItem::UnknownFormat
                }
                None => SegmentScanItem::Invalid("a mark's checksum is wrong"),
                Some(mark)
                    if self
                        .batch_prefixes_crc
                        .is_some_and(|sum| sum != mark.batch_prefixes_crc) =>
                {
                    SegmentScanItem::HeadersCrcMismatch
                }
                Some(mark) => {
                    self.batch_prefixes_crc = Some(0);
                    self.advance(HEADER_OR_MARKER_LEN as u64);
                    SegmentScanItem::DurabilityMarker(mark)
                }
            });
        }
        let length = batch_len(&self.buffer);
        if !self.fill_buffer(length).await? {
            return Ok(SegmentScanItem::Invalid("a batch is cut off"));
        }
        Ok(match batch::parse_first_batch(&self.buffer, usize::MAX) {
            Ok(Some(batch)) => {
                self.batch_prefixes_crc =
                    self.batch_prefixes_crc.map(|sum| extend_batch_headers_crc(sum, &batch));
                self.advance(length);
                SegmentScanItem::Batch(batch)
            }
            Ok(None) => SegmentScanItem::Invalid("a batch is cut off"),
            Err(_) => SegmentScanItem::Invalid("a batch's checksum or its header is wrong"),
        })
    }
}

/// Returns whether a later marker confirms that the invalid data at `from` was once durable.
pub(crate) async fn is_confirmed_durable(
    file: &File,
    salt: u32,
    from: u64,
    len: u64,
) -> io::Result<bool> {
    let mut at = from;
    while at + HEADER_OR_MARKER_LEN as u64 <= len {
        let bytes = file.read_at(at, READ_CHUNK_BYTES.min(len - at)).await?.to_bytes();
        if bytes.len() < HEADER_OR_MARKER_LEN {
            break;
        }
        let confirms = |i: usize| {
            bytes[i + LEN_THROUGH_MAGIC - 1] == SEGMENT_FRAME_MAGIC
                && DurabilityMarker::decode(salt, at + i as u64, &bytes[i..])
                    .is_some_and(|mark| mark.durable_bytes > from)
        };
        if (0..=bytes.len() - HEADER_OR_MARKER_LEN).any(confirms) {
            return Ok(true);
        }
        at += (bytes.len() - HEADER_OR_MARKER_LEN) as u64 + 1;
    }
    Ok(false)
}
