//! Tells failures apart by their [cause](FailureCause). `examine` finds one by replays, and `compare`
//! decides whether two can be those of one bug.

mod compare;
mod examine;
mod place;

pub use compare::{Difference, Symptom, difference};
pub(crate) use examine::{examine, later_violations};
pub use seed::internal::{FailureCause, FaultFamily};
