//! A fast protobuf codec for Raft messages that produces the same bytes as the protobuf library.
//! Common messages, without a snapshot or unknown fields, are encoded and decoded here without the
//! library's streams. Everything else, including invalid input, falls back to the library.
//!
//! Field numbers and order follow `eraftpb.proto` of raft-proto 0.7.

use bytes::Bytes;
use protobuf::{CodedInputStream, Message as _, ProtobufEnum};
use raft::eraftpb::{Entry, EntryType, Message, MessageType};

/// Protobuf wire types.
const WIRE_TYPE_VARINT: u8 = 0;
const WIRE_TYPE_LENGTH_DELIMITED: u8 = 2;

/// Appends a message.
pub(super) fn write_raft_message(out: &mut Vec<u8>, message: &Message) {
    if !is_fast_path_encodable(message) {
        return message.write_to_vec(out).expect("writing to a Vec cannot fail");
    }
    put_varint_field(out, 1, message.msg_type as u64);
    put_varint_field(out, 2, message.to);
    put_varint_field(out, 3, message.from);
    put_varint_field(out, 4, message.term);
    put_varint_field(out, 5, message.log_term);
    put_varint_field(out, 6, message.index);
    for entry in message.entries.iter() {
        out.push(7 << 3 | WIRE_TYPE_LENGTH_DELIMITED);
        put_varint(out, encoded_entry_len(entry));
        put_varint_field(out, 1, entry.entry_type as u64);
        put_varint_field(out, 2, entry.term);
        put_varint_field(out, 3, entry.index);
        put_bytes_field(out, 6, &entry.context);
    }
    put_varint_field(out, 8, message.commit);
    put_varint_field(out, 15, message.commit_term);
    put_varint_field(out, 13, message.request_snapshot);
    put_varint_field(out, 10, u64::from(message.reject));
    put_varint_field(out, 11, message.reject_hint);
    put_bytes_field(out, 12, &message.context);
}

fn is_fast_path_encodable(message: &Message) -> bool {
    let plain = |e: &Entry| e.data.is_empty() && !e.sync_log && e.unknown_fields.fields.is_none();
    message.snapshot.is_none()
        && (message.priority, message.deprecated_priority) == (0, 0)
        && message.unknown_fields.fields.is_none()
        && message.entries.iter().all(plain)
}

fn encoded_entry_len(entry: &Entry) -> u64 {
    let field = |n: u64| n.checked_ilog2().map_or(0, |bit| 2 + u64::from(bit / 7));
    let context = entry.context.len() as u64;
    field(entry.entry_type as u64)
        + field(entry.term)
        + field(entry.index)
        + field(context)
        + context
}

#[inline]
fn put_varint_field(out: &mut Vec<u8>, field: u8, n: u64) {
    if n != 0 {
        out.push(field << 3 | WIRE_TYPE_VARINT);
        put_varint(out, n);
    }
}

fn put_bytes_field(out: &mut Vec<u8>, field: u8, bytes: &[u8]) {
    if !bytes.is_empty() {
        out.push(field << 3 | WIRE_TYPE_LENGTH_DELIMITED);
        put_varint(out, bytes.len() as u64);
        out.extend_from_slice(bytes);
    }
}

#[inline]
fn put_varint(out: &mut Vec<u8>, mut n: u64) {
    while n >= 0x80 {
        out.push(n as u8 | 0x80);
        n >>= 7;
    }
    out.push(n as u8);
}

/// Decodes `part`, a subslice of `buffer`, into the empty `message` without copying bytes. Returns
/// `false` if it is invalid.
pub(super) fn read_raft_message(buffer: &Bytes, part: &[u8], message: &mut Message) -> bool {
    read_message_fast_path(ProtoFieldReader(buffer, part), message).is_some() || {
        *message = Message::default();
        let part = buffer.slice_ref(part);
        message.merge_from(&mut CodedInputStream::from_carllerche_bytes(&part)).is_ok()
    }
}

fn read_message_fast_path(mut fields: ProtoFieldReader<'_>, message: &mut Message) -> Option<()> {
    while let Some(tag) = fields.read_tag() {
        match tag {
            (1, WIRE_TYPE_VARINT) => message.msg_type = fields.read_enum::<MessageType>()?,
            (2, WIRE_TYPE_VARINT) => message.to = fields.read_varint()?,
            (3, WIRE_TYPE_VARINT) => message.from = fields.read_varint()?,
            (4, WIRE_TYPE_VARINT) => message.term = fields.read_varint()?,
            (5, WIRE_TYPE_VARINT) => message.log_term = fields.read_varint()?,
            (6, WIRE_TYPE_VARINT) => message.index = fields.read_varint()?,
            (7, WIRE_TYPE_LENGTH_DELIMITED) => {
                message.entries.push(read_entry(fields.read_length_delimited()?)?)
            }
            (8, WIRE_TYPE_VARINT) => message.commit = fields.read_varint()?,
            (10, WIRE_TYPE_VARINT) => {
                message.reject = fields.read_varint().filter(|n| *n <= 1)? == 1
            }
            (11, WIRE_TYPE_VARINT) => message.reject_hint = fields.read_varint()?,
            (12, WIRE_TYPE_LENGTH_DELIMITED) => {
                message.context = fields.read_length_delimited()?.into_shared_bytes()
            }
            (13, WIRE_TYPE_VARINT) => message.request_snapshot = fields.read_varint()?,
            (15, WIRE_TYPE_VARINT) => message.commit_term = fields.read_varint()?,
            _ => return None,
        }
    }
    Some(())
}

fn read_entry(mut fields: ProtoFieldReader<'_>) -> Option<Entry> {
    let mut entry = Entry::default();
    while let Some(tag) = fields.read_tag() {
        match tag {
            (1, WIRE_TYPE_VARINT) => entry.entry_type = fields.read_enum::<EntryType>()?,
            (2, WIRE_TYPE_VARINT) => entry.term = fields.read_varint()?,
            (3, WIRE_TYPE_VARINT) => entry.index = fields.read_varint()?,
            (6, WIRE_TYPE_LENGTH_DELIMITED) => {
                entry.context = fields.read_length_delimited()?.into_shared_bytes()
            }
            _ => return None,
        }
    }
    Some(entry)
}

/// A field reader: the underlying buffer and the unread part of the message.
struct ProtoFieldReader<'a>(&'a Bytes, &'a [u8]);

impl<'a> ProtoFieldReader<'a> {
    /// Reads the next field number and wire type. Field numbers from 16 up have multi-byte tags and
    /// are misread as unknown fields.
    fn read_tag(&mut self) -> Option<(u8, u8)> {
        self.1.split_off_first().map(|tag| (tag >> 3, tag & 7))
    }

    /// Reads a varint of up to 63 bits.
    #[inline]
    fn read_varint(&mut self) -> Option<u64> {
        let mut n = 0;
        for shift in (0..63).step_by(7) {
            let byte = *self.1.split_off_first()?;
            n |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(n);
            }
        }
        None
    }

    fn read_enum<E: ProtobufEnum>(&mut self) -> Option<E> {
        E::from_i32(i32::try_from(self.read_varint()?).ok()?)
    }

    fn read_length_delimited(&mut self) -> Option<ProtoFieldReader<'a>> {
        let len = usize::try_from(self.read_varint()?).ok()?;
        Some(ProtoFieldReader(self.0, self.1.split_off(..len)?))
    }

    fn into_shared_bytes(self) -> Bytes {
        self.0.slice_ref(self.1)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Generates numbers of every bit length, often zero.
    fn arb_numbers(count: usize) -> impl Strategy<Value = Vec<u64>> {
        vec((any::<u64>(), 0u32..90).prop_map(|(n, by)| n.checked_shr(by).unwrap_or(0)), count)
    }

    fn arb_entry() -> impl Strategy<Value = Entry> {
        let parts = (0..3, arb_numbers(2), vec(any::<u8>(), 0..200), 0..30);
        parts.prop_map(|(kind, n, context, rare)| Entry {
            entry_type: EntryType::from_i32(kind).unwrap(),
            term: n[0],
            index: n[1],
            context: context.into(),
            sync_log: rare == 0,
            data: if rare == 1 { "body".into() } else { Bytes::new() },
            ..Entry::default()
        })
    }

    fn arb_message() -> impl Strategy<Value = Message> {
        let kinds = proptest::sample::select(MessageType::values());
        let parts =
            (kinds, arb_numbers(10), vec(arb_entry(), 0..3), vec(any::<u8>(), 0..20), 0..20);
        parts.prop_map(|(msg_type, n, entries, context, rare)| {
            let mut m = Message { msg_type, entries: entries.into(), ..Message::default() };
            (m.to, m.from, m.term, m.log_term, m.index) = (n[0], n[1], n[2], n[3], n[4]);
            (m.commit, m.commit_term, m.request_snapshot, m.reject_hint) = (n[5], n[6], n[7], n[8]);
            (m.reject, m.context) = (n[9] > 0, context.into());
            match rare {
                0 => m.mut_snapshot().mut_metadata().index = 3,
                1 => m.priority = -1,
                2 => m.deprecated_priority = 1,
                3 => m.unknown_fields.add_varint(40, 1),
                _ => {}
            }
            m
        })
    }

    fn decode_message(bytes: &Bytes) -> Option<Message> {
        let mut message = Message::default();
        read_raft_message(bytes, bytes, &mut message).then_some(message)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        #[test]
        fn codec_matches_library_on_valid_and_corrupt_input(
            message in arb_message(),
            damage in vec((any::<prop::sample::Index>(), any::<u8>()), 1..3),
        ) {
            let mut bytes = vec![7];
            write_raft_message(&mut bytes, &message);
            prop_assert_eq!(&bytes[1..], message.write_to_bytes().unwrap());
            prop_assert_eq!(decode_message(&bytes[1..].to_vec().into()), Some(message));
            for (at, byte) in damage {
                *at.get_mut(&mut bytes) = byte;
            }
            let bytes = Bytes::from(bytes).slice(1..);
            prop_assert_eq!(decode_message(&bytes), Message::parse_from_carllerche_bytes(&bytes).ok());
        }
    }

    #[test]
    fn heartbeat_uses_fast_path() {
        let msg_type = MessageType::MsgHeartbeat;
        let beat = Message { msg_type, to: 2, from: 1, term: 300, ..Message::default() };
        let bytes = Bytes::from(beat.write_to_bytes().unwrap());
        let mut read = Message::default();
        assert!(
            is_fast_path_encodable(&beat)
                && read_message_fast_path(ProtoFieldReader(&bytes, &bytes), &mut read).is_some()
        );
        assert_eq!(read, beat);
    }
}
