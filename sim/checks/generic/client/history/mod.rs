//! The history of the clients. `record` collects that of programs, and `prepare` converts it to
//! the events that `judge` reads, `verdict` gets a verdict from `judge`, and `explain` describes a
//! violation in the clients' terms. `check` adds the results of control runs: `initial` finds the data
//! that was there before any client wrote, and `masked` the signs of a masked loss.
//!
//! `node` collects the history of a Rust node's clients, and `node_verdict` sends it down the same path.

mod check;
mod dispatch;
mod explain;
mod initial;
mod level;
mod masked;
mod node;
#[cfg(test)]
pub(crate) mod node_tests;
mod node_verdict;
mod prepare;
mod record;
mod stall;
#[cfg(test)]
mod tests;
mod verdict;

pub(crate) use check::HistoryCheck;
pub(crate) use dispatch::ClientKindDispatch;
pub(crate) use level::RequiredGuarantee;
pub(crate) use node::{KeyAction, KeyHistory, KeyOp, KeyOpId};
pub(crate) use node_verdict::{HostName, NodeVerdict};
pub use record::ClientHistory;
