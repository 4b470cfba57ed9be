//! Studies: the same seeds of a scenario, run under many combinations of settings.
//!
//! A study file names the scenario, the parameters with the keys that they set, and the metrics.
//! Each *cell* is the scenario with one combination of parameter values. Random streams are named
//! and keyed, so a seed gives every cell the same workload and latency jitter. These common random
//! numbers allow paired comparisons of cells (`statistics`).
//!
//! A grid has all combinations of the values, with the first parameter varying slowest. A list
//! names its cells individually (`design`). The other tables are:
//!
//! - `[[constraint]]` bounds the mean of a column.
//! - `[pareto]` lists the columns to minimise.
//! - `[recommend]` chooses among the cells that meet the constraints (`advice`).
//! - `[turns]` finds the parameters that decide whether a bound is met (`turns`).
//! - `[map]` defines a heat map.
//!
//! [`ValidatedStudy`] runs the cells in worker processes. Each finished run is stored immediately,
//! so rerunning an interrupted study resumes it, with the same result as an uninterrupted one. Runs
//! that end early through a safety violation, a panic, a limit or a worker crash are excluded from
//! the statistics, and determine the exit code. A run that lacks its symptoms, does not recover in
//! time or is vacuous still counts as a measurement, but may keep its cell from being recommended
//! (`exclusion`). So does a metric that the end of the run cut off (`lower_bounds`).
//! Nothing is recommended against a failure that no cell shows (`prevention`).
//!
//! A search that chooses each cell from earlier results uses the same workers and the same store
//! through `on_demand`.

pub mod advice;
pub mod cell;
mod cells;
pub mod column;
mod config;
mod definition;
pub mod design;
mod directory;
mod exclusion;
mod extrapolation;
mod lower_bounds;
pub mod on_demand;
mod outcome;
mod prevention;
mod read;
pub mod render;
pub mod row;
mod run;
mod spec;
pub mod spreadsheet;
mod tasks;
#[cfg(test)]
mod tests;
pub mod turns;
pub mod worker;

pub use cells::LoadedStudy;
pub use config::StudyConfig;
pub use definition::{Constraint, HeatMapSpec, RecommendationRule, Study};
pub use outcome::{FailedRunGroup, StudyResult};
pub use run::{StudyProgress, ValidatedStudy};
pub use spec::StudySpec;
