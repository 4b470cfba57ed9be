//! Tells failures apart by their [cause](FailureCause). `examine` finds one by replays, and `compare`
//! decides whether two can be those of one bug.

mod compare;
mod examine;
mod place;

pub(crate) use compare::may_have_become;
pub use compare::{Difference, difference};
pub use compare::{FilesOfBuilds, file_of, files_of, has_same_window, window_of};
pub use examine::{ExaminedRun, examine};
pub use seed::failure_cause::{FailureCause, FaultFamily};
