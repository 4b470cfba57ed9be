//! Draws that follow coverage, for `plants --guided`. A seed that has reached a pair of state and fault which
//! no run before it had is run again up to there, and with other draws after it (`kernel::branch`); of
//! several new pairs the last is taken, since a branch then keeps them all. Seeds without a new pair are
//! left.
//!
//! A branch costs what a seed costs and counts as one. Left out: branches of branches.

use std::collections::{BTreeMap, BTreeSet};

use kernel::Time;
use kernel::branch::Branch;

use kernel::sweep::coverage::Pair;

/// What one search has reached.
#[derive(Default)]
pub struct Guide {
    reached: BTreeSet<Pair>,
    /// The seed to go back to, and where to leave it.
    pub next: Option<(u64, Branch)>,
}

impl Guide {
    /// Takes note of the pairs of a run: of this seed, or of a branch.
    pub fn learn(&mut self, seed: Option<u64>, pairs: BTreeMap<Pair, Time>) {
        let new =
            pairs.into_iter().filter_map(|(pair, at)| self.reached.insert(pair).then_some(at));
        self.next = seed.zip(new.max().map(|at| Branch { at: at + 1, number: 1 }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_seed_with_a_new_pair_is_branched_and_after_the_last_of_them() {
        let pairs = |all: &[(&str, Time)]| {
            all.iter().map(|(state, at)| ((state.to_string(), "crash".to_string()), *at)).collect()
        };
        let mut guide = Guide::default();
        guide.learn(None, pairs(&[("leader", 5)]));
        assert_eq!(guide.next, None);
        guide.learn(Some(7), pairs(&[("down", 3), ("follower", 8), ("leader", 9)]));
        assert_eq!(guide.next, Some((7, Branch { at: 9, number: 1 })));
        guide.learn(Some(8), pairs(&[("down", 3)]));
        assert_eq!(guide.next, None);
    }
}
