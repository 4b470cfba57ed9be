//! What the node reports about its state, for checks to audit.

host::events! {
    /// A step that a safety argument depends on. An event says what the node did, and leaves it to
    /// the checks to decide whether it was allowed.
    pub enum RaftAudit: "raft" {
        /// The settings of this boot, as the operator wrote them.
        Configured = "raft_configured" {
            uses_leases: bool,
            min_election_timeout_ns: u64,
            tick_ns: u64,
            lease_drift_ppm: u64,
            ack_waits_flush: bool,
            abstains_if_empty: bool,
        } => Fine, "starts Raft {} leases", if *uses_leases { "with" } else { "without" };
        /// A follower accepted a heartbeat, and will respond to it.
        HeartbeatAccepted = "heartbeat_accepted" { group: u32, term: u64, leader: u64 }
            => Fine, "accepts a heartbeat of n{leader}, term {term}";
        /// A follower sent its first heartbeat response of a term.
        TermConfirmed = "term_confirmed" { group: u32, term: u64 }
            => Fine, "confirms term {term}";
        /// An abstaining member received entries or a snapshot from a leader with this commit index.
        CommitLearned = "commit_learned" { group: u32, term: u64, index: u64 }
            => Fine, "learns that index {index} is committed in term {term}";
        /// A member that booted with an empty log considers itself caught up.
        AbstentionEnded = "abstention_ended" { group: u32, last_term: u64, last_index: u64 }
            => Fine, "stops abstaining at index {last_index}";
        /// A member decided to vote. The logs are given by the term and index of their last entries.
        VoteDecided = "vote_decided" {
            group: u32,
            candidate: u64,
            candidate_log: (u64, u64) = untold,
            own_log: (u64, u64) = untold,
        } => Fine, "decides to vote for n{candidate}";
        /// A new term or vote was queued for the WAL, where it ends at `wal_end`.
        VoteQueued = "vote_queued" { group: u32, term: u64, vote: u64, wal_segment: u64, wal_end: u64 }
            => Fine, "writes term {term} and its vote";
        /// A follower acknowledged entries to the leader of a term that it has left since.
        EarlierTermAcked = "earlier_term_acked" { group: u32, term: u64, index: u64 }
            => Fine, "acknowledges index {index} in the earlier term {term}";
        /// A leader advanced its commit index, to an entry that ends at `wal_end` in its own WAL.
        CommitDecided = "commit_decided" {
            group: u32,
            term: u64,
            index: u64,
            entry_term: u64,
            wal_segment: u64,
            wal_end: u64,
        } => Fine, "commits index {index} as the leader of term {term}";
        /// A leader without a lease admitted reads that were waiting at `since_ns` on its clock.
        ReadsConfirmed = "reads_confirmed" { group: u32, term: u64, index: u64, since_ns: u64 }
            => Fine, "confirms reads at index {index}";
        /// A read that was admitted at `index` may now use the state machine.
        ReadReleased = "read_released" { group: u32, index: u64 }
            => Fine, "releases a read at index {index}";
        /// A complete snapshot file is about to get its final name. A delta names its `base`.
        SnapshotNamed = "snapshot_named" { path: String, base: Option<String> = untold }
            => Fine, "renames a file to {path}";
        /// A snapshot file is about to be deleted.
        SnapshotDeleting = "snapshot_deleting" { path: String } => Fine, "deletes {path}";
        /// A boot has restored a group from this file.
        SnapshotLoaded = "snapshot_loaded" { group: u32, path: String } => Fine, "loads {path}";
        /// The next WAL records will tell recovery that their segment is durable up to `wal_end`.
        WalMarkedDurable = "wal_marked_durable" { wal_segment: u64, wal_end: u64 }
            => Fine, "marks {wal_end} bytes of WAL segment {wal_segment} as durable";
        /// A record was queued for the WAL, by which a snapshot file replaces the log.
        SnapshotRecorded = "snapshot_recorded" { group: u32, path: String, wal_segment: u64, wal_end: u64 }
            => Fine, "records {path} in its WAL";
    }
}
