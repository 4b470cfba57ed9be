//! Explores from a rare state (`sweep --branch-at`). Each branch replays a seed up to the instant
//! at which it reached the state, and continues with different randomness. See `seed::branch`.
//!
//! Not supported: choosing the instant. Branches start where the state is first reached.

use std::sync::Arc;

pub use seed::branch::Branch;
use seed::outcome::Outcome;
use seed::registry::Registry;
use seed::run::{Hooks, Options, RunError, run_seed};
use seed::scenario::Scenario;

/// Runs the seed, and then the branches that `options.explore` asks for.
pub fn explore(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
) -> Result<(Outcome, Vec<(Branch, Outcome)>), RunError> {
    let run = |options: &Options| run_seed(scenario, registry, options, Hooks::default());
    let root = run(options)?;
    let branches = options.explore.as_ref().map_or(0, |(_, branches)| *branches);
    let mut results = Vec::new();
    if let Some(at) = root.reached_at.filter(|_| !root.failed()) {
        for number in 1..=branches {
            let branch = Branch { at: at + 1, number };
            let options = Options { branch: Some(branch), explore: None, ..options.clone() };
            results.push((branch, run(&options)?));
        }
    }
    Ok((root, results))
}
