//! The codecs of record batches. Packing is what libraries do. What is unpacked comes out piece by piece, up
//! to a cap; no more is in memory at once than the codec itself needs, and never more than the bytes at hand
//! can make. Where a codec needs much, one batch of this process is unpacked at a time.
//! Left out: levels, which are each library's usual one.

use std::borrow::Cow;

use super::unpack::Sink;
use super::{BatchError, gzip, lz4, snappy, zstd};

/// Makes room for more bytes: twice as much as before, as vectors do, but never over the cap unless these
/// bytes themselves are.
fn grow(out: &mut Vec<u8>, more: usize, cap: usize) {
    let needed = out.len() + more;
    if needed > out.capacity() {
        let wanted = out.capacity().saturating_mul(2).min(cap).max(needed);
        out.reserve_exact(wanted - out.len());
    }
}

/// How records are compressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Codec {
    /// Not.
    #[default]
    None,
    /// RFC 1952.
    Gzip,
    /// Snappy's raw blocks, framed as xerial's Java library does.
    Snappy,
    /// LZ4's frame format.
    Lz4,
    /// RFC 8878.
    Zstd,
}

impl Codec {
    /// All of them.
    pub const ALL: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

    /// By its usual name.
    pub fn named(name: &str) -> Option<Codec> {
        Codec::ALL.into_iter().find(|codec| codec.name() == name)
    }

    /// Its usual name.
    pub fn name(self) -> &'static str {
        match self {
            Codec::None => "none",
            Codec::Gzip => "gzip",
            Codec::Snappy => "snappy",
            Codec::Lz4 => "lz4",
            Codec::Zstd => "zstd",
        }
    }

    /// The kind of work that compressing is, if it is any.
    pub fn work(self) -> Option<&'static str> {
        match self {
            Codec::None => None,
            Codec::Gzip => Some("gzip_compress"),
            Codec::Snappy => Some("snappy_compress"),
            Codec::Lz4 => Some("lz4_compress"),
            Codec::Zstd => Some("zstd_compress"),
        }
    }

    /// What a batch's attributes say.
    pub(super) fn of(attributes: i16) -> Result<Codec, BatchError> {
        let number = (attributes & 7) as usize;
        Codec::ALL.get(number).copied().ok_or(BatchError::UnsupportedCodec)
    }

    /// Its bits in the attributes.
    pub(super) fn bits(self) -> i16 {
        self as i16
    }

    /// Compresses.
    pub(crate) fn pack(self, bytes: &[u8]) -> Vec<u8> {
        match self {
            Codec::None => bytes.to_vec(),
            Codec::Gzip => gzip::pack(bytes),
            Codec::Snappy => snappy::pack(bytes),
            Codec::Lz4 => lz4::pack(bytes),
            Codec::Zstd => zstd::pack(bytes),
        }
    }

    /// Brings out what these bytes make, piece by piece. More than `cap` bytes are an error. What cannot be
    /// unpacked with `at_once` of them in memory waits for its turn.
    pub(super) fn pieces(
        self,
        bytes: &[u8],
        cap: usize,
        at_once: usize,
        sink: Sink<'_>,
    ) -> Result<(), BatchError> {
        let mut left = cap;
        let mut bounded = |piece: &[u8]| {
            left = left.checked_sub(piece.len()).ok_or(BatchError::TooLarge)?;
            sink(piece)
        };
        match self {
            Codec::None => bounded(bytes),
            Codec::Gzip => gzip::unpack(bytes, &mut bounded),
            Codec::Snappy => snappy::unpack(bytes, cap, at_once, &mut bounded),
            Codec::Lz4 => lz4::unpack(bytes, &mut bounded),
            Codec::Zstd => zstd::unpack(bytes, cap, at_once, &mut bounded),
        }
    }

    /// Unpacks at most `cap` bytes; more are an error.
    pub(super) fn unpack(self, bytes: &[u8], cap: usize) -> Result<Cow<'_, [u8]>, BatchError> {
        if self == Codec::None && bytes.len() <= cap {
            return Ok(Cow::Borrowed(bytes));
        }
        let mut out = Vec::new();
        self.pieces(bytes, cap, cap, &mut |piece| {
            grow(&mut out, piece.len(), cap);
            out.extend_from_slice(piece);
            Ok(())
        })?;
        Ok(Cow::Owned(out))
    }
}
