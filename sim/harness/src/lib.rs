//! Runs a `Sim` test: turns it into a scenario, drives its clients and scripts, sweeps its seeds and
//! explains a failure. A [`mode::Mode`] says how its closures run. `wavetank-tokio` has the mode in
//! which they share the test's process, and the module `processes` has the one in which the
//! `wavetank` program gives each a process.
//!
//! This crate is internal, and may change in any version.

mod applicable;
mod check;
mod client;
mod controls;
mod explain;
mod load;
pub mod local_statics;
pub mod mode;
pub mod names;
#[cfg(feature = "processes")]
pub mod processes;
mod progress;
mod scenario;
mod script;
mod script_faults;
pub mod server;
mod statics_control;
mod symbols;
mod test;
mod unwritten_keys;
mod weak_history;
mod wipe_control;

pub use test::{into_registry, run};
