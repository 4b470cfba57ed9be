//! Coverage-guided search. A seed that covers a new pair of node state and fault is rerun up to
//! that point, and with different random choices after it ([`kernel::branch`]). The branch starts
//! after the last new pair, so it covers all of them again. A branch counts as one seed.
//!
//! Not supported: branches of branches.

use std::collections::{BTreeMap, BTreeSet};

use kernel::Time;
use kernel::branch::Branch;
use kernel::sweep::coverage::StateFaultPair;

/// Tracks the coverage of one range of seeds, and picks the next branch to run.
#[derive(Default)]
pub(super) struct CoverageGuide {
    covered_pairs: BTreeSet<StateFaultPair>,
    /// The seed to branch from next, and the branch.
    pub pending_seed_and_branch: Option<(u64, Branch)>,
}

impl CoverageGuide {
    /// Records the (node state, fault) pairs that a run covered. `seed` is `None` if the run was a
    /// branch.
    pub fn record_coverage(&mut self, seed: Option<u64>, pairs: BTreeMap<StateFaultPair, Time>) {
        let new = pairs
            .into_iter()
            .filter_map(|(pair, at)| self.covered_pairs.insert(pair).then_some(at));
        self.pending_seed_and_branch =
            seed.zip(new.max().map(|at| Branch { at: at + 1, number: 1 }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_with_new_coverage_branches_after_the_last_new_pair() {
        let pairs = |all: &[(&str, Time)]| {
            all.iter().map(|(state, at)| ((state.to_string(), "crash".to_string()), *at)).collect()
        };
        let mut guide = CoverageGuide::default();
        guide.record_coverage(None, pairs(&[("leader", 5)]));
        assert_eq!(guide.pending_seed_and_branch, None);
        guide.record_coverage(Some(7), pairs(&[("down", 3), ("follower", 8), ("leader", 9)]));
        assert_eq!(guide.pending_seed_and_branch, Some((7, Branch { at: 9, number: 1 })));
        guide.record_coverage(Some(8), pairs(&[("down", 3)]));
        assert_eq!(guide.pending_seed_and_branch, None);
    }
}
