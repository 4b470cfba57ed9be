//! Scans a segment from start to end. It verifies the checksum of each batch and the stamp checksum
//! in each marker. Invalid data is reported with its position, and the caller decides how to handle
//! it. The file is read in chunks of 1 MiB, or of one batch if that is larger. No allocation
//! exceeds the file's size.

use std::io;

use bytes::Bytes;
use host::File;

use super::frame::{FRAME_LEN, FRAME_MAGIC, Marker, PREFIX_LEN, extend_stamp_crc, is_unknown_kind};
use crate::batch::{self, Batch};

/// The default number of bytes per read.
pub(crate) const READ_CHUNK_BYTES: u64 = 1 << 20;

/// The item at the scanner's position in a segment file.
pub(crate) enum ScanItem {
    /// A valid batch.
    Batch(Batch),
    /// A valid marker.
    Marker(Marker),
    /// The end of the file.
    End,
    /// Neither a valid batch nor a valid marker, with the reason.
    Invalid(&'static str),
    /// An intact frame that another version of the broker wrote.
    UnknownFormat,
    /// A marker whose stamp checksum does not match the preceding valid batches. A torn write
    /// cannot cause this.
    StampMismatch,
}

/// A sequential reader of a segment file.
pub(crate) struct Scan {
    file: File,
    salt: u32,
    /// The file position of the next batch or marker.
    position: u64,
    /// The file position at which the scan stops.
    end: u64,
    chunk_bytes: u64,
    /// The bytes read ahead from `position`.
    buffer: Bytes,
    /// The stamp checksum since the last marker, or `None` if the scan did not see all of those
    /// batches.
    stamp_crc: Option<u32>,
}

/// Returns the total length of the batch at the start of `bytes`.
fn length(bytes: &[u8]) -> u64 {
    u64::from(u32::from_be_bytes(batch::array_at(bytes, 8))) + 12
}

impl Scan {
    /// Creates a scanner from position `at`, which is at a marker or after the segment header, up
    /// to `to`.
    pub(crate) fn new(file: File, salt: u32, at: u64, to: u64) -> Scan {
        let stamps = (at == FRAME_LEN as u64).then_some(0);
        Scan {
            file,
            salt,
            position: at,
            end: to,
            chunk_bytes: READ_CHUNK_BYTES,
            buffer: Bytes::new(),
            stamp_crc: stamps,
        }
    }

    /// Sets the number of bytes per read.
    pub(crate) fn with_chunk_size(self, chunk_bytes: u64) -> Scan {
        Scan { chunk_bytes: chunk_bytes.clamp(FRAME_LEN as u64, READ_CHUNK_BYTES), ..self }
    }

    /// The file position of the next batch or marker.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// The checksum of the batch stamps (offset and leader epoch) since the last marker.
    pub(crate) fn stamp_crc(&self) -> u32 {
        self.stamp_crc.unwrap_or(0)
    }

    /// Returns the length of the next batch, if its prefix is already buffered.
    pub(crate) fn peek_batch_len(&self) -> Option<u64> {
        let is_batch = self.buffer.get(PREFIX_LEN - 1).is_some_and(|format| *format != FRAME_MAGIC);
        is_batch.then(|| length(&self.buffer))
    }

    /// Buffers at least `count` bytes. Returns false if fewer remain.
    async fn fill_buffer(&mut self, count: u64) -> io::Result<bool> {
        if count <= self.buffer.len() as u64 {
            return Ok(true);
        }
        if count > self.end - self.position {
            return Ok(false);
        }
        let len = count.max(self.chunk_bytes).min(self.end - self.position);
        self.buffer = self.file.read_at(self.position, len).await?.to_bytes();
        Ok(count <= self.buffer.len() as u64)
    }

    fn advance(&mut self, bytes: u64) {
        self.position += bytes;
        self.buffer =
            self.buffer.slice(usize::try_from(bytes).expect("a buffered length fits in usize")..);
    }

    /// Returns the next item. The position advances only past a valid batch or marker.
    pub(crate) async fn next(&mut self) -> io::Result<ScanItem> {
        if self.position == self.end {
            return Ok(ScanItem::End);
        }
        if !self.fill_buffer(PREFIX_LEN as u64).await? {
            return Ok(ScanItem::Invalid("the file ends too early"));
        }
        if self.buffer[PREFIX_LEN - 1] == FRAME_MAGIC {
            if !self.fill_buffer(FRAME_LEN as u64).await? {
                return Ok(ScanItem::Invalid("a mark is cut off"));
            }
            return Ok(match Marker::decode(self.salt, self.position, &self.buffer) {
                None if is_unknown_kind(self.salt, &self.buffer) => ScanItem::UnknownFormat,
                None => ScanItem::Invalid("a mark's checksum is wrong"),
                Some(mark) if self.stamp_crc.is_some_and(|sum| sum != mark.stamp_crc) => {
                    ScanItem::StampMismatch
                }
                Some(mark) => {
                    self.stamp_crc = Some(0);
                    self.advance(FRAME_LEN as u64);
                    ScanItem::Marker(mark)
                }
            });
        }
        let length = length(&self.buffer);
        if !self.fill_buffer(length).await? {
            return Ok(ScanItem::Invalid("a batch is cut off"));
        }
        Ok(match batch::next(&self.buffer, usize::MAX) {
            Ok(Some(batch)) => {
                self.stamp_crc = self.stamp_crc.map(|sum| extend_stamp_crc(sum, &batch));
                self.advance(length);
                ScanItem::Batch(batch)
            }
            Ok(None) => ScanItem::Invalid("a batch is cut off"),
            Err(_) => ScanItem::Invalid("a batch's checksum or its header is wrong"),
        })
    }
}

/// Returns whether a later marker confirms that the invalid data at `from` was once durable.
pub(crate) async fn was_durable(file: &File, salt: u32, from: u64, len: u64) -> io::Result<bool> {
    let mut at = from;
    while at + FRAME_LEN as u64 <= len {
        let bytes = file.read_at(at, READ_CHUNK_BYTES.min(len - at)).await?.to_bytes();
        if bytes.len() < FRAME_LEN {
            break;
        }
        let confirms = |i: usize| {
            bytes[i + PREFIX_LEN - 1] == FRAME_MAGIC
                && Marker::decode(salt, at + i as u64, &bytes[i..])
                    .is_some_and(|mark| mark.durable > from)
        };
        if (0..=bytes.len() - FRAME_LEN).any(confirms) {
            return Ok(true);
        }
        at += (bytes.len() - FRAME_LEN) as u64 + 1;
    }
    Ok(false)
}
