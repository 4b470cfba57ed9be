//! Tests of round trips, zero-copy bodies and invalid frames.

use super::*;
use proptest::prelude::*;
use raft::eraftpb::{Entry, EntryType};

fn test_append_message(group: u32, lens: &[usize]) -> GroupMessage {
    let mut message = Message::default();
    message.set_msg_type(MessageType::MsgAppend);
    (message.from, message.to, message.term, message.index) = (1, 2, 7, 41);
    let entries: Vec<Entry> = lens
        .iter()
        .enumerate()
        .map(|(i, len)| {
            let mut e = Entry::default();
            (e.index, e.term) = (42 + i as u64, 7);
            e.data = vec![i as u8; *len].into();
            e.context = crate::chain::prefix_with_crc(b"9", crc32fast::hash(&e.data));
            e
        })
        .collect();
    message.set_entries(entries.into());
    GroupMessage { group, message }
}

fn test_heartbeat_message() -> GroupMessage {
    let mut message = Message::default();
    message.set_msg_type(MessageType::MsgHeartbeat);
    message.to = 3;
    GroupMessage { group: 0, message }
}

fn decode_frame_to_vec(frame: &Chunks) -> Result<Vec<GroupMessage>, InvalidFrame> {
    let mut out = Vec::new();
    decode_frame(frame, ChecksumMode::Verify, |e| out.push(e)).map(|()| out)
}

#[test]
fn bodies_are_shared_not_copied() {
    let sent = test_append_message(4, &[100_000]);
    let body = sent.message.entries[0].data.clone();
    let frame = encode_frame(&mut Some(sent).into_iter(), |_| true);
    let got = decode_frame_to_vec(&frame.data).unwrap();
    assert_eq!(got[0].message.entries[0].data.as_ptr(), body.as_ptr());
}

#[test]
fn frame_with_any_append_has_append_class() {
    let frame = |messages: Vec<GroupMessage>| {
        encode_frame(&mut messages.into_iter(), |_| true).traffic_class
    };
    assert_eq!(
        frame(vec![test_heartbeat_message(), test_heartbeat_message()]),
        IoClass("heartbeat")
    );
    assert_eq!(
        frame(vec![test_heartbeat_message(), test_append_message(1, &[])]),
        IoClass("append")
    );
    assert_eq!(
        frame(vec![test_append_message(1, &[3]), test_heartbeat_message()]),
        IoClass("append")
    );
}

/// Applies `change` to a valid append message and returns the result of decoding it.
fn decode_modified_append(change: impl FnOnce(&mut Message)) -> Result<(), InvalidFrame> {
    let mut envelope = test_append_message(1, &[10, 20, 30]);
    change(&mut envelope.message);
    decode_frame_to_vec(&encode_frame(&mut Some(envelope).into_iter(), |_| true).data).map(drop)
}

#[test]
fn entries_invalid_for_the_log_are_rejected() {
    assert_eq!(decode_modified_append(|_| {}), Ok(()));
    assert!(decode_modified_append(|m| m.entries[1].index += 1).is_err());
    assert!(decode_modified_append(|m| m.entries[2].index -= 1).is_err());
    assert!(decode_modified_append(|m| m.index -= 1).is_err());
    assert!(decode_modified_append(|m| m.log_term = 8).is_err());
    assert!(decode_modified_append(|m| m.entries[0].term = 6).is_ok());
    assert!(decode_modified_append(|m| m.entries[1].term = 6).is_err());
    assert!(decode_modified_append(|m| m.entries[2].term = 8).is_err());
    assert!(
        decode_modified_append(
            |m| m.entries[0].context = vec![0; MAX_RECORD_CONTEXT_LEN + 1].into()
        )
        .is_err()
    );
    assert!(decode_modified_append(|m| m.entries[0].context = vec![0; 3].into()).is_err());
    assert!(decode_modified_append(|m| m.entries[0].context.clear()).is_err());
    assert!(
        decode_modified_append(|m| m.entries[0].entry_type = EntryType::EntryConfChangeV2).is_err()
    );
    assert!(
        decode_modified_append(|m| m.entries[0].data = vec![1; 10].into()).is_err(),
        "another body"
    );
}

proptest! {
    #[test]
    fn messages_round_trip(
        shapes in prop::collection::vec(
            (any::<u32>(), prop::collection::vec(0usize..900, 0..5)), 1..6,
        ),
        split in any::<bool>(),
    ) {
        let sent: Vec<GroupMessage> = shapes.iter().map(|(group, lens)| test_append_message(*group, lens)).collect();
        let frame = encode_frame(&mut sent.clone().into_iter(), |_| true);
        let mut data = frame.data;
        if split {
            let flat = data.to_bytes();
            data = Chunks::new();
            flat.chunks(7).for_each(|c| data.push(c.to_vec().into()));
        }
        prop_assert_eq!(decode_frame_to_vec(&data).unwrap(), sent);
    }

    #[test]
    fn decoding_garbage_does_not_panic(
        bytes in prop::collection::vec(any::<u8>(), 0..200),
    ) {
        let _ = decode_frame(&Chunks::from(bytes.clone()), ChecksumMode::Ignore, drop);
        let _ = decode_snapshot_announcement(&Chunks::from(bytes));
    }

    #[test]
    fn corruption_is_detected_without_panic(
        at in any::<prop::sample::Index>(), flip in 1u8.., cut in any::<prop::sample::Index>(),
    ) {
        let frame = encode_frame(&mut vec![test_append_message(1, &[10, 300]), test_heartbeat_message()].into_iter(), |_| true);
        let mut bytes = frame.data.to_bytes().to_vec();
        let at = at.index(bytes.len());
        bytes[at] ^= flip;
        prop_assert!(decode_frame_to_vec(&Chunks::from(bytes.clone())).is_err());
        let _ = decode_frame(&Chunks::from(bytes.clone()), ChecksumMode::Ignore, drop);
        bytes.truncate(cut.index(bytes.len()));
        prop_assert!(decode_frame_to_vec(&Chunks::from(bytes.clone())).is_err());
        let _ = decode_frame(&Chunks::from(bytes), ChecksumMode::Ignore, drop);
    }
}
