//! The two kinds of fixed-size frame that segment files hold besides batches: the segment header,
//! and markers between batches. Both have a batch's layout up to the magic byte, so a reader can
//! use the same length field to step over all three.
//!
//! ```text
//!  0 offset of the next record   16 magic (0x77)   17 kind       24 a: durable bytes, or the salt
//!  8 length after this field     18 zero                         32 b: the marker's file position
//! 12 crc32c of all other bytes   20 stamp or partition checksum  40 zero
//! ```
//!
//! A batch's checksum excludes its *stamp* (base offset and leader epoch), because the leader
//! assigns it. Each marker therefore holds a checksum of the stamps of the batches since the
//! previous marker. It also records how many bytes of the file were durable when it was written.
//! Invalid data before that position is corruption, not the torn end of an unacknowledged write.
//!
//! A marker's checksum is seeded with the segment's random salt, so a client cannot forge a marker
//! in its payload. A marker also stores its own position, so a copy elsewhere is invalid.

use crate::batch::{Batch, array_at};

/// The length of a segment header or marker, in bytes.
pub(crate) const FRAME_LEN: usize = 48;
/// The length of the prefix that batches and frames share, up to and including the magic byte.
pub(crate) const PREFIX_LEN: usize = 17;
/// The magic byte of segment headers and markers. No Kafka batch format uses this value.
pub(crate) const FRAME_MAGIC: u8 = 0x77;
const KIND_HEADER: u8 = 1;
const KIND_MARKER: u8 = 2;

/// The header at the start of a segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    /// The offset of the segment's first record.
    pub(crate) base: i64,
    /// The random seed for the checksums of the segment's markers.
    pub(crate) salt: u32,
    /// A checksum of the partition's name, which identifies the log that owns the segment.
    pub(crate) partition_crc: u32,
}

/// A marker between batches. It records how much of the file is durable and protects the preceding
/// batches' offsets and epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Marker {
    /// The offset of the next record.
    pub(crate) offset: i64,
    /// The marker's byte position in the file.
    pub(crate) position: u64,
    /// The number of bytes of the file that were durable when the marker was written.
    pub(crate) durable: u64,
    /// The checksum of the batch stamps (offset and leader epoch) since the previous marker or the
    /// segment header.
    pub(crate) stamp_crc: u32,
}

/// Extends the running stamp checksum with a batch's base offset, leader epoch and CRC.
pub(crate) fn extend_stamp_crc(sum: u32, batch: &Batch) -> u32 {
    let header = batch.header();
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&header.base_offset.to_be_bytes());
    bytes[8..12].copy_from_slice(&header.leader_epoch.to_be_bytes());
    bytes[12..].copy_from_slice(&header.crc.to_be_bytes());
    crc32c::crc32c_append(sum, &bytes)
}

struct Fields {
    offset: i64,
    kind: u8,
    sum: u32,
    a: u64,
    b: u64,
}

fn encode(salt: u32, fields: &Fields) -> [u8; FRAME_LEN] {
    let mut out = [0; FRAME_LEN];
    out[..8].copy_from_slice(&fields.offset.to_be_bytes());
    out[8..12].copy_from_slice(&(FRAME_LEN as u32 - 12).to_be_bytes());
    (out[16], out[17]) = (FRAME_MAGIC, fields.kind);
    out[20..24].copy_from_slice(&fields.sum.to_be_bytes());
    out[24..32].copy_from_slice(&fields.a.to_be_bytes());
    out[32..40].copy_from_slice(&fields.b.to_be_bytes());
    let crc = checksum(salt, &out);
    out[12..16].copy_from_slice(&crc.to_be_bytes());
    out
}

fn checksum(salt: u32, frame: &[u8; FRAME_LEN]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(salt, &frame[..12]), &frame[16..])
}

fn decode(salt: u32, bytes: &[u8]) -> Option<Fields> {
    let frame = bytes.first_chunk::<FRAME_LEN>()?;
    if frame[16] != FRAME_MAGIC || u32::from_be_bytes(array_at(frame, 12)) != checksum(salt, frame)
    {
        return None;
    }
    Some(Fields {
        offset: i64::from_be_bytes(array_at(frame, 0)),
        kind: frame[17],
        sum: u32::from_be_bytes(array_at(frame, 20)),
        a: u64::from_be_bytes(array_at(frame, 24)),
        b: u64::from_be_bytes(array_at(frame, 32)),
    })
}

/// Whether `bytes` is an intact frame for this salt, of a kind that this version does not
/// recognise.
pub(crate) fn is_unknown_kind(salt: u32, bytes: &[u8]) -> bool {
    decode(salt, bytes).is_some_and(|fields| ![KIND_HEADER, KIND_MARKER].contains(&fields.kind))
}

impl SegmentHeader {
    /// Encodes the segment header.
    pub(crate) fn encode(&self) -> [u8; FRAME_LEN] {
        let a = u64::from(self.salt);
        encode(
            0,
            &Fields { offset: self.base, kind: KIND_HEADER, sum: self.partition_crc, a, b: 0 },
        )
    }

    /// Decodes the header from the first bytes of a segment file.
    pub(crate) fn decode(bytes: &[u8]) -> Option<SegmentHeader> {
        let fields = decode(0, bytes).filter(|fields| fields.kind == KIND_HEADER)?;
        Some(SegmentHeader {
            base: fields.offset,
            salt: u32::try_from(fields.a).ok()?,
            partition_crc: fields.sum,
        })
    }
}

impl Marker {
    /// Encodes the marker for a segment with the given salt.
    pub(crate) fn encode(&self, salt: u32) -> [u8; FRAME_LEN] {
        let offset = self.offset;
        let sum = self.stamp_crc;
        encode(salt, &Fields { offset, kind: KIND_MARKER, sum, a: self.durable, b: self.position })
    }

    /// Decodes a marker that was read at position `at` of a segment with the given salt.
    pub(crate) fn decode(salt: u32, at: u64, bytes: &[u8]) -> Option<Marker> {
        let fields =
            decode(salt, bytes).filter(|fields| fields.kind == KIND_MARKER && fields.b == at)?;
        Some(Marker {
            offset: fields.offset,
            position: at,
            durable: fields.a,
            stamp_crc: fields.sum,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn headers_and_markers_round_trip(
            offset in any::<i64>(), salt in 1u32.., stamps in any::<u32>(), at in any::<u64>(),
            durable in any::<u64>(), flip in 0..FRAME_LEN * 8,
        ) {
            let head = SegmentHeader { base: offset, salt, partition_crc: stamps };
            prop_assert_eq!(SegmentHeader::decode(&head.encode()), Some(head));
            let mark = Marker { offset, position: at, durable, stamp_crc: stamps };
            let bytes = mark.encode(salt);
            prop_assert_eq!(Marker::decode(salt, at, &bytes), Some(mark));
            prop_assert_eq!(Marker::decode(salt ^ 1, at, &bytes), None);
            prop_assert_eq!(Marker::decode(salt, at ^ 1, &bytes), None);
            prop_assert_eq!(SegmentHeader::decode(&bytes), None);
            let mut corrupted = bytes;
            corrupted[flip / 8] ^= 1 << (flip % 8);
            prop_assert_eq!(Marker::decode(salt, at, &corrupted), None);
            prop_assert_eq!(Marker::decode(salt, at, &bytes[..FRAME_LEN - 1]), None);
            prop_assert!(![&head.encode()[..], &bytes, &corrupted].iter().any(|b| is_unknown_kind(salt, b)));
            let unknown_kind = encode(salt, &Fields { offset, kind: 3, sum: stamps, a: 0, b: at });
            prop_assert!(is_unknown_kind(salt, &unknown_kind) && !is_unknown_kind(salt ^ 1, &unknown_kind));
        }
    }
}
