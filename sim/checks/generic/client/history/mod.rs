//! The history of the clients of unmodified programs. `record` collects it, `prepare` converts it
//! to the events that `judge` reads, `verdict` gets a verdict from `judge`, and `explain` describes a
//! violation in the clients' terms. `check` adds the results of control runs: `initial` finds the data
//! that was there before any client wrote, and `masked` the signs of a masked loss.

mod check;
mod dispatch;
mod explain;
mod initial;
mod level;
mod masked;
mod prepare;
mod record;
#[cfg(test)]
mod tests;
mod verdict;

pub(crate) use check::HistoryCheck;
pub(crate) use dispatch::ClientKindDispatch;
pub(crate) use level::RequiredGuarantee;
pub(crate) use record::ClientHistory;
