//! Commands that compare the simulator with real-world data, and record the results.
//!
//! - [`published`] compares the figures in published reports with simulated ones.
//! - [`results`] generates and checks the `results/` directory.
//! - [`calibration`] measures the CPU cost of node code on this machine.
//! - [`bug_search`] counts the seeds that a sweep needs to catch each injected bug.
//! - [`incidents`] finds published outages by symptom and runs their scenarios.
//!
//! Each takes a plain config and returns a typed result, which separate functions render.
//! Long-running work shows its progress on stderr. This crate exists for the command line, and its
//! API may change in any version.
//!
//! # Example
//!
//! The `reproduce` and `incidents` commands run [`published`] and [`incidents`]:
//!
//! ```sh
//! # Compare the figures of a published report with simulated ones.
//! cargo wavetank reproduce confman_insights
//!
//! # Find outages by symptom, and run the scenario of one.
//! cargo wavetank incidents writes stop
//! cargo wavetank incidents hung_disk_stops_writes
//! ```

mod batch;
pub mod bug_search;
pub mod calibration;
pub mod incidents;
pub mod published;
pub mod results;
