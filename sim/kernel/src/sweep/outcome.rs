//! The result of a whole sweep, from which every report is rendered.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use seed::outcome::exit;
use seed::scenario::Scenario;

use super::other_build::OtherBuild;
use super::spec::{LoadedSpec, RunSpec};
use super::tally::Tally;
use crate::error::worst;
use crate::origin::Origin;
use crate::saved_plans::{self, Replayed};
use crate::seeds::{Seeds, Shard};
use crate::session::Session;

/// The result of a sweep of one scenario.
#[derive(Clone)]
#[non_exhaustive]
pub struct SweepResult {
    /// The scenario name and options that every seed ran with.
    pub spec: RunSpec,
    /// The scenario, with the spec's overrides applied.
    pub scenario: Arc<Scenario>,
    /// The command that starts this program, for the commands that a report suggests.
    pub program: &'static str,
    /// The requested seeds.
    pub seeds: Seeds,
    /// The totals over the finished seeds.
    pub tally: Arc<Tally>,
    /// The results of replaying the scenario's saved plans before the sweep.
    pub replayed_plans: Vec<Replayed>,
    /// The seeds, shards and directories that are missing from merged results.
    pub gaps: Vec<Gap>,
    /// The build that ran the seeds; `None` for output that must not depend on it.
    pub origin: Option<Origin>,
    /// Set if the results are from a different build than the running one.
    pub other_build: Option<OtherBuild>,
    /// A warning that seeds from a list of recorded failures have now passed.
    pub warning: Option<String>,
    /// The exit code of an interrupt or error that ended the sweep early.
    pub aborted: Option<i32>,
    /// The wall time of this invocation.
    pub elapsed: Duration,
    /// The file that holds every seed's result.
    pub results: PathBuf,
}

/// A missing part of a merged sweep.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Gap {
    /// Seeds in the range that are in none of the directories.
    Seeds {
        /// The number of missing seeds.
        count: u64,
        /// The first few missing seeds.
        first: Vec<u64>,
    },
    /// A shard with missing seeds.
    Shard {
        /// The shard.
        shard: Shard,
        /// The number of seeds that have finished.
        finished: u64,
        /// The number of seeds in the shard.
        total: u64,
        /// The command that finishes it.
        command: String,
    },
    /// A directory without a sweep. It is reported separately because its seeds may be outside the
    /// merged range, where they would not be noticed as missing.
    Directory(PathBuf),
}

impl SweepResult {
    pub(super) fn new(
        session: &Session,
        loaded: &LoadedSpec,
        seeds: Seeds,
        tally: Tally,
    ) -> SweepResult {
        SweepResult {
            spec: loaded.spec.clone(),
            scenario: loaded.scenario.clone(),
            program: session.registry.program(),
            seeds,
            tally: Arc::new(tally),
            replayed_plans: Vec::new(),
            gaps: Vec::new(),
            origin: None,
            other_build: None,
            warning: None,
            aborted: None,
            elapsed: Duration::ZERO,
            results: PathBuf::new(),
        }
    }

    /// The exit code of the sweep; 0 if it passed.
    pub fn exit_code(&self) -> i32 {
        let from_results =
            || worst([self.tally.exit_code(&self.scenario), self.exit_code_of_plans_and_gaps()]);
        self.aborted.unwrap_or_else(from_results)
    }

    /// The exit code that the sweep would have if no seed had failed.
    pub fn exit_code_without_seeds(&self) -> i32 {
        let aborted = self.aborted.unwrap_or(exit::OK);
        worst([
            self.tally.aggregate_exit_code(&self.scenario),
            self.exit_code_of_plans_and_gaps(),
            aborted,
        ])
    }

    fn exit_code_of_plans_and_gaps(&self) -> i32 {
        let incomplete = if self.gaps.is_empty() { exit::OK } else { exit::VACUOUS };
        worst([saved_plans::exit_code(&self.replayed_plans), incomplete])
    }
}
