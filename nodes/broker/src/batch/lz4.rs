//! The LZ4 frame format, using `lz4_flex` for the blocks. Frames are parsed here because library
//! decoders trust the header and allocate the block size and content size that it declares. This
//! decoder allocates only the preceding window and the most that a block can expand to (255 times
//! its length).
//!
//! Not supported: dictionaries and concatenated frames, which Kafka clients do not send. Frame
//! checksums are not verified, because the batch checksum covers the same bytes.

use std::io::Write;

use bytes::Buf;
use lz4_flex::block::{DecompressError, decompress_into_with_dict};
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};

use super::BatchError;
use super::unpack::ChunkSink;

const MAGIC: u32 = 0x184d_2204;
/// The maximum back-reference distance, in bytes.
const MAX_MATCH_DISTANCE: usize = 64 << 10;
/// The maximum number of output bytes per input byte of a block.
const MAX_EXPANSION_RATIO: usize = 255;
/// The expansion that is tried first.
const USUAL_EXPANSION_RATIO: usize = 4;
/// The most sequences of a block that are added up, instead of guessing its decompressed length.
const MAX_MEASURED_SEQUENCES: usize = 64;
const MALFORMED_FRAME: BatchError = BatchError::Corrupt("a batch has an invalid lz4 frame");

const FLAG_INDEPENDENT_BLOCKS: u8 = 0x20;
const FLAG_BLOCK_CHECKSUMS: u8 = 0x10;
const FLAG_CONTENT_SIZE: u8 = 0x08;
const FLAG_CONTENT_CHECKSUM: u8 = 0x04;
const FLAG_RESERVED: u8 = 0x02;
const FLAG_DICTIONARY_ID: u8 = 0x01;
/// The bit in a block's size field that marks the block as uncompressed.
const BLOCK_UNCOMPRESSED_BIT: u32 = 1 << 31;

pub(super) fn compress(bytes: &[u8]) -> Vec<u8> {
    let info = FrameInfo::new().block_size(BlockSize::Max64KB);
    let mut out = FrameEncoder::with_frame_info(info, Vec::with_capacity(bytes.len() / 2 + 64));
    out.write_all(bytes).expect("writing to a Vec cannot fail");
    out.finish().expect("writing to a Vec cannot fail")
}

pub(super) fn decompress(bytes: &[u8], sink: ChunkSink<'_>) -> Result<(), BatchError> {
    let mut rest = bytes;
    if read_u32(&mut rest)? != MAGIC {
        return Err(MALFORMED_FRAME);
    }
    let (&[flags, sizes], tail) = rest.split_first_chunk::<2>().ok_or(MALFORMED_FRAME)?;
    if flags >> 6 != 1 || flags & (FLAG_RESERVED | FLAG_DICTIONARY_ID) != 0 {
        return Err(MALFORMED_FRAME);
    }
    let block_max = match sizes >> 4 & 7 {
        size @ 4..=7 => 1usize << (8 + 2 * size),
        _ => return Err(MALFORMED_FRAME),
    };
    // Skip the declared content size, if present, and the one-byte header checksum.
    let skip = if flags & FLAG_CONTENT_SIZE != 0 { 9 } else { 1 };
    rest = tail.get(skip..).ok_or(MALFORMED_FRAME)?;
    let mut out = Vec::new();
    loop {
        let size = read_u32(&mut rest)?;
        if size == 0 {
            break;
        }
        let length = (size & !BLOCK_UNCOMPRESSED_BIT) as usize;
        if length > block_max || length > rest.len() {
            return Err(MALFORMED_FRAME);
        }
        let (block, tail) = rest.split_at(length);
        rest = tail;
        let linked = flags & FLAG_INDEPENDENT_BLOCKS == 0;
        // Keep only the output that the next block may refer back to.
        let window = if linked { out.len().min(MAX_MATCH_DISTANCE) } else { 0 };
        out.drain(..out.len() - window);
        if size & BLOCK_UNCOMPRESSED_BIT != 0 {
            out.extend_from_slice(block);
        } else {
            decompress_block(block, block_max, &mut out)?;
        }
        sink(&out[window..])?;
        if flags & FLAG_BLOCK_CHECKSUMS != 0 {
            read_u32(&mut rest)?;
        }
    }
    if flags & FLAG_CONTENT_CHECKSUM != 0 {
        read_u32(&mut rest)?;
    }
    if rest.is_empty() { Ok(()) } else { Err(MALFORMED_FRAME) }
}

/// Decompresses one block and appends it to `out`, which holds the window.
fn decompress_block(block: &[u8], block_max: usize, out: &mut Vec<u8>) -> Result<(), BatchError> {
    let window = out.len();
    let len_max = block_max.min(block.len().saturating_mul(MAX_EXPANSION_RATIO));
    // The buffer has to be zeroed, which for a small block would cost more than decompressing it.
    let guess = block.len().saturating_mul(USUAL_EXPANSION_RATIO);
    let mut len = len_max.min(len_of_few_sequences(block).unwrap_or(guess).max(1));
    loop {
        out.resize(window + len, 0);
        let (before, into) = out.split_at_mut(window);
        match decompress_into_with_dict(block, into, before) {
            Ok(written) => {
                out.truncate(window + written);
                return Ok(());
            }
            Err(DecompressError::OutputTooSmall { .. }) if len < len_max => {
                len = len_max.min(len * USUAL_EXPANSION_RATIO);
            }
            Err(_) => return Err(MALFORMED_FRAME),
        }
    }
}

/// Returns the decompressed length of a block with few sequences, such as one that hardly compressed.
/// It is only a hint, because the block is not validated.
fn len_of_few_sequences(mut block: &[u8]) -> Option<usize> {
    const MIN_MATCH_LEN: usize = 4;
    let mut len = 0;
    for _ in 0..MAX_MEASURED_SEQUENCES {
        let token = *block.split_off_first()?;
        let literals = read_sequence_len(token >> 4, &mut block)?;
        len += literals;
        // The last sequence has no match. In the others, a two-byte offset follows the literals.
        if literals == block.len() {
            return Some(len);
        }
        block = block.get(literals + 2..)?;
        len += MIN_MATCH_LEN + read_sequence_len(token & 15, &mut block)?;
    }
    None
}

/// Reads a length that starts as half of a token, and continues while all its bits are set.
fn read_sequence_len(nibble: u8, rest: &mut &[u8]) -> Option<usize> {
    let mut len = usize::from(nibble);
    let mut continues = nibble == 15;
    while continues {
        let byte = *rest.split_off_first()?;
        len += usize::from(byte);
        continues = byte == u8::MAX;
    }
    Some(len)
}

fn read_u32(rest: &mut &[u8]) -> Result<u32, BatchError> {
    rest.try_get_u32_le().map_err(|_| MALFORMED_FRAME)
}
