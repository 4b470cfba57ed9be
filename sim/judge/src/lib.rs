//! Whether a recorded history could have happened. Registers, keys and logs are judged by
//! linearizability: some order of the operations, each between its call and its return, must
//! explain every answer. Partitioned logs are judged by the anomalies that Jepsen's kafka workload names.
//!
//! Pure: it reads no file, knows no clock and prints nothing; the same history and budget give the same
//! judgement everywhere. The simulator's own check uses it, and so does the command `judge`, for histories
//! that were recorded elsewhere. What other programs record, with its further models and its transactions,
//! is in `recorded`. Left out: weaker models such as sequential or causal consistency.

mod account;
mod datum;
mod history;
mod judgement;
pub mod kafka;
mod line;
mod plan;
pub mod recorded;
mod search;
mod tried;
mod ways;

pub use account::{Account, account};
pub use datum::Datum;
pub use history::{Action, Op, Part, Status, prefix};
#[doc(hidden)]
pub use judgement::Ruling as Verdict;
pub use judgement::{
    Content, Decision, Failure, History, Judgement, Ruling, decide, decide_all, explain,
};
pub use line::parse;

/// The budget of those who name none, in looks at a list of events.
pub const BUDGET: u64 = 1_000_000_000;
