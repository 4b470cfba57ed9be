//! The search: a way to choose the next run of a sweep. It aims faults at the *sites* that earlier runs
//! have reported, such as the rename of a snapshot, and gives rare sites as many tries as frequent ones.
//!
//! A search numbers its runs like seeds. Run `n` is either the seed `n`, or an [`AimedRun`]. Its choices
//! depend only on `n` and on the results of earlier runs, and their cost is counted in syscalls and
//! polls, so a search replays.
//!
//! Not supported: feedback from code coverage, which was slower than fresh seeds, and snapshots of
//! processes. The start of a run is replayed instead.

mod memory;
mod planner;
pub(crate) mod schedule;
mod tally;
mod weights;

pub use memory::SiteMemory;
pub use planner::Planner;
pub use runner::aimed_run::{AIM_KEY, AimedRun};
pub use tally::{SearchTally, SiteTotals};
