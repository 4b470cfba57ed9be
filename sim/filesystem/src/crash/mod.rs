//! Explores the states that a power loss could leave during a [`Recording`], and explains those that
//! an application cannot recover from. The method is that of ALICE (Pillai et al., OSDI 2014).

mod enumerate;
mod explanation;
mod probe;
mod reads;
mod reduce;
mod shares;
mod state;

pub use enumerate::{Candidate, CrashStates};
pub use explanation::{Call, Cause, Explanation, Milestone};
pub use probe::{HostFiles, Observations, Probe, RecordedPowerLoss};
pub use reads::{CheckResults, Read, Reads};
pub use reduce::Reducer;
pub use shares::share_evenly;
pub use state::CrashState;

pub use crate::recording::{CrashPoint, Recording};
