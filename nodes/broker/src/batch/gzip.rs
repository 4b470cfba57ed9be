//! Gzip, using flate2. The output is read in chunks, so a decompression bomb needs only one chunk
//! and the library's 32 KiB window. Trailing bytes after the last gzip member are rejected.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;

use super::BatchError;
use super::unpack::ChunkSink;

/// The number of bytes to decompress per read.
const CHUNK_LEN: usize = 4 << 10;

pub(super) fn compress(bytes: &[u8]) -> Vec<u8> {
    let mut out = GzEncoder::new(Vec::with_capacity(bytes.len() / 2 + 64), Compression::default());
    out.write_all(bytes).and_then(|()| out.finish()).expect("writing to a Vec cannot fail")
}

pub(super) fn decompress(bytes: &[u8], sink: ChunkSink<'_>) -> Result<(), BatchError> {
    let mut decoder = MultiGzDecoder::new(bytes);
    let mut chunk = [0; CHUNK_LEN];
    loop {
        match decoder
            .read(&mut chunk)
            .map_err(|_| BatchError::Corrupt("a batch has invalid gzip data"))?
        {
            0 => return Ok(()),
            n => sink(&chunk[..n])?,
        }
    }
}
