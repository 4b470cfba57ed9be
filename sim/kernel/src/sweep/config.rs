//! Everything that the caller of a sweep chooses.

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

/// The settings of a sweep of one scenario. Start from [`SweepConfig::new`] and change the fields.
///
/// An option that changes the result of a seed belongs in [`RunSpec`], which is stored and sent to workers; one
/// that judges results in [`Policy`]; one about resources in [`Workers`]; any other here.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SweepConfig {
    /// What every seed runs.
    pub spec: RunSpec,
    /// The seeds. The default is 0 up to the scenario's `ci.seeds`.
    pub seeds: Option<Range<u64>>,
    /// Seeds from a file, in place of `seeds`.
    pub list: Option<SeedList>,
    /// The part of the seeds that this machine runs.
    pub shard: Shard,
    /// Whether to start no seed after the scenario's `ci.seconds`, and to fail with fewer than `ci.seeds`.
    pub time_limited: bool,
    /// How seeds are run.
    pub workers: Workers,
    /// Where results are stored.
    pub directory: Directory,
    /// What to do with results that are there already.
    pub resume: Resume,
    /// Whether to rewrite kept plans that still fail as they did, with today's envelope.
    pub renew_plans: bool,
    /// Which seeds fail the sweep.
    pub policy: Policy,
}

impl SweepConfig {
    /// The defaults, for a scenario's name or a path that ends in `.toml`.
    pub fn new(scenario: &str) -> SweepConfig {
        SweepConfig { spec: RunSpec::new(scenario), ..SweepConfig::default() }
    }

    /// Refuses settings that the command line could not express.
    pub(super) fn validate(&self) -> Result<(), Error> {
        seeds::shard(&self.shard.to_string()).map_err(Error::usage)?;
        if let Some(range) = &self.seeds {
            seeds::seeds(&format!("{range:?}")).map_err(Error::usage)?;
        }
        if self.workers.seed_timeout.is_some() && self.workers.isolation == Isolation::Threads {
            return Err(Error::usage(
                "a thread cannot be ended, so `seed_timeout` needs `Isolation::Processes`",
            ));
        }
        Ok(())
    }
}

/// Where a sweep stores its results.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub enum Directory {
    /// Below [`Session::state`], under a name made of the scenario, seeds and options.
    #[default]
    Default,
    /// In this directory. Results that it holds of the same executable, scenario and options are not run
    /// again, so a node must not depend on anything else, such as a static that the caller sets.
    At(PathBuf),
    /// In a subdirectory of this one that is named after the scenario.
    Below(PathBuf),
}

/// What a sweep does with results that its directory already holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Resume {
    /// Continues them, but starts over if the default directory is complete or of another build.
    #[default]
    Auto,
    /// Continues them, and never starts over.
    IfPresent,
    /// Continues them or sums up those of another build, and fails if there are none.
    Required,
}

/// Which seeds fail a sweep.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Policy {
    /// How many seeds may end without a verdict.
    pub tolerance: Tolerance,
    /// Kinds of failures that were seen before.
    pub known: BTreeSet<Kind>,
    /// Whether the known kinds are excused.
    pub new_only: bool,
}

impl Policy {
    /// An empty tally for one of `shards` shards.
    pub(super) fn tally(&self, shards: u64, is_cure: bool) -> Tally {
        let mut tally = Tally::of(shards, self.tolerance);
        tally.known = self.known.clone();
        tally.new_only = self.new_only;
        tally.is_cure = is_cure;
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
    /// Reads the list, and the origins beside it.
    pub fn read(path: &Path) -> Result<SeedList, Error> {
        let text = host::text::read(path)?;
        Ok(SeedList { path: path.into(), text, origins: origin::read_beside(path)? })
    }

    /// Refuses a list that names only scenarios that do not exist, and warns of lines that will be skipped
    /// because their scenario is not among the `swept`.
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

    /// The origin under which the seeds failed. Seeds of a different scenario are compared with that one.
    pub(super) fn origin(&self, scenario: &str) -> Option<Origin> {
        self.origins.get(scenario).or(self.origins.values().next()).cloned()
    }

    fn invalid(&self, why: &str) -> Error {
        Error::data(format!("{}:{why}", self.path.display()))
    }
}
