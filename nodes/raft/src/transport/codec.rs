//! The wire format of message frames. A frame starts with a contiguous header: its length, a
//! message count and a CRC-32 of the rest of the header. For each message the header then holds the
//! group, the protobuf encoding *without* entry bodies, and the lengths of those bodies. The bodies
//! follow as shared slices, so they are never copied into or out of a frame. Each body is protected
//! by the CRC-32 in its entry's context, which the header CRC covers. A checksum mismatch closes
//! the connection. TCP's 16-bit checksum is not enough, because it misses one corrupt segment in
//! tens of thousands.
//!
//! The decoder checks every length against the available bytes. Messages have no recursive type, so
//! parsing cannot overflow the stack. The decoder also checks the log's assumptions about entries.
//! Here a bad entry only closes the sender's connection; in the log it would stop the node at every
//! boot.

use std::borrow::BorrowMut;

use bytes::{BufMut, BytesMut};
use host::{Chunks, IoClass};
use raft::eraftpb::{Entry, Message, MessageType};

use super::proto;
use crate::chain::{BODY_CRC_LEN, body_crc};
use crate::members::{decode_conf_change, is_conf_change};
use crate::rope::{LittleEndianReader, RopeReader};
use crate::wal::codec::MAX_RECORD_CONTEXT_LEN;

/// The maximum size of an entry body, both proposed and received.
pub(crate) const MAX_ENTRY_BODY_BYTES: usize = 32 << 20;
const MAX_MESSAGES_PER_FRAME: u32 = 65_536;
/// Length, count and crc32.
const FRAME_PREFIX_LEN: usize = 12;

/// Whether the checksums of a received frame are verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChecksumMode {
    /// Checksums are verified.
    Verify,
    /// Checksums are ignored (an injected bug).
    Ignore,
}

/// A Raft message with its group id.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct GroupMessage {
    pub(crate) group: u32,
    pub(crate) message: Message,
}

/// Returns the size of a message's entries, as counted by flow control.
pub(crate) fn message_entry_bytes(message: &Message) -> u64 {
    message.entries.iter().map(crate::log::entry_size).sum()
}

/// A frame to send.
pub(crate) struct OutgoingFrame {
    pub(crate) traffic_class: IoClass,
    pub(crate) data: Chunks,
}

/// Encodes messages into one frame for as long as `has_room` accepts the size so far. Takes at
/// least one message. The entries' bodies are moved into the frame.
pub(crate) fn encode_frame(
    messages: &mut impl Iterator<Item = impl BorrowMut<GroupMessage>>,
    has_room: impl Fn(u64) -> bool,
) -> OutgoingFrame {
    encode_frame_after(&[], messages, has_room)
}

/// Like `encode_frame`, but `preamble` precedes the frame, in the same buffer as its header.
#[inline]
pub(crate) fn encode_frame_after(
    preamble: &[u8],
    messages: &mut impl Iterator<Item = impl BorrowMut<GroupMessage>>,
    has_room: impl Fn(u64) -> bool,
) -> OutgoingFrame {
    let mut flat = Vec::with_capacity(128);
    flat.put_slice(preamble);
    flat.put_bytes(0, FRAME_PREFIX_LEN);
    let mut bodies = Vec::new();
    let mut count = 0u32;
    let mut bytes = 0u64;
    let mut class = None;
    while count == 0 || (count < MAX_MESSAGES_PER_FRAME && has_room(bytes)) {
        let Some(mut envelope) = messages.next() else { break };
        let envelope: &mut GroupMessage = envelope.borrow_mut();
        class = Some(merge_traffic_classes(class, traffic_class_of(&envelope.message)));
        bytes += 64 + message_entry_bytes(&envelope.message);
        put_group_message(&mut flat, &mut bodies, envelope);
        count += 1;
    }
    let header = &mut flat[preamble.len()..];
    let len = u32::try_from(header.len()).expect("headers are bounded by the count of messages");
    header[..4].copy_from_slice(&len.to_le_bytes());
    header[4..8].copy_from_slice(&count.to_le_bytes());
    let sum = frame_header_crc(&header[..8], &header[FRAME_PREFIX_LEN..]);
    header[8..FRAME_PREFIX_LEN].copy_from_slice(&sum.to_le_bytes());
    let mut data = Chunks::from(flat);
    bodies.into_iter().for_each(|body| data.push(body));
    OutgoingFrame { traffic_class: class.unwrap_or(IoClass("raft")), data }
}

/// Returns the CRC-32 of a header, excluding the CRC field.
fn frame_header_crc(numbers: &[u8], messages: &[u8]) -> u32 {
    let mut sum = crc32fast::Hasher::new();
    sum.update(numbers);
    sum.update(messages);
    sum.finalize()
}

fn put_group_message(
    flat: &mut Vec<u8>,
    bodies: &mut Vec<bytes::Bytes>,
    envelope: &mut GroupMessage,
) {
    let GroupMessage { group, message } = envelope;
    flat.put_u32_le(*group);
    let header_len_at = flat.len();
    flat.put_u32_le(0);
    let first = bodies.len();
    for entry in message.entries.iter_mut() {
        bodies.push(std::mem::take(&mut entry.data));
    }
    let begin = flat.len();
    proto::write_raft_message(flat, message);
    let len = (flat.len() - begin) as u32;
    flat[header_len_at..header_len_at + 4].copy_from_slice(&len.to_le_bytes());
    bodies[first..].iter().for_each(|body| flat.put_u32_le(body.len() as u32));
}

fn traffic_class_of(message: &Message) -> IoClass {
    IoClass(match message.get_msg_type() {
        MessageType::MsgHeartbeat | MessageType::MsgHeartbeatResponse => "heartbeat",
        MessageType::MsgRequestVote
        | MessageType::MsgRequestVoteResponse
        | MessageType::MsgRequestPreVote
        | MessageType::MsgRequestPreVoteResponse
        | MessageType::MsgTimeoutNow => "vote",
        MessageType::MsgAppend | MessageType::MsgAppendResponse => "append",
        _ => "raft",
    })
}

/// Returns the class of a frame that has messages of both classes. `append` wins, because faults
/// target appends.
fn merge_traffic_classes(a: Option<IoClass>, b: IoClass) -> IoClass {
    match a {
        Some(a) if b != IoClass("append") => a,
        _ => b,
    }
}

/// The reason why a frame is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct InvalidFrame(pub(crate) &'static str);

/// Decodes a frame and calls `on_message` for each message.
pub(crate) fn decode_frame(
    frame: &Chunks,
    checksums: ChecksumMode,
    on_message: impl FnMut(GroupMessage),
) -> Result<(), InvalidFrame> {
    read_frame(RopeReader::new(frame), checksums, on_message)
}

/// Like `decode_frame`, for a frame that is the unread part of `reader`.
pub(crate) fn read_frame(
    mut reader: RopeReader<'_>,
    checksums: ChecksumMode,
    mut on_message: impl FnMut(GroupMessage),
) -> Result<(), InvalidFrame> {
    let head = reader.take_array::<FRAME_PREFIX_LEN>().ok_or(InvalidFrame("no header"))?;
    let mut n = LittleEndianReader(&head);
    let (len, count) = n.u32().zip(n.u32()).ok_or(InvalidFrame("no header"))?;
    if count == 0 || count > MAX_MESSAGES_PER_FRAME {
        return Err(InvalidFrame("invalid message count"));
    }
    let len = u64::from(len).checked_sub(FRAME_PREFIX_LEN as u64);
    let len = len.ok_or(InvalidFrame("invalid header length"))?;
    let header =
        reader.take(len).ok_or(InvalidFrame("header extends past the end of the frame"))?;
    if checksums == ChecksumMode::Verify && n.u32() != Some(frame_header_crc(&head[..8], &header)) {
        return Err(InvalidFrame("header checksum mismatch"));
    }
    let mut at = 0;
    for _ in 0..count {
        let mut n = LittleEndianReader(&header[at..]);
        let (group, size) = n
            .u32()
            .zip(n.u32())
            .ok_or(InvalidFrame("message extends past the end of the header"))?;
        at += 8;
        let end = at + size as usize;
        let bytes = n
            .bytes(size as usize)
            .ok_or(InvalidFrame("message extends past the end of the header"))?;
        let mut message = Message::default();
        if !proto::read_raft_message(&header, bytes, &mut message) {
            return Err(InvalidFrame("invalid protobuf message"));
        }
        at = end;
        for entry in message.entries.iter_mut() {
            let body_len = n.u32().ok_or(InvalidFrame("missing body length"))?;
            at += 4;
            if body_len as usize > MAX_ENTRY_BODY_BYTES || !entry.data.is_empty() {
                return Err(InvalidFrame("body is too long or inside the header"));
            }
            entry.data = reader
                .take(u64::from(body_len))
                .ok_or(InvalidFrame("body extends past the end of the frame"))?;
        }
        check_consecutive_entries(&message)?;
        message.entries.iter().try_for_each(|entry| check_entry_is_storable(entry, checksums))?;
        on_message(GroupMessage { group, message });
    }
    if at != header.len() || reader.left() > 0 {
        return Err(InvalidFrame("trailing bytes after the last message"));
    }
    Ok(())
}

/// Checks that the entries have consecutive indices starting at `message.index + 1`, and that their
/// terms neither decrease nor exceed the message's term.
fn check_consecutive_entries(message: &Message) -> Result<(), InvalidFrame> {
    let mut index = message.index;
    let mut term = message.log_term;
    for entry in message.entries.iter() {
        if index.checked_add(1) != Some(entry.index) || entry.term < term {
            return Err(InvalidFrame("entry indices are not consecutive or terms decrease"));
        }
        (index, term) = (entry.index, entry.term);
    }
    let future = !message.entries.is_empty() && term > message.term;
    if future { Err(InvalidFrame("entry term is higher than the message term")) } else { Ok(()) }
}

/// Checks that the entry could be read back unchanged from the log.
fn check_entry_is_storable(entry: &Entry, checksums: ChecksumMode) -> Result<(), InvalidFrame> {
    let context = entry.context.len();
    if context > MAX_RECORD_CONTEXT_LEN || (1..BODY_CRC_LEN).contains(&context) {
        return Err(InvalidFrame("entry context is too long or truncated"));
    }
    if is_conf_change(entry) && decode_conf_change(entry).is_none() {
        return Err(InvalidFrame("invalid membership change"));
    }
    if context == 0 && !entry.data.is_empty() {
        return Err(InvalidFrame("body has no checksum"));
    }
    // This takes 23 us per MiB, a fraction of the cost of receiving the body. It keeps corruption
    // out of the log, where it would make every boot fail.
    if checksums == ChecksumMode::Verify && host::crc::checksum(&entry.data) != body_crc(entry) {
        return Err(InvalidFrame("body checksum mismatch"));
    }
    Ok(())
}

/// Encodes the number `extra` and a single message without entries. Used to announce a snapshot.
pub(crate) fn encode_snapshot_announcement(group: u32, message: Message, extra: u64) -> Chunks {
    let mut out = BytesMut::with_capacity(8);
    out.put_u64_le(extra);
    let mut once = Some(GroupMessage { group, message }).into_iter();
    let mut data = Chunks::from(out.freeze());
    data.extend(&encode_frame(&mut once, |_| false).data);
    data
}

/// Decodes the output of `encode_snapshot_announcement`.
pub(crate) fn decode_snapshot_announcement(frame: &Chunks) -> Option<(GroupMessage, u64)> {
    if frame.len() < 8 {
        return None;
    }
    let extra = LittleEndianReader(&frame.slice(0, 8).to_bytes()).u64()?;
    let mut found = None;
    let rest = frame.slice(8, frame.len() - 8);
    decode_frame(&rest, ChecksumMode::Verify, |envelope| found = Some(envelope)).ok()?;
    Some((found?, extra))
}

#[cfg(test)]
#[path = "codec_tests.rs"]
mod tests;
