//! LZ4's frame format, blocks by `lz4_flex`. Frames are taken apart here, because a library's decoder
//! believes the header: it allocates the block size and the content size that a few bytes name. Here a block
//! gets what its own bytes can make, 255 for one at most, and the window before it; nothing else is kept.
//!
//! Left out: dictionaries and frames one after another, which Kafka's clients do not send, and the frame's
//! checksums: the batch's own covers the same bytes.

use std::io::Write;

use lz4_flex::block::decompress_into_with_dict;
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};

use super::BatchError;
use super::unpack::Sink;

const MAGIC: u32 = 0x184d_2204;
/// How far back a block may refer.
const WINDOW: usize = 64 << 10;
/// Bytes that one byte of a block can make at most.
const GROWTH: usize = 255;
const BROKEN: BatchError = BatchError::Corrupt("a batch is no lz4 frame");

const INDEPENDENT: u8 = 0x20;
const BLOCK_SUMS: u8 = 0x10;
const CONTENT_SIZE: u8 = 0x08;
const CONTENT_SUM: u8 = 0x04;
const RESERVED: u8 = 0x02;
const DICTIONARY: u8 = 0x01;
/// The bit of a block's size that says that it is not compressed.
const PLAIN: u32 = 1 << 31;

pub(super) fn pack(bytes: &[u8]) -> Vec<u8> {
    let info = FrameInfo::new().block_size(BlockSize::Max64KB);
    let mut out = FrameEncoder::with_frame_info(info, Vec::with_capacity(bytes.len() / 2 + 64));
    out.write_all(bytes).expect("memory takes every byte");
    out.finish().expect("memory takes every byte")
}

pub(super) fn unpack(bytes: &[u8], sink: Sink<'_>) -> Result<(), BatchError> {
    let mut rest = bytes;
    if word(&mut rest)? != MAGIC {
        return Err(BROKEN);
    }
    let (&[flags, sizes], behind) = rest.split_first_chunk::<2>().ok_or(BROKEN)?;
    if flags >> 6 != 1 || flags & (RESERVED | DICTIONARY) != 0 {
        return Err(BROKEN);
    }
    let block_max = match sizes >> 4 & 7 {
        size @ 4..=7 => 1usize << (8 + 2 * size),
        _ => return Err(BROKEN),
    };
    // What the content's size is said to be is not looked at; a byte of header checksum follows.
    let skip = if flags & CONTENT_SIZE != 0 { 9 } else { 1 };
    rest = behind.get(skip..).ok_or(BROKEN)?;
    let mut out = Vec::new();
    loop {
        let size = word(&mut rest)?;
        if size == 0 {
            break;
        }
        let length = (size & !PLAIN) as usize;
        if length > block_max || length > rest.len() {
            return Err(BROKEN);
        }
        let (block, behind) = rest.split_at(length);
        rest = behind;
        let linked = flags & INDEPENDENT == 0;
        // What the next block may refer to, if it refers to anything.
        let window = if linked { out.len().min(WINDOW) } else { 0 };
        out.drain(..out.len() - window);
        if size & PLAIN != 0 {
            out.extend_from_slice(block);
        } else {
            append(block, block_max, &mut out)?;
        }
        sink(&out[window..])?;
        if flags & BLOCK_SUMS != 0 {
            word(&mut rest)?;
        }
    }
    if flags & CONTENT_SUM != 0 {
        word(&mut rest)?;
    }
    if rest.is_empty() { Ok(()) } else { Err(BROKEN) }
}

/// Appends what one block makes to its window.
fn append(block: &[u8], block_max: usize, out: &mut Vec<u8>) -> Result<(), BatchError> {
    let window = out.len();
    out.resize(window + block_max.min(block.len().saturating_mul(GROWTH)), 0);
    let (before, into) = out.split_at_mut(window);
    let made = decompress_into_with_dict(block, into, before).map_err(|_| BROKEN)?;
    out.truncate(window + made);
    Ok(())
}

fn word(rest: &mut &[u8]) -> Result<u32, BatchError> {
    let (word, behind) = rest.split_first_chunk::<4>().ok_or(BROKEN)?;
    *rest = behind;
    Ok(u32::from_le_bytes(*word))
}
