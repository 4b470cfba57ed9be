//! Crash testing: power losses at every point that matters, and explanations of the failures.
//!
//! | module | job |
//! | --- | --- |
//! | [`command`] | checks every crash state of one run of a command |
//! | [`scenario`] | cuts a server's power at every fsync and rename in turn |
//! | [`explain`] | reduces the power losses of a failed run to the operations that matter |
//! | [`export`] | writes simulated files to a real directory |

pub mod command;
pub mod export;
mod sandbox;
pub mod scenario;

pub use filesystem::CrashModel;
pub use filesystem::crash::{Call, Explanation};
pub use sandbox::{Ending, Execution};

/// How far a search has come.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The power losses that have been tried.
    pub done: u64,
    /// All that will be tried.
    pub total: u64,
    /// The failures so far.
    pub failed: u64,
}
