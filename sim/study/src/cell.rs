//! A cell: a scenario with some of its keys set, and the metrics to record from its runs.
//!
//! A cell is identified by the hash of its inputs: the scenario's effective values and the names of
//! the metrics. The `directory` module records which build ran it.

use runner::external_programs::support;
use runner::hash::{inputs_hash, short_hash};
use seed::run::Options;
use seed::scenario::Scenario;
use serde::{Deserialize, Serialize};

/// Everything that a worker needs to run a cell.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CellInputs {
    /// The name or path of the scenario.
    pub scenario: String,
    /// Keys and their values, as for `--set`.
    pub overrides: Vec<(String, String)>,
    /// The metrics to record, in the order of a row's columns.
    pub metrics: Vec<String>,
}

impl CellInputs {
    /// The hash of these inputs, which have been loaded as `scenario`.
    pub(super) fn hash(&self, scenario: &Scenario) -> String {
        let values = inputs_hash(scenario, &Options::seed(0));
        short_hash(format!("{} {values} {:?}", scenario.name, self.metrics).as_bytes())
    }
}

/// A cell whose scenario is valid.
#[derive(Debug)]
pub struct Cell {
    /// Names the cell in diagnostics.
    pub(super) label: String,
    pub(super) inputs: CellInputs,
    pub(super) hash: String,
    /// The hash of its images and of the paths of its executables, if it has any.
    pub(super) programs: Option<String>,
}

impl Cell {
    /// The cell of `inputs`, which have been loaded as `scenario`.
    pub fn new(label: String, inputs: CellInputs, scenario: &Scenario) -> Cell {
        let programs = support().images_and_executables_hash(scenario);
        Cell { label, hash: inputs.hash(scenario), inputs, programs }
    }
}
