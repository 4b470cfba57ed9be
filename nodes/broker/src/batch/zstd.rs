//! Zstandard, using the reference C library. Frame and block headers are parsed here first to bound
//! the output size. Output that fits within the buffer limit is decompressed in one call. The
//! output buffer then also serves as the window, so the library allocates no size that a frame
//! declares. Larger output is streamed, and the library holds the window. A window above the buffer
//! limit requires the large-buffer lock.
//!
//! Windows of up to 128 MiB are accepted, because levels 20 to 22 declare such windows even for
//! small inputs. This is also the default limit of the library's decoders, so consumers can read
//! every accepted batch.
//!
//! Not supported: dictionaries, skippable frames.

use std::io::Read;

use ::zstd::stream::read::Decoder;

use super::BatchError;
use super::unpack::{Sink, great};

const MAGIC: u32 = 0xfd2f_b528;
const WINDOW_LOG_MAX: u8 = 27;
/// The maximum decompressed size of a block.
const BLOCK_MAX: usize = 128 << 10;
/// The library's own default level.
const LEVEL: i32 = 3;
const BROKEN: BatchError = BatchError::Corrupt("a batch has an invalid zstd frame");

pub(super) fn pack(bytes: &[u8]) -> Vec<u8> {
    ::zstd::bulk::compress(bytes, LEVEL).expect("the buffer fits the worst-case compressed size")
}

pub(super) fn unpack(
    bytes: &[u8],
    cap: usize,
    at_once: usize,
    sink: Sink<'_>,
) -> Result<(), BatchError> {
    let bound = bound(bytes)?;
    if bound.sure > cap {
        return Err(BatchError::TooLarge);
    }
    match ::zstd::bulk::decompress(bytes, bound.most.min(at_once)) {
        Ok(out) => return sink(&out),
        Err(_) if bound.most <= at_once => return Err(BROKEN),
        Err(_) => {}
    }
    let _turn = (bound.window > at_once).then(great);
    let mut decoder = Decoder::with_buffer(bytes).map_err(|_| BROKEN)?;
    let mut piece = vec![0; BLOCK_MAX];
    loop {
        match decoder.read(&mut piece).map_err(|_| BROKEN)? {
            0 => return Ok(()),
            n => sink(&piece[..n])?,
        }
    }
}

/// Sizes from the frame and block headers: the declared output size, an upper bound on the output
/// size, and the largest window.
#[derive(Default)]
struct Bound {
    sure: usize,
    most: usize,
    window: usize,
}

fn bound(bytes: &[u8]) -> Result<Bound, BatchError> {
    let mut rest = bytes;
    let mut bound = Bound::default();
    loop {
        let (window, named, checksum) = frame_header(&mut rest)?;
        let most = blocks(&mut rest)?;
        if checksum {
            take::<4>(&mut rest)?;
        }
        bound.window = bound.window.max(window);
        if let Some(named) = named {
            bound.sure = bound.sure.saturating_add(named);
        }
        bound.most = bound.most.saturating_add(named.map_or(most, |named| named.min(most)));
        if rest.is_empty() {
            return Ok(bound);
        }
    }
}

/// Parses a frame header. Returns the window size, the declared content size, and whether a
/// checksum follows the blocks.
fn frame_header(rest: &mut &[u8]) -> Result<(usize, Option<usize>, bool), BatchError> {
    if u32::from_le_bytes(take(rest)?) != MAGIC {
        return Err(BROKEN);
    }
    let [descriptor] = take::<1>(rest)?;
    let single = descriptor & 0x20 != 0;
    let dictionary = descriptor & 0x03 != 0;
    if dictionary || descriptor & 0x08 != 0 {
        return Err(BROKEN);
    }
    let mut window = None;
    if !single {
        let [byte] = take::<1>(rest)?;
        let log = 10 + (byte >> 3);
        let eighths = usize::from(byte & 7);
        if log > WINDOW_LOG_MAX || log == WINDOW_LOG_MAX && eighths > 0 {
            return Err(BatchError::Corrupt("a zstd frame's window is over 128 MiB"));
        }
        window = Some((1 << log) + (1 << log) / 8 * eighths);
    }
    let named = match descriptor >> 6 {
        0 if single => Some(u64::from(take::<1>(rest)?[0])),
        0 => None,
        1 => Some(u64::from(u16::from_le_bytes(take(rest)?)) + 256),
        2 => Some(u64::from(u32::from_le_bytes(take(rest)?))),
        _ => Some(u64::from_le_bytes(take(rest)?)),
    };
    let named = named.map(|size| usize::try_from(size).unwrap_or(usize::MAX));
    // If the frame declares no window, the window is as large as its content.
    let window = window.or(named).unwrap_or_default();
    Ok((window, named, descriptor & 0x04 != 0))
}

/// Skips a frame's blocks and returns an upper bound on their decompressed size.
fn blocks(rest: &mut &[u8]) -> Result<usize, BatchError> {
    let mut most = 0usize;
    loop {
        let [a, b, c] = take::<3>(rest)?;
        let head = u32::from_le_bytes([a, b, c, 0]);
        let size = (head >> 3) as usize;
        let (length, makes) = match head >> 1 & 3 {
            0 => (size, size),
            1 => (1, size),
            2 => (size, BLOCK_MAX),
            _ => return Err(BROKEN),
        };
        if size > BLOCK_MAX || length > rest.len() {
            return Err(BROKEN);
        }
        *rest = &rest[length..];
        most = most.saturating_add(makes);
        if head & 1 != 0 {
            return Ok(most);
        }
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], BatchError> {
    let (taken, behind) = rest.split_first_chunk::<N>().ok_or(BROKEN)?;
    *rest = behind;
    Ok(*taken)
}
