//! What the node reports about its state, for checks to audit.

use bytes::Bytes;

/// A key of the table.
pub type Key = Bytes;

/// A committed log entry, without its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    OpenSession { max_sessions: u64 },
    Write { session: u64, sequence: u64, key: Key, action: WriteAction },
}

pub use crate::command::{ApplyResult, WriteAction};

/// One row of the replicated state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Row {
    Session { id: u64, sequence: u64, last_used_index: u64, result: ApplyResult },
    Item { key: Key, version: u64 },
}

host::events! {
    /// The inputs and the outputs of the state machine. Only simulated nodes emit them.
    pub enum TableAudit: "store" {
        /// An entry was applied, after which the state has `row_count` rows.
        Applied = "entry_applied" {
            index: u64,
            command: Command = untold,
            result: ApplyResult = untold,
            row_count: u64,
        } => Fine, "entry {index} results in {result:?}";
        /// The state was preloaded, or restored from a snapshot whose last command is at `index`.
        Loaded = "table_restored" { index: u64, rows: Vec<Row> = untold }
            => Fine, "has {} keys and sessions at index {index}", rows.len();
    }
}
