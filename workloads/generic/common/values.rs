//! The bytes that workloads write. Values are slices of pools that all runs in the process share,
//! so a large value is never allocated or copied and does not depend on the seed. A compressible
//! pool is a short repeating pattern mixed with random bytes. The fraction of random bytes sets the
//! compression ratio.

use std::collections::BTreeMap;
use std::sync::{LazyLock, Mutex};

use bytes::Bytes;
use host::unit::{Ratio, Size};
use util::Invalid;

use crate::common::mutex::lock;

/// The number of offsets in a pool at which a value may start.
pub const POOL_START_OFFSET_COUNT: usize = 4 << 20;
/// The maximum length of a value, in bytes.
const MAX_VALUE_LEN: usize = 16_000_000;

host::settings! {
    /// The content of values: random bytes, a short repeating pattern, or JSON lines.
    pub enum ValueContent { Random = "random", Pattern = "pattern", Json = "json" }
}

/// The pool of random bytes.
pub static RANDOM_POOL: LazyLock<Bytes> =
    LazyLock::new(|| pseudo_random_bytes(POOL_START_OFFSET_COUNT + MAX_VALUE_LEN).into());

/// The maximum length of a value from `SHORT_RANDOM_POOL`, in bytes.
const MAX_SHORT_VALUE_LEN: usize = 64 << 10;
/// A prefix of `RANDOM_POOL`. Generating that whole pool costs a third as much as a short run.
static SHORT_RANDOM_POOL: LazyLock<Bytes> =
    LazyLock::new(|| pseudo_random_bytes(POOL_START_OFFSET_COUNT + MAX_SHORT_VALUE_LEN).into());

/// Returns enough of `RANDOM_POOL` for values of up to `max_value_len` bytes.
pub fn random_pool_for(max_value_len: u64) -> &'static Bytes {
    if max_value_len <= MAX_SHORT_VALUE_LEN as u64 { &SHORT_RANDOM_POOL } else { &RANDOM_POOL }
}

/// The block size of a pattern pool. Each block starts with its fraction of random bytes.
const PATTERN_BLOCK_LEN: usize = 4096;
const FILL_PATTERN: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ";

/// The pattern pools, keyed by their fraction of random bytes in parts per million.
static PATTERN_POOLS: Mutex<BTreeMap<u32, Bytes>> = Mutex::new(BTreeMap::new());

/// Returns the pool from which values are sliced.
pub fn value_pool(content: ValueContent, random_share: Ratio) -> Bytes {
    match content {
        ValueContent::Pattern => {
            let mut pools = lock(&PATTERN_POOLS);
            pools
                .entry(random_share.0)
                .or_insert_with(|| build_pattern_pool(random_share.0).into())
                .clone()
        }
        _ => RANDOM_POOL.clone(),
    }
}

/// Builds a pattern pool in which `ppm` parts per million are random bytes, placed at the start of
/// each block.
fn build_pattern_pool(ppm: u32) -> Vec<u8> {
    let mut out: Vec<u8> = FILL_PATTERN.iter().copied().cycle().take(RANDOM_POOL.len()).collect();
    // Count random bytes cumulatively, so that a fraction of less than one byte per block still
    // adds up.
    let due = |at: usize| at * ppm as usize / 1_000_000;
    for from in (0..out.len()).step_by(PATTERN_BLOCK_LEN) {
        let to = out.len().min(from + PATTERN_BLOCK_LEN);
        let noisy = from..from + due(to) - due(from);
        out[noisy.clone()].copy_from_slice(&RANDOM_POOL[noisy]);
    }
    out
}

/// The increment of splitmix64's state.
const SPLITMIX_GAMMA: u64 = 0x9e37_79b9_7f4a_7c15;

/// One step of splitmix64.
#[inline]
pub fn splitmix64(state: u64) -> u64 {
    let mut z = state.wrapping_add(SPLITMIX_GAMMA);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Returns a fixed sequence of `len` pseudo-random bytes (splitmix64).
fn pseudo_random_bytes(len: usize) -> Vec<u8> {
    let states = (0..len.div_ceil(8)).map(|step| (step as u64).wrapping_mul(SPLITMIX_GAMMA));
    let words = states.map(|state| splitmix64(state).to_le_bytes());
    let mut out = words.collect::<Vec<_>>().into_flattened();
    out.truncate(len);
    out
}

/// Returns the minimum and maximum value size. If `value_max` is 0, both are `value`.
pub fn value_size_range(value: Size, value_max: Size) -> Result<(u64, u64), Invalid> {
    match value_max.0 {
        0 => Ok((value.0, value.0)),
        max if max < value.0 => {
            Err("value_max is smaller than value; set `value` to the minimum size and \
                 `value_max` to the maximum"
                .into())
        }
        max => Ok((value.0, max)),
    }
}

/// Returns the id of the value that `client` writes in operation `op`.
pub fn make_value_id(client: u64, op: u64) -> u64 {
    client << 32 | op
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "slow tier"]
    fn pattern_has_the_requested_fraction_of_random_bytes() {
        for ppm in [0, 100, 7_000, 250_000, 1_000_000] {
            let bytes = build_pattern_pool(ppm);
            let letters = FILL_PATTERN.iter().cycle();
            let others = bytes.iter().zip(letters).filter(|(a, b)| a != b).count();
            let noise = bytes.len() * ppm as usize / 1_000_000;
            // A random byte occasionally equals the pattern's letter.
            assert!((noise * 98 / 100..=noise).contains(&others), "{others} of {noise}");
        }
        let again = value_pool(ValueContent::Pattern, Ratio(7_000));
        assert_eq!(again.as_ptr(), value_pool(ValueContent::Pattern, Ratio(7_000)).as_ptr());
        assert_eq!(value_pool(ValueContent::Random, Ratio(7_000)).as_ptr(), RANDOM_POOL.as_ptr());
    }

    #[test]
    fn maximum_size_below_minimum_is_rejected() {
        assert_eq!(value_size_range(Size(5), Size(0)), Ok((5, 5)));
        assert_eq!(value_size_range(Size(5), Size(7)), Ok((5, 7)));
        assert!(value_size_range(Size(5), Size(4)).unwrap_err().contains("value_max is smaller"));
    }

    #[test]
    fn random_bytes_are_deterministic() {
        assert_eq!(pseudo_random_bytes(4), pseudo_random_bytes(9)[..4]);
        assert_eq!(pseudo_random_bytes(9).len(), 9);
        assert_eq!(pseudo_random_bytes(4), [0xaf, 0xcd, 0x1d, 0x7b]);
    }
}
