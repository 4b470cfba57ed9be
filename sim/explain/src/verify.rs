//! Checks that a seed always produces the same run.
//!
//! [`verify_determinism`] runs a seed twice in this process and once in a perturbed child process,
//! which calls [`run_as_perturbed_child`]. [`compare()`] and [`find_divergence`] compare any two
//! runs.

mod compare;
mod run;
mod witness;

pub(crate) use compare::find_divergence;
pub use compare::{Difference, DivergencePoint, HostDivergence, RunFingerprint, compare};
pub use run::{Divergence, RerunMismatch, VerifyResult, verify_determinism};
pub use witness::run_as_perturbed_child;
