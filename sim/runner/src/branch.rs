//! Explores from a rare state (`sweep --branch-at`). Each branch replays a seed up to the instant
//! at which it reached the state, and continues with different randomness. See `seed::branch`.
//!
//! Not supported: choosing the instant. Branches start where the state is first reached.

use std::sync::Arc;

pub use seed::branch::Branch;
use seed::observe::RunObservers;
use seed::outcome::{Outcome, OutcomeWithEvidence};
use seed::registry::Registry;
use seed::run::{Options, run_with_evidence};
use seed::scenario::Scenario;

/// Runs a seed. If it reaches the `sometimes` check named in `Options::explore`, also runs the
/// requested number of branches from just after that instant. A seed that fails is not branched.
pub fn explore(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
) -> Result<(Outcome, Vec<(Branch, Outcome)>), String> {
    let (root, branches) = explore_with_evidence(scenario, registry, options)?;
    Ok((root.outcome, branches.into_iter().map(|(branch, run)| (branch, run.outcome)).collect()))
}

/// Like [`explore`], but also returns the evidence of each run.
pub fn explore_with_evidence(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
) -> Result<(OutcomeWithEvidence, Vec<(Branch, OutcomeWithEvidence)>), String> {
    let run =
        |options: &Options| run_with_evidence(scenario, registry, options, RunObservers::default());
    let root = run(options)?;
    let outcome = &root.outcome;
    let branches = options.explore.as_ref().map_or(0, |(_, branches)| *branches);
    let mut results = Vec::new();
    if let Some(at) = outcome.reached_at.filter(|_| !outcome.failed()) {
        for number in 1..=branches {
            let branch = Branch { at: at + 1, number };
            let options = Options { branch: Some(branch), explore: None, ..options.clone() };
            results.push((branch, run(&options)?));
        }
    }
    Ok((root, results))
}
