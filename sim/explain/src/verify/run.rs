//! Runs a seed three times. All runs must have the same digest, and the two in this process must
//! also have the same hash-order canary. Runs that differ are repeated to record the entries around
//! the first difference.
//!
//! Not detected: nondeterminism without an effect, such as a clock that is read and not used. The
//! lints in `nodes/clippy.toml` cover that.

use std::ops::Range;
use std::sync::Arc;

use runner::changes::RunOverrides;
use runner::error::Error;
use runner::session::{Session, save_costs_of_run};
use seed::history::Trace;
use seed::outcome::exit;
use seed::run::{Hooks, Options, run_seed};
use seed::scenario::Scenario;
use util::invariants::SelfCheck;

use super::compare::{Difference, DivergencePoint, RunFingerprint, compare, find_divergence};
use super::witness::PerturbedChild;

/// The result of [`verify_determinism`].
#[derive(Clone, Debug)]
pub struct VerifyResult {
    /// The scenario's name.
    pub scenario: String,
    /// The seed.
    pub seed: u64,
    /// The digest of the first run.
    pub digest: String,
    /// The number of entries in the first run's digest.
    pub digest_entry_count: u64,
    /// How another run differs from the first; `None` if all are identical.
    pub mismatch: Option<RerunMismatch>,
}

impl VerifyResult {
    /// 0 if the runs are identical, otherwise 4.
    pub fn exit_code(&self) -> i32 {
        if self.mismatch.is_some() { exit::NONDETERMINISM } else { exit::OK }
    }
}

/// Which runs of a seed differ.
#[derive(Clone, Debug)]
pub enum RerunMismatch {
    /// The two runs in this process have different hash-order canaries.
    HashOrder {
        /// Whether the canaries already differed when the runs started.
        canaries_differed_at_start: bool,
    },
    /// The two runs in this process differ.
    InSameProcess(Box<Divergence>),
    /// The run in the perturbed process differs from the first run.
    InPerturbedProcess(Box<Divergence>),
}

/// How two runs differ.
#[derive(Clone, Debug)]
pub struct Divergence {
    /// How their digests differ.
    pub difference: Difference,
    /// Where the entries diverged when the runs were repeated; `None` if the repeated runs were
    /// identical.
    pub point: Option<DivergencePoint>,
}

/// Verifies that a seed of `scenario` is deterministic. The scenario must have been loaded from
/// `name_or_path` with these `overrides`. The first run also checks the costly invariants of the
/// simulator's models.
///
/// The child process is this executable, started with the arguments
/// `witness NAME_OR_PATH --seed N`. It must print the result of [`super::run_as_perturbed_child`],
/// as the command line does.
pub fn verify_determinism(
    session: &Session,
    name_or_path: &str,
    scenario: &Arc<Scenario>,
    seed: Option<u64>,
    overrides: &RunOverrides,
) -> Result<VerifyResult, Error> {
    let options = session.run_options(scenario, seed, overrides, Trace::Off)?;
    let seed = options.seed;
    let run_here = |window: &Range<u64>| {
        let options = Options { window: window.clone(), ..options.clone() };
        run_seed(scenario, session.registry, &options, Hooks::default())
    };
    let spawn = |overrides| PerturbedChild::spawn(name_or_path, seed, overrides, &(0..0));
    // The child runs concurrently, unless it needs the costs that the first run measures.
    let child = (!scenario.charges_computation()).then(|| spawn(overrides)).transpose()?;
    let first = SelfCheck::THOROUGH.apply(|| run_here(&(0..0)))?;
    let costs = save_costs_of_run(session, scenario, seed, &first.digest)?;
    let overrides = &overrides.with_costs(costs.as_deref());
    let child = child.map_or_else(|| spawn(overrides), Ok)?;
    let second = run_here(&(0..0))?;
    let perturbed = child.wait()?;
    let mismatch = if first.canary != second.canary {
        Some(RerunMismatch::HashOrder {
            canaries_differed_at_start: first.canary.0 != second.canary.0,
        })
    } else if let Some(difference) =
        compare(&RunFingerprint::from(&first), &RunFingerprint::from(&second))
    {
        let point = find_divergence(
            &run_here(&difference.window)?.entries,
            &run_here(&difference.window)?.entries,
        );
        Some(RerunMismatch::InSameProcess(Box::new(Divergence { difference, point })))
    } else if let Some(difference) = compare(&RunFingerprint::from(&first), &perturbed.fingerprint)
    {
        let child = PerturbedChild::spawn(name_or_path, seed, overrides, &difference.window)?;
        let point =
            find_divergence(&run_here(&difference.window)?.entries, &child.wait()?.digest_entries);
        Some(RerunMismatch::InPerturbedProcess(Box::new(Divergence { difference, point })))
    } else {
        None
    };
    Ok(VerifyResult {
        scenario: first.scenario,
        seed,
        digest: first.digest,
        digest_entry_count: first.events,
        mismatch,
    })
}
