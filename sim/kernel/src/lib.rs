//! Everything that takes more than one run. Nothing here prints: results are typed, and the crate `report`
//! renders them.
//!
//! Start at [`sweep`], which runs a scenario under many seeds, and [`session`], which finds scenarios by
//! name. [`shrink`] makes a failing plan smaller, [`cause`] finds the instant that decided a failure,
//! [`branch`] explores from a rare state, [`verify`] compares two runs of a seed, and [`study`] runs the same
//! seeds under many settings.
//!
//! The crate `seed` runs one seed. Its modules are re-exported here, so a program that adds a node, workload,
//! fault or check needs only this crate.

pub use seed::{
    Time, check, digest, doc, draw, event, evidence, fault, history, model, observe, outcome, plan,
    profile, registry, run, scenario, workload,
};

/// The world of a run, and what its parts share.
pub mod world {
    #[doc(hidden)]
    pub use seed::shared::{Plugin, Shared};
    pub use seed::world::*;
}

pub mod branch;
pub mod cause;
pub mod changes;
pub mod claims;
pub mod date;
pub mod diagnosis;
pub mod diff;
pub mod error;
pub mod files;
pub mod hash;
pub mod histories;
pub mod json;
pub mod kept;
pub mod library;
pub mod origin;
pub mod parallel;
pub mod replay;
pub mod result;
pub mod result_store;
pub mod seeds;
mod serve;
pub mod session;
pub mod shrink;
pub mod storm;
pub mod study;
pub mod sweep;
pub mod text;
pub mod tour;
pub mod trace_file;
pub mod verify;
mod worker;

pub use serve::serve_if_worker;
