//! Tells failures apart by their [cause](FailureCause). `examine` finds one by replays, `compare`
//! decides whether two can be those of one bug, and `novelty` whether one is unlike many known ones.

mod compare;
mod examine;
mod novelty;
mod place;

pub use compare::{Difference, Symptom, difference};
pub(crate) use compare::{FilesOfBuilds, files_of, may_have_become};
pub(crate) use examine::{examine, later_violations};
pub(crate) use novelty::{SeedsPerFailure, is_novel};
pub use seed::internal::{FailureCause, FaultFamily};
