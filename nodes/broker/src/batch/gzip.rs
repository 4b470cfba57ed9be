//! Gzip, by flate2. What comes out is read piece by piece, so a bomb costs no memory beyond a piece and the
//! library's own window of 32 KiB.
//! Left out: what follows the last member, which is refused.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;

use super::BatchError;
use super::unpack::Sink;

/// What is unpacked at once.
const PIECE: usize = 4 << 10;

pub(super) fn pack(bytes: &[u8]) -> Vec<u8> {
    let mut out = GzEncoder::new(Vec::with_capacity(bytes.len() / 2 + 64), Compression::default());
    out.write_all(bytes).and_then(|()| out.finish()).expect("memory takes every byte")
}

pub(super) fn unpack(bytes: &[u8], sink: Sink<'_>) -> Result<(), BatchError> {
    let mut decoder = MultiGzDecoder::new(bytes);
    let mut piece = [0; PIECE];
    loop {
        match decoder.read(&mut piece).map_err(|_| BatchError::Corrupt("a batch is no gzip"))? {
            0 => return Ok(()),
            n => sink(&piece[..n])?,
        }
    }
}
