//! Finds the instant after which a failing seed was bound to fail.
//!
//! [`find`] does so for a run that has failed. It is built on [`search`], which reruns the seed with other
//! random draws after each instant of a ladder, and on [`knee`], which picks the interval in which the share
//! of failures climbs.

mod find;
mod ladder;

pub use find::{CauseConfig, CauseResult, Stopped, find};
pub use ladder::{Case, Rung, Search, climb, knee, search, wilson};
