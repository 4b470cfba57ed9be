//! Named random streams. Each stream is ChaCha12 with a key that the backend derives from (seed,
//! stream, host, boot, key), so streams are independent of each other. Ranges are sampled without
//! bias and without floating point, so a stream gives the same results on every machine.

use std::collections::BTreeSet;

use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};

/// A stream of random numbers.
#[derive(Clone, Debug)]
pub struct Rng(ChaCha12Rng);

impl Rng {
    /// Creates the stream for `key`.
    #[inline]
    pub fn from_key(key: [u8; 32]) -> Rng {
        Rng(ChaCha12Rng::from_seed(key))
    }

    /// Returns 64 random bits.
    #[inline]
    pub fn bits(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Samples uniformly from `0..n`, without bias.
    ///
    /// # Panics
    /// If `n` is zero.
    pub fn below(&mut self, n: u64) -> u64 {
        assert!(n > 0, "cannot sample from an empty range");
        let zone = u64::MAX - u64::MAX % n;
        loop {
            let bits = self.bits();
            if bits < zone {
                return bits % n;
            }
        }
    }

    /// Samples uniformly from `low..=high`.
    ///
    /// # Panics
    /// If `low > high`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        assert!(low <= high, "cannot sample from the empty range {low}..={high}");
        match (high - low).checked_add(1) {
            Some(n) => low + self.below(n),
            None => self.bits(),
        }
    }

    /// Samples `count` different numbers below `n`, or all of them if there are fewer. This is
    /// Floyd's algorithm.
    pub fn sample_distinct(&mut self, n: u64, count: u64) -> BTreeSet<u64> {
        let mut chosen = BTreeSet::new();
        for highest in n.saturating_sub(count)..n {
            if !chosen.insert(self.between(0, highest)) {
                chosen.insert(highest);
            }
        }
        chosen
    }

    /// Returns true with a probability of `ppm` parts per million.
    pub fn chance(&mut self, ppm: u32) -> bool {
        self.below(1_000_000) < u64::from(ppm)
    }

    /// Fills `out` with random bytes.
    pub fn fill(&mut self, out: &mut [u8]) {
        self.0.fill_bytes(out);
    }
}
