//! Tests with malicious frames: twelve crafted ones that declare more data than they contain, and
//! random ones. Each frame either decodes or is rejected with the right error. Nothing panics, and
//! allocation is bounded by the input size or the configured limits.

use std::mem::size_of;

use proptest::prelude::*;
use proptest::sample::Index;

use super::super::reader::MAX_MESSAGE_ELEMENTS;
use super::*;
use crate::batch::{self, BatchOrigin, Codec, Record};

/// Parses a frame as the broker does, including the batches of a Produce request.
fn parse_like_broker(frame: Bytes, limits: &SizeLimits) -> Result<&'static str, String> {
    let parsed = match parse_request(frame, limits) {
        Ok(parsed) => parsed,
        Err(RequestParseError::InvalidFrame(why)) => return Err(why.into()),
        Err(RequestParseError::UnsupportedVersion(parsed)) => {
            return Err(format!("version {}", parsed.version));
        }
    };
    let RequestKind::Produce(parsed) = parsed.body else {
        return Ok("a request");
    };
    for data in parsed.topic_data.into_iter().flat_map(|topic| topic.partition_data) {
        let records = data.records.unwrap_or_default();
        batch::parse_batches(records, BatchOrigin::Producer, limits)
            .map_err(|error| error.to_string())?;
    }
    Ok("batches")
}

/// Builds a version 7 Produce request with one batch.
fn produce_request_frame(batch: Bytes) -> Bytes {
    let topics = vec![ProduceTopicBatches { name: "t".into(), partitions: vec![(0, batch)] }];
    encode_request(7, 1, "c", &ZeroCopyProduceRequest { acks: 1, timeout_ms: 1, topics })
        .unwrap()
        .to_bytes()
}

/// Builds a batch around an arbitrary `payload`, with `codec` and `count` in its header and a valid
/// checksum.
fn batch_with_payload(codec: i16, count: i32, payload: &[u8]) -> Bytes {
    let mut out = vec![0; 61];
    out[8..12].copy_from_slice(&(49 + payload.len() as i32).to_be_bytes());
    out[16] = 2;
    out[21..23].copy_from_slice(&codec.to_be_bytes());
    out[23..27].copy_from_slice(&(count - 1).to_be_bytes());
    out[43..57].fill(0xff);
    out[57..61].copy_from_slice(&count.to_be_bytes());
    out.extend_from_slice(payload);
    batch::with_checksum(out)
}

/// Builds a decompression bomb: one record of zeroes, far larger than the decompression limit.
fn decompression_bomb(codec: Codec) -> Bytes {
    let record = Record { value: Some(vec![0; 64 << 20].into()), ..Record::default() };
    batch::encode_batch(&[record], codec, None)
}

#[test]
fn twelve_malicious_frames_are_rejected_with_specific_errors() {
    let limits = SizeLimits { decompressed_max: 1 << 20, ..SizeLimits::new(1 << 20, 1 << 20) };
    let wide = [0xff, 0xff, 0xff, 0xff, 0x0f];
    let lz4 = decompression_bomb(Codec::Lz4);
    let zstd_window = b"\x28\xb5\x2f\xfd\x00\x90\x01\x00\x00";
    let snappy = [&[0x80, 0x80, 0x80, 0x80, 0x04][..], &[0; 8]].concat();
    let one = batch::encode_batch(&[Record::default()], Codec::None, None);
    let frames: Vec<(&str, Bytes, &str)> = vec![
        (
            "a count of 2^31 - 1",
            raw_request_frame(3, 1, &i32::MAX.to_be_bytes()),
            "array length exceeds the remaining bytes",
        ),
        (
            "a gzip bomb",
            produce_request_frame(decompression_bomb(Codec::Gzip)),
            "a batch is too large",
        ),
        (
            "a zstd window of 256 MiB",
            produce_request_frame(batch_with_payload(4, 1, zstd_window)),
            "a zstd frame's window is over 128 MiB",
        ),
        (
            "an unterminated varint",
            raw_request_frame(3, 9, &[&[0][..], &[0x80; 12]].concat()),
            "a varint is too long",
        ),
        ("half a frame", produce_request_frame(one.clone()).slice(..40), "message is truncated"),
        (
            "2^32 - 1 tagged fields",
            raw_request_frame(3, 9, &[&[0, 1, 0, 0, 0][..], &wide].concat()),
            "tagged field count exceeds the remaining bytes",
        ),
        (
            "a negative length",
            raw_request_frame(3, 1, &[0, 0, 0, 1, 0xff, 0xfe]),
            "a length is negative",
        ),
        (
            "a string with invalid UTF-8",
            raw_request_frame(3, 1, &[0, 0, 0, 1, 0, 2, 0xc3, 0x28]),
            "string is not valid UTF-8",
        ),
        (
            "a wrong record count",
            produce_request_frame(batch_with_payload(0, i32::MAX, &one[61..])),
            "a batch has fewer records than its header declares",
        ),
        (
            "a snappy block that declares 1 GiB",
            produce_request_frame(batch_with_payload(2, 1, &snappy)),
            "a batch has invalid snappy data",
        ),
        ("an lz4 bomb", produce_request_frame(lz4), "a batch is too large"),
        ("an unknown API key", raw_request_frame(4711, 0, b""), "request has an unknown API key"),
    ];
    assert_eq!(frames.len(), 12);
    for (what, frame, why) in frames {
        assert!(frame.len() < 1 << 20, "{what} is {} bytes long", frame.len());
        assert_eq!(parse_like_broker(frame, &limits), Err(why.to_string()), "{what}");
    }
    assert_eq!(parse_like_broker(produce_request_frame(one), &limits), Ok("batches"));
}

#[test]
fn elements_are_counted_over_all_lists_of_a_message() {
    // 40 topics with 1,000 partitions each fit in the frame but exceed the element limit.
    let request = |topics: i32| {
        let topic = [&b"\0\x01t\0\0\x03\xe8"[..], &[0; 12_000]].concat();
        let all = topic.repeat(topics as usize);
        raw_request_frame(2, 1, &[&[0xff; 4][..], &topics.to_be_bytes(), &all].concat())
    };
    assert_eq!(parse_like_broker(request(32), &TEST_SIZE_LIMITS), Ok("a request"));
    assert_eq!(
        parse_like_broker(request(40), &TEST_SIZE_LIMITS),
        Err("a message has too many elements".into())
    );
    // Check the upper bound on the size of a decoded element.
    let sizes = [
        size_of::<fetch_request::FetchTopic>(),
        size_of::<fetch_request::FetchPartition>(),
        size_of::<fetch_request::ForgottenTopic>(),
        size_of::<produce_request::TopicProduceData>(),
        size_of::<produce_request::PartitionProduceData>(),
        size_of::<create_topics_request::CreatableTopic>(),
        size_of::<metadata_request::MetadataRequestTopic>(),
        size_of::<metadata_response::MetadataResponseTopic>(),
        size_of::<metadata_response::MetadataResponsePartition>(),
        size_of::<fetch_response::PartitionData>(),
    ];
    assert!(sizes.iter().all(|size| *size <= 256), "{sizes:?}");
    assert_eq!(MAX_MESSAGE_ELEMENTS * 256, 8 << 20);
}

#[test]
fn heartbeat_with_the_tag_of_a_later_version_fails_validation() {
    for tag in [0, 1] {
        let frame = raw_request_frame(63, 0, &[&[0; 23][..], &[1, tag, 1, 1]].concat());
        let why = parse_like_broker(frame, &TEST_SIZE_LIMITS).unwrap_err();
        assert!(why.contains("tagged field"), "{why}");
    }
}

#[test]
fn tagged_fields_must_ascend_and_match_their_length() {
    let head = |tags: &[u8]| raw_request_frame(3, 9, &[&[0, 0, 1, 0, 0][..], tags].concat());
    assert_eq!(parse_like_broker(head(&[0]), &TEST_SIZE_LIMITS), Ok("a request"));
    assert_eq!(parse_like_broker(head(&[2, 5, 1, 9, 7, 0]), &TEST_SIZE_LIMITS), Ok("a request"));
    let twice = head(&[2, 5, 1, 9, 5, 0]);
    assert_eq!(
        parse_like_broker(twice, &TEST_SIZE_LIMITS),
        Err("tagged fields are not in ascending order".into())
    );
    // Tag 0 of Fetch is the cluster id. Here the string has length 2, but the field declares 4
    // bytes.
    let fetch = [&[0; 26][..], &[1, 1, 1, 1, 0, 4, 3, b'a', b'b', b'c']].concat();
    let wrong = raw_request_frame(1, 12, &fetch);
    let got = parse_like_broker(wrong, &TEST_SIZE_LIMITS);
    assert_eq!(got, Err("tagged field does not match its declared length".into()));
}

/// Returns a valid frame for the first and last served version of every API.
fn valid_frames() -> Vec<Bytes> {
    let both =
        APIS.iter().flat_map(|api| [(api, api.served_versions.0), (api, api.served_versions.1)]);
    let frames = both.map(|(api, version)| {
        let head: &[u8] =
            if version >= api.request_schema.first_flexible_version { &[0] } else { &[] };
        let body = samples::sample_message_body(api.request_schema, version);
        raw_request_frame(api.key as i16, version, &[head, &body].concat())
    });
    frames.collect()
}

/// A mutation that overwrites, deletes or inserts a few bytes.
#[derive(Clone, Debug)]
enum ByteMutation {
    Overwrite(Index, u8),
    Delete(Index, usize),
    Insert(Index, Vec<u8>),
}

fn arbitrary_mutations() -> impl Strategy<Value = Vec<ByteMutation>> {
    let edge = prop::sample::select(vec![0u8, 1, 2, 0x7f, 0x80, 0xfe, 0xff]);
    let byte = prop_oneof![edge, any::<u8>()];
    let change = prop_oneof![
        4 => (any::<Index>(), byte.clone()).prop_map(|(at, to)| ByteMutation::Overwrite(at, to)),
        1 => (any::<Index>(), 1usize..6).prop_map(|(at, n)| ByteMutation::Delete(at, n)),
        1 => (any::<Index>(), prop::collection::vec(byte, 1..6))
            .prop_map(|(at, bytes)| ByteMutation::Insert(at, bytes)),
    ];
    prop::collection::vec(change, 1..5)
}

fn apply_mutations(bytes: &[u8], mutations: &[ByteMutation]) -> Vec<u8> {
    let mut out = bytes.to_vec();
    for mutation in mutations {
        if out.is_empty() {
            break;
        }
        match mutation {
            ByteMutation::Overwrite(at, to) => {
                let at = at.index(out.len());
                out[at] = *to;
            }
            ByteMutation::Delete(at, n) => {
                let at = at.index(out.len());
                out.drain(at..(at + n).min(out.len()));
            }
            ByteMutation::Insert(at, bytes) => {
                let at = at.index(out.len());
                out.splice(at..at, bytes.iter().copied());
            }
        }
    }
    out
}

/// Splits `bytes` into slices at the given positions.
fn split_into_chunks(bytes: &[u8], cuts: &[Index]) -> Chunks {
    let mut at: Vec<usize> = cuts.iter().map(|cut| cut.index(bytes.len() + 1)).collect();
    at.extend([0, bytes.len()]);
    at.sort_unstable();
    let mut out = Chunks::new();
    at.windows(2).for_each(|w| out.push(Bytes::copy_from_slice(&bytes[w[0]..w[1]])));
    out
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn parsing_is_independent_of_slice_boundaries(
        which in any::<Index>(), mutations in arbitrary_mutations(),
        cuts in prop::collection::vec(any::<Index>(), 0..5),
    ) {
        let frames = valid_frames();
        let good = &frames[which.index(frames.len())];
        for frame in [good.to_vec(), apply_mutations(good, &mutations)] {
            let whole = parse_request(Bytes::from(frame.clone()), &TEST_SIZE_LIMITS);
            let cut = parse_request(split_into_chunks(&frame, &cuts), &TEST_SIZE_LIMITS);
            match (whole, cut) {
                (Ok(a), Ok(b)) => {
                    prop_assert_eq!((a.api_key, a.version, a.correlation_id), (b.api_key, b.version, b.correlation_id));
                    prop_assert_eq!(encoded(&a.body, a.version), encoded(&b.body, b.version));
                }
                (Err(RequestParseError::UnsupportedVersion(a)), Err(RequestParseError::UnsupportedVersion(b))) => {
                    prop_assert_eq!(unsupported_version_response(&a), unsupported_version_response(&b));
                }
                (a, b) => prop_assert_eq!(a.err(), b.err()),
            }
        }
    }

    #[test]
    fn mutated_fetch_response_decodes_as_in_kafka_protocol(
        version in 4i16..=12, mutations in arbitrary_mutations(),
        cuts in prop::collection::vec(any::<Index>(), 0..4),
    ) {
        let head: &[u8] = if version >= 12 { &[0; 5] } else { &[0; 4] };
        let good = [head, &samples::sample_message_body(find_api(1).unwrap().response_schema, version)].concat();
        let frame = split_into_chunks(&apply_mutations(&good, &mutations), &cuts);
        let theirs = decode_response::<FetchRequest>(version, frame.clone());
        match (decode_response::<ZeroCopyFetchRequest>(version, frame), theirs) {
            (Ok(ours), Ok(theirs)) => {
                prop_assert_eq!(ours.error_code, theirs.error_code);
                prop_assert_eq!(ours.topics.len(), theirs.responses.len());
                for (ours, theirs) in ours.topics.iter().zip(&theirs.responses) {
                    prop_assert_eq!(&ours.name, &theirs.topic.0);
                    prop_assert_eq!(ours.partitions.len(), theirs.partitions.len());
                    for (ours, theirs) in ours.partitions.iter().zip(&theirs.partitions) {
                        prop_assert_eq!(ours.partition, theirs.partition_index);
                        prop_assert_eq!(ours.error_code, theirs.error_code);
                        prop_assert_eq!(ours.high_watermark, theirs.high_watermark);
                        prop_assert_eq!(ours.log_start_offset, theirs.log_start_offset);
                        let end = ours.diverging_epoch.map_or(-1, |(_, end)| end);
                        prop_assert_eq!(end, theirs.diverging_epoch.end_offset.max(-1));
                        let records = theirs.records.clone().unwrap_or_default();
                        prop_assert_eq!(ours.records.to_bytes(), records);
                    }
                }
            }
            (ours, theirs) => prop_assert_eq!(ours.is_ok(), theirs.is_ok()),
        }
    }

    #[test]
    fn mutated_frame_is_rejected_or_decodes(which in any::<Index>(), mutations in arbitrary_mutations()) {
        let frames = valid_frames();
        let frame = apply_mutations(&frames[which.index(frames.len())], &mutations);
        match parse_request(frame, &TEST_SIZE_LIMITS) {
            // A frame that passes validation must also decode.
            Err(RequestParseError::InvalidFrame(why)) => prop_assert_ne!(why, "failed to decode the request"),
            Err(RequestParseError::UnsupportedVersion(parsed)) => drop(unsupported_version_response(&parsed)),
            Ok(got) => drop(encoded(&got.body, got.version)),
        }
    }

    #[test]
    fn arbitrary_body_is_rejected_or_decodes(
        api in any::<Index>(), version in 0i16..14,
        body in prop::collection::vec(prop_oneof![3 => 0u8..4, 1 => any::<u8>()], 0..80),
    ) {
        let api = &APIS[api.index(APIS.len())];
        let head: &[u8] = if version >= api.request_schema.first_flexible_version { &[0] } else { &[] };
        match parse_request(raw_request_frame(api.key as i16, version, &[head, &body].concat()), &TEST_SIZE_LIMITS) {
            Err(RequestParseError::InvalidFrame(why)) => prop_assert_ne!(why, "failed to decode the request"),
            Err(RequestParseError::UnsupportedVersion(parsed)) => drop(unsupported_version_response(&parsed)),
            Ok(got) => drop(encoded(&got.body, got.version)),
        }
        let frame: Bytes = [&[0, 0, 0, 9][..], head, &body].concat().into();
        let _ = decode_response::<MetadataRequest>(version.min(9), frame.clone());
        let _ = decode_response::<FetchRequest>(version.clamp(4, 12), frame.clone());
        let _ = decode_response::<ProduceRequest>(version.clamp(3, 9), frame);
    }

    #[test]
    fn mutated_batch_is_rejected_or_matches_its_header(
        codec in prop::sample::select(&Codec::ALL[..]),
        values in prop::collection::vec(prop::collection::vec(0u8..3, 0..60), 1..6),
        mutations in arbitrary_mutations(),
    ) {
        let records: Vec<Record> = values
            .iter()
            .map(|v| Record { timestamp: 5, value: Some(v.clone().into()), ..Record::default() })
            .collect();
        let good = batch::encode_batch(&records, codec, None);
        // Recompute the checksum, or validation would stop there.
        let bytes = apply_mutations(&good, &mutations);
        let bytes = if bytes.len() < 21 { bytes.into() } else { batch::with_checksum(bytes) };
        let small = SizeLimits { batch_max: 2048, decompressed_max: 2048, buffered_max: 2048, request_max: 4096 };
        if let Ok(found) = batch::parse_batches(bytes.clone(), BatchOrigin::Producer, &small) {
            let found = &found[0];
            let read = batch::decode_records(found, &small).unwrap();
            prop_assert!(read.iter().map(|r| r.offset).eq(found.first_offset()..=found.last_offset()));
            prop_assert_eq!(read.len(), found.header().record_count as usize);
        }
        for found in batch::parse_batches(bytes, BatchOrigin::BrokerOrDisk, &small).unwrap_or_default() {
            if let Ok(read) = batch::decode_records(&found, &small) {
                // Each record takes at least seven bytes.
                prop_assert!(read.len() <= 2048 / 7);
            }
        }
    }
}
