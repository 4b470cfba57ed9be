//! The store's events. Elections, the log and snapshots are covered by the Raft driver's events.
//! These cover only behaviour that clients can observe and that no other event implies.

use host::human::count_with_noun;

host::events! {
    /// An event of a store node.
    pub enum StoreEvent: "store" {
        /// The node started accepting clients.
        Serving = "serving" {
            /// The number of keys restored from the snapshot.
            keys: u64,
        } => Detail, "serving clients, {} restored from snapshot", count_with_noun(keys, "keys");
        /// This node's state machine applied a client's command.
        Done = "command_done" {
            /// The client's session: the log index at which it was opened.
            session: u64,
            /// The command's sequence number in the session.
            op: u64,
            /// The log index of the command.
            index: u64,
        } => Fine, "applied op {op} of session {session} at index {index}";
        /// A duplicate command got its stored result and was not applied again.
        Repeated = "command_repeated" {
            /// The client's session.
            session: u64,
            /// The command's sequence number in the session.
            op: u64,
            /// The log index of the duplicate.
            index: u64,
        } => Fine, "skipped duplicate op {op} of session {session} at index {index}";
        /// A value was encoded for the log.
        Encoded = "command_encoded" {
            /// The size of the value that the client sent, in bytes.
            raw: u64,
            /// The encoded size in bytes.
            body: u64,
        } => Fine, "encoded {raw} bytes into {body} bytes";
        /// A batch of commands was proposed.
        Batched = "batch_proposed" {
            /// The number of commands.
            commands: u64,
            /// The total size of their values in bytes.
            bytes: u64,
        } => Fine, "proposed a batch of {}, {bytes} bytes", count_with_noun(*commands, "commands");
        /// A batch timed out, and its remaining commands were reported to their clients as unknown.
        BatchGivenUp = "batch_given_up" {
            /// The number of commands whose outcome is unknown.
            commands: u64,
        } => Story, "batch timed out, outcome of {} unknown", count_with_noun(*commands, "commands");
        /// The disk is too full for the table's files. Nothing is applied until space is available.
        TableWaits = "table_waits" => Story, "table write blocked, disk full";
        /// A command was being applied after the table had been closed.
        AppliedAfterClose = "applied_after_close" {
            /// The log index of the command.
            index: u64,
        } => Story, "table closed before entry {index} was applied";
    }
}
