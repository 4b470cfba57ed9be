//! Events of the election-only node: its initial log, or that it is absent. They exist only for the
//! timeline. The Raft driver emits the election events, and checks use only those. Whether a log is
//! long enough to win is not reported.

host::events! {
    /// An event emitted by the election-only node.
    pub enum ElectorEvent: "elector" {
        /// The host starts with a pre-populated log.
        LogGiven = "log_given" {
            /// The number of entries in the log.
            entries: u64,
        } => Detail, "starts with a log of length {entries}";
        /// The host never joins the cluster.
        Absent = "absent" => Detail, "does not join the cluster";
    }
}
