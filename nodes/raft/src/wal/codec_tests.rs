//! Tests of round trips and corruption. A flipped byte or a truncation is detected or leaves an
//! exact prefix, and never yields different data.

use super::*;
use crate::chain::prefix_with_crc;
use proptest::prelude::*;

const TEST_SALT: u32 = 0x5eed_cafe;
const TEST_WAL_OWNER: WalOwner = WalOwner { cluster_hash: 77, member_id: 3 };

fn arb_records() -> impl Strategy<Value = Vec<WalRecord>> {
    let entry = (
        any::<u32>(),
        1u64..1000,
        1u64..50,
        any::<u64>(),
        prop::collection::vec(any::<u8>(), 0..600),
    )
        .prop_map(|(group, index, term, chain_hash, body)| {
            let mut entry = Entry::default();
            (entry.index, entry.term) = (index, term);
            entry.data = body.into();
            entry.context = prefix_with_crc(b"header", crc32fast::hash(&entry.data));
            if chain_hash & 3 == 0 {
                entry.set_entry_type(EntryType::EntryConfChangeV2);
            }
            WalRecord::Entry { group, entry, chain_hash }
        });
    let hard =
        (any::<u32>(), any::<u64>(), any::<u64>(), any::<u64>()).prop_map(|(group, a, b, c)| {
            let mut hard_state = HardState::default();
            (hard_state.term, hard_state.vote, hard_state.commit) = (a, b, c);
            WalRecord::HardState { group, hard_state }
        });
    let ids = || prop::collection::vec(any::<u64>(), 0..5);
    let mark = (any::<u32>(), any::<u64>(), ids(), ids(), ids(), ids()).prop_map(
        |(group, index, voters, learners, voters_outgoing, learners_next)| {
            let mut conf_state = ConfState { voters, learners, ..ConfState::default() };
            (conf_state.voters_outgoing, conf_state.learners_next) =
                (voters_outgoing, learners_next);
            WalRecord::SnapshotMark {
                group,
                position: LogPosition { index, term: 3, chain_hash: 9 },
                conf_state,
            }
        },
    );
    let rest = prop::collection::vec(prop_oneof![4 => entry, 2 => hard, 1 => mark], 0..7);
    (any::<u64>(), rest).prop_map(|(segment, rest)| {
        [vec![WalRecord::SegmentHeader { segment, salt: TEST_SALT, owner: TEST_WAL_OWNER }], rest]
            .concat()
    })
}

fn encode_records(records: &[WalRecord]) -> Chunks {
    let mut encoder = WalBatchEncoder::new(TEST_SALT);
    for record in records {
        match record {
            WalRecord::Entry { group, entry, chain_hash } => {
                encoder.put_entry(*group, entry, *chain_hash)
            }
            WalRecord::HardState { group, hard_state } => {
                encoder.put_hard_state(*group, hard_state)
            }
            WalRecord::SnapshotMark { group, position, conf_state } => {
                encoder.put_snapshot_mark(*group, *position, conf_state)
            }
            WalRecord::SegmentHeader { segment, owner, .. } => {
                encoder.put_segment_header(*segment, *owner)
            }
        }
    }
    let len = encoder.len();
    let chunks = encoder.finish();
    assert_eq!(chunks.len(), len);
    chunks
}

fn decode_records(chunks: &Chunks) -> (Vec<WalRecord>, bool) {
    let mut reader = RopeReader::new(chunks);
    let mut out = Vec::new();
    loop {
        match decode_record(&mut reader, TEST_SALT) {
            Ok(Some(record)) => out.push(record),
            Ok(None) => return (out, true),
            Err(_) => return (out, false),
        }
    }
}

proptest! {
    #[test]
    fn records_round_trip(records in arb_records()) {
        let (out, clean) = decode_records(&encode_records(&records));
        prop_assert!(clean);
        prop_assert_eq!(out, records);
    }

    #[test]
    fn a_flipped_byte_leaves_a_prefix(
        records in arb_records(), at in any::<prop::sample::Index>(), flip in 1u8..
    ) {
        let mut bytes = encode_records(&records).to_bytes().to_vec();
        let at = at.index(bytes.len());
        bytes[at] ^= flip;
        let (out, clean) = decode_records(&Chunks::from(bytes));
        prop_assert!(!clean, "the flipped byte at {} was not detected", at);
        prop_assert_eq!(&out[..], &records[..out.len()]);
    }

    #[test]
    fn truncation_leaves_a_prefix(records in arb_records(), at in any::<prop::sample::Index>()) {
        let bytes = encode_records(&records).to_bytes();
        let at = at.index(bytes.len());
        let (out, _) = decode_records(&Chunks::from(bytes.slice(..at)));
        prop_assert_eq!(&out[..], &records[..out.len()]);
        prop_assert!(out.len() < records.len());
    }

    #[test]
    fn garbage_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
        let _ = decode_records(&Chunks::from(bytes));
    }

    #[test]
    fn record_after_corruption_is_found(records in arb_records()) {
        // One batch per record, as if all preceding data had been known to be durable.
        let mut end = Chunks::new();
        records.chunks(1).for_each(|one| end.extend(&encode_records(one)));
        let begin = encode_records(&records[..1]);
        let has_later_record = records.len() > 2;
        prop_assert_eq!(was_offset_durable(&end, begin.len()), has_later_record);
        prop_assert!(was_offset_durable(&flip_bit_at(&begin, 1), 0), "a full-length first record with a bad checksum is corrupt, not torn");
        let mut torn = begin.clone();
        torn.extend(&end.slice(begin.len(), (end.len() - begin.len()).min(47)));
        prop_assert!(!was_offset_durable(&torn, begin.len()));
        prop_assert!(!was_offset_durable(&begin.slice(0, begin.len() - 1), 0));
    }

    #[test]
    fn record_inside_client_value_is_ignored(records in arb_records(), salt in any::<u32>()) {
        prop_assume!(salt != TEST_SALT);
        let begin = encode_records(&records[..1]);
        let mut other = WalBatchEncoder::new(salt);
        other.put_hard_state(1, &HardState::default());
        other.put_segment_header(1, TEST_WAL_OWNER);
        let mut chunks = begin.clone();
        chunks.extend(&Chunks::from(vec![7; 100]));
        chunks.extend(&other.finish());
        prop_assert!(!was_offset_durable(&chunks, begin.len()));
    }
}

fn flip_bit_at(chunks: &Chunks, at: usize) -> Chunks {
    let mut bytes = chunks.to_bytes().to_vec();
    bytes[at] ^= 1;
    bytes.into()
}
