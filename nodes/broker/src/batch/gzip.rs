//! Gzip, using flate2. The output is read in chunks, so a decompression bomb needs only one chunk
//! and the library's 32 KiB window. Trailing bytes after the last gzip member are rejected.
//!
//! Encrypted or already compressed records are stored rather than deflated. Setting up the library's
//! state costs more than copying such a batch, so stored blocks are written and read here.

use std::io::{Read, Write};

use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;
use flate2::{Compression, Crc};

use super::unpack::ChunkSink;
use super::{BatchError, snappy};

/// The number of bytes to decompress per read.
const CHUNK_LEN: usize = 4 << 10;
/// A member's header: magic, deflate, no optional fields, no time, unknown operating system.
const PLAIN_HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
/// The first byte of a deflate block that is stored and final (RFC 1951, section 3.2.3).
const FINAL_STORED_BLOCK: u8 = 1;

/// Whether deflate would save only a few percent: neither Huffman coding nor matches would help.
fn is_incompressible(bytes: &[u8]) -> bool {
    let mut counts = [0u64; 256];
    bytes.iter().for_each(|byte| counts[usize::from(*byte)] += 1);
    // If two bytes are equal with a probability below 1/200, each has over 7.6 bits of entropy.
    let equal_pairs: u64 = counts.iter().map(|count| count * count).sum();
    equal_pairs * 200 < (bytes.len() as u64).pow(2)
        && snappy::compress(bytes).len() > bytes.len() - bytes.len() / 32
}

fn stored_block_header(len: u16) -> [u8; 5] {
    let [low, high] = len.to_le_bytes();
    [FINAL_STORED_BLOCK, low, high, !low, !high]
}

/// The end of a member: the CRC-32 and the length of its uncompressed `content`.
fn trailer(content: &[u8]) -> [u8; 8] {
    let mut crc = Crc::new();
    crc.update(content);
    (u64::from(crc.amount()) << 32 | u64::from(crc.sum())).to_le_bytes()
}

/// Returns the content if `bytes` are exactly one valid member with one stored block.
fn stored_content(bytes: &[u8]) -> Option<&[u8]> {
    let (header, rest) = bytes.split_first_chunk::<10>()?;
    let (block_header, rest) = rest.split_first_chunk()?;
    let (content, end) = rest.split_last_chunk()?;
    // The header's time, level and operating system do not affect decoding.
    let is_stored = header[..4] == PLAIN_HEADER[..4]
        && *block_header == stored_block_header(content.len().try_into().ok()?);
    (is_stored && *end == trailer(content)).then_some(content)
}

pub(super) fn compress(bytes: &[u8]) -> Vec<u8> {
    if let Ok(len) = u16::try_from(bytes.len())
        && is_incompressible(bytes)
    {
        return [&PLAIN_HEADER[..], &stored_block_header(len), bytes, &trailer(bytes)].concat();
    }
    let mut out = GzEncoder::new(Vec::with_capacity(bytes.len() / 2 + 64), Compression::default());
    out.write_all(bytes).and_then(|()| out.finish()).expect("writing to a Vec cannot fail")
}

pub(super) fn decompress(bytes: &[u8], sink: ChunkSink<'_>) -> Result<(), BatchError> {
    if let Some(content) = stored_content(bytes) {
        return content.chunks(CHUNK_LEN).try_for_each(sink);
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    fn random_bytes(len: usize) -> Vec<u8> {
        let mut rng = host::Rng::from_key([7; 32]);
        (0..len).map(|_| rng.bits() as u8).collect()
    }

    fn decode_with_library(bytes: &[u8]) -> Option<Vec<u8>> {
        let mut content = Vec::new();
        MultiGzDecoder::new(bytes).read_to_end(&mut content).ok().map(|_| content)
    }

    #[test]
    fn only_incompressible_content_is_stored() {
        let random = random_bytes(2000);
        let digits = random.iter().map(|byte| b'0' + byte % 64).collect();
        for (content, is_stored) in [(random.repeat(16), false), (digits, false), (random, true)] {
            let encoded = compress(&content);
            assert_eq!(stored_content(&encoded).is_some(), is_stored);
            assert_eq!(decode_with_library(&encoded), Some(content));
        }
    }

    #[test]
    fn corrupt_stored_member_is_accepted_only_if_the_library_agrees() {
        let encoded = compress(&random_bytes(2000));
        for bit in 0..encoded.len() * 8 {
            let mut corrupt = encoded.clone();
            corrupt[bit / 8] ^= 1 << (bit % 8);
            if let Some(content) = stored_content(&corrupt) {
                assert_eq!(decode_with_library(&corrupt).as_deref(), Some(content));
            }
        }
    }
}
