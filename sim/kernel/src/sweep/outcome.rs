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
use crate::kept::{self, Replayed};
use crate::origin::Origin;
use crate::seeds::{Seeds, Shard};
use crate::session::Session;

/// The result of a sweep of one scenario.
#[derive(Clone)]
#[non_exhaustive]
pub struct SweepResult {
    /// What was run.
    pub spec: RunSpec,
    /// The scenario, with the spec's settings.
    pub scenario: Arc<Scenario>,
    /// The command that starts this program, for the commands that a report suggests.
    pub program: &'static str,
    /// The seeds that were asked for.
    pub seeds: Seeds,
    /// Sums over the seeds that finished.
    pub tally: Arc<Tally>,
    /// The scenario's kept plans, which were replayed first.
    pub kept: Vec<Replayed>,
    /// What is missing from merged results.
    pub gaps: Vec<Gap>,
    /// The build that ran the seeds; `None` for output that must not depend on it.
    pub origin: Option<Origin>,
    /// Set if that build is not this one.
    pub other_build: Option<OtherBuild>,
    /// A warning that listed seeds, which were recorded as failures, have passed.
    pub warning: Option<String>,
    /// The exit code of an interrupt or error that ended the sweep early.
    pub aborted: Option<i32>,
    /// The wall time of this invocation.
    pub elapsed: Duration,
    /// The file that holds every seed's result.
    pub results: PathBuf,
}

/// Something that merged results lack.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Gap {
    /// Seeds in the range that no directory has.
    Seeds {
        /// How many.
        count: u64,
        /// The first of them.
        first: Vec<u64>,
    },
    /// A shard that lacks seeds.
    Shard {
        /// The shard.
        shard: Shard,
        /// How many seeds it has.
        finished: u64,
        /// How many it should have.
        total: u64,
        /// The command that finishes it.
        command: String,
    },
    /// A directory without a sweep. It may have been for seeds beyond all others, which leave no other gap.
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
            kept: Vec::new(),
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
        let found = || worst([self.tally.exit_code(&self.scenario), self.code_beside_tally()]);
        self.aborted.unwrap_or_else(found)
    }

    /// What the exit code would be if no seed had failed.
    pub fn exit_code_without_seeds(&self) -> i32 {
        let aborted = self.aborted.unwrap_or(exit::OK);
        worst([self.tally.whole_code(&self.scenario), self.code_beside_tally(), aborted])
    }

    fn code_beside_tally(&self) -> i32 {
        let incomplete = if self.gaps.is_empty() { exit::OK } else { exit::VACUOUS };
        worst([kept::code(&self.kept), incomplete])
    }
}
