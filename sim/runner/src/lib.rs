//! The implementation of `kernel`, whose front page describes it. This crate is internal.
//!
//! Without the feature `full`, it has what a test needs to sweep, shrink and verify Rust code in its
//! own process. `kernel` cannot have that feature itself, because a dependency on it with
//! `default-features = false` has always given everything.

#![cfg_attr(not(feature = "full"), allow(dead_code, reason = "helpers of the omitted modules"))]

pub use seed::{
    Time, check, digest, doc, draw, event, evidence, fault, history, model, observe, outcome, plan,
    profile, registry, run, scenario, workload,
};

/// The simulated world of a run, and the state that its components share.
pub mod world {
    pub use seed::world::*;
}

mod aimed_run;
pub mod branch;
mod builder;
#[cfg(feature = "full")]
pub mod cause;
pub mod changes;
pub mod claims;
mod costs;
mod default_faults;
pub mod error;
mod external_programs;
pub mod library;
pub mod origin;
mod preflight;
mod program_files;
#[cfg(feature = "full")]
mod relative_path;
pub mod replay;
mod replayer;
pub mod result;
pub mod saved_plans;

#[doc(hidden)]
pub mod search;
pub mod seeds;
mod serve;
#[cfg(feature = "full")]
mod services;
pub mod session;
pub mod shrink;
mod signature;
mod start_date;
mod stored_text;
#[cfg(feature = "full")]
pub mod study;
pub mod sweep;
pub mod verify;
mod worker;

// For the other crates of this workspace. These modules may change with any version.
#[doc(hidden)]
pub mod anchored;
#[doc(hidden)]
#[cfg(feature = "full")]
pub mod breakpoint;
#[doc(hidden)]
#[cfg(feature = "full")]
pub mod crash;
#[doc(hidden)]
pub mod date;
#[doc(hidden)]
pub mod diagnosis;
#[doc(hidden)]
pub mod diff;
#[doc(hidden)]
pub mod explanation;
#[doc(hidden)]
pub mod files;
#[doc(hidden)]
pub mod hash;
#[doc(hidden)]
#[cfg(feature = "full")]
pub mod histories;
#[doc(hidden)]
pub mod internal;
#[doc(hidden)]
pub mod investigation;
#[doc(hidden)]
pub mod json;
#[doc(hidden)]
pub mod loss_cause;
#[doc(hidden)]
pub mod parallel;
#[doc(hidden)]
pub mod result_store;
#[doc(hidden)]
pub mod root_cause;
#[doc(hidden)]
#[cfg(feature = "full")]
pub mod storm;
#[doc(hidden)]
pub mod text;
#[doc(hidden)]
#[cfg(feature = "full")]
pub mod tour;
#[doc(hidden)]
pub mod trace_file;

pub use external_programs::program_hosts;
pub use serve::serve_if_worker;
