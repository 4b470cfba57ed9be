//! Named, keyed random streams: the only source of randomness besides the executor's schedule.
//!
//! `stream(seed, name, a, b)` is ChaCha12 with a key made of these four values, so a stream is a
//! pure function of its name and key. An extra message, fault or client does not shift any other
//! stream. Studies can therefore compare cells with common random numbers, and a shrunk plan keeps
//! its meaning.
//!
//! Workloads are keyed by (client, op), and a node's own streams by (stream, host, boot, key).
//!
//! Link, disk and timer jitter is keyed by (virtual millisecond, ordinal within it). Most such keys
//! are used for one sample, so jitter uses SplitMix64, which needs no setup.

use host::Rng;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The source of all random streams of one run.
#[derive(Clone, Copy, Debug, Default)]
pub struct RandomStreams {
    seed: u64,
}

impl RandomStreams {
    /// Creates the random streams of `seed`.
    pub fn new(seed: u64) -> RandomStreams {
        RandomStreams { seed }
    }

    /// Returns the streams of branch `number`, which are independent of these.
    pub fn branch(&self, number: u64) -> RandomStreams {
        RandomStreams { seed: hash_pair(self.schedule_seed(0) ^ 0x6272_616e_6368, number) }
    }

    /// The ChaCha12 key of a stream.
    #[inline]
    pub fn key(&self, stream: &str, a: u64, b: u64) -> [u8; 32] {
        let mut key = [0; 32];
        key[0..8].copy_from_slice(&self.seed.to_le_bytes());
        key[8..16].copy_from_slice(&xxh3_64(stream.as_bytes()).to_le_bytes());
        key[16..24].copy_from_slice(&a.to_le_bytes());
        key[24..32].copy_from_slice(&b.to_le_bytes());
        key
    }

    /// Returns the generator of the stream with this name and the key (`a`, `b`).
    pub fn stream(&self, stream: &str, a: u64, b: u64) -> Rng {
        Rng::from_key(self.key(stream, a, b))
    }

    /// Returns the executor's seed. Only the schedule uses it, so `interleaving` changes how tasks
    /// interleave and nothing else.
    pub fn schedule_seed(&self, interleaving: u64) -> u64 {
        let mut bytes = [0; 24];
        bytes[..8].copy_from_slice(b"schedule");
        bytes[8..16].copy_from_slice(&self.seed.to_le_bytes());
        bytes[16..].copy_from_slice(&interleaving.to_le_bytes());
        xxh3_64(&bytes)
    }
}

/// Hashes two numbers into one, for use as a stream's key.
pub fn hash_pair(a: u64, b: u64) -> u64 {
    xxh3_64_with_seed(&a.to_le_bytes(), b)
}

/// A fast generator for the simulator's own frequent samples. Source: Steele, Lea and Flood, "Fast
/// Splittable Pseudorandom Number Generators", with Stafford's Mix13 as in `SplittableRandom`.
#[derive(Debug, Default)]
pub struct SplitMix64(u64);

impl SplitMix64 {
    pub const fn new(seed: u64) -> SplitMix64 {
        SplitMix64(seed)
    }

    #[inline]
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ bits >> 31
    }
}

/// A random stream that is rekeyed every virtual millisecond. A sample depends only on its
/// millisecond and its ordinal within it.
#[derive(Debug, Default)]
pub struct JitterStream {
    current_ms: Option<u64>,
    rng: SplitMix64,
}

impl JitterStream {
    /// Returns the next sample of the millisecond that contains `now_ns`.
    #[inline]
    pub fn sample(&mut self, streams: &RandomStreams, stream: &str, key: u64, now_ns: u64) -> u64 {
        let ms = now_ns / 1_000_000;
        if self.current_ms.replace(ms) != Some(ms) {
            let mix = |state: u64, part: u64| SplitMix64::new(state).next_u64() ^ part;
            let parts = [xxh3_64(stream.as_bytes()), key, ms, 0];
            self.rng = SplitMix64::new(parts.into_iter().fold(streams.seed, mix));
        }
        self.rng.next_u64()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_are_deterministic_and_independent() {
        let streams = RandomStreams::new(7);
        assert_eq!(streams.stream("link", 1, 2).bits(), streams.stream("link", 1, 2).bits());
        assert_ne!(streams.stream("link", 1, 2).bits(), streams.stream("link", 1, 3).bits());
        assert_ne!(streams.stream("link", 1, 2).bits(), streams.stream("disk", 1, 2).bits());
        assert_ne!(
            RandomStreams::new(8).stream("link", 1, 2).bits(),
            streams.stream("link", 1, 2).bits()
        );
        assert_ne!(streams.schedule_seed(0), streams.schedule_seed(1));
        assert_ne!(
            streams.branch(1).stream("link", 1, 2).bits(),
            streams.stream("link", 1, 2).bits()
        );
        assert_ne!(streams.branch(1).seed, streams.branch(2).seed);
    }

    #[test]
    fn splitmix64_matches_the_reference() {
        let mut rng = SplitMix64::new(0);
        assert_eq!(
            [rng.next_u64(), rng.next_u64()],
            [0xe220_a839_7b1d_cdaf, 0x6e78_9e6a_a1b9_65f4]
        );
    }

    #[test]
    fn jitter_of_neighbouring_keys_is_distinct_and_uniform() {
        let mut samples = std::collections::BTreeSet::new();
        for index in 0..16 * 16 * 16 {
            let streams = RandomStreams::new(index % 16);
            for stream in ["link", "disk"] {
                let mut jitter = JitterStream::default();
                let now_ns = index / 256 * 1_000_000;
                samples.extend(
                    [(); 2].map(|()| jitter.sample(&streams, stream, index / 16 % 16, now_ns)),
                );
            }
        }
        assert_eq!(samples.len(), 16_384);
        for bucket in 0..16 {
            // The standard deviation is 31.
            let count = samples.iter().filter(|sample| *sample >> 60 == bucket).count();
            assert!(count.abs_diff(1024) < 125, "{bucket}: {count}");
        }
    }

    #[test]
    fn samples_in_one_millisecond_do_not_shift_the_next() {
        let streams = RandomStreams::new(7);
        let mut few = JitterStream::default();
        let mut many = JitterStream::default();
        few.sample(&streams, "link", 1, 10);
        for _ in 0..5 {
            many.sample(&streams, "link", 1, 10);
        }
        assert_eq!(
            few.sample(&streams, "link", 1, 1_000_000),
            many.sample(&streams, "link", 1, 1_000_000)
        );
    }
}
