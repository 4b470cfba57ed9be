//! Replays one failure to learn more about it. [`shrink`] makes its plan smaller, [`cause`] finds the
//! instant at which it became inevitable, [`root_cause`] names what it needs, [`anchored`] and
//! [`saved_plans`] reproduce it on another build, and [`verify`] compares two runs of a seed.
//!
//! It prints nothing: `report` renders its results.

pub mod anchored;
pub mod cause;
pub mod diagnosis;
pub mod diff;
pub mod explanation;
pub mod investigation;
pub mod loss_cause;
pub mod replay;
pub mod replayer;
pub mod result;
pub mod root_cause;
pub mod saved_plans;
pub mod shrink;
pub mod trace_file;
pub mod verify;
