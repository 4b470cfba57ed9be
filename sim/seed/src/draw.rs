//! Named, keyed random streams: the only source of randomness besides the executor's schedule.
//!
//! `stream(seed, name, a, b)` is ChaCha12 with a key made of these four values, so a stream is a
//! pure function of its name and key. An extra message, fault or client does not shift any other
//! stream. Studies can therefore compare cells with common random numbers, and a shrunk plan keeps
//! its meaning.
//!
//! Link and disk jitter is keyed by (virtual millisecond, ordinal within it), workloads by (client,
//! op), and a node's own streams by (stream, host, boot, key).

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

/// A random stream that is rekeyed every virtual millisecond. A sample depends only on its
/// millisecond and its ordinal within it.
#[derive(Debug, Default)]
pub struct JitterStream {
    current_ms_and_rng: Option<(u64, Rng)>,
}

impl JitterStream {
    /// Returns the next sample of the millisecond that contains `now_ns`.
    pub fn sample(&mut self, streams: &RandomStreams, stream: &str, key: u64, now_ns: u64) -> u64 {
        let ms = now_ns / 1_000_000;
        match &mut self.current_ms_and_rng {
            Some((at, rng)) if *at == ms => rng.bits(),
            _ => {
                let mut rng = streams.stream(stream, key, ms);
                let bits = rng.bits();
                self.current_ms_and_rng = Some((ms, rng));
                bits
            }
        }
    }

    /// The released name of [`Self::sample`].
    #[doc(hidden)]
    pub fn draw(&mut self, streams: &RandomStreams, stream: &str, key: u64, now_ns: u64) -> u64 {
        self.sample(streams, stream, key, now_ns)
    }
}

// Released names.
#[doc(hidden)]
pub use self::JitterStream as Weather;
#[doc(hidden)]
pub use self::RandomStreams as Draws;
#[doc(hidden)]
pub use self::hash_pair as mix;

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
