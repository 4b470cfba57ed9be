//! Microbenchmarks of the kinds of CPU work that a broker does. Each is prepared once and then
//! repeated. `calibrate` runs them on a real host and writes their costs to a profile, so that
//! results which depend on these costs are predicted rather than fitted.
//!
//! There are two inputs, both identical on every host. `text` is JSON events, which compress
//! severalfold. `noise` is incompressible.
//!
//! Not measured: work outside this process (writing a log line to a file, or a batch to a socket)
//! and cold caches.

use std::hint::black_box;

use bytes::Bytes;
use host::{Calibration, Host, Job, Wall};
use tokio::sync::oneshot;

use crate::batch::{Builder, Codec};
use crate::hot_log;
use crate::place::Place;

/// The length of `typical_line`, in bytes.
const LINE: u64 = 124;

/// The size of a record's value, as in the benchmark of the report `chronik_releases`.
const RECORD: u64 = 256;
/// Batch sizes to compress, from typical producer batches up to the usual maximum.
const COMPRESSED: &[u64] = &[1_024, 16_384, 131_072, 1_048_576];

/// All of the broker's microbenchmarks.
pub const CALIBRATIONS: &[Calibration] = &[
    Calibration {
        kind: "task_spawn",
        about: "Spawning an empty task on its parent's thread and running it to completion.",
        unit: "task",
        unit_bytes: 0,
        sizes: &[0],
        prepare: task_spawn,
    },
    Calibration {
        kind: "log_line",
        about: "Formatting log lines on the hot path, by bytes of text.",
        unit: "line",
        unit_bytes: LINE,
        sizes: &[LINE, 4 * LINE, 12 * LINE, 48 * LINE],
        prepare: log_line,
    },
    Calibration {
        kind: "record_encode",
        about: "Building a batch of 256-byte records, including its checksum, by bytes of values.",
        unit: "record",
        unit_bytes: RECORD,
        sizes: &[RECORD, 16 * RECORD, 64 * RECORD, 1_024 * RECORD],
        prepare: record_encode,
    },
    packs(
        "gzip_compress",
        "Compressing JSON events with gzip at its default level.",
        |_, bytes| packing(Codec::Gzip, text(bytes)),
    ),
    packs(
        "snappy_compress",
        "Compressing JSON events with Snappy, in xerial framing.",
        |_, bytes| packing(Codec::Snappy, text(bytes)),
    ),
    packs("lz4_compress", "Compressing JSON events in the LZ4 frame format.", |_, bytes| {
        packing(Codec::Lz4, text(bytes))
    }),
    packs(
        "lz4_compress_noise",
        "Compressing incompressible bytes in the LZ4 frame format.",
        |_, bytes| packing(Codec::Lz4, noise(bytes)),
    ),
    packs(
        "zstd_compress",
        "Compressing JSON events with zstd at its default level.",
        |_, bytes| packing(Codec::Zstd, text(bytes)),
    ),
    packs(
        "zstd_compress_noise",
        "Compressing incompressible bytes with zstd at its default level.",
        |_, bytes| packing(Codec::Zstd, noise(bytes)),
    ),
    Calibration {
        kind: "crc32c",
        about: "Computing a batch's checksum, by batch size.",
        unit: "byte",
        unit_bytes: 1,
        sizes: &[256, 4_096, 65_536, 1_048_576],
        prepare: crc32c,
    },
];

/// Defines a compression benchmark, sized by input bytes.
const fn packs(
    kind: &'static str,
    about: &'static str,
    prepare: fn(&Host, u64) -> Job,
) -> Calibration {
    Calibration { kind, about, unit: "byte", unit_bytes: 1, sizes: COMPRESSED, prepare }
}

fn ready(mut piece: impl FnMut() -> u64 + Send + 'static) -> Job {
    Box::new(move |times| {
        let sum = (0..times).fold(0_u64, |sum, _| sum.wrapping_add(piece()));
        Box::pin(std::future::ready(sum))
    })
}

fn task_spawn(host: &Host, _: u64) -> Job {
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
fn typical_line(out: &mut String, place: &Place) {
    let at = Wall(1_767_225_600_123_456_789);
    hot_log::line(out, at, 4, place, (1_234_567, 256));
}

fn log_line(_: &Host, bytes: u64) -> Job {
    let lines = bytes / LINE;
    let place = Place::new("bench-test", 1);
    let mut text = String::new();
    ready(move || {
        let mut written = 0;
        for _ in 0..lines {
            text.clear();
            typical_line(&mut text, black_box(&place));
            written += black_box(text.len()) as u64;
        }
        written
    })
}

fn record_encode(_: &Host, bytes: u64) -> Job {
    let count = bytes / RECORD;
    let content = noise(RECORD);
    ready(move || {
        let room = count as usize * Builder::cost(0, content.len());
        let mut batch = Builder::new(Codec::None, room);
        for _ in 0..count {
            batch.push(1_767_225_600_123, None, Some(&[black_box(&content[..])]));
        }
        batch.finish(None).len() as u64
    })
}

fn packing(codec: Codec, content: Bytes) -> Job {
    ready(move || codec.pack(black_box(&content)).len() as u64)
}

fn crc32c(_: &Host, bytes: u64) -> Job {
    let content = noise(bytes);
    ready(move || u64::from(::crc32c::crc32c(black_box(&content))))
}

/// Generates `bytes` bytes of concatenated JSON events.
fn text(bytes: u64) -> Bytes {
    let words = ["click", "view", "purchase", "search", "login", "logout", "share", "rate"];
    let mut state = 7;
    let mut out = Vec::with_capacity(bytes as usize + 200);
    while out.len() < bytes as usize {
        let mut draw = |below: u64| splitmix(&mut state) % below;
        let id = draw(1 << 40);
        let user = draw(100_000);
        let word = words[draw(8) as usize];
        let event = format!(
            "{{\"id\":\"{id:010x}\",\"user\":\"user-{user:05}\",\"kind\":\"{word}\",\"page\":\"/item/{}\",\
             \"at\":\"2026-01-01T00:{:02}:{:02}Z\",\"ms\":{}}}\n",
            draw(5_000),
            draw(60),
            draw(60),
            draw(2_000)
        );
        out.extend_from_slice(event.as_bytes());
    }
    out.truncate(bytes as usize);
    out.into()
}

/// Generates `bytes` incompressible bytes.
fn noise(bytes: u64) -> Bytes {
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
        typical_line(&mut out, &Place::new("bench-test", 1));
        assert_eq!(out.len() as u64, LINE, "{out}");
    }

    #[test]
    fn text_compresses_and_noise_does_not() {
        let packed = |content: &Bytes| Codec::Lz4.pack(content).len() as f64;
        let text = text(65_536);
        let noise = noise(65_536);
        assert_eq!((text.len(), noise.len()), (65_536, 65_536));
        assert!(packed(&text) < 0.5 * 65_536.0, "{}", packed(&text));
        assert!(packed(&noise) > 0.99 * 65_536.0, "{}", packed(&noise));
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
