//! Scans a segment from start to end. It verifies the checksum of each batch and the stamp checksum
//! in each marker. Invalid data is reported with its position, and the caller decides how to handle
//! it. The file is read in chunks of 1 MiB, or of one batch if that is larger. No allocation
//! exceeds the file's size.

use std::io;

use bytes::Bytes;
use host::File;

use super::frame::{FORMAT, FRAME, Mark, PREFIX, is_foreign, stamp};
use crate::batch::{self, Batch};

/// The default number of bytes per read.
pub(crate) const PIECE: u64 = 1 << 20;

/// The item at the scanner's position in a segment file.
pub(crate) enum Found {
    /// A valid batch.
    Batch(Batch),
    /// A valid marker.
    Mark(Mark),
    /// The end of the file.
    End,
    /// Neither a valid batch nor a valid marker, with the reason.
    Bad(&'static str),
    /// An intact frame that another version of the broker wrote.
    Foreign,
    /// A marker whose stamp checksum does not match the preceding valid batches. A torn write
    /// cannot cause this.
    Damage,
}

/// A sequential reader of a segment file.
pub(crate) struct Scan {
    file: File,
    salt: u32,
    /// The file position of the next batch or marker.
    at: u64,
    /// The file position at which the scan stops.
    to: u64,
    piece: u64,
    /// The bytes read ahead from `position`.
    ahead: Bytes,
    /// The stamp checksum since the last marker, or `None` if the scan did not see all of those
    /// batches.
    stamps: Option<u32>,
}

/// Returns the total length of the batch at the start of `bytes`.
fn length(bytes: &[u8]) -> u64 {
    u64::from(u32::from_be_bytes(batch::part(bytes, 8))) + 12
}

impl Scan {
    /// Creates a scanner from position `at`, which is at a marker or after the segment header, up
    /// to `to`.
    pub(crate) fn new(file: File, salt: u32, at: u64, to: u64) -> Scan {
        let stamps = (at == FRAME as u64).then_some(0);
        Scan { file, salt, at, to, piece: PIECE, ahead: Bytes::new(), stamps }
    }

    /// Sets the number of bytes per read.
    pub(crate) fn by(self, piece: u64) -> Scan {
        Scan { piece: piece.clamp(FRAME as u64, PIECE), ..self }
    }

    /// The file position of the next batch or marker.
    pub(crate) fn at(&self) -> u64 {
        self.at
    }

    /// The checksum of the batch stamps (offset and leader epoch) since the last marker.
    pub(crate) fn stamps(&self) -> u32 {
        self.stamps.unwrap_or(0)
    }

    /// Returns the length of the next batch, if its prefix is already buffered.
    pub(crate) fn length_ahead(&self) -> Option<u64> {
        let is_batch = self.ahead.get(PREFIX - 1).is_some_and(|format| *format != FORMAT);
        is_batch.then(|| length(&self.ahead))
    }

    /// Buffers at least `count` bytes. Returns false if fewer remain.
    async fn have(&mut self, count: u64) -> io::Result<bool> {
        if count <= self.ahead.len() as u64 {
            return Ok(true);
        }
        if count > self.to - self.at {
            return Ok(false);
        }
        let len = count.max(self.piece).min(self.to - self.at);
        self.ahead = self.file.read_at(self.at, len).await?.to_bytes();
        Ok(count <= self.ahead.len() as u64)
    }

    fn pass(&mut self, bytes: u64) {
        self.at += bytes;
        self.ahead =
            self.ahead.slice(usize::try_from(bytes).expect("a buffered length fits in usize")..);
    }

    /// Returns the next item. The position advances only past a valid batch or marker.
    pub(crate) async fn next(&mut self) -> io::Result<Found> {
        if self.at == self.to {
            return Ok(Found::End);
        }
        if !self.have(PREFIX as u64).await? {
            return Ok(Found::Bad("the file ends too early"));
        }
        if self.ahead[PREFIX - 1] == FORMAT {
            if !self.have(FRAME as u64).await? {
                return Ok(Found::Bad("a mark is cut off"));
            }
            return Ok(match Mark::decode(self.salt, self.at, &self.ahead) {
                None if is_foreign(self.salt, &self.ahead) => Found::Foreign,
                None => Found::Bad("a mark's checksum is wrong"),
                Some(mark) if self.stamps.is_some_and(|sum| sum != mark.stamps) => Found::Damage,
                Some(mark) => {
                    self.stamps = Some(0);
                    self.pass(FRAME as u64);
                    Found::Mark(mark)
                }
            });
        }
        let length = length(&self.ahead);
        if !self.have(length).await? {
            return Ok(Found::Bad("a batch is cut off"));
        }
        Ok(match batch::next(&self.ahead, usize::MAX) {
            Ok(Some(batch)) => {
                self.stamps = self.stamps.map(|sum| stamp(sum, &batch));
                self.pass(length);
                Found::Batch(batch)
            }
            Ok(None) => Found::Bad("a batch is cut off"),
            Err(_) => Found::Bad("a batch's checksum or its header is wrong"),
        })
    }
}

/// Returns whether a later marker confirms that the invalid data at `from` was once durable.
pub(crate) async fn was_durable(file: &File, salt: u32, from: u64, len: u64) -> io::Result<bool> {
    let mut at = from;
    while at + FRAME as u64 <= len {
        let bytes = file.read_at(at, PIECE.min(len - at)).await?.to_bytes();
        if bytes.len() < FRAME {
            break;
        }
        let knew = |i: usize| {
            bytes[i + PREFIX - 1] == FORMAT
                && Mark::decode(salt, at + i as u64, &bytes[i..])
                    .is_some_and(|mark| mark.durable > from)
        };
        if (0..=bytes.len() - FRAME).any(knew) {
            return Ok(true);
        }
        at += (bytes.len() - FRAME) as u64 + 1;
    }
    Ok(false)
}
