//! Explores the states that a power loss could leave during a [`Recording`], and explains those that
//! an application cannot recover from. The method is that of ALICE (Pillai et al., OSDI 2014).

mod enumerate;
mod explanation;
mod probe;
mod reduce;
mod state;

pub use enumerate::{Candidate, CrashStates};
pub use explanation::{Call, Cause, Explanation, Milestone};
pub use probe::{HostFiles, Observations, Probe, RecordedPowerLoss};
pub use reduce::Reducer;
pub use state::{CrashState, StateKey};

pub use crate::recording::{CrashPoint, Recording};
