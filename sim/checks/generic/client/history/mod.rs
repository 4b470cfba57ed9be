//! The history of the clients of unmodified programs. `record` collects it, `prepare` converts it
//! to the events that `judge` reads, `check` gets a verdict from `judge`, and `explain` describes a
//! violation in the clients' terms. `initial` finds the data that was there before any client wrote.

mod check;
mod explain;
mod initial;
mod level;
mod prepare;
mod record;
#[cfg(test)]
mod tests;

pub(crate) use check::{ClientKindDispatch, HistoryCheck};
pub(crate) use level::RequiredGuarantee;
pub(crate) use record::ClientHistory;
