//! Regression tests that survive edits.
//!
//! A plan's times replay its failure only on the build that recorded it. `record` adds what each
//! fault was anchored to: a site, the leader, and the previous fault. On another build, `search`
//! runs `variation`s of the plan around those anchors.
//!
//! A variation draws from the stream `anchors` of the plan's seed, keyed by its number. It reaches the
//! run only as a plan and a branch, so a failing one replays like any other plan.

mod record;
mod replay;
mod roles;
mod search;
mod variation;

pub use record::anchor_failure;
pub use replay::PlanSearch;
pub use search::SearchReport;
pub(crate) use search::{AnchoredSearch, SearchOutcome};
pub use seed::plan::anchors::Anchors;
