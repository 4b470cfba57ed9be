//! Round-trip and malformed-input tests of the wire protocol.

use super::*;
use crate::command::tests::{any_action, any_origin};
use proptest::prelude::*;

fn any_bytes(max: usize) -> impl Strategy<Value = Bytes> {
    prop::collection::vec(any::<u8>(), 0..max).prop_map(Bytes::from)
}

fn any_request() -> impl Strategy<Value = Request> {
    prop_oneof![
        (any_origin(), any_action(), any_bytes(40), any_bytes(2000)).prop_map(
            |(origin, action, key, value)| {
                let value = if action == WriteAction::Delete { Bytes::new() } else { value };
                Request::Write { origin, action, key, value }
            }
        ),
        any_bytes(40).prop_map(|key| Request::Get { key }),
        (any_bytes(40), any_bytes(40), any::<u32>()).prop_map(|(start_key, end_key, max_items)| {
            Request::Range { start_key, end_key, max_items }
        }),
        Just(Request::Status),
        Just(Request::OpenSession),
        any::<u64>().prop_map(|to| Request::TransferLeadership { to }),
        Just(Request::GetMembership),
        Just(Request::GetAddresses),
        (any_member_ids(), any_member_ids(), any::<bool>(), any::<Option<u64>>()).prop_map(
            |(voters, learners, catch_up, since)| {
                Request::ChangeMembership(TargetMembership { voters, learners, catch_up, since })
            },
        ),
    ]
}

fn any_member_ids() -> impl Strategy<Value = Vec<u64>> {
    prop::collection::vec(any::<u64>(), 0..9)
}

fn any_item() -> impl Strategy<Value = Item> {
    (any_bytes(40), any::<[u64; 3]>(), any_bytes(300))
        .prop_map(|(key, [version, client, op], value)| Item { key, version, client, op, value })
}

fn any_reply() -> impl Strategy<Value = Reply> {
    let n = any::<u64>;
    prop_oneof![
        n().prop_map(|version| Reply::Done { version }),
        (n(), n(), n(), any_bytes(2000)).prop_map(|(version, client_id, op_id, value)| {
            Reply::Value { version, client_id, op_id, value }
        }),
        Just(Reply::KeyNotFound),
        n().prop_map(|leader| Reply::Redirect { leader }),
        Just(Reply::Busy),
        prop::sample::select(&RejectReason::ALL).prop_map(|reason| Reply::Rejected { reason }),
        Just(Reply::OutcomeUnknown),
        any::<[u64; 5]>().prop_map(|[member_id, leader, applied_index, state_hash, key_count]| {
            Reply::Status { member_id, leader, applied_index, state_hash, key_count }
        }),
        n().prop_map(|current_version| Reply::VersionMismatch { current_version }),
        Just(Reply::NoSession),
        Just(Reply::StaleSequence),
        n().prop_map(|session_id| Reply::SessionOpened { session_id }),
        (any::<u64>(), any_member_ids(), any_member_ids(), any_member_ids()).prop_map(
            |(index, voters, outgoing, learners)| {
                Reply::Membership(Membership { index, voters, outgoing, learners })
            }
        ),
        prop::collection::vec((any::<u64>(), any_bytes(40)), 0..5).prop_map(Reply::Addresses),
        (prop::collection::vec(any_item(), 0..5), any::<bool>())
            .prop_map(|(items, has_more)| Reply::RangeItems { items, has_more }),
    ]
}

proptest! {
    #[test]
    fn requests_and_replies_round_trip(id in any::<u64>(), request in any_request(), reply in any_reply()) {
        prop_assert_eq!(decode_request(&encode_request(id, &request)), Some((id, request)));
        let frame = encode_reply(id, &reply);
        if let Reply::RangeItems { items, .. } = &reply {
            let len: u64 = items.iter().map(|i| Item::len(&i.key, i.value.len() as u64)).sum();
            prop_assert_eq!(frame.len(), 18 + len);
        }
        prop_assert_eq!(decode_reply(&frame), Some((id, reply)));
    }

    #[test]
    fn garbage_never_panics(
        kind in 0u8..17,
        rest in prop::collection::vec(any::<u8>(), 0..150),
    ) {
        let frame = build_frame_with_crc([vec![0; CRC_LEN], vec![kind], rest].concat(), &[]);
        let _ = decode_request(&frame);
        let _ = decode_reply(&frame);
    }

    #[test]
    fn truncated_frame_is_rejected(
        request in any_request(),
        reply in any_reply(),
        cut in any::<u16>(),
    ) {
        let short = |frame: Chunks| frame.slice(0, u64::from(cut) % frame.len());
        prop_assert_eq!(decode_request(&short(encode_request(1, &request))), None);
        prop_assert_eq!(decode_reply(&short(encode_reply(1, &reply))), None);
    }

    #[test]
    fn corrupt_frame_is_rejected(
        request in any_request(),
        reply in any_reply(),
        at in any::<prop::sample::Index>(),
        flip in 1u8..,
    ) {
        let corrupt = |frame: Chunks| {
            let mut bytes = frame.to_bytes().to_vec();
            let at = at.index(bytes.len());
            bytes[at] ^= flip;
            Chunks::from(bytes)
        };
        prop_assert_eq!(decode_request(&corrupt(encode_request(1, &request))), None);
        prop_assert_eq!(decode_reply(&corrupt(encode_reply(1, &reply))), None);
    }
}

#[test]
fn listing_with_inflated_count_is_rejected() {
    let frame = encode_reply(1, &Reply::RangeItems { items: Vec::new(), has_more: false });
    let mut bytes = frame.to_bytes().to_vec();
    let at = bytes.len() - 4;
    bytes[at..].copy_from_slice(&u32::MAX.to_le_bytes());
    assert_eq!(decode_reply(&build_frame_with_crc(bytes, &[])), None);
}
