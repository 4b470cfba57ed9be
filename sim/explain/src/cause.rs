//! Finds the instant after which a failing seed was bound to fail.
//!
//! [`find`] is the entry point. It reruns the seed with fresh
//! randomness from each of a series of instants (the *ladder*). [`knee`] then picks the interval in
//! which the fraction of failing runs rises.

mod find;
mod ladder;

pub use find::{CauseSearchConfig, CauseSearchResult, EarlyStopReason, find_cause};
pub use ladder::{BranchPoint, FailureToExplain, KneeSearchResult, knee};
