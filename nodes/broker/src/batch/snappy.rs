//! Snappy in the two formats that clients send: one raw block (librdkafka), or xerial framing, in
//! which raw blocks follow the magic `\x82SNAPPY\0` (Java, kafka-python). `compress` writes xerial
//! framing. A block's declared length is trusted only up to the most that its bytes can expand to.
//!
//! Not supported: Google's framing format, which no Kafka client uses.

use snap::raw::{Decoder, Encoder, decompress_len};

use super::BatchError;
use super::unpack::{ChunkSink, acquire_large_buffer_permit};

const XERIAL_MAGIC: &[u8; 8] = b"\x82SNAPPY\0";
/// The length of the xerial header: magic, version and minimum compatible version.
const XERIAL_HEADER_LEN: usize = 16;
/// The uncompressed block size that xerial's library uses.
const XERIAL_BLOCK_LEN: usize = 32 << 10;
/// The maximum expansion ratio. A three-byte copy element yields at most 64 bytes.
const MAX_EXPANSION_RATIO: usize = 22;
const MALFORMED_DATA: BatchError = BatchError::Corrupt("a batch has invalid snappy data");

pub(super) fn compress(bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(XERIAL_HEADER_LEN + bytes.len() / 2 + 64);
    out.extend_from_slice(XERIAL_MAGIC);
    out.extend_from_slice(&1i32.to_be_bytes());
    out.extend_from_slice(&1i32.to_be_bytes());
    for block in bytes.chunks(XERIAL_BLOCK_LEN) {
        let compressed =
            Encoder::new().compress_vec(block).expect("the block is within snappy's size limit");
        out.extend_from_slice(&(compressed.len() as i32).to_be_bytes());
        out.extend_from_slice(&compressed);
    }
    out
}

/// Decompresses `bytes` into `sink`. A block's whole output must be in memory together. It may be
/// at most `cap` bytes, and needs the large-buffer lock above `max_buffered` bytes.
pub(super) fn decompress(
    bytes: &[u8],
    cap: usize,
    max_buffered: usize,
    sink: ChunkSink<'_>,
) -> Result<(), BatchError> {
    let mut out = Vec::new();
    let limits = (cap, max_buffered);
    if !bytes.starts_with(XERIAL_MAGIC) {
        return decompress_block(bytes, limits, &mut out, sink);
    }
    let mut rest = bytes.get(XERIAL_HEADER_LEN..).ok_or(MALFORMED_DATA)?;
    while !rest.is_empty() {
        let (length, tail) = rest.split_first_chunk::<4>().ok_or(MALFORMED_DATA)?;
        let length = usize::try_from(i32::from_be_bytes(*length)).map_err(|_| MALFORMED_DATA)?;
        if length > tail.len() {
            return Err(MALFORMED_DATA);
        }
        let (compressed, tail) = tail.split_at(length);
        decompress_block(compressed, limits, &mut out, sink)?;
        rest = tail;
    }
    Ok(())
}

/// Decompresses one raw block into `sink`, using `out` as a scratch buffer.
fn decompress_block(
    compressed: &[u8],
    (cap, max_buffered): (usize, usize),
    out: &mut Vec<u8>,
    sink: ChunkSink<'_>,
) -> Result<(), BatchError> {
    let declared_len = decompress_len(compressed).map_err(|_| MALFORMED_DATA)?;
    if declared_len > compressed.len().saturating_mul(MAX_EXPANSION_RATIO) {
        return Err(MALFORMED_DATA);
    }
    if declared_len > cap {
        return Err(BatchError::TooLarge);
    }
    if declared_len > max_buffered {
        let _guard = acquire_large_buffer_permit();
        let mut out = vec![0; declared_len];
        return decompress_into(compressed, &mut out, sink);
    }
    out.resize(declared_len, 0);
    decompress_into(compressed, out, sink)
}

fn decompress_into(
    compressed: &[u8],
    out: &mut [u8],
    sink: ChunkSink<'_>,
) -> Result<(), BatchError> {
    let written = Decoder::new().decompress(compressed, out).map_err(|_| MALFORMED_DATA)?;
    if written == out.len() { sink(out) } else { Err(MALFORMED_DATA) }
}
