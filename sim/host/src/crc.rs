//! crc32 of shared bytes. In a simulated cluster one large value, at one place in memory, is summed by its
//! client, its leader and every follower; there the latest sums are remembered, for the thread of a run.
//! Whoever remembers keeps the bytes, so their place is not used again, and damage always makes other bytes:
//! no sum is ever another than it would be. On real machines nothing is remembered.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use crc32fast::Hasher;

/// Shorter ones are summed sooner than found.
const SHORTEST: usize = 8 << 10;
/// What is remembered at most. A slice keeps alive what it is a slice of, until it is forgotten.
const KEPT_BYTES: usize = 32 << 20;

#[derive(Default)]
struct Latest {
    /// By address and length.
    sums: BTreeMap<(usize, usize), u32>,
    kept: VecDeque<Bytes>,
    bytes: usize,
}

thread_local! {
    static LATEST: RefCell<Option<Latest>> = const { RefCell::new(None) };
}

fn place(bytes: &Bytes) -> (usize, usize) {
    (bytes.as_ptr().addr(), bytes.len())
}

impl Latest {
    fn of(&mut self, bytes: &Bytes) -> u32 {
        if let Some(sum) = self.sums.get(&place(bytes)) {
            return *sum;
        }
        let sum = crc32fast::hash(bytes);
        self.sums.insert(place(bytes), sum);
        self.kept.push_back(bytes.clone());
        self.bytes += bytes.len();
        while let Some(old) = self.kept.pop_front_if(|_| self.bytes > KEPT_BYTES) {
            self.sums.remove(&place(&old));
            self.bytes -= old.len();
        }
        sum
    }
}

/// This thread remembers sums, until it ends.
pub fn remember() {
    LATEST.set(Some(Latest::default()));
}

fn remembered(bytes: &Bytes) -> Option<u32> {
    if bytes.len() < SHORTEST {
        return None;
    }
    LATEST.with_borrow_mut(|latest| Some(latest.as_mut()?.of(bytes)))
}

/// The sum of these bytes.
pub fn of(bytes: &Bytes) -> u32 {
    remembered(bytes).unwrap_or_else(|| crc32fast::hash(bytes))
}

/// Adds them to a sum.
pub fn add(sum: &mut Hasher, bytes: &Bytes) {
    match remembered(bytes) {
        Some(own) => sum.combine(&Hasher::new_with_initial_len(own, bytes.len() as u64)),
        None => sum.update(bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_is_that_of_the_bytes_wherever_they_lie_and_whatever_lay_there_before() {
        remember();
        for round in 0..100 {
            let whole = Bytes::from(vec![round; 1 << 20]);
            for bytes in [whole.clone(), whole.slice(..SHORTEST), whole.slice(1..9), whole] {
                let mut sum = Hasher::new();
                sum.update(b"head");
                add(&mut sum, &bytes);
                assert_eq!(sum.finalize(), crc32fast::hash(&[b"head", &bytes[..]].concat()));
                assert_eq!(of(&bytes), crc32fast::hash(&bytes));
            }
        }
        let kept = LATEST.with_borrow(|latest| latest.as_ref().map(|latest| latest.bytes));
        assert!(kept.is_some_and(|kept| (KEPT_BYTES / 2..=KEPT_BYTES).contains(&kept)), "{kept:?}");
    }
}
