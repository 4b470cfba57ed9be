//! Operations that take more than one run. This crate prints nothing: it returns typed results,
//! which the `report` crate renders.
//!
//! Start at [`sweep`], which runs a scenario with many seeds, and [`session`], which finds
//! scenarios by name. [`shrink`] makes a failing plan smaller, [`cause`] finds the instant at which
//! a failure became inevitable, [`branch`] explores from a rare state, [`verify`] compares two runs
//! of a seed, and [`study`] runs the same seeds under many settings.
//!
//! The `seed` crate runs one seed. Its modules are re-exported here, so a program that adds a node,
//! workload, fault or check needs only this crate.
//!
//! # Supported API
//!
//! [`session`], [`sweep`], and the modules that this crate re-exports from `seed`. The other
//! documented items keep working, but new features of the runner come through the command line.
//! Items that are hidden from these docs are either names from earlier releases, which keep
//! working, or internal, and may change in any version.
//!
//! # Example
//!
//! This function runs 100 seeds of the scenario `leader_crash` and asserts that all of them pass.
//! The example in [`sweep`] also builds the registry.
//!
//! ```no_run
//! use kernel::registry::Registry;
//! use kernel::session::Session;
//! use kernel::sweep::{Sweep, SweepConfig};
//!
//! fn sweep_leader_crash(registry: Registry) -> Result<(), Box<dyn std::error::Error>> {
//!     let session = Session::new(kernel::run::leak(registry));
//!     let mut config = SweepConfig::new("leader_crash");
//!     config.seeds = Some(0..100);
//!     let result = Sweep::new(&session, config)?.run()?;
//!     assert_eq!(result.tally.passed_count(), 100);
//!     Ok(())
//! }
//! ```

pub use seed::{
    Time, check, digest, doc, draw, event, evidence, fault, history, model, observe, outcome, plan,
    profile, registry, run, scenario, workload,
};

/// The simulated world of a run, and the state that its components share.
pub mod world {
    #[cfg(not(without_compat))]
    #[doc(hidden)]
    pub use crate::compat::world::*;
    pub use seed::world::*;
}

mod aimed_run;
pub mod branch;
pub mod cause;
pub mod changes;
pub mod claims;
#[cfg(not(without_compat))]
mod compat;
mod default_faults;
pub mod error;
mod external_programs;
pub mod library;
pub mod origin;
pub mod replay;
pub mod result;
pub mod saved_plans;

#[doc(hidden)]
pub mod search;
pub mod seeds;
mod serve;
pub mod session;
pub mod shrink;
mod signature;
pub mod study;
pub mod sweep;
pub mod verify;
mod worker;

// For the other crates of this workspace. These modules may change with any version.
#[doc(hidden)]
pub mod breakpoint;
#[doc(hidden)]
pub mod crash;
#[doc(hidden)]
pub mod date;
#[doc(hidden)]
pub mod diagnosis;
#[doc(hidden)]
pub mod diff;
#[doc(hidden)]
pub mod files;
#[doc(hidden)]
pub mod hash;
#[doc(hidden)]
pub mod histories;
#[doc(hidden)]
pub mod internal;
#[doc(hidden)]
pub mod json;
#[doc(hidden)]
pub mod parallel;
#[doc(hidden)]
pub mod result_store;
#[doc(hidden)]
pub mod storm;
#[doc(hidden)]
pub mod text;
#[doc(hidden)]
pub mod tour;
#[doc(hidden)]
pub mod trace_file;

pub use external_programs::program_hosts;
pub use serve::serve_if_worker;
