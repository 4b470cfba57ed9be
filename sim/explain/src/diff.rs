//! Finds where two runs diverge. Each run is given as a seed, or as the entries of a [trace
//! file](crate::trace_file).
//!
//! The checkpoints of the two digests locate the first difference, and both seeds are then run
//! again to record the entries around it. Hosts are matched by name.
//!
//! Not supported: recognising that a host behaves identically in both runs apart from a delay.

use std::ops::Range;
use std::sync::Arc;

use performance::critical_path::TimeBreakdown;
use record::digest::DigestEntry;
use runner::error::Error;
use runner::session::Session;
use seed::outcome::{Outcome, exit};
use seed::run::{Hooks, Options, run_seed};
use seed::scenario::Scenario;

use crate::verify::{DivergencePoint, RunFingerprint, compare, find_divergence};

/// One of the two runs.
pub enum DiffSide {
    /// A seed to run.
    Seed(Arc<Scenario>, Box<Options>),
    /// All entries of a recorded run.
    Recorded(Vec<DigestEntry>),
}

/// The result of [`diff_runs`].
#[derive(Clone, Debug)]
pub struct DiffResult {
    /// The number of entries in each run.
    pub entry_counts: [u64; 2],
    /// Where the runs diverge; `None` if they are the same.
    pub divergence: Option<DivergencePoint>,
    /// Where the time of each run went, if both are seeds and they diverge.
    pub breakdowns: Option<[TimeBreakdown; 2]>,
}

impl DiffResult {
    /// Returns 0 if the runs are identical, and 4 otherwise.
    pub fn exit_code(&self) -> i32 {
        if self.divergence.is_some() { exit::NONDETERMINISM } else { exit::OK }
    }
}

/// Compares two runs.
pub fn diff_runs(session: &Session, a: DiffSide, b: DiffSide) -> Result<DiffResult, Error> {
    let mut window = 0..u64::MAX;
    let mut breakdowns = None;
    if let (Some(a), Some(b)) = (a.run_untraced(session)?, b.run_untraced(session)?) {
        let [first, second] = [&a, &b].map(RunFingerprint::from);
        let Some(difference) = compare(&first, &second) else {
            let entry_counts = [a.events, b.events];
            return Ok(DiffResult { entry_counts, divergence: None, breakdowns });
        };
        window = difference.window;
        breakdowns = a.breakdown.zip(b.breakdown).map(Into::into);
    }
    let (a, total_a) = a.digest_entries(session, window.clone())?;
    let (b, total_b) = b.digest_entries(session, window)?;
    Ok(DiffResult {
        entry_counts: [total_a, total_b],
        divergence: find_divergence(&a, &b),
        breakdowns,
    })
}

impl DiffSide {
    /// Runs the seed without recording entries. Returns `None` for a recorded run.
    fn run_untraced(&self, session: &Session) -> Result<Option<Outcome>, Error> {
        let DiffSide::Seed(scenario, options) = self else { return Ok(None) };
        let options = Options { window: 0..0, ..(**options).clone() };
        Ok(Some(run_seed(scenario, session.registry, &options, Hooks::with_breakdown())?))
    }

    /// Returns the entries in `window` (all entries, for a recorded run) and the run's total number
    /// of entries.
    fn digest_entries(
        self,
        session: &Session,
        window: Range<u64>,
    ) -> Result<(Vec<DigestEntry>, u64), Error> {
        match self {
            DiffSide::Seed(scenario, options) => {
                let options = Options { window, ..*options };
                let outcome = run_seed(&scenario, session.registry, &options, Hooks::default())?;
                Ok((outcome.entries, outcome.events))
            }
            DiffSide::Recorded(entries) => {
                let total = entries.len() as u64;
                Ok((entries, total))
            }
        }
    }
}
