//! Snappy in the two formats that clients send: one raw block (librdkafka), or xerial framing, in
//! which raw blocks follow the magic `\x82SNAPPY\0` (Java, kafka-python). `compress` writes xerial
//! framing. A block's declared length is trusted only up to the most that its bytes can expand to.
//!
//! Not supported: Google's framing format, which no Kafka client uses.

use snap::raw::{Decoder, Encoder, decompress_len};

use super::BatchError;
use super::unpack::{Sink, great};

const MAGIC: &[u8; 8] = b"\x82SNAPPY\0";
/// The length of the xerial header: magic, version and minimum compatible version.
const HEAD: usize = 16;
/// The uncompressed block size that xerial's library uses.
const BLOCK: usize = 32 << 10;
/// The maximum expansion ratio. A three-byte copy element yields at most 64 bytes.
const GROWTH: usize = 22;
const BROKEN: BatchError = BatchError::Corrupt("a batch has invalid snappy data");

pub(super) fn pack(bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEAD + bytes.len() / 2 + 64);
    out.extend_from_slice(MAGIC);
    out.extend_from_slice(&1i32.to_be_bytes());
    out.extend_from_slice(&1i32.to_be_bytes());
    for block in bytes.chunks(BLOCK) {
        let packed =
            Encoder::new().compress_vec(block).expect("the block is within snappy's size limit");
        out.extend_from_slice(&(packed.len() as i32).to_be_bytes());
        out.extend_from_slice(&packed);
    }
    out
}

/// Decompresses `bytes` into `sink`. A block's whole output must be in memory together. It may be
/// at most `cap` bytes, and needs the large-buffer lock above `max_buffered` bytes.
pub(super) fn unpack(
    bytes: &[u8],
    cap: usize,
    at_once: usize,
    sink: Sink<'_>,
) -> Result<(), BatchError> {
    let mut out = Vec::new();
    let most = (cap, at_once);
    if !bytes.starts_with(MAGIC) {
        return block(bytes, most, &mut out, sink);
    }
    let mut rest = bytes.get(HEAD..).ok_or(BROKEN)?;
    while !rest.is_empty() {
        let (length, behind) = rest.split_first_chunk::<4>().ok_or(BROKEN)?;
        let length = usize::try_from(i32::from_be_bytes(*length)).map_err(|_| BROKEN)?;
        if length > behind.len() {
            return Err(BROKEN);
        }
        let (packed, behind) = behind.split_at(length);
        block(packed, most, &mut out, sink)?;
        rest = behind;
    }
    Ok(())
}

/// Decompresses one raw block into `sink`, using `out` as a scratch buffer.
fn block(
    packed: &[u8],
    (cap, at_once): (usize, usize),
    out: &mut Vec<u8>,
    sink: Sink<'_>,
) -> Result<(), BatchError> {
    let makes = decompress_len(packed).map_err(|_| BROKEN)?;
    if makes > packed.len().saturating_mul(GROWTH) {
        return Err(BROKEN);
    }
    if makes > cap {
        return Err(BatchError::TooLarge);
    }
    if makes > at_once {
        let _turn = great();
        let mut out = vec![0; makes];
        return fill(packed, &mut out, sink);
    }
    out.resize(makes, 0);
    fill(packed, out, sink)
}

fn fill(packed: &[u8], out: &mut [u8], sink: Sink<'_>) -> Result<(), BatchError> {
    let made = Decoder::new().decompress(packed, out).map_err(|_| BROKEN)?;
    if made == out.len() { sink(out) } else { Err(BROKEN) }
}
