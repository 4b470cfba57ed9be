//! The kernel: what is done with many seeds. A failing plan is made smaller (`shrink`), the instant that
//! decided it is found (`cause`), rare states are searched from where they were reached (`branch`), two runs
//! of a seed are compared (`verify`), a question is asked of many settings (`study`), and figures of
//! documents are held against ours (`claims`). `library` finds the words.
//!
//! What runs one seed is the crate `seed`; its modules are here too, so whoever adds a node, a load, a fault
//! or a check needs this crate alone. Left out: printing, and workers; they are the command line's.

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
pub mod claims;
pub mod library;
pub mod shrink;
pub mod study;
pub mod verify;
