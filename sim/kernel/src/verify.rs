//! Checks that a seed always produces the same run.
//!
//! [`verify`] runs a seed twice in this process and once in a perturbed child process, which calls
//! [`witness`]. [`compare`] and [`find_divergence`] compare any two runs.

mod compare;
mod run;
mod witness;

pub use compare::{Difference, HostParting, Parting, Print, compare, part};
pub use run::{Divergence, Mismatch, VerifyResult, verify};
pub use witness::witness;
