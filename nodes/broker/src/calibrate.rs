//! Microbenchmarks of the kinds of CPU work that a broker does. Each is prepared once and then
//! repeated. `calibrate` runs them on a real host and writes their costs to a profile, so that
//! results which depend on these costs are predicted rather than fitted.
//!
//! There are two inputs, both identical on every host. `generate_json_events` produces text that
//! compresses severalfold. `incompressible_bytes` produces noise that does not compress.
//!
//! Not measured: work outside this process (writing a log line to a file, or a batch to a socket)
//! and cold caches.

use std::hint::black_box;

use bytes::Bytes;
use host::{BenchmarkFn, Host, Microbenchmark, Wall};
use tokio::sync::oneshot;

use crate::batch::{BatchBuilder, Codec};
use crate::hot_log;
use crate::place::PartitionId;

/// The length of `format_typical_log_line`, in bytes.
const TYPICAL_LOG_LINE_BYTES: u64 = 124;

/// The size of a record's value, as in the benchmark of the report `chronik_releases`.
const RECORD_VALUE_BYTES: u64 = 256;
/// Batch sizes to compress, from typical producer batches up to the usual maximum.
const COMPRESSION_SIZES: &[u64] = &[1_024, 16_384, 131_072, 1_048_576];

/// All of the broker's microbenchmarks.
pub const CALIBRATIONS: &[Microbenchmark] = &[
    Microbenchmark {
        kind: "task_spawn",
        about: "Spawning an empty task on its parent's thread and running it to completion.",
        unit: "task",
        unit_bytes: 0,
        sizes: &[0],
        prepare: task_spawn_benchmark_fn,
    },
    Microbenchmark {
        kind: "log_line",
        about: "Formatting log lines on the hot path, by bytes of text.",
        unit: "line",
        unit_bytes: TYPICAL_LOG_LINE_BYTES,
        sizes: &[
            TYPICAL_LOG_LINE_BYTES,
            4 * TYPICAL_LOG_LINE_BYTES,
            12 * TYPICAL_LOG_LINE_BYTES,
            48 * TYPICAL_LOG_LINE_BYTES,
        ],
        prepare: log_line_benchmark_fn,
    },
    Microbenchmark {
        kind: "record_encode",
        about: "Building a batch of 256-byte records, including its checksum, by bytes of values.",
        unit: "record",
        unit_bytes: RECORD_VALUE_BYTES,
        sizes: &[
            RECORD_VALUE_BYTES,
            16 * RECORD_VALUE_BYTES,
            64 * RECORD_VALUE_BYTES,
            1_024 * RECORD_VALUE_BYTES,
        ],
        prepare: record_encode_benchmark_fn,
    },
    define_compression_benchmark(
        "gzip_compress",
        "Compressing JSON events with gzip at its default level.",
        |_, bytes| compression_benchmark_fn(Codec::Gzip, generate_json_events(bytes)),
    ),
    define_compression_benchmark(
        "snappy_compress",
        "Compressing JSON events with Snappy, in xerial framing.",
        |_, bytes| compression_benchmark_fn(Codec::Snappy, generate_json_events(bytes)),
    ),
    define_compression_benchmark(
        "lz4_compress",
        "Compressing JSON events in the LZ4 frame format.",
        |_, bytes| compression_benchmark_fn(Codec::Lz4, generate_json_events(bytes)),
    ),
    define_compression_benchmark(
        "lz4_compress_noise",
        "Compressing incompressible bytes in the LZ4 frame format.",
        |_, bytes| compression_benchmark_fn(Codec::Lz4, incompressible_bytes(bytes)),
    ),
    define_compression_benchmark(
        "zstd_compress",
        "Compressing JSON events with zstd at its default level.",
        |_, bytes| compression_benchmark_fn(Codec::Zstd, generate_json_events(bytes)),
    ),
    define_compression_benchmark(
        "zstd_compress_noise",
        "Compressing incompressible bytes with zstd at its default level.",
        |_, bytes| compression_benchmark_fn(Codec::Zstd, incompressible_bytes(bytes)),
    ),
    Microbenchmark {
        kind: "crc32c",
        about: "Computing a batch's checksum, by batch size.",
        unit: "byte",
        unit_bytes: 1,
        sizes: &[256, 4_096, 65_536, 1_048_576],
        prepare: crc32c_benchmark_fn,
    },
];

/// Defines a compression benchmark, sized by input bytes.
const fn define_compression_benchmark(
    kind: &'static str,
    about: &'static str,
    prepare: fn(&Host, u64) -> BenchmarkFn,
) -> Microbenchmark {
    Microbenchmark { kind, about, unit: "byte", unit_bytes: 1, sizes: COMPRESSION_SIZES, prepare }
}

fn benchmark_fn_from_sync(mut iteration: impl FnMut() -> u64 + Send + 'static) -> BenchmarkFn {
    Box::new(move |times| {
        let sum = (0..times).fold(0_u64, |sum, _| sum.wrapping_add(iteration()));
        Box::pin(std::future::ready(sum))
    })
}

fn task_spawn_benchmark_fn(host: &Host, _: u64) -> BenchmarkFn {
    let thread = host.thread("calibrate");
    Box::new(move |times| {
        let thread = thread.clone();
        Box::pin(async move {
            // A thread runs its tasks in spawn order, so the last one spawned finishes last.
            for _ in 1..times {
                thread.spawn("empty", async {});
            }
            let (tx, rx) = oneshot::channel();
            thread.spawn("last", async move {
                let _ = tx.send(());
            });
            let _ = rx.await;
            times
        })
    })
}

/// Formats a log line of typical length.
fn format_typical_log_line(out: &mut String, partition_id: &PartitionId) {
    let at = Wall(1_767_225_600_123_456_789);
    hot_log::format_hot_path_line(out, at, 4, partition_id, (1_234_567, 256));
}

fn log_line_benchmark_fn(_: &Host, bytes: u64) -> BenchmarkFn {
    let lines = bytes / TYPICAL_LOG_LINE_BYTES;
    let partition_id = PartitionId::new("bench-test", 1);
    let mut text = String::new();
    benchmark_fn_from_sync(move || {
        let mut written = 0;
        for _ in 0..lines {
            text.clear();
            format_typical_log_line(&mut text, black_box(&partition_id));
            written += black_box(text.len()) as u64;
        }
        written
    })
}

fn record_encode_benchmark_fn(_: &Host, bytes: u64) -> BenchmarkFn {
    let count = bytes / RECORD_VALUE_BYTES;
    let content = incompressible_bytes(RECORD_VALUE_BYTES);
    benchmark_fn_from_sync(move || {
        let capacity = count as usize * BatchBuilder::max_record_len(0, content.len());
        let mut batch = BatchBuilder::new(Codec::None, capacity);
        for _ in 0..count {
            batch.push(1_767_225_600_123, None, Some(&[black_box(&content[..])]));
        }
        batch.finish(None).len() as u64
    })
}

fn compression_benchmark_fn(codec: Codec, content: Bytes) -> BenchmarkFn {
    benchmark_fn_from_sync(move || codec.compress(black_box(&content)).len() as u64)
}

fn crc32c_benchmark_fn(_: &Host, bytes: u64) -> BenchmarkFn {
    let content = incompressible_bytes(bytes);
    benchmark_fn_from_sync(move || u64::from(::crc32c::crc32c(black_box(&content))))
}

/// Generates `bytes` bytes of concatenated JSON events.
fn generate_json_events(bytes: u64) -> Bytes {
    let words = ["click", "view", "purchase", "search", "login", "logout", "share", "rate"];
    let mut state = 7;
    let mut out = Vec::with_capacity(bytes as usize + 200);
    while out.len() < bytes as usize {
        let mut sample = |below: u64| splitmix(&mut state) % below;
        let id = sample(1 << 40);
        let user = sample(100_000);
        let word = words[sample(8) as usize];
        let event = format!(
            "{{\"id\":\"{id:010x}\",\"user\":\"user-{user:05}\",\"kind\":\"{word}\",\"page\":\"/item/{}\",\
             \"at\":\"2026-01-01T00:{:02}:{:02}Z\",\"ms\":{}}}\n",
            sample(5_000),
            sample(60),
            sample(60),
            sample(2_000)
        );
        out.extend_from_slice(event.as_bytes());
    }
    out.truncate(bytes as usize);
    out.into()
}

/// Generates `bytes` incompressible bytes.
fn incompressible_bytes(bytes: u64) -> Bytes {
    let mut state = 11;
    let words = (0..bytes.div_ceil(8)).flat_map(|_| splitmix(&mut state).to_le_bytes());
    words.take(bytes as usize).collect::<Vec<u8>>().into()
}

/// Source: Sebastiano Vigna, splitmix64.
fn splitmix(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *state;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typical_line_has_declared_length() {
        let mut out = String::new();
        format_typical_log_line(&mut out, &PartitionId::new("bench-test", 1));
        assert_eq!(out.len() as u64, TYPICAL_LOG_LINE_BYTES, "{out}");
    }

    #[test]
    fn text_compresses_and_noise_does_not() {
        let compressed_len = |content: &Bytes| Codec::Lz4.compress(content).len() as f64;
        let text = generate_json_events(65_536);
        let noise = incompressible_bytes(65_536);
        assert_eq!((text.len(), noise.len()), (65_536, 65_536));
        assert!(compressed_len(&text) < 0.5 * 65_536.0, "{}", compressed_len(&text));
        assert!(compressed_len(&noise) > 0.99 * 65_536.0, "{}", compressed_len(&noise));
    }

    #[test]
    fn kinds_are_unique_and_sizes_increase() {
        let mut kinds: Vec<&str> = CALIBRATIONS.iter().map(|c| c.kind).collect();
        kinds.sort_unstable();
        kinds.dedup();
        assert_eq!(kinds.len(), CALIBRATIONS.len());
        for c in CALIBRATIONS {
            assert!(c.sizes.windows(2).all(|w| w[0] < w[1]) && !c.sizes.is_empty(), "{}", c.kind);
        }
    }
}
