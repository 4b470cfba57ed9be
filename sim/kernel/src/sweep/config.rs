//! The options of a sweep.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::kind::Kind;
use super::runner::{Isolation, Workers};
use super::spec::RunSpec;
use super::tally::{Tally, Tolerance};
use crate::error::Error;
use crate::origin::{self, Origin};
use crate::seeds::{self, Seeds, Shard};
use crate::session::Session;

/// The options of a sweep of one scenario. Start from [`SweepConfig::new`] and change the fields.
///
/// Options that change a seed's result belong in [`RunSpec`], which is stored and sent to workers.
/// Options for evaluating results belong in [`Policy`], and resource limits in [`Workers`]. All
/// others belong here.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SweepConfig {
    /// The scenario and options that every seed runs with.
    pub spec: RunSpec,
    /// The seeds. The default is 0 up to the scenario's `ci.seeds`.
    pub seeds: Option<Range<u64>>,
    /// A list of seeds from a file, used instead of `seeds`.
    pub list: Option<SeedList>,
    /// The subset of the seeds that this machine runs.
    pub shard: Shard,
    /// Whether to stop starting seeds after the scenario's `ci.seconds`. The sweep then fails if
    /// fewer than `ci.seeds` have finished.
    pub time_limited: bool,
    /// How seeds are run.
    pub workers: Workers,
    /// Where results are stored.
    pub directory: Directory,
    /// How to treat results that the directory already contains.
    pub resume: Resume,
    /// Whether to update the `[envelope]` of saved plans that still fail in the same way.
    pub renew_plans: bool,
    /// Which seeds fail the sweep.
    pub policy: Policy,
}

impl SweepConfig {
    /// Returns the default options for a scenario, given by name or by a path that ends in `.toml`.
    pub fn new(scenario: &str) -> SweepConfig {
        SweepConfig { spec: RunSpec::new(scenario), ..SweepConfig::default() }
    }

    /// Rejects options that the command line could not express.
    pub(super) fn validate(&self) -> Result<(), Error> {
        seeds::shard(&self.shard.to_string()).map_err(Error::usage)?;
        if let Some(range) = &self.seeds {
            seeds::seeds(&format!("{range:?}")).map_err(Error::usage)?;
        }
        if self.workers.seed_timeout.is_some() && self.workers.isolation == Isolation::Threads {
            return Err(Error::usage(
                "`seed_timeout` requires `Isolation::Processes`, because a thread cannot be killed",
            ));
        }
        Ok(())
    }
}

/// Where a sweep stores its results.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub enum Directory {
    /// Under [`Session::state`], in a directory named after the scenario, seeds and options.
    #[default]
    Default,
    /// In the given directory. Stored results for the same executable, scenario and options are
    /// reused, so a node must not depend on anything else, such as a static that the caller sets.
    At(PathBuf),
    /// In a subdirectory of the given directory, named after the scenario.
    Below(PathBuf),
}

/// How a sweep treats results that its directory already contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Resume {
    /// Resumes, but starts over if the default directory holds a complete sweep or results from a
    /// different build.
    #[default]
    Auto,
    /// Resumes if there are results, and never starts over.
    IfPresent,
    /// Resumes, or summarises the results of a different build. Fails if there is no sweep to
    /// resume.
    Required,
}

/// Which seeds fail a sweep.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Policy {
    /// How many seeds may end without a verdict.
    pub tolerance: Tolerance,
    /// The known kinds of failure.
    pub known: BTreeSet<Kind>,
    /// Whether only failures that are not in `known` fail the sweep.
    pub new_only: bool,
}

impl Policy {
    /// Returns an empty tally for one of `shards` shards.
    pub(super) fn tally(&self, shards: u64, is_fix: bool) -> Tally {
        let mut tally = Tally::of(shards, self.tolerance);
        tally.known = self.known.clone();
        tally.new_only = self.new_only;
        tally.is_fix = is_fix;
        tally
    }
}

/// A file of seeds, one per line and optionally followed by a scenario's name, as `--failed-seeds` writes it.
#[derive(Clone, Debug)]
pub struct SeedList {
    path: PathBuf,
    text: String,
    origins: BTreeMap<String, Origin>,
}

impl SeedList {
    /// Reads the list, and the file next to it that records which build each scenario failed with.
    pub fn read(path: &Path) -> Result<SeedList, Error> {
        let text = host::text::read(path)?;
        Ok(SeedList { path: path.into(), text, origins: origin::read_sidecar(path)? })
    }

    /// Rejects a list that names only nonexistent scenarios. Warns about lines that will be skipped
    /// because their scenario is not in `swept`.
    pub fn check_names(&self, session: &Session, swept: &[String]) -> Result<(), Error> {
        let checked = seeds::check_names(&self.text, swept, &session.library.scenario_names());
        if let Some(why) = checked.map_err(|why| self.invalid(&why))? {
            session.note(&format!("warning: skipping {}:{why}\n", self.path.display()));
        }
        Ok(())
    }

    pub(super) fn seeds(&self, scenario: &str, shard: Shard) -> Result<Seeds, Error> {
        Seeds::listed(&self.text, scenario, shard).map_err(|why| self.invalid(&why))
    }

    /// Returns the build and scenario version with which the seeds failed. If the list has none for
    /// `scenario`, returns that of another scenario in the list.
    pub(super) fn origin(&self, scenario: &str) -> Option<Origin> {
        self.origins.get(scenario).or(self.origins.values().next()).cloned()
    }

    fn invalid(&self, why: &str) -> Error {
        Error::data(format!("{}:{why}", self.path.display()))
    }
}
