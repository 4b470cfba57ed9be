//! What a log's files hold beside batches: the head of a segment, and marks between batches. Both look
//! like a batch up to the byte that names its format, so that a reader goes from one to the next by the
//! same length.
//!
//! ```text
//!  0 offset of what follows      16 format (0x77)   17 kind      24 a: durable bytes, or the salt
//!  8 length behind this field    18 zero                         32 b: its own position
//! 12 crc32c of all the rest      20 sum of stamps, or the place  40 zero
//! ```
//!
//! A batch's own checksum leaves out its offset and its epoch, because a leader stamps them. So each
//! mark sums up the stamps of the batches between it and the mark before. It also says up to where the
//! file was known to be durable when it was written: what is bad before that place is damage, and not
//! the torn end of a write that never was acknowledged. A mark's checksum begins with the salt of its
//! segment, a number that the broker draws, so bytes that a client chose are no mark; and a mark names
//! its own position, so a copy is none.

use crate::batch::{Batch, part};

/// Bytes of a head or a mark.
pub(crate) const FRAME: usize = 48;
/// Bytes of anything in the file up to and with the byte that names its format.
pub(crate) const PREFIX: usize = 17;
/// No batch of Kafka's is of this format.
pub(crate) const FORMAT: u8 = 0x77;
const HEAD: u8 = 1;
const MARK: u8 = 2;

/// The beginning of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    /// The offset of its first record.
    pub(crate) base: i64,
    /// What the checksums of its marks begin with.
    pub(crate) salt: u32,
    /// Whose log it is: a checksum of the partition's name.
    pub(crate) place: u32,
}

/// A mark between batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    /// The offset of the next record.
    pub(crate) offset: i64,
    /// Where it stands in the file.
    pub(crate) at: u64,
    /// So many bytes of the file were known to be durable.
    pub(crate) durable: u64,
    /// The stamps of the batches since the mark before, or since the head.
    pub(crate) stamps: u32,
}

/// The sum of stamps with those of one more batch.
pub(crate) fn stamp(sum: u32, batch: &Batch) -> u32 {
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

fn encode(salt: u32, fields: &Fields) -> [u8; FRAME] {
    let mut out = [0; FRAME];
    out[..8].copy_from_slice(&fields.offset.to_be_bytes());
    out[8..12].copy_from_slice(&(FRAME as u32 - 12).to_be_bytes());
    (out[16], out[17]) = (FORMAT, fields.kind);
    out[20..24].copy_from_slice(&fields.sum.to_be_bytes());
    out[24..32].copy_from_slice(&fields.a.to_be_bytes());
    out[32..40].copy_from_slice(&fields.b.to_be_bytes());
    let crc = checksum(salt, &out);
    out[12..16].copy_from_slice(&crc.to_be_bytes());
    out
}

fn checksum(salt: u32, frame: &[u8; FRAME]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(salt, &frame[..12]), &frame[16..])
}

fn decode(salt: u32, bytes: &[u8]) -> Option<Fields> {
    let frame = bytes.first_chunk::<FRAME>()?;
    if frame[16] != FORMAT || u32::from_be_bytes(part(frame, 12)) != checksum(salt, frame) {
        return None;
    }
    Some(Fields {
        offset: i64::from_be_bytes(part(frame, 0)),
        kind: frame[17],
        sum: u32::from_be_bytes(part(frame, 20)),
        a: u64::from_be_bytes(part(frame, 24)),
        b: u64::from_be_bytes(part(frame, 32)),
    })
}

/// Whether that is whole, with this salt, and of a kind that this version does not know.
pub(crate) fn is_foreign(salt: u32, bytes: &[u8]) -> bool {
    decode(salt, bytes).is_some_and(|fields| ![HEAD, MARK].contains(&fields.kind))
}

impl Head {
    /// In bytes.
    pub(crate) fn encode(&self) -> [u8; FRAME] {
        let a = u64::from(self.salt);
        encode(0, &Fields { offset: self.base, kind: HEAD, sum: self.place, a, b: 0 })
    }

    /// Out of the first bytes of a segment.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Head> {
        let fields = decode(0, bytes).filter(|fields| fields.kind == HEAD)?;
        Some(Head { base: fields.offset, salt: u32::try_from(fields.a).ok()?, place: fields.sum })
    }
}

impl Mark {
    /// In bytes.
    pub(crate) fn encode(&self, salt: u32) -> [u8; FRAME] {
        let offset = self.offset;
        let sum = self.stamps;
        encode(salt, &Fields { offset, kind: MARK, sum, a: self.durable, b: self.at })
    }

    /// Out of the bytes at that position of a segment of that salt.
    pub(crate) fn decode(salt: u32, at: u64, bytes: &[u8]) -> Option<Mark> {
        let fields = decode(salt, bytes).filter(|fields| fields.kind == MARK && fields.b == at)?;
        Some(Mark { offset: fields.offset, at, durable: fields.a, stamps: fields.sum })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn heads_and_marks_come_back(
            offset in any::<i64>(), salt in 1u32.., stamps in any::<u32>(), at in any::<u64>(),
            durable in any::<u64>(), flip in 0..FRAME * 8,
        ) {
            let head = Head { base: offset, salt, place: stamps };
            prop_assert_eq!(Head::decode(&head.encode()), Some(head));
            let mark = Mark { offset, at, durable, stamps };
            let bytes = mark.encode(salt);
            prop_assert_eq!(Mark::decode(salt, at, &bytes), Some(mark));
            prop_assert_eq!(Mark::decode(salt ^ 1, at, &bytes), None);
            prop_assert_eq!(Mark::decode(salt, at ^ 1, &bytes), None);
            prop_assert_eq!(Head::decode(&bytes), None);
            let mut bent = bytes;
            bent[flip / 8] ^= 1 << (flip % 8);
            prop_assert_eq!(Mark::decode(salt, at, &bent), None);
            prop_assert_eq!(Mark::decode(salt, at, &bytes[..FRAME - 1]), None);
            prop_assert!(![&head.encode()[..], &bytes, &bent].iter().any(|b| is_foreign(salt, b)));
            let later = encode(salt, &Fields { offset, kind: 3, sum: stamps, a: 0, b: at });
            prop_assert!(is_foreign(salt, &later) && !is_foreign(salt ^ 1, &later));
        }
    }
}
