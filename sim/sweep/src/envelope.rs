//! The `envelope.json` of a sweep, which records the inputs that its results depend on, and its
//! command line. A sweep only resumes with the same build, scenario values and options. The seeds
//! may differ, except that a search keeps its first seed and its shard.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use runner::error::Error;
use runner::external_programs::support;
use runner::hash::{executable_hash, scenario_digest, short_hash};
use runner::origin::{RunProvenance, build_id, current_inputs};
use runner::seeds::SeedSet;
use serde::{Deserialize, Serialize};

use super::spec::LoadedRunSpec;
use crate::search::{AimedRun, SiteMemory};

/// The latest format. It adds aimed runs, whose `seed` is only a number.
pub const SCHEMA_VERSION: u64 = 3;

/// The contents of `envelope.json`. Optional fields are missing in the files of earlier versions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SweepManifest {
    pub schema: u64,
    /// The version of Wavetank.
    pub tool: String,
    /// A hash of the executable, followed by a hash of the programs under test.
    pub program: String,
    /// The scenario's name.
    pub scenario: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scenario_hash: Option<String>,
    /// A hash of each top-level table of the scenario, used to report where two scenarios differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tables: Option<BTreeMap<String, String>>,
    /// The value of [`LoadedRunSpec::inputs_hash`].
    pub contents: String,
    /// A hash of the seeds, if they came from a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listed: Option<String>,
    /// The first seed and the shard of a search, on which all its choices depend.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub search_from: Option<String>,
    pub sweep: SweepInvocation,
}

/// The command line of a sweep.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SweepInvocation {
    /// The scenario's name or path.
    pub asked: String,
    pub arguments: Vec<String>,
    /// The seed range, as `A..B`.
    pub seeds: String,
    /// The shard, as `I/N`.
    pub shard: String,
    /// The file of `--search=FILE`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sites_file: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub budget: Option<TimeBudget>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<SweepGroup>,
    /// The rest of the origin. Shards may run on different machines.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub inputs: BTreeMap<String, String>,
}

/// The time budget of a sweep, whose range of seeds is then only a limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeBudget {
    /// The value of `--budget`.
    pub time: String,
    /// Whether the sweep has ended by itself. Its results do not show that.
    pub is_spent: bool,
}

/// The scenarios that one command has swept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SweepGroup {
    /// A node, or `all`.
    pub name: String,
    /// Whether the command had `--seeds`.
    pub has_common_seeds: bool,
}

impl SweepManifest {
    /// Returns the envelope for a sweep of `seeds` by this executable.
    pub fn new(loaded: &LoadedRunSpec, seeds: &SeedSet) -> Result<SweepManifest, Error> {
        fn first_key_segment(key: &str) -> &str {
            key.split('.').next().unwrap_or_default()
        }
        let scenario = &loaded.scenario;
        let tables: BTreeSet<&str> =
            scenario.effective.iter().map(|e| first_key_segment(&e.key)).collect();
        let hash = |table: &str| {
            let digest = scenario_digest(scenario, |key| first_key_segment(key) == table);
            (table.to_string(), digest.hex()[..8].to_string())
        };
        let mut program =
            executable_hash().map_err(|e| Error::io(Path::new("this program"), &e))?;
        program.extend(support().programs_hash(scenario));
        Ok(SweepManifest {
            schema: SCHEMA_VERSION,
            tool: env!("CARGO_PKG_VERSION").to_string(),
            program,
            scenario: scenario.name.clone(),
            scenario_hash: Some(RunProvenance::current(scenario).scenario),
            tables: Some(tables.into_iter().map(hash).collect()),
            contents: loaded.inputs_hash(),
            listed: seeds
                .explicit_seeds
                .as_ref()
                .map(|listed| short_hash(format!("{listed:?}").as_bytes())),
            search_from: None,
            sweep: SweepInvocation {
                asked: loaded.spec.scenario.clone(),
                arguments: loaded.spec.to_arguments(),
                seeds: format!("{:?}", seeds.range),
                shard: seeds.shard.to_string(),
                inputs: current_inputs(scenario),
                ..SweepInvocation::default()
            },
        })
    }

    /// Adds what identifies one search. Merged searches have none of it.
    pub fn with_search(mut self, seeds: &SeedSet, memory: &SiteMemory) -> SweepManifest {
        self.search_from = Some(format!("{} {}", seeds.range.start, seeds.shard));
        self.sweep.sites_file = memory.source().map(|path| path.display().to_string());
        self
    }

    /// Adds the aimed runs of a list of seeds.
    pub(crate) fn with_listed_aims(mut self, aims: &BTreeMap<u64, AimedRun>) -> SweepManifest {
        if !aims.is_empty() {
            self.listed = Some(short_hash(format!("{:?} {aims:?}", self.listed).as_bytes()));
        }
        self
    }

    /// Returns whether both envelopes have the same version, executable and programs under test.
    pub fn same_build(&self, other: &SweepManifest) -> bool {
        self.tool == other.tool && self.program == other.program
    }

    /// Returns whether both envelopes have the same scenario name and arguments.
    pub(crate) fn same_scenario_and_args(&self, other: &SweepManifest) -> bool {
        self.scenario == other.scenario && self.sweep.arguments == other.sweep.arguments
    }

    /// Returns whether the results of both envelopes may be mixed, which requires that only the
    /// command line differs.
    pub(crate) fn same_inputs(&self, other: &SweepManifest) -> bool {
        SweepManifest { sweep: other.sweep.clone(), ..self.clone() } == *other
    }

    /// The version, build and scenario hash that produced the results.
    pub fn origin(&self) -> RunProvenance {
        let or_unknown = |part: &str| if part.is_empty() { "unknown" } else { part }.to_string();
        RunProvenance::new(
            or_unknown(&self.tool),
            build_id(&or_unknown(&self.program)),
            or_unknown(self.scenario_hash.as_deref().unwrap_or_default()),
            self.sweep.inputs.clone(),
        )
    }
}
