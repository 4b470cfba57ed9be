//! Small helpers that several crates share. None knows about hosts or runs.

pub mod certificates;
pub mod directories;
pub mod failure_counts;
mod invalid;
pub mod invariants;
pub mod minimise;
pub mod shell;
pub mod statistics;

pub use invalid::Invalid;

/// Virtual time, in nanoseconds since the start of the run.
pub type Time = u64;
