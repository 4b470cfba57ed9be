//! A checker for recorded histories. Registers, keys and logs are checked for linearizability: some
//! order of the operations, each placed between its invocation and its completion, must explain
//! every result. Partitioned logs are checked for the anomalies of Jepsen's kafka workload.
//!
//! The crate is pure: it reads no files or clocks and prints nothing, so the same history and
//! budget always give the same result. It is used by the simulator's own check, and by the `judge`
//! command for histories recorded elsewhere. The formats of other tools, further models and
//! transactions are in `recorded`. Not supported: weaker models such as sequential or causal
//! consistency.
//!
//! # Example
//!
//! A read that starts after a write has completed must not return the old value:
//!
//! ```
//! let history = judge::parse(
//!     r#"{"id": "stale read", "model": "register", "init": 0, "ops": [
//!         {"id": 1, "client": "a", "f": "write", "in": [7], "call": 1, "ret": 2, "status": "ok"},
//!         {"id": 2, "client": "b", "f": "read", "out": 0, "call": 3, "ret": 4, "status": "ok"}
//!     ]}"#,
//! )?;
//! assert_eq!(history.judge(judge::BUDGET).verdict, judge::Ruling::Violated);
//! # Ok::<(), String>(())
//! ```

mod account;
mod datum;
mod exact_json;
mod history;
mod judgement;
pub mod kafka;
mod line;
mod plan;
mod proof;
pub mod recorded;
mod search;
mod tried;
mod ways;

pub use account::{ViolationDetails, explain_violation, explaining_ops};
pub use datum::Datum;
pub use exact_json::parse_json;
pub use history::{Action, Op, Status, Subhistory, prefix};
pub use judgement::{Decision, Failure, History, HistoryOps, Judgement, Ruling, decide};
pub use line::parse;
pub use recorded::error::JudgeError;

/// The default search budget, in steps. One step is one visit to the search's event list.
pub const BUDGET: u64 = 1_000_000_000;
