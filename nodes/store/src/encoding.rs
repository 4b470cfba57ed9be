//! The encodings of a value in the log: raw, base64 as in a JSON document, or one LZ4 block. Base64
//! is decoded when the command is applied, so the table and its snapshots hold the original value.
//! An LZ4 block is created once by the proposer, and stays compressed in the log, the table and
//! snapshots until a client reads it. A value that compression does not shrink stays raw.
//!
//! The declared length of a compressed value is checked against two limits before anything is
//! allocated: the highest allowed `max_value`, and the most that a block of that size can expand
//! to. Both are constants, because all nodes must accept or reject the same entries. Not modelled:
//! the rest of the JSON document (keys and numbers are in the command's header), dictionaries,
//! multi-block streams. Sources: the report `confman_insights`, insight 12; the LZ4 block format.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use crate::config::ValueEncoding;

/// The highest allowed `max_value`, and so the size limit of any value.
pub(crate) const MAX_VALUE_LEN: u32 = 16 << 20;

/// The format of a command's body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum BodyFormat {
    /// The raw value.
    #[default]
    Plain,
    /// The value in base64.
    Base64,
    /// An LZ4 block that decompresses to `decompressed_len` bytes.
    Lz4 { decompressed_len: u32 },
}

/// A value encoded for the log.
pub(crate) struct EncodedValue {
    pub(crate) format: BodyFormat,
    pub(crate) body: Bytes,
    /// The CRC of `body`.
    pub(crate) body_crc: u32,
    /// The CRC of the bytes that the table will store.
    pub(crate) stored_crc: u32,
}

/// Encodes a value. An empty value stays raw.
pub(crate) fn encode_value(encoding: ValueEncoding, value: Bytes) -> EncodedValue {
    match encoding {
        ValueEncoding::Json if !value.is_empty() => {
            let body = Bytes::from(to_base64(&value));
            let body_crc = host::crc::checksum(&body);
            let stored_crc = host::crc::checksum(&value);
            EncodedValue { format: BodyFormat::Base64, body, body_crc, stored_crc }
        }
        ValueEncoding::Lz4 if !value.is_empty() && value.len() <= MAX_VALUE_LEN as usize => {
            let block = lz4_flex::block::compress(&value);
            if block.len() >= value.len() {
                return encode_plain(value);
            }
            let decompressed_len = value.len() as u32;
            // Copy the block, because the compressor's buffer is sized for incompressible input.
            let body = Bytes::copy_from_slice(&block);
            let crc = host::crc::checksum(&body);
            EncodedValue {
                format: BodyFormat::Lz4 { decompressed_len },
                body,
                body_crc: crc,
                stored_crc: crc,
            }
        }
        _ => encode_plain(value),
    }
}

fn encode_plain(value: Bytes) -> EncodedValue {
    let crc = host::crc::checksum(&value);
    EncodedValue { format: BodyFormat::Plain, body: value, body_crc: crc, stored_crc: crc }
}

/// Returns whether an LZ4 block of `block` bytes can decompress to `raw` bytes. Each input byte
/// yields at most 255 output bytes.
pub(crate) fn is_plausible_lz4_len(block: usize, raw: u32) -> bool {
    raw > 0 && raw <= MAX_VALUE_LEN && u64::from(raw) <= 255 * block as u64
}

/// Decompresses a block. Returns `None` if it is invalid or does not yield exactly `raw` bytes.
pub(crate) fn decompress(block: &[u8], raw: u32) -> Option<Bytes> {
    if !is_plausible_lz4_len(block.len(), raw) {
        return None;
    }
    let value = lz4_flex::block::decompress(block, raw as usize).ok()?;
    (value.len() == raw as usize).then(|| value.into())
}

/// Encodes a value as padded base64 (RFC 4648).
pub(crate) fn to_base64(value: &[u8]) -> Vec<u8> {
    STANDARD.encode(value).into_bytes()
}

/// Decodes base64. Returns `None` unless `text` is exactly what `to_base64` produces.
pub(crate) fn from_base64(text: &[u8]) -> Option<Bytes> {
    STANDARD.decode(text).ok().map(Bytes::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Decodes an encoded value.
    fn decode_value(encoded: &EncodedValue) -> Option<Bytes> {
        match encoded.format {
            BodyFormat::Plain => Some(encoded.body.clone()),
            BodyFormat::Base64 => from_base64(&encoded.body),
            BodyFormat::Lz4 { decompressed_len } => decompress(&encoded.body, decompressed_len),
        }
    }

    #[test]
    fn base64_follows_rfc_4648() {
        let pairs =
            [("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("fooba", "Zm9vYmE=")];
        for (value, text) in pairs {
            assert_eq!(to_base64(value.as_bytes()), text.as_bytes());
            assert_eq!(from_base64(text.as_bytes()).unwrap(), value);
        }
        for wrong in ["Zg=", "Zg", "Zh==", "Zm9=", "Z===", "====", "Zm 8", "Zm8=Zm8="] {
            assert_eq!(from_base64(wrong.as_bytes()), None, "{wrong}");
        }
    }

    #[test]
    fn block_with_wrong_declared_length_is_rejected() {
        let block = lz4_flex::block::compress(&[7; 10_000]);
        assert_eq!(decompress(&block, 10_000).unwrap(), vec![7; 10_000]);
        for raw in [0, 9_999, 10_001, MAX_VALUE_LEN, MAX_VALUE_LEN + 1, u32::MAX] {
            assert_eq!(decompress(&block, raw), None, "{raw}");
        }
        assert!(!is_plausible_lz4_len(block.len(), 255 * block.len() as u32 + 1));
    }

    #[test]
    fn incompressible_value_stays_raw() {
        let noise: Vec<u8> =
            (0..2000_u32).map(|i| (i.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
        let encoded = encode_value(ValueEncoding::Lz4, Bytes::from(b"abc".to_vec()));
        assert_eq!((encoded.format, &encoded.body[..]), (BodyFormat::Plain, &b"abc"[..]));
        let encoded = encode_value(ValueEncoding::Lz4, noise.clone().into());
        assert!(encoded.body.len() <= noise.len());
    }

    proptest! {
        #[test]
        fn encodings_round_trip(
            value in prop::collection::vec(any::<u8>(), 0..300), times in 1usize..40,
        ) {
            let value = Bytes::from(value.repeat(times));
            for encoding in [ValueEncoding::Raw, ValueEncoding::Json, ValueEncoding::Lz4] {
                let encoded = encode_value(encoding, value.clone());
                prop_assert_eq!(encoded.body_crc, crc32fast::hash(&encoded.body));
                prop_assert_eq!(decode_value(&encoded), Some(value.clone()));
                if encoding == ValueEncoding::Lz4 {
                    prop_assert!(encoded.body.len() <= value.len());
                }
            }
        }

        #[test]
        fn arbitrary_input_is_rejected_or_decodes_consistently(
            bytes in prop::collection::vec(any::<u8>(), 0..400), raw in any::<u32>(), small in 0u32..2000,
        ) {
            for raw in [raw, small] {
                if let Some(value) = decompress(&bytes, raw) {
                    prop_assert_eq!(value.len(), raw as usize);
                    prop_assert!(value.len() <= 255 * bytes.len());
                }
            }
            if let Some(value) = from_base64(&bytes) {
                prop_assert_eq!(to_base64(&value), bytes);
            }
        }

        #[test]
        fn corrupt_block_never_exceeds_its_declared_length(at in any::<usize>(), with in any::<u8>(), len in 1usize..3000) {
            let mut block = lz4_flex::block::compress(&b"ABCDEFG".repeat(len));
            let at = at % block.len();
            block[at] = with;
            if let Some(value) = decompress(&block, 7 * len as u32) {
                prop_assert_eq!(value.len(), 7 * len);
            }
        }
    }
}
