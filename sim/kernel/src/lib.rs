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

#[doc(inline)]
pub use runner::*;
