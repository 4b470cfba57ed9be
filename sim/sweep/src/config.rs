//! The options of a sweep.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use runner::error::Error;
use runner::origin::{self, RunProvenance};
use runner::seeds::{self, SeedSet, Shard};
use runner::session::Session;
use seed::scenario::Scenario;

use super::known::KnownFailures;
use super::spec::ScenarioRunSpec;
use super::tally::{InconclusiveTolerance, SweepTally};
use crate::search::{AIM_KEY, AimedRun, SiteMemory};
use crate::workers::{SeedIsolation, WorkerConfig};

/// The options of a sweep of one scenario. Start from [`SweepConfig::new`] and change the fields.
///
/// Options that change a seed's result belong in [`ScenarioRunSpec`], which is stored and sent to
/// workers. Options for evaluating results belong in [`FailurePolicy`], and resource limits in
/// [`WorkerConfig`]. All others belong here.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SweepConfig {
    /// The scenario and options that every seed runs with.
    pub run_spec: ScenarioRunSpec,
    /// The seeds. The default is 0 up to the scenario's `ci.seeds`.
    pub seeds: Option<Range<u64>>,
    /// A list of seeds from a file, used instead of `seeds`.
    pub seed_list: Option<SeedListFile>,
    /// The subset of the seeds that this machine runs.
    pub shard: Shard,
    /// Whether to stop starting seeds after the scenario's `ci.seconds`. The sweep then fails if
    /// fewer than `ci.seeds` have finished.
    pub apply_ci_time_limit: bool,
    /// The wall time after which only the seeds that a verdict needs are started. It replaces
    /// `ci.seconds`, and lifts the default end of `seeds`.
    pub time_budget: Option<Duration>,
    /// The seeds that run however small that budget is, if the caller needs more than a verdict does.
    pub budget_seeds_min: u64,
    /// Whether to end if the first seed fails, and does so without faults too.
    pub ends_if_no_fault_is_needed: bool,
    /// How seeds are run.
    pub worker_config: WorkerConfig,
    /// Where results are stored.
    pub results_dir: ResultsDirectory,
    /// How to treat results that the directory already contains.
    pub resume_mode: ResumeMode,
    /// Whether to update the `[envelope]` of saved plans that still fail in the same way.
    pub renew_plans: bool,
    /// Which seeds fail the sweep.
    pub failure_policy: FailurePolicy,
    /// The tries of earlier searches.
    pub site_memory: SiteMemory,
    /// The node or `all`, if the scenario is swept as one of its scenarios.
    pub group: Option<String>,
    /// Whether the scenario's file was generated on this machine, so that the results need a copy.
    pub has_generated_scenario: bool,
}

impl SweepConfig {
    /// Returns the default options for a scenario, given by name or by a path that ends in `.toml`.
    pub fn new(scenario: &str) -> SweepConfig {
        SweepConfig { run_spec: ScenarioRunSpec::new(scenario), ..SweepConfig::default() }
    }

    /// Rejects options that the command line could not express.
    pub(super) fn validate(&self) -> Result<(), Error> {
        seeds::parse_shard(&self.shard.to_string()).map_err(Error::usage)?;
        if let Some(range) = &self.seeds {
            seeds::parse_seed_range(&format!("{range:?}")).map_err(Error::usage)?;
        }
        let spec = &self.run_spec;
        let fixes_the_runs = self.seed_list.is_some()
            || spec.branch_check_and_count.is_some()
            || spec.overrides.branch.is_some()
            || spec.overrides.plan_path.is_some()
            || spec.overrides.settings.iter().any(|(key, _)| key == AIM_KEY);
        if spec.search && fixes_the_runs {
            return Err(Error::usage(
                "a search chooses its own runs; leave out --seeds-from, --plan, --branch, --branch-at and `aim`",
            ));
        }
        if self.worker_config.seed_timeout.is_some()
            && self.worker_config.isolation == SeedIsolation::Threads
        {
            return Err(Error::usage(
                "`seed_timeout` requires `SeedIsolation::Processes`, because a thread cannot be killed",
            ));
        }
        Ok(())
    }
}

/// Where a sweep stores its results.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub enum ResultsDirectory {
    /// Under [`Session::state_dir`], in a directory named after the scenario, seeds and options.
    #[default]
    Default,
    /// In the given directory. Stored results for the same executable, scenario and options are
    /// reused, so a node must not depend on anything else, such as a static that the caller sets.
    At(PathBuf),
    /// In a subdirectory of the given directory, named after the scenario.
    SubdirectoryOf(PathBuf),
}

/// How a sweep treats results that its directory already contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ResumeMode {
    /// Resumes, but starts over if the default directory holds a complete sweep or results from a
    /// different build.
    #[default]
    Auto,
    /// Resumes if there are results. Only a sweep with a time budget starts over, if the default
    /// directory has the results of another build, scenario or options.
    IfPresent,
    /// Resumes, or summarises the results of a different build, which gives this one no verdict.
    /// Fails if there is no sweep to resume.
    Required,
}

/// Which seeds fail a sweep.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct FailurePolicy {
    /// How many seeds may end without a verdict.
    pub inconclusive_tolerance: InconclusiveTolerance,
    /// The contents of the file of known failures.
    pub known_failures: KnownFailures,
    /// Whether only failures that are not in `known_failures` fail the sweep.
    pub new_failures_only: bool,
    /// Whether the causes of the failures are compared with known ones, or will be remembered.
    pub tracks_causes: bool,
}

impl FailurePolicy {
    /// Returns an empty tally for one of `shards` shards.
    pub(super) fn empty_tally(&self, scenario: &Scenario, shards: u64, is_fix: bool) -> SweepTally {
        let mut tally = SweepTally::new(shards, self.inconclusive_tolerance);
        tally.swarm_of = (scenario.ci.weight > 0).then(|| scenario.cluster.node.0.clone());
        tally.is_cluster = scenario.cluster.hosts > 1;
        tally.known_failures =
            self.known_failures.shared_with(&scenario.name, tally.swarm_of.as_deref());
        tally.known_failure_kinds = tally.known_failures.kinds();
        tally.tracks_causes = self.tracks_causes;
        tally.fail_on_new_only = self.new_failures_only;
        tally.is_fix_scenario = is_fix;
        tally
    }
}

/// A file of seeds, one per line and optionally followed by a scenario's name, as `--failed-seeds`
/// writes it.
#[derive(Clone, Debug)]
pub struct SeedListFile {
    path: PathBuf,
    text: String,
    origin_by_scenario: BTreeMap<String, RunProvenance>,
}

impl SeedListFile {
    /// Reads the list, and the file next to it that records which build each scenario failed with.
    pub fn read(path: &Path) -> Result<SeedListFile, Error> {
        let text = runner::stored_text::read(path)?;
        Ok(SeedListFile {
            path: path.into(),
            text,
            origin_by_scenario: origin::read_origin_sidecar(path)?,
        })
    }

    /// Rejects a list that names only nonexistent scenarios. Warns about lines that will be skipped
    /// because their scenario is not in `swept`.
    pub fn check_scenario_names(&self, session: &Session, swept: &[String]) -> Result<(), Error> {
        let checked =
            seeds::check_seed_list_scenarios(&self.text, swept, &session.library.scenario_names());
        if let Some(why) = checked.map_err(|why| self.invalid_list_error(&why))? {
            session.emit_diagnostic(&format!("warning: skipping {}:{why}\n", self.path.display()));
        }
        Ok(())
    }

    pub(super) fn seeds_for_scenario(
        &self,
        scenario: &str,
        shard: Shard,
    ) -> Result<(SeedSet, BTreeMap<u64, AimedRun>), Error> {
        // The seed of an aimed run is replaced by its number.
        let mut numbers = String::new();
        let mut runs = BTreeMap::new();
        for (line_number, line) in (1..).zip(self.text.lines()) {
            let invalid = |why: &str| self.invalid_list_error(&format!("{line_number}: {why}"));
            let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
            let first = words.next().unwrap_or_default();
            let aimed = first.contains('/').then(|| AimedRun::parse(first)).transpose();
            let aimed = aimed.map_err(|why| invalid(&why))?;
            let number = aimed.as_ref().map(AimedRun::number).or(seeds::parse_seed(first).ok());
            let is_wanted = words.next().is_none_or(|name| name == scenario);
            if let Some(number) = number.filter(|_| is_wanted)
                && *runs.entry(number).or_insert_with(|| aimed.clone()) != aimed
            {
                return Err(invalid(&format!(
                    "an earlier line has another run with the number {number}; put them in separate lists"
                )));
            }
            numbers +=
                &aimed.map_or(line.into(), |it| line.replacen(first, &it.number().to_string(), 1));
            numbers.push('\n');
        }
        let seeds = SeedSet::parse_list(&numbers, scenario, shard);
        let aims = runs.into_iter().filter_map(|(number, aimed)| Some((number, aimed?))).collect();
        Ok((seeds.map_err(|why| self.invalid_list_error(&why))?, aims))
    }

    /// Returns the build and scenario version with which the seeds failed. If the list has none for
    /// `scenario`, returns that of another scenario in the list.
    pub(super) fn failing_build_for(&self, scenario: &str) -> Option<RunProvenance> {
        self.origin_by_scenario.get(scenario).or(self.origin_by_scenario.values().next()).cloned()
    }

    fn invalid_list_error(&self, why: &str) -> Error {
        Error::invalid_data(format!("{}:{why}", self.path.display()))
    }
}
