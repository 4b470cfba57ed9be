//! What `Storm` and `Sim` compile into a test: its faults, the search for the simulator, and the way
//! in which a re-executed test finds its place again. It needs no compiler flags and no simulator,
//! so that such a test builds quickly.
//!
//! This crate is internal, and may change in any version.

pub mod fault;
#[cfg(feature = "sim")]
pub mod protocol;
pub mod replay;
pub mod simulator;
#[cfg(feature = "sim")]
pub mod spec;
pub mod target_directory;
