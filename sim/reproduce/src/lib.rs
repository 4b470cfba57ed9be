//! Commands that compare the simulator with the outside world, and record what it finds.
//!
//! - [`published`] puts the figures of published reports beside simulated ones.
//! - [`results`] generates and checks the `results/` directory.
//! - [`calibration`] measures the CPU cost of node code on this machine.
//! - [`bug_search`] counts the seeds that a sweep needs to catch each injected bug.
//! - [`incidents`] finds published outages by symptom and runs their scenarios.
//!
//! Each takes a plain config and returns a typed result, which separate functions render. Long work shows its
//! progress on stderr. This crate serves the command line; its interface may change with any version.

mod batch;
pub mod bug_search;
pub mod calibration;
pub mod incidents;
pub mod published;
pub mod results;
