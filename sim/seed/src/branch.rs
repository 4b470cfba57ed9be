//! Branches: runs that match a seed's run up to a given time and use different randomness
//! afterwards.
//!
//! Up to the branch point, a branch repeats its seed's run event by event. From then on, every
//! keyed random stream also depends on the branch's number. This covers jitter, workloads, timeouts
//! that nodes sample later, task interleaving and the rest of the plan: faults that have not fired
//! are replaced by those of a new plan. Faults that are already active run to their end.
//!
//! Values that were sampled before the branch point, such as a node's current election timeout, are
//! not resampled.
//!
//! Source: exploration from snapshots in VOPR and Antithesis. Here the prefix is re-run instead.

use std::fmt;
use std::time::Duration;

use host::unit::{parse_instant, show_duration};
use util::Invalid;

use crate::Time;

/// The point at which a run switches from its seed's random streams to different ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Branch {
    /// The time of the branch point, in nanoseconds since the start of the run. Events due at
    /// exactly this time run after it.
    pub at: Time,
    /// Distinguishes the branches that start at the same time.
    pub number: u64,
}

impl Branch {
    /// Parses `TIME:NUMBER`, such as `1.25s:3`. The time may be copied from a timeline.
    pub fn parse(text: &str) -> Result<Branch, Invalid> {
        let invalid = || format!("`{text}` is not TIME:NUMBER, such as 1.25s:3");
        let (at, number) = text.split_once(':').ok_or_else(invalid)?;
        let at = parse_instant(at)?;
        Ok(Branch { at, number: number.trim().parse().map_err(|_| invalid())? })
    }
}

impl fmt::Display for Branch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", show_duration(Duration::from_nanos(self.at)), self.number)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn invalid_branch_is_rejected() {
        for text in ["", "1s", "1:2", "1s:x", ":", "1s:-1"] {
            assert!(Branch::parse(text).is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn branch_round_trips_through_text(at in 0u64..10_000_000_000_000, number: u64) {
            let branch = Branch { at, number };
            prop_assert_eq!(Branch::parse(&branch.to_string()), Ok(branch));
        }
    }
}
