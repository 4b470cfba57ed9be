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
use super::unpack::{ChunkSink, acquire_large_buffer_permit};

const ZSTD_FRAME_MAGIC: u32 = 0xfd2f_b528;
const WINDOW_LOG_MAX: u8 = 27;
/// The maximum decompressed size of a block.
const BLOCK_LEN_MAX: usize = 128 << 10;
/// The library's own default level.
const COMPRESSION_LEVEL: i32 = 3;
const MALFORMED_FRAME: BatchError = BatchError::Corrupt("a batch has an invalid zstd frame");

pub(super) fn compress(bytes: &[u8]) -> Vec<u8> {
    ::zstd::bulk::compress(bytes, COMPRESSION_LEVEL)
        .expect("the buffer fits the worst-case compressed size")
}

pub(super) fn decompress(
    bytes: &[u8],
    cap: usize,
    max_buffered: usize,
    sink: ChunkSink<'_>,
) -> Result<(), BatchError> {
    let bound = read_frame_size_bounds(bytes)?;
    if bound.declared_output > cap {
        return Err(BatchError::TooLarge);
    }
    match ::zstd::bulk::decompress(bytes, bound.output_max.min(max_buffered)) {
        Ok(out) => return sink(&out),
        Err(_) if bound.output_max <= max_buffered => return Err(MALFORMED_FRAME),
        Err(_) => {}
    }
    let _guard = (bound.window_max > max_buffered).then(acquire_large_buffer_permit);
    let mut decoder = Decoder::with_buffer(bytes).map_err(|_| MALFORMED_FRAME)?;
    let mut chunk = vec![0; BLOCK_LEN_MAX];
    loop {
        match decoder.read(&mut chunk).map_err(|_| MALFORMED_FRAME)? {
            0 => return Ok(()),
            n => sink(&chunk[..n])?,
        }
    }
}

/// Sizes from the frame and block headers: the declared output size, an upper bound on the output
/// size, and the largest window.
#[derive(Default)]
struct DecompressionBounds {
    declared_output: usize,
    output_max: usize,
    window_max: usize,
}

fn read_frame_size_bounds(bytes: &[u8]) -> Result<DecompressionBounds, BatchError> {
    let mut rest = bytes;
    let mut bound = DecompressionBounds::default();
    loop {
        let (window, declared, checksum) = parse_frame_header(&mut rest)?;
        let max_len = skip_blocks(&mut rest)?;
        if checksum {
            take_array::<4>(&mut rest)?;
        }
        bound.window_max = bound.window_max.max(window);
        if let Some(declared) = declared {
            bound.declared_output = bound.declared_output.saturating_add(declared);
        }
        bound.output_max = bound
            .output_max
            .saturating_add(declared.map_or(max_len, |declared| declared.min(max_len)));
        if rest.is_empty() {
            return Ok(bound);
        }
    }
}

/// Parses a frame header. Returns the window size, the declared content size, and whether a
/// checksum follows the blocks.
fn parse_frame_header(rest: &mut &[u8]) -> Result<(usize, Option<usize>, bool), BatchError> {
    if u32::from_le_bytes(take_array(rest)?) != ZSTD_FRAME_MAGIC {
        return Err(MALFORMED_FRAME);
    }
    let [descriptor] = take_array::<1>(rest)?;
    let single = descriptor & 0x20 != 0;
    let dictionary = descriptor & 0x03 != 0;
    if dictionary || descriptor & 0x08 != 0 {
        return Err(MALFORMED_FRAME);
    }
    let mut window = None;
    if !single {
        let [byte] = take_array::<1>(rest)?;
        let log = 10 + (byte >> 3);
        let eighths = usize::from(byte & 7);
        if log > WINDOW_LOG_MAX || log == WINDOW_LOG_MAX && eighths > 0 {
            return Err(BatchError::Corrupt("a zstd frame's window is over 128 MiB"));
        }
        window = Some((1 << log) + (1 << log) / 8 * eighths);
    }
    let declared = match descriptor >> 6 {
        0 if single => Some(u64::from(take_array::<1>(rest)?[0])),
        0 => None,
        1 => Some(u64::from(u16::from_le_bytes(take_array(rest)?)) + 256),
        2 => Some(u64::from(u32::from_le_bytes(take_array(rest)?))),
        _ => Some(u64::from_le_bytes(take_array(rest)?)),
    };
    let declared = declared.map(|size| usize::try_from(size).unwrap_or(usize::MAX));
    // If the frame declares no window, the window is as large as its content.
    let window = window.or(declared).unwrap_or_default();
    Ok((window, declared, descriptor & 0x04 != 0))
}

/// Skips a frame's blocks and returns an upper bound on their decompressed size.
fn skip_blocks(rest: &mut &[u8]) -> Result<usize, BatchError> {
    let mut max_len = 0usize;
    loop {
        let [a, b, c] = take_array::<3>(rest)?;
        let head = u32::from_le_bytes([a, b, c, 0]);
        let size = (head >> 3) as usize;
        let (length, block_output) = match head >> 1 & 3 {
            0 => (size, size),
            1 => (1, size),
            2 => (size, BLOCK_LEN_MAX),
            _ => return Err(MALFORMED_FRAME),
        };
        if size > BLOCK_LEN_MAX || length > rest.len() {
            return Err(MALFORMED_FRAME);
        }
        *rest = &rest[length..];
        max_len = max_len.saturating_add(block_output);
        if head & 1 != 0 {
            return Ok(max_len);
        }
    }
}

fn take_array<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], BatchError> {
    let (taken, tail) = rest.split_first_chunk::<N>().ok_or(MALFORMED_FRAME)?;
    *rest = tail;
    Ok(*taken)
}
