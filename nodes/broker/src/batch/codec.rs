//! Compression codecs for record batches. Libraries do the compression. Decompression is streamed
//! in chunks, up to a size limit. It buffers only as much as the codec needs, and never more than
//! the input can expand to. Batches that need a large buffer are decompressed one at a time per
//! process.
//!
//! Not supported: compression levels. Each library's default is used.

use std::borrow::Cow;

use super::unpack::ChunkSink;
use super::{BatchError, gzip, lz4, snappy, zstd};

/// Reserves space for `additional` bytes. Doubles the capacity as `Vec` does, but exceeds `cap`
/// only if the bytes would not fit otherwise.
fn reserve_capped(out: &mut Vec<u8>, additional: usize, cap: usize) {
    let needed = out.len() + additional;
    if needed > out.capacity() {
        let wanted = out.capacity().saturating_mul(2).min(cap).max(needed);
        out.reserve_exact(wanted - out.len());
    }
}

/// The compression codec of a record batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Codec {
    /// No compression.
    #[default]
    None,
    /// Gzip (RFC 1952).
    Gzip,
    /// Raw Snappy blocks in the framing of xerial's Java library.
    Snappy,
    /// LZ4's frame format.
    Lz4,
    /// Zstandard (RFC 8878).
    Zstd,
}

impl Codec {
    /// All codecs.
    pub const ALL: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

    /// Looks up a codec by name, such as `"gzip"`.
    pub fn named(name: &str) -> Option<Codec> {
        Codec::ALL.into_iter().find(|codec| codec.name() == name)
    }

    /// The codec's conventional name, such as `"gzip"`.
    pub fn name(self) -> &'static str {
        match self {
            Codec::None => "none",
            Codec::Gzip => "gzip",
            Codec::Snappy => "snappy",
            Codec::Lz4 => "lz4",
            Codec::Zstd => "zstd",
        }
    }

    /// The kind of CPU work that is charged for compression, or `None` if there is no compression.
    pub fn cpu_work_kind(self) -> Option<&'static str> {
        match self {
            Codec::None => None,
            Codec::Gzip => Some("gzip_compress"),
            Codec::Snappy => Some("snappy_compress"),
            Codec::Lz4 => Some("lz4_compress"),
            Codec::Zstd => Some("zstd_compress"),
        }
    }

    /// Extracts the codec from a batch's attributes.
    pub(super) fn from_attributes(attributes: i16) -> Result<Codec, BatchError> {
        let number = (attributes & 7) as usize;
        Codec::ALL.get(number).copied().ok_or(BatchError::UnsupportedCodec)
    }

    /// Returns the codec's bits in a batch's attributes.
    pub(super) fn attribute_bits(self) -> i16 {
        self as i16
    }

    /// Compresses `bytes`.
    pub(crate) fn compress(self, bytes: &[u8]) -> Vec<u8> {
        match self {
            Codec::None => bytes.to_vec(),
            Codec::Gzip => gzip::compress(bytes),
            Codec::Snappy => snappy::compress(bytes),
            Codec::Lz4 => lz4::compress(bytes),
            Codec::Zstd => zstd::compress(bytes),
        }
    }

    /// Decompresses `bytes` and passes the output to `sink` in chunks. Fails if the output exceeds
    /// `cap` bytes. Takes the large-buffer lock if more than `max_buffered` bytes must be in memory
    /// together.
    pub(super) fn decompress_chunks(
        self,
        bytes: &[u8],
        cap: usize,
        max_buffered: usize,
        sink: ChunkSink<'_>,
    ) -> Result<(), BatchError> {
        let mut left = cap;
        let mut bounded = |chunk: &[u8]| {
            left = left.checked_sub(chunk.len()).ok_or(BatchError::TooLarge)?;
            sink(chunk)
        };
        match self {
            Codec::None => bounded(bytes),
            Codec::Gzip => gzip::decompress(bytes, &mut bounded),
            Codec::Snappy => snappy::decompress(bytes, cap, max_buffered, &mut bounded),
            Codec::Lz4 => lz4::decompress(bytes, &mut bounded),
            Codec::Zstd => zstd::decompress(bytes, cap, max_buffered, &mut bounded),
        }
    }

    /// Decompresses `bytes`. Fails if the output exceeds `cap` bytes.
    pub(super) fn decompress(self, bytes: &[u8], cap: usize) -> Result<Cow<'_, [u8]>, BatchError> {
        if self == Codec::None && bytes.len() <= cap {
            return Ok(Cow::Borrowed(bytes));
        }
        let mut out = Vec::new();
        self.decompress_chunks(bytes, cap, cap, &mut |chunk| {
            reserve_capped(&mut out, chunk.len(), cap);
            out.extend_from_slice(chunk);
            Ok(())
        })?;
        Ok(Cow::Owned(out))
    }
}
