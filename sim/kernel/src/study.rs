//! A study: one question, asked of a scenario under many settings. Its file names the scenario, the
//! parameters with the keys that take their values, and what to measure; every cell is the scenario with
//! some keys set, and runs the same seeds. As draws are named and keyed, a seed brings the same load and the
//! same weather to every cell: common random numbers, so that cells are compared in pairs (`statistics`).
//!
//! A grid has all combinations of the parameters' values, the first parameter slowest; a list names its
//! cells one by one (`design`). `[[constraint]]` lines bound means, `[pareto]` says what is to be small,
//! `[recommend]` what decides among the cells that keep the bounds (`advice`), `[turns]` asks on which
//! parameters it depends whether a bound is kept (`turns`), `[map]` says what is drawn.
//!
//! [`StudyRunner`] runs the cells in worker processes. Every finished run is stored at once, so running an
//! interrupted study again continues it, with the same result as an uninterrupted one. Runs that a safety
//! violation, a panic, a limit or the death of their worker cut short are left out of the numbers and decide
//! the exit code. A run that is not shown, not recovered in time or vacuous counts as a measurement.
//!
//! Not supported: adaptive designs.

pub mod advice;
mod cells;
pub mod column;
mod config;
mod definition;
pub mod design;
mod directory;
mod outcome;
mod read;
mod row;
mod run;
mod spec;
pub mod statistics;
mod tasks;
#[cfg(test)]
mod tests;
pub mod turns;
pub(crate) mod worker;

pub use cells::LoadedStudy;
pub use config::StudyConfig;
pub use definition::{Constraint, Map, Recommend, Study};
pub use outcome::{FailedRuns, StudyResult};
pub use run::{RunCounts, StudyRunner};
pub use spec::StudySpec;
