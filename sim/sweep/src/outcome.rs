//! The result of a whole sweep, from which every report is rendered.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use explain::saved_plans::{self, PlanReplayReport};
use runner::changes::RunOverrides;
use runner::costs;
use runner::error::worst_exit_code;
use runner::origin::RunProvenance;
use runner::seeds::{SeedSet, Shard};
use runner::session::Session;
use seed::outcome::exit;
use seed::scenario::Scenario;

use super::baseline::BaselineComparison;
use super::other_build::BuildMismatch;
use super::spec::{LoadedRunSpec, ScenarioRunSpec};
use super::tally::SweepTally;

/// The result of a sweep of one scenario.
#[derive(Clone)]
#[non_exhaustive]
pub struct SweepResult {
    /// The scenario name and options that every seed ran with.
    pub run_spec: ScenarioRunSpec,
    /// The scenario, with the spec's overrides applied.
    pub scenario: Arc<Scenario>,
    /// The command that starts this program, for the commands that a report suggests.
    pub simulator_command: &'static str,
    /// The requested seeds.
    pub requested_seeds: SeedSet,
    /// The totals over the finished seeds.
    pub tally: Arc<SweepTally>,
    /// The results of replaying the scenario's saved plans before the sweep.
    pub replayed_plans: Vec<PlanReplayReport>,
    /// The seeds, shards and directories that are missing from merged results.
    pub merge_gaps: Vec<MissingSweepPart>,
    /// The build that ran the seeds; `None` for output that must not depend on it.
    pub build_origin: Option<RunProvenance>,
    /// Set if the results are from a different build than the running one, which then has no verdict.
    pub build_mismatch: Option<BuildMismatch>,
    /// A warning that seeds from a list of recorded failures have now passed.
    pub not_reproduced_warning: Option<String>,
    /// How its metrics compare with those of an earlier sweep, if that was asked for.
    pub baseline: Option<BaselineComparison>,
    /// Whether it has ended with its first seed, because that also fails without faults.
    pub has_ended_without_faults: bool,
    /// The exit code of an interrupt or error that ended the sweep early.
    pub abort_exit_code: Option<i32>,
    /// The wall time of this invocation.
    pub elapsed: Duration,
    /// The file that holds every seed's result.
    pub results_path: PathBuf,
}

/// A missing part of a merged sweep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MissingSweepPart {
    /// Seeds in the range that are in none of the directories.
    MissingSeeds {
        /// The number of missing seeds.
        count: u64,
        /// The first few missing seeds.
        first_seeds: Vec<u64>,
    },
    /// A shard with missing seeds.
    IncompleteShard {
        /// The shard.
        shard: Shard,
        /// The number of seeds that have finished.
        finished_seeds: u64,
        /// The number of seeds in the shard.
        total_seeds: u64,
        /// The command that finishes it.
        resume_command: String,
    },
    /// A shard with a time budget that was killed, or never started.
    UnspentBudget {
        /// The shard.
        shard: Shard,
        /// The number of seeds that have finished.
        finished_seeds: u64,
        /// The command that runs it again.
        resume_command: String,
    },
    /// A directory without a sweep. It is reported separately because its seeds may be outside the
    /// merged range, where they would not be noticed as missing.
    DirWithoutSweep(PathBuf),
}

impl SweepResult {
    /// The changes with which the run `number` replays: the sweep's, and the costs that it measured.
    pub fn overrides_of_run(&self, number: u64) -> RunOverrides {
        let directory = self.results_path.parent().filter(|_| self.scenario.charges_computation());
        let file = directory.map(|directory| costs::path_in_sweep(directory, number));
        self.run_spec.overrides.with_costs(file.as_deref().filter(|file| file.is_file()))
    }

    pub(super) fn new(
        session: &Session,
        loaded: &LoadedRunSpec,
        requested_seeds: SeedSet,
        tally: SweepTally,
    ) -> SweepResult {
        SweepResult {
            run_spec: loaded.spec.clone(),
            scenario: loaded.scenario.clone(),
            simulator_command: session.registry.launch_command(),
            requested_seeds,
            tally: Arc::new(tally),
            replayed_plans: Vec::new(),
            merge_gaps: Vec::new(),
            build_origin: None,
            build_mismatch: None,
            not_reproduced_warning: None,
            baseline: None,
            has_ended_without_faults: false,
            abort_exit_code: None,
            elapsed: Duration::ZERO,
            results_path: PathBuf::new(),
        }
    }

    /// The exit code of the sweep; 0 if it passed.
    pub fn exit_code(&self) -> i32 {
        let from_results = || {
            worst_exit_code([
                self.tally.exit_code(&self.scenario),
                self.exit_code_of_plans_and_gaps(),
            ])
        };
        self.abort_exit_code.unwrap_or_else(from_results)
    }

    /// The exit code that the sweep would have if no seed had failed.
    pub fn exit_code_ignoring_seeds(&self) -> i32 {
        let aborted = self.abort_exit_code.unwrap_or(exit::OK);
        worst_exit_code([
            self.tally.exit_code_ignoring_seeds(&self.scenario),
            self.exit_code_of_plans_and_gaps(),
            aborted,
        ])
    }

    fn exit_code_of_plans_and_gaps(&self) -> i32 {
        let incomplete = if self.merge_gaps.is_empty() { exit::OK } else { exit::VACUOUS };
        let against_baseline = match &self.baseline {
            Some(comparison) if !comparison.regressions.is_empty() => exit::LIVENESS,
            Some(comparison) if comparison.not_compared.is_some() => exit::VACUOUS,
            _ => exit::OK,
        };
        worst_exit_code([
            saved_plans::saved_plans_exit_code(&self.replayed_plans),
            incomplete,
            against_baseline,
        ])
    }
}
