//! Runs one seed: a cluster on madsim, in virtual time. This crate knows no concrete node type.
//! Work that spans many seeds is in `runner` and the crates above it, which build on this crate.
//!
//! madsim intercepts libc's clocks, threads and random numbers, and runs the tasks that node code
//! spawns on it. This crate implements the network, the file system and the timers ([`world`]), as
//! well as the run queue of host tasks. Data flows one way: scenario and profile -> plan -> run ->
//! history -> verdict.
//!
//! Read in this order: `scenario`, `plan`, `run`, `world`, `history`, `check`. The hardware models
//! are in `hardware`; they are pure and property-tested.
//!
//! # Example
//!
//! A seed determines its run, so two runs of a deterministic node have the same digest:
//!
//! ```no_run
//! use std::sync::Arc;
//!
//! use seed::registry::Registry;
//! use seed::run::{Hooks, Options, RunError, run_seed};
//! use seed::scenario::Scenario;
//!
//! fn run_twice(scenario: &Arc<Scenario>, registry: &'static Registry) -> Result<(), RunError> {
//!     let options = Options::seed(7);
//!     let first = run_seed(scenario, registry, &options, Hooks::default())?;
//!     let second = run_seed(scenario, registry, &options, Hooks::default())?;
//!     assert_eq!(first.digest, second.digest);
//!     Ok(())
//! }
//! ```

#[cfg(not(madsim))]
compile_error!(
    "the simulator needs `--cfg madsim`: build from the project's directory, where \
     .cargo/config.toml sets it, and without RUSTFLAGS in the environment"
);

pub use util::Time;

pub mod aim;
mod backend;
mod blocked;
pub mod branch;
pub mod cancellation;
pub mod check;
pub mod claims;
pub mod command_runs;
mod condition;
pub mod control;
pub mod costs;
pub mod created_nodes;
pub mod engine;
pub mod escape;
mod executor;
pub mod failure_cause;
pub mod fault;
pub mod heartbeat;
pub mod history;
mod isolation;
mod madsim_clock;
mod mask;
pub mod observe;
pub mod outcome;
pub mod panics;
pub mod plan;
pub mod readiness;
mod ready;
pub mod registry;
pub mod run;
pub mod run_queries;
pub mod scenario;
pub mod scripted;
pub mod service;
pub mod shared;
mod spelling;
pub mod std_clocks;
mod task;
#[cfg(test)]
mod tests;
pub mod trigger;
pub mod unsupported;
pub mod workload;
pub mod world;
