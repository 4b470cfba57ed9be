//! Wire format tests. Every message in every version is checked against the encoder and decoder of
//! the `kafka-protocol` crate, and unsupported versions must be rejected in their own format.
//! Separate tests with real clients cover the bytes that clients actually send.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Message, VersionRange};

use super::*;
use crate::api::{APIS, find_api};

mod hostile;
mod samples;

const TEST_SIZE_LIMITS: SizeLimits = SizeLimits {
    batch_max: 1 << 20,
    decompressed_max: 1 << 20,
    buffered_max: 1 << 20,
    request_max: 1 << 20,
};

/// Decodes a message and asserts that no bytes remain.
fn decode_exact<T: Encodable + Decodable>(bytes: &[u8], version: i16) -> T {
    let mut rest = Bytes::copy_from_slice(bytes);
    let read = T::decode(&mut rest, version).unwrap();
    assert!(rest.is_empty(), "{version}: {} bytes are left", rest.len());
    read
}

/// Checks that a request and its response round-trip in every served version.
fn assert_round_trips<R>()
where
    R: KafkaRequest + Debug,
    R::Response: PartialEq + Debug,
{
    let api = find_api(R::KEY).unwrap();
    for version in api.served_versions.0..=api.served_versions.1 {
        let plain = samples::sample_message_body(api.request_schema, version);
        let sent: R = decode_exact(&plain, version);
        let frame = encode_request(version, 77, "somebody", &sent).unwrap().to_bytes();
        let got = parse_request(frame.clone(), &TEST_SIZE_LIMITS).unwrap();
        assert_eq!((got.api_key, got.version, got.correlation_id), (api.key, version, 77));
        assert_eq!(encoded(&got.body, version), plain, "{:?} {version}", api.key);
        // A truncated request is rejected, and trailing bytes are ignored.
        for cut in 0..frame.len() {
            assert!(
                parse_request(frame.slice(..cut), &TEST_SIZE_LIMITS).is_err(),
                "{:?} {version} {cut}",
                api.key
            );
        }
        let longer = [&frame[..], &[0]].concat();
        let got = parse_request(longer, &TEST_SIZE_LIMITS).unwrap();
        assert_eq!(encoded(&got.body, version), plain, "{:?} {version}", api.key);

        let plain = samples::sample_message_body(api.response_schema, version);
        let reply: R::Response = decode_exact(&plain, version);
        let frame = encode_response(version, 78, &reply).unwrap();
        assert_eq!(response_correlation_id(&frame), Some(78));
        let frame = frame.to_bytes();
        assert!(frame.ends_with(&plain), "{:?} {version}", api.key);
        assert_eq!(
            decode_response::<R>(version, frame.clone()).unwrap(),
            reply,
            "{:?} {version}",
            api.key
        );
        for cut in 0..frame.len() {
            assert!(decode_response::<R>(version, frame.slice(..cut)).is_err());
        }
    }
}

macro_rules! for_all_messages {
    ($($key:ident $body:ident $class:literal $served:tt $advertised:tt $schema:ident;)+) => {
        /// Encodes a request body with `kafka-protocol`.
        fn encoded(body: &RequestKind, version: i16) -> Vec<u8> {
            let mut out = BytesMut::new();
            match body { $(RequestKind::$key(body) => body.encode(&mut out, version),)+ }.unwrap();
            out.into()
        }

        /// The versions that `kafka-protocol` supports.
        fn known(key: ApiKey) -> VersionRange {
            match key { $(ApiKey::$key => $body::VERSIONS,)+ other => panic!("{other:?}") }
        }

        #[test]
        fn every_message_round_trips_in_every_version() {
            $(assert_round_trips::<$body>();)+
        }
    };
}
api::with_apis!(for_all_messages);

#[test]
fn zero_copy_codecs_match_kafka_protocol() {
    let batches = [Bytes::from_static(b"one batch"), Bytes::from_static(b"and another")];
    for version in 3..=9 {
        let partitions = vec![(0, batches[0].clone()), (5, batches[1].clone())];
        let topics = vec![ProduceTopicBatches { name: "t".into(), partitions }];
        let sent = ZeroCopyProduceRequest { acks: -1, timeout_ms: 1500, topics };
        let frame = encode_request(version, 1, "c", &sent).unwrap();
        // The frame shares the producer's slices.
        assert!(frame.parts().any(|p| p.as_ptr() == batches[0].as_ptr()));
        let got = parse_request(frame, &TEST_SIZE_LIMITS).unwrap();
        let RequestKind::Produce(got) = got.body else { panic!("expected a Produce request") };
        let shared = got.topic_data[0].partition_data[0].records.as_ref().unwrap();
        assert_eq!(shared.as_ptr(), batches[0].as_ptr());
        assert_eq!((got.acks, got.timeout_ms, got.topic_data.len()), (-1, 1500, 1));
        let data = &got.topic_data[0].partition_data;
        assert_eq!((data[0].index, data[0].records.as_ref()), (0, Some(&batches[0])));
        assert_eq!((data[1].index, data[1].records.as_ref()), (5, Some(&batches[1])));
    }
    for version in 4..=12 {
        let mut records = Chunks::from(batches[0].clone());
        records.push(batches[1].clone());
        let full = FetchedPartition {
            partition: 3,
            high_watermark: 40,
            log_start_offset: if version >= 5 { 2 } else { -1 },
            diverging_epoch: (version >= 12).then_some((4, 17)),
            current_leader: (version >= 12).then_some((2, 5)),
            records,
            ..FetchedPartition::default()
        };
        let none = FetchedPartition { log_start_offset: -1, ..FetchedPartition::default() };
        let empty = FetchedPartition { partition: 4, error_code: 1, ..none };
        let topic = FetchedTopic { name: "topic".into(), partitions: vec![full, empty] };
        let reply = ZeroCopyFetchResponse { error_code: 0, topics: vec![topic] };
        assert_eq!(reply.record_bytes(), 20);
        let frame = reply.encode_frame(version, 9).unwrap();
        assert!(frame.parts().any(|p| p.as_ptr() == batches[1].as_ptr()));
        let got = decode_response::<ZeroCopyFetchRequest>(version, frame.clone()).unwrap();
        assert_eq!(got, reply);
        let shared = &got.topics[0].partitions[0].records;
        assert!(shared.parts().map(|p| p.as_ptr()).eq(batches.iter().map(|b| b.as_ptr())));
        let got = decode_response::<FetchRequest>(version, frame).unwrap();
        let got = &got.responses[0];
        assert_eq!(got.topic.as_str(), "topic");
        let part = &got.partitions[0];
        assert_eq!((part.partition_index, part.error_code, part.high_watermark), (3, 0, 40));
        assert_eq!(part.last_stable_offset, 40);
        assert_eq!(part.records.as_deref(), Some(&b"one batchand another"[..]));
        if version >= 12 {
            assert_eq!((part.diverging_epoch.epoch, part.diverging_epoch.end_offset), (4, 17));
            let leader = &part.current_leader;
            assert_eq!((leader.leader_id.0, leader.leader_epoch), (2, 5));
        }
        assert_eq!((got.partitions[1].partition_index, got.partitions[1].error_code), (4, 1));
    }
}

#[test]
fn advertised_and_served_versions_are_consistent() {
    for api in APIS {
        let (first, last) = api.served_versions;
        let known = known(api.key);
        assert!(known.min <= first && last <= known.max, "{:?}", api.key);
        let Some((advertised_first, advertised_last)) = api.advertised_versions else { continue };
        assert_eq!(advertised_last, last, "{:?}", api.key);
        assert!(advertised_first <= first);
        // The first flexible request and response versions match `kafka-protocol`.
        for version in first..=last {
            let flexible = api.key.request_header_version(version) > 1;
            assert_eq!(
                flexible,
                version >= api.request_schema.first_flexible_version,
                "{:?} {version}",
                api.key
            );
            let flexible = api.key.response_header_version(version) > 0;
            let ours = version >= api.response_schema.first_flexible_version
                && api.key != ApiKey::ApiVersions;
            assert_eq!(flexible, ours, "{:?} {version}", api.key);
        }
    }
}

/// Builds a request of any version from a header and an encoded body.
fn raw_request_frame(key: i16, version: i16, body: &[u8]) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(key);
    out.put_i16(version);
    out.put_i32(41);
    out.put_i16(2);
    out.put_slice(b"me");
    out.put_slice(body);
    out.freeze()
}

fn version_rejection_response(key: i16, version: i16, body: &[u8]) -> Option<Bytes> {
    match parse_request(raw_request_frame(key, version, body), &TEST_SIZE_LIMITS) {
        Err(RequestParseError::UnsupportedVersion(sent)) => {
            unsupported_version_response(&sent).map(|reply| reply.to_bytes())
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn too_new_api_versions_request_gets_version_0_response() {
    for version in [4, 5, 99] {
        let mut reply = version_rejection_response(18, version, b"\x01\x02\x03whatever").unwrap();
        assert_eq!(reply.split_to(4)[..], 41i32.to_be_bytes());
        let reply = ApiVersionsResponse::decode(&mut reply, 0).unwrap();
        assert_eq!(reply.error_code, 35);
        assert!(
            reply.api_keys.contains(
                &api_versions_response::ApiVersion::default()
                    .with_api_key(0)
                    .with_min_version(0)
                    .with_max_version(9)
            )
        );
        // The versions that librdkafka requires before it uses idempotence, LZ4 or zstd.
        for (key, min, max) in [(0, 2, 7), (1, 2, 10), (10, 0, 0), (22, 0, 0), (2, 1, 1)] {
            let api = reply.api_keys.iter().find(|api| api.api_key == key).unwrap();
            assert!(api.min_version <= min && max <= api.max_version, "{key}");
        }
        let is_internal = |key: i16| [56, 62, 63, 67].contains(&key);
        assert!(
            !reply.api_keys.iter().any(|api| is_internal(api.api_key)),
            "inter-broker APIs are not advertised"
        );
    }
}

#[test]
fn advertised_only_versions_are_rejected_in_their_own_format() {
    // A topic "ab" with partitions 0 and 7.
    let topic = b"\0\0\0\x01\0\x02ab\0\0\0\x02";
    let code = [0, 35];
    let unknown = [0xff; 8];
    for version in 0..=2i16 {
        let records = b"\0\0\0\0\0\0\0\x03xyz\0\0\0\x07\xff\xff\xff\xff";
        let body = [&b"\0\x01\0\0\x05\xdc"[..], topic, records].concat();
        let time = if version >= 2 { &unknown[..] } else { &[] };
        let throttle: &[u8] = if version >= 1 { &[0; 4] } else { &[] };
        let first = &[0, 0, 0, 0][..];
        let second = &[0, 0, 0, 7][..];
        let reply = [
            &41i32.to_be_bytes()[..],
            topic,
            first,
            &code,
            &unknown,
            time,
            second,
            &code,
            &unknown,
            time,
            throttle,
        ]
        .concat();
        assert_eq!(version_rejection_response(0, version, &body).unwrap(), reply, "{version}");
        let acks_zero = [&b"\0\0\0\0\x05\xdc"[..], topic, records].concat();
        assert_eq!(version_rejection_response(0, version, &acks_zero), None);
        for cut in 0..body.len() {
            assert_eq!(version_rejection_response(0, version, &body[..cut]), None);
        }
    }
    for version in 0..=3i16 {
        let max_bytes: &[u8] = if version >= 3 { &[1; 4] } else { &[] };
        let first = [[0; 4], [9; 4], [9; 4], [9; 4]].concat();
        let second = b"\0\0\0\x07abcdabcdabcd";
        let body = [&[0; 12][..], max_bytes, topic, &first, second].concat();
        let throttle: &[u8] = if version >= 1 { &[0; 4] } else { &[] };
        let rest = [&code[..], &unknown, &[0; 4]].concat();
        let reply =
            [&41i32.to_be_bytes()[..], throttle, topic, &[0; 4], &rest, b"\0\0\0\x07", &rest]
                .concat();
        assert_eq!(version_rejection_response(1, version, &body).unwrap(), reply, "{version}");
    }
    for version in 0..=1i16 {
        let validate_only: &[u8] = if version >= 1 { &[0] } else { &[] };
        let assigned = b"\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\x01\0\0\0\x02";
        let configs = b"\0\0\0\x01\0\x01k\xff\xff";
        let body =
            [&b"\0\0\0\x01\0\x02ab\0\0\0\x03\0\x01"[..], assigned, configs, &[0; 4], validate_only]
                .concat();
        let why: &[u8] = if version >= 1 { &[0xff; 2] } else { &[] };
        let reply = [&41i32.to_be_bytes()[..], b"\0\0\0\x01\0\x02ab", &code, why].concat();
        assert_eq!(version_rejection_response(19, version, &body).unwrap(), reply, "{version}");
    }
    // Versions that are not advertised get no response.
    assert_eq!(version_rejection_response(0, 10, b""), None);
    assert_eq!(version_rejection_response(3, 12, b""), None);
    assert_eq!(version_rejection_response(56, 1, b""), None);
}

/// librdkafka 2.16 sends this Metadata request for all topics. It encodes the null array in four
/// bytes instead of one.
#[test]
fn trailing_bytes_after_request_are_ignored() {
    let request =
        parse_request(raw_request_frame(3, 9, &[0, 0, 0, 0, 0, 1, 0, 0, 0]), &TEST_SIZE_LIMITS)
            .unwrap();
    assert!(matches!(request.body, RequestKind::Metadata(sent) if sent.topics.is_none()));
}
