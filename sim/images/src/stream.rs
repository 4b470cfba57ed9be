//! Decompression, and a bound on what the tar parser reads.

use std::cell::Cell;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};

use crate::error::{Error, Result};
use crate::limits::HEADER_BYTES;

const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];
const ZSTD_MAGIC: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];

pub(crate) fn is_compressed(start: &[u8]) -> bool {
    start.starts_with(GZIP_MAGIC) || start.starts_with(ZSTD_MAGIC)
}

/// Detects compression by its magic number, because `docker save` archives have no media types.
pub(crate) fn decompress<'a>(input: impl Read + 'a) -> Result<Box<dyn Read + 'a>> {
    let mut input = BufReader::with_capacity(64 << 10, input);
    let start = input.fill_buf().map_err(Error::damaged)?;
    Ok(if start.starts_with(GZIP_MAGIC) {
        Box::new(flate2::bufread::MultiGzDecoder::new(input))
    } else if start.starts_with(ZSTD_MAGIC) {
        Box::new(zstd::Decoder::with_buffer(input).map_err(Error::damaged)?)
    } else {
        Box::new(input)
    })
}

/// Fails when `allowance` bytes have been read. The `tar` crate buffers long names and PAX records
/// of any size, so the caller grants a new allowance for each entry.
pub(crate) struct MeteredReader<'a, R> {
    pub inner: R,
    pub allowance: &'a Cell<u64>,
}

impl<R: Read> Read for MeteredReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.inner.read(buffer)?;
        let left = self.allowance.get().checked_sub(len as u64);
        self.allowance.set(left.ok_or_else(|| io::Error::other(HEADER_BYTES.exceeded()))?);
        Ok(len)
    }
}

impl<R: Seek> Seek for MeteredReader<'_, R> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.inner.seek(position)
    }
}

/// Converts an error of the tar parser, which may wrap that of a [`MeteredReader`].
pub(crate) fn tar_error(error: io::Error) -> Error {
    error.downcast().unwrap_or_else(|error| Error::damaged(format!("invalid tar archive: {error}")))
}
