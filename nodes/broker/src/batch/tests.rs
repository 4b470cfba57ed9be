//! Tests for encoding and decoding batches, including batches from other implementations and
//! malicious ones. Each invalid input names its expected error, so that a rejection for the wrong
//! reason fails the test. Allocation limits are checked through buffer capacities, because a
//! counting allocator would need unsafe code.

use bytes::Bytes;
use proptest::prelude::*;

use super::*;

const TEST_LIMITS: SizeLimits = SizeLimits {
    batch_max: 1 << 20,
    decompressed_max: 1 << 20,
    buffered_max: 1 << 20,
    request_max: 1 << 20,
};

fn arb_record() -> impl Strategy<Value = Record> {
    let bytes =
        || prop::option::of(prop::collection::vec(any::<u8>(), 0..40).prop_map(Bytes::from));
    (0i64..1 << 50, bytes(), bytes()).prop_map(|(timestamp, key, value)| Record {
        offset: 0,
        timestamp,
        key,
        value,
    })
}

fn arb_codec() -> impl Strategy<Value = Codec> {
    prop::sample::select(&Codec::ALL[..])
}

fn parse_one_batch(bytes: Bytes) -> Result<RecordBatch, BatchError> {
    Ok(parse_batches(bytes, BatchOrigin::Producer, &TEST_LIMITS)?.remove(0))
}

proptest! {
    #[test]
    fn encoded_records_round_trip(
        records in prop::collection::vec(arb_record(), 1..30),
        codec in arb_codec(),
        producer in prop::option::of((0i64..9, 0i16..9, 0i32..9)),
        at in 0i64..1 << 40,
        cut in any::<prop::sample::Index>(),
    ) {
        let batch = parse_one_batch(encode_batch(&records, codec, producer)).unwrap().with_offset_and_epoch(at, 7);
        prop_assert_eq!((batch.first_offset(), batch.last_offset()), (at, at + records.len() as i64 - 1));
        prop_assert_eq!(batch.header().record_count as usize, records.len());
        let producer_fields = (batch.header().producer_id, batch.header().producer_epoch, batch.header().base_sequence);
        prop_assert_eq!(producer_fields, producer.unwrap_or((-1, -1, -1)));
        let latest = records.iter().map(|r| r.timestamp).max().unwrap();
        prop_assert_eq!(batch.header().max_timestamp, latest);

        // Parse the batch again as a broker sends it, in two slices, and then split at an arbitrary
        // byte.
        let chunks = batch.to_chunks();
        prop_assert_eq!(chunks.len(), batch.len());
        let shared = parse_batches(chunks.clone(), BatchOrigin::BrokerOrDisk, &TEST_LIMITS).unwrap();
        let slices = |batch: &RecordBatch| batch.to_chunks().parts().map(|p| p.as_ptr()).collect::<Vec<_>>();
        prop_assert_eq!(slices(&shared[0]), slices(&batch));
        let cut = cut.index(chunks.len() as usize) as u64;
        let mut pieces = chunks.slice(0, cut);
        pieces.extend(&chunks.slice(cut, chunks.len() - cut));
        let again = parse_batches(pieces, BatchOrigin::BrokerOrDisk, &TEST_LIMITS).unwrap();
        prop_assert_eq!(again.len(), 1);
        prop_assert_eq!(again[0].header(), batch.header());
        prop_assert_eq!(again[0].to_chunks(), batch.to_chunks());
        prop_assert_eq!(again[0].deep_copy(), again[0].clone());

        let read = decode_records(&again[0], &TEST_LIMITS).unwrap();
        let expected: Vec<_> =
            records.into_iter().zip(at..).map(|(r, offset)| Record { offset, ..r }).collect();
        prop_assert_eq!(read, expected);
    }
}

#[test]
fn only_peers_may_send_several_batches_or_a_truncated_last_one() {
    let record = Record { value: Some(Bytes::from_static(b"v")), ..Record::default() };
    let first = encode_batch(std::slice::from_ref(&record), Codec::None, None);
    let second = encode_batch(&[record.clone(), record], Codec::Gzip, None);
    let both: Bytes = [&first[..], &second[..]].concat().into();
    assert!(matches!(parse_one_batch(both.clone()), Err(BatchError::InvalidRecord(_))));
    let stamped = |bytes: &Bytes, at| {
        parse_one_batch(bytes.clone()).unwrap().with_offset_and_epoch(at, 1).to_chunks()
    };
    let mut chunks = stamped(&first, 5);
    chunks.extend(&stamped(&second, 6));
    for cut in 0..=both.len() {
        let whole = usize::from(cut >= first.len()) + usize::from(cut == both.len());
        let found =
            parse_batches(both.slice(..cut), BatchOrigin::BrokerOrDisk, &TEST_LIMITS).unwrap();
        assert_eq!(found.len(), whole, "{cut}");
        let found =
            parse_batches(chunks.slice(0, cut as u64), BatchOrigin::BrokerOrDisk, &TEST_LIMITS)
                .unwrap();
        assert_eq!(
            found.iter().map(RecordBatch::first_offset).collect::<Vec<_>>(),
            [5, 6][..whole],
            "{cut}"
        );
    }
    for cut in 0..first.len() {
        assert!(parse_one_batch(first.slice(..cut)).is_err(), "{cut}");
    }
}

#[test]
fn invalid_batches_get_the_matching_error_code() {
    let good = encode_batch(&[Record::default(), Record::default()], Codec::None, Some((9, 0, 4)));
    let with = |at: usize, bytes: &[u8]| {
        let mut out = good.to_vec();
        out[at..at + bytes.len()].copy_from_slice(bytes);
        parse_one_batch(with_checksum(out)).map_err(BatchError::code)
    };
    assert!(with(0, &[]).is_ok());
    let cases: &[(&str, usize, &[u8], i16)] = &[
        ("negative length", 8, &[0xff; 4], 2),
        ("length below the header", 8, &[0, 0, 0, 48], 2),
        ("length over the limit", 8, &[0x7f, 0xff, 0xff, 0xff], 10),
        ("format 1", 16, &[1], 43),
        ("format 3", 16, &[3], 2),
        ("codec 5", 21, &[0, 5], 76),
        ("transactional", 21, &[0, 0x10], 48),
        ("control", 21, &[0, 0x20], 87),
        ("LogAppendTime timestamps", 21, &[0, 8], 32),
        ("negative last offset delta", 23, &[0xff; 4], 2),
        ("more offsets than records", 23, &[0, 0, 0, 2], 87),
        ("no records", 57, &[0; 4], 87),
        ("negative count", 57, &[0xff; 4], 2),
        ("negative offset", 0, &[0xff; 8], 2),
        ("offset overflow", 0, &[0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xfe], 2),
        ("idempotent producer without a sequence number", 53, &[0xff; 4], 87),
        ("an idempotent producer without epoch", 51, &[0xff; 2], 87),
    ];
    for (what, at, bytes, code) in cases {
        assert_eq!(with(*at, bytes).err(), Some(*code), "{what}");
    }
    let mut damaged = good.to_vec();
    damaged[70] ^= 1;
    assert_eq!(parse_one_batch(damaged.into()).err().map(BatchError::code), Some(2));
}

#[test]
fn codecs_round_trip_and_enforce_the_size_limit() {
    let texts = [vec![], vec![7], b"abcabcabc".repeat(30_000), (0..=255).collect::<Vec<u8>>()];
    for codec in Codec::ALL {
        for text in &texts {
            let compressed = codec.compress(text);
            for cap in [text.len(), text.len() + 1, 1 << 20] {
                let out = codec.decompress(&compressed, cap).unwrap().into_owned();
                assert_eq!(&out, text, "{codec:?} {}", text.len());
                assert!(out.capacity() <= cap.max(64), "{codec:?} {} {}", out.capacity(), cap);
            }
            if !text.is_empty() {
                let short = codec.decompress(&compressed, text.len() - 1);
                assert_eq!(short.err(), Some(BatchError::TooLarge), "{codec:?}");
            }
            if codec != Codec::None {
                for cut in 0..compressed.len().min(200) {
                    // Snappy framing has no end marker, so truncation between blocks yields a
                    // prefix.
                    if let Ok(out) = codec.decompress(&compressed[..cut], 1 << 20) {
                        assert!(
                            codec == Codec::Snappy && text.starts_with(&out),
                            "{codec:?} {cut}"
                        );
                    }
                }
            }
        }
    }
}

/// Builds a batch of `count` identical records, compressed with `compress`.
fn repeated_record_batch(
    count: i32,
    value: usize,
    compress: impl Fn(&[u8]) -> Vec<u8>,
    codec: Codec,
) -> Bytes {
    let mut batch = BatchBuilder::new(Codec::None, 0);
    (0..count).for_each(|_| batch.push(0, None, Some(&[&vec![b'v'; value]])));
    let plain = batch.finish(None);
    let mut out = plain[..HEADER_LEN].to_vec();
    out.extend_from_slice(&compress(&plain[HEADER_LEN..]));
    let length = (out.len() - LENGTH_FIELD_END) as i32;
    out[8..LENGTH_FIELD_END].copy_from_slice(&length.to_be_bytes());
    out[22] = codec.attribute_bits() as u8;
    with_checksum(out)
}

#[test]
fn wire_size_and_decompressed_size_have_separate_limits() {
    let limits = SizeLimits {
        batch_max: 64 << 10,
        decompressed_max: 4 << 20,
        buffered_max: 1 << 20,
        request_max: 1 << 20,
    };
    let parse = |bytes: Bytes| {
        let parse = parse_batches(bytes, BatchOrigin::Producer, &limits);
        parse.map(|batches| batches[0].header().record_count).map_err(BatchError::code)
    };
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let of = |count| repeated_record_batch(count, 500, |bytes| codec.compress(bytes), codec);
        // Snappy expands one byte to at most 22.
        let many = if codec == Codec::Snappy { 2000 } else { 6000 };
        assert_eq!(parse(of(many)), Ok(many), "{codec:?}");
        assert_eq!(parse(of(9000)), Err(10), "{codec:?}");
    }
    let plain = |value| repeated_record_batch(1, value, <[u8]>::to_vec, Codec::None);
    assert_eq!(parse(plain(60 << 10)), Ok(1));
    assert_eq!(parse(plain(65 << 10)), Err(10));
}

#[test]
fn zstd_windows_up_to_128_mib_are_accepted() {
    use std::io::Write;
    let limits = SizeLimits { buffered_max: 1 << 20, decompressed_max: 4 << 20, ..TEST_LIMITS };
    let with = |log: u32, count: i32| {
        let pack = |bytes: &[u8]| {
            let mut out = ::zstd::stream::write::Encoder::new(Vec::new(), 1).unwrap();
            out.window_log(log).unwrap();
            out.write_all(bytes).unwrap();
            out.finish().unwrap()
        };
        let bytes = repeated_record_batch(count, 1000, pack, Codec::Zstd);
        // The frame declares this window size regardless of its content.
        assert_eq!(u32::from(bytes[HEADER_LEN + 5] >> 3) + 10, log);
        parse_batches(bytes, BatchOrigin::Producer, &limits).map(|_| ()).map_err(BatchError::code)
    };
    assert_eq!(with(27, 900), Ok(()));
    assert_eq!(with(28, 900), Err(2));
    // The output exceeds the buffer limit. In the second case the window does too.
    assert_eq!(with(19, 3000), Ok(()));
    assert_eq!(with(27, 3000), Ok(()));
    assert_eq!(with(27, 5000), Err(10));
}

#[test]
fn large_buffers_take_the_global_lock() {
    use std::sync::TryLockError;
    let text = vec![b'x'; 3 << 20];
    let zstd = ::zstd::stream::encode_all(&text[..], 22).unwrap();
    let snappy = snap::raw::Encoder::new().compress_vec(&text).unwrap();
    for (codec, compressed) in [(Codec::Zstd, zstd), (Codec::Snappy, snappy)] {
        let mut output_len = 0;
        let mut assert_locked = |piece: &[u8]| {
            assert!(matches!(unpack::LARGE_BUFFER_LOCK.try_lock(), Err(TryLockError::WouldBlock)));
            output_len += piece.len();
            Ok(())
        };
        assert_eq!(
            codec.decompress_chunks(&compressed, 4 << 20, 1 << 20, &mut assert_locked),
            Ok(()),
            "{codec:?}"
        );
        assert_eq!(output_len, text.len());
        let short = codec.decompress_chunks(&compressed, 2 << 20, 1 << 20, &mut |_| Ok(()));
        assert_eq!(short, Err(BatchError::TooLarge), "{codec:?}");
    }
}

#[test]
fn snappy_accepts_raw_and_framed_input() {
    let text = b"one two three one two three".repeat(100);
    let raw = snap::raw::Encoder::new().compress_vec(&text).unwrap();
    assert_eq!(Codec::Snappy.decompress(&raw, 1 << 20).unwrap(), &text[..]);
    let framed = Codec::Snappy.compress(&text);
    assert_eq!(&framed[..8], b"\x82SNAPPY\0");
    assert_eq!(Codec::Snappy.decompress(&framed, 1 << 20).unwrap(), &text[..]);
}

#[test]
fn lz4_frames_from_other_encoders_are_accepted() {
    use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
    use std::io::Write;
    let text = b"some text that repeats itself, ".repeat(9000);
    for mode in [BlockMode::Independent, BlockMode::Linked] {
        for size in [BlockSize::Max64KB, BlockSize::Max4MB] {
            for checksums in [false, true] {
                let info = FrameInfo::new()
                    .block_mode(mode)
                    .block_size(size)
                    .block_checksums(checksums)
                    .content_checksum(checksums)
                    .content_size(checksums.then_some(text.len() as u64));
                let mut out = FrameEncoder::with_frame_info(info, Vec::new());
                out.write_all(&text).unwrap();
                let compressed = out.finish().unwrap();
                assert_eq!(Codec::Lz4.decompress(&compressed, 1 << 20).unwrap(), &text[..]);
            }
        }
    }
}

#[test]
fn size_declared_by_a_frame_is_not_allocated() {
    // An lz4 header of 4 MiB blocks, a content size of 1 GiB, and one block of two bytes.
    let mut lz4 = vec![0x04, 0x22, 0x4d, 0x18, 0x68, 0x70];
    lz4.extend_from_slice(&(1u64 << 30).to_le_bytes());
    lz4.extend_from_slice(&[0, 2, 0, 0, 0, 0x10, b'x', 0, 0, 0, 0]);
    let out = Codec::Lz4.decompress(&lz4, 1 << 20).unwrap().into_owned();
    assert_eq!(out, b"x");
    assert!(out.capacity() <= 2 * 255);
    // A zstd frame that declares 1 GiB and has one raw block of one byte.
    let zstd = b"\x28\xb5\x2f\xfd\xa0\x00\x00\x00\x40\x09\x00\x00x";
    assert_eq!(Codec::Zstd.decompress(zstd, 1 << 20).err(), Some(BatchError::TooLarge));
    assert!(matches!(Codec::Zstd.decompress(zstd, 2 << 30), Err(BatchError::Corrupt(_))));
    // RLE blocks that each expand from four bytes to 128 KiB, up to the limit.
    let mut rle = b"\x28\xb5\x2f\xfd\x00\x38".to_vec();
    for _ in 0..9 {
        rle.extend_from_slice(&[0x02, 0x00, 0x10, b'y']);
    }
    rle.extend_from_slice(&[0x03, 0x00, 0x10, b'y']);
    assert_eq!(Codec::Zstd.decompress(&rle, 10 * (128 << 10)).unwrap().len(), 10 * (128 << 10));
    assert_eq!(Codec::Zstd.decompress(&rle, 9 * (128 << 10)).err(), Some(BatchError::TooLarge));
}

proptest! {
    #[test]
    fn arbitrary_input_never_decompresses_beyond_the_limit(
        codec in arb_codec(),
        head in prop::sample::select(vec![
            &b""[..], b"\x04\x22\x4d\x18\x60\x40\x82",
            b"\x28\xb5\x2f\xfd", b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01",
            b"\x1f\x8b\x08\0\0\0\0\0\0\x03",
        ]),
        body in prop::collection::vec(any::<u8>(), 0..200),
        cap in 0usize..5000,
    ) {
        let bytes = [head, &body].concat();
        if let Ok(out) = codec.decompress(&bytes, cap) {
            prop_assert!(out.len() <= cap);
            prop_assert!(out.into_owned().capacity() <= cap.max(64));
        }
        let _ = parse_batches(bytes.clone(), BatchOrigin::BrokerOrDisk, &TEST_LIMITS);
        let _ = parse_batches(bytes, BatchOrigin::Producer, &TEST_LIMITS);
    }
}
