//! Searches for the settings of any scenario: for each, the smallest or largest value that meets
//! the requirements with a margin. Each value of one more variable gets a row of the table.
//!
//! `request` has the flags and the scenario's `[tune]` table, and `problem` resolves their names
//! and values. The requirements must hold under several `conditions`, each of which is an ordinary
//! scenario (`scenario_files`), so every run can be replayed with `run`. `search` is the algorithm, and
//! knows nothing of scenarios: `trials` runs the seeds that it asks for, and `requirements` judges
//! them. `run` drives the rows, and `layout` and `export` print their `outcome`.
//!
//! Not supported: settings that are not quantities, and objectives other than the settings
//! themselves. A study compares those.

mod bound;
mod conditions;
mod export;
mod layout;
mod names;
mod outcome;
mod problem;
mod quantity;
mod request;
mod requirements;
mod run;
mod scenario_files;
mod search;
mod setting;
mod syntax;
mod trials;

pub use bound::Bound;
pub use outcome::SettingsTable;
pub use request::TuningRequest;
pub use run::{SearchOptions, tune_scenario};
pub use syntax::{Choice, Derivation, Variation};
