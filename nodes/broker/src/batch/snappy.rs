//! Snappy in the two ways in which clients send it: one raw block (librdkafka), or xerial's frames of raw
//! blocks behind the magic `\x82SNAPPY\0` (Java, kafka-python), which is what `pack` writes. A block says
//! its length itself; it is believed as far as so many bytes can make so much.
//! Left out: Google's own framing, which no client of Kafka uses.

use snap::raw::{Decoder, Encoder, decompress_len};

use super::BatchError;
use super::unpack::{Sink, great};

const MAGIC: &[u8; 8] = b"\x82SNAPPY\0";
/// Magic, version and the oldest version that can read it.
const HEAD: usize = 16;
/// What xerial's library packs at once.
const BLOCK: usize = 32 << 10;
/// A copy of three bytes makes 64 at most.
const GROWTH: usize = 22;
const BROKEN: BatchError = BatchError::Corrupt("a batch is no snappy");

pub(super) fn pack(bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEAD + bytes.len() / 2 + 64);
    out.extend_from_slice(MAGIC);
    out.extend_from_slice(&1i32.to_be_bytes());
    out.extend_from_slice(&1i32.to_be_bytes());
    for block in bytes.chunks(BLOCK) {
        let packed = Encoder::new().compress_vec(block).expect("a block is of a legal length");
        out.extend_from_slice(&(packed.len() as i32).to_be_bytes());
        out.extend_from_slice(&packed);
    }
    out
}

/// What a block makes has to be in memory together: `cap` bytes at most, and more than `at_once` in turn.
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

/// Brings out what one raw block makes, by way of `out`.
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
