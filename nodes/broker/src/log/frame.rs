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

use crate::batch::{RecordBatch, array_at};

/// The length of a segment header or marker, in bytes.
pub(crate) const HEADER_OR_MARKER_LEN: usize = 48;
/// The length of the prefix that batches and frames share, up to and including the magic byte.
pub(crate) const LEN_THROUGH_MAGIC: usize = 17;
/// The magic byte of segment headers and markers. No Kafka batch format uses this value.
pub(crate) const SEGMENT_FRAME_MAGIC: u8 = 0x77;
const FRAME_KIND_HEADER: u8 = 1;
const FRAME_KIND_MARKER: u8 = 2;

/// The header at the start of a segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    /// The offset of the segment's first record.
    pub(crate) base_offset: i64,
    /// The random seed for the checksums of the segment's markers.
    pub(crate) salt: u32,
    /// A checksum of the partition's name, which identifies the log that owns the segment.
    pub(crate) partition_crc: u32,
}

/// A marker between batches. It records how much of the file is durable and protects the preceding
/// batches' offsets and epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DurabilityMarker {
    /// The offset of the next record.
    pub(crate) next_offset: i64,
    /// The marker's byte position in the file.
    pub(crate) file_position: u64,
    /// The number of bytes of the file that were durable when the marker was written.
    pub(crate) durable_bytes: u64,
    /// The checksum of the batch stamps (offset and leader epoch) since the previous marker or the
    /// segment header.
    pub(crate) batch_prefixes_crc: u32,
}

/// Extends the running stamp checksum with a batch's base offset, leader epoch and CRC.
pub(crate) fn extend_batch_headers_crc(sum: u32, batch: &RecordBatch) -> u32 {
    let header = batch.header();
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&header.base_offset.to_be_bytes());
    bytes[8..12].copy_from_slice(&header.leader_epoch.to_be_bytes());
    bytes[12..].copy_from_slice(&header.crc.to_be_bytes());
    crc32c::crc32c_append(sum, &bytes)
}

struct SegmentFrameFields {
    next_offset: i64,
    kind: u8,
    headers_or_partition_crc: u32,
    durable_bytes_or_salt: u64,
    marker_position: u64,
}

fn encode_segment_frame(salt: u32, fields: &SegmentFrameFields) -> [u8; HEADER_OR_MARKER_LEN] {
    let mut out = [0; HEADER_OR_MARKER_LEN];
    out[..8].copy_from_slice(&fields.next_offset.to_be_bytes());
    out[8..12].copy_from_slice(&(HEADER_OR_MARKER_LEN as u32 - 12).to_be_bytes());
    (out[16], out[17]) = (SEGMENT_FRAME_MAGIC, fields.kind);
    out[20..24].copy_from_slice(&fields.headers_or_partition_crc.to_be_bytes());
    out[24..32].copy_from_slice(&fields.durable_bytes_or_salt.to_be_bytes());
    out[32..40].copy_from_slice(&fields.marker_position.to_be_bytes());
    let crc = frame_checksum(salt, &out);
    out[12..16].copy_from_slice(&crc.to_be_bytes());
    out
}

fn frame_checksum(salt: u32, frame: &[u8; HEADER_OR_MARKER_LEN]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(salt, &frame[..12]), &frame[16..])
}

fn decode_segment_frame(salt: u32, bytes: &[u8]) -> Option<SegmentFrameFields> {
    let frame = bytes.first_chunk::<HEADER_OR_MARKER_LEN>()?;
    if frame[16] != SEGMENT_FRAME_MAGIC
        || u32::from_be_bytes(array_at(frame, 12)) != frame_checksum(salt, frame)
    {
        return None;
    }
    Some(SegmentFrameFields {
        next_offset: i64::from_be_bytes(array_at(frame, 0)),
        kind: frame[17],
        headers_or_partition_crc: u32::from_be_bytes(array_at(frame, 20)),
        durable_bytes_or_salt: u64::from_be_bytes(array_at(frame, 24)),
        marker_position: u64::from_be_bytes(array_at(frame, 32)),
    })
}

/// Whether `bytes` is an intact frame for this salt, of a kind that this version does not
/// recognise.
pub(crate) fn is_unknown_frame_kind(salt: u32, bytes: &[u8]) -> bool {
    decode_segment_frame(salt, bytes)
        .is_some_and(|fields| ![FRAME_KIND_HEADER, FRAME_KIND_MARKER].contains(&fields.kind))
}

impl SegmentHeader {
    /// Encodes the segment header.
    pub(crate) fn encode(&self) -> [u8; HEADER_OR_MARKER_LEN] {
        let fields = SegmentFrameFields {
            next_offset: self.base_offset,
            kind: FRAME_KIND_HEADER,
            headers_or_partition_crc: self.partition_crc,
            durable_bytes_or_salt: u64::from(self.salt),
            marker_position: 0,
        };
        encode_segment_frame(0, &fields)
    }

    /// Decodes the header from the first bytes of a segment file.
    pub(crate) fn decode(bytes: &[u8]) -> Option<SegmentHeader> {
        let fields =
            decode_segment_frame(0, bytes).filter(|fields| fields.kind == FRAME_KIND_HEADER)?;
        Some(SegmentHeader {
            base_offset: fields.next_offset,
            salt: u32::try_from(fields.durable_bytes_or_salt).ok()?,
            partition_crc: fields.headers_or_partition_crc,
        })
    }
}

impl DurabilityMarker {
    /// Encodes the marker for a segment with the given salt.
    pub(crate) fn encode(&self, salt: u32) -> [u8; HEADER_OR_MARKER_LEN] {
        let fields = SegmentFrameFields {
            next_offset: self.next_offset,
            kind: FRAME_KIND_MARKER,
            headers_or_partition_crc: self.batch_prefixes_crc,
            durable_bytes_or_salt: self.durable_bytes,
            marker_position: self.file_position,
        };
        encode_segment_frame(salt, &fields)
    }

    /// Decodes a marker that was read at position `at` of a segment with the given salt.
    pub(crate) fn decode(salt: u32, at: u64, bytes: &[u8]) -> Option<DurabilityMarker> {
        let fields = decode_segment_frame(salt, bytes)
            .filter(|fields| fields.kind == FRAME_KIND_MARKER && fields.marker_position == at)?;
        Some(DurabilityMarker {
            next_offset: fields.next_offset,
            file_position: at,
            durable_bytes: fields.durable_bytes_or_salt,
            batch_prefixes_crc: fields.headers_or_partition_crc,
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
            next_offset in any::<i64>(), salt in 1u32.., stamps in any::<u32>(), at in any::<u64>(),
            durable_bytes in any::<u64>(), flip in 0..HEADER_OR_MARKER_LEN * 8,
        ) {
            let head = SegmentHeader { base_offset: next_offset, salt, partition_crc: stamps };
            prop_assert_eq!(SegmentHeader::decode(&head.encode()), Some(head));
            let mark = DurabilityMarker { next_offset, file_position: at, durable_bytes, batch_prefixes_crc: stamps };
            let bytes = mark.encode(salt);
            prop_assert_eq!(DurabilityMarker::decode(salt, at, &bytes), Some(mark));
            prop_assert_eq!(DurabilityMarker::decode(salt ^ 1, at, &bytes), None);
            prop_assert_eq!(DurabilityMarker::decode(salt, at ^ 1, &bytes), None);
            prop_assert_eq!(SegmentHeader::decode(&bytes), None);
            let mut corrupted = bytes;
            corrupted[flip / 8] ^= 1 << (flip % 8);
            prop_assert_eq!(DurabilityMarker::decode(salt, at, &corrupted), None);
            prop_assert_eq!(DurabilityMarker::decode(salt, at, &bytes[..HEADER_OR_MARKER_LEN - 1]), None);
            prop_assert!(![&head.encode()[..], &bytes, &corrupted].iter().any(|b| is_unknown_frame_kind(salt, b)));
            let unknown_kind = encode_segment_frame(salt, &SegmentFrameFields { next_offset, kind: 3, headers_or_partition_crc: stamps, durable_bytes_or_salt: 0, marker_position: at });
            prop_assert!(is_unknown_frame_kind(salt, &unknown_kind) && !is_unknown_frame_kind(salt ^ 1, &unknown_kind));
        }
    }
}
