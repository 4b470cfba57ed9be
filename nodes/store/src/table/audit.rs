//! Describes the table to the simulator's checks.

use super::KvTable;
use crate::audit::{Command, Row, TableAudit};
use crate::command::{ApplyResult, LogEntryCommand};

impl KvTable {
    /// Describes the entry that was applied last.
    pub(crate) fn audit_entry(&self, context: &[u8], result: ApplyResult) -> TableAudit {
        let command = match LogEntryCommand::decode(context).expect("it has been applied") {
            LogEntryCommand::OpenSession { max_sessions } => Command::OpenSession { max_sessions },
            LogEntryCommand::Write { origin, action, key, .. } => Command::Write {
                session: origin.session_id,
                sequence: origin.sequence,
                key,
                action,
            },
        };
        let row_count = (self.items.len() + self.sessions.len()) as u64;
        TableAudit::Applied { index: self.applied_index, command, result, row_count }
    }

    pub(crate) fn audit_state(&self) -> TableAudit {
        let items = self
            .items
            .iter()
            .map(|(key, item)| Row::Item { key: key.clone(), version: item.version });
        let rows = self.sessions.audit_rows().chain(items).collect();
        TableAudit::Loaded { index: self.applied_index, rows }
    }
}
