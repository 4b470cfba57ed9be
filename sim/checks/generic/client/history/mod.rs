//! The history of clients that talk to programs. `record` collects it, `prepare` turns it into the events
//! that `judge` reads, `check` asks `judge` for a verdict, and `explain` states a violation in the clients'
//! own terms.

mod check;
mod explain;
mod level;
mod prepare;
mod record;
#[cfg(test)]
mod tests;

pub(crate) use check::{ByClient, HistoryCheck};
pub(crate) use level::Level;
pub(crate) use record::ClientHistory;
