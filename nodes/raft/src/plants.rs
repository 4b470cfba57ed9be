//! Bugs that can be injected into the Raft driver. A service that uses the driver offers these in
//! addition to its own, and looks up once which are enabled.
//!
//! The simulator's tests name the scenario that exposes each bug.

host::plants! {
    /// The injected bugs that checks must catch, each with a description.
    ///
    /// - The first four break a guarantee made in a message, so `one_vote_per_term` and
    ///   `fsync_before_ack` identify the node.
    /// - The next two are not visible in any message; only a power loss exposes them.
    /// - `own_log_before_fsync` loses committed entries. `leader_completeness` detects this when
    ///   the next leader lacks them; without that check, `acked_durable` does when clients read
    ///   back. It needs a dedicated scenario with a stalled leader disk and a lagging follower.
    /// - `compact_before_snapshot_durable` leaves a node that refuses to start, which ends the run. So
    ///   does `frame_unchecked`, unless `log_matching` detects the corrupt entries first.
    /// - Names that start with `neutral_` are harmless changes, which must not fail any check.
    pub(crate) struct InjectedBugs {
        vote_before_fsync = "a vote is sent before it is fsynced",
        ack_before_fsync = "a follower acknowledges entries before they are fsynced",
        vote_not_persisted = "the hard state is written without the vote",
        hardstate_without_sync = "a change of only the term or vote is not fsynced",
        own_log_before_fsync = "a leader counts its own entries towards the quorum before they are fsynced",
        compact_before_snapshot_durable = "a snapshot replaces the log before its file is fsynced",
        lease_from_ack = "a lease starts when a heartbeat is acknowledged, not when it is sent",
        lease_survives_transfer = "a leader keeps its lease during a leadership transfer",
        lease_on_wall_clock = "a lease is measured on the wall clock, which can jump",
        lease_on_monotonic_clock = "a lease is measured on a clock that stops while the host is suspended",
        lease_never_ends = "a leader serves reads under an expired lease",
        vote_right_after_boot = "after a restart a voter forgets its promise not to vote during the leader's lease",
        read_without_quorum = "a leader serves reads without confirming its leadership",
        log_never_compacted = "no log segment is ever removed",
        frame_unchecked = "frames are accepted without verifying their checksums",
        sync_error_ignored = "a failed fsync of the log is treated as successful",
        bad_record_ends_log = "recovery truncates the log at the first bad record, even if durable records follow",
        torn_record_accepted = "recovery does not verify the bodies of log records",
        recovery_rewrites_tail = "recovery rewrites the tail of the log in place, durable bytes included",
        recovery_trusts_fsync = "recovery assumes that a new fsync makes data durable after a failed fsync",
        heartbeat_resets_nothing = "a heartbeat does not reset a follower's election timer",
        vote_withheld = "a node ignores vote requests once it has had contact with a leader since boot",
        waiters_leaked = "reads that a leader cannot serve wait forever",
        window_ignored = "a leader does not limit in-flight or queued entries",
        config_applied_when_appended = "a membership change takes effect before it is committed",
        second_change_while_pending = "a membership change starts while another is in progress",
        joint_skipped = "a group switches from the old voters to the new ones without a joint configuration",
        change_acked_while_joint = "a membership change is acknowledged before its joint configuration is left",
        removed_still_votes = "a voter that is being removed keeps using the old set of voters",
        learner_counts = "a learner's vote counts as a voter's",
        refusal_counts_as_vote = "a candidate counts rejections as granted votes",
        stale_grant_counts = "a candidate counts votes that were granted to it in an earlier term",
        candidate_votes_again = "a candidate forgets its own vote when another candidate requests it",
        vote_for_stale_log = "a voter does not check that the candidate's log is up to date",
        vote_outlives_term = "a vote is not cleared when a candidate starts a new term",
        request_renews_promise = "a vote request renews a voter's promise not to vote during the leader's lease",
        candidate_waits_for_ever = "a candidate does not retry an undecided election",
        append_without_match = "a follower does not check the term of the entry preceding an append",
        rejection_ignored = "a leader does not retry from an earlier index when a follower rejects its entries",
        heartbeat_commit_unchecked = "a heartbeat commits follower entries that were never matched against the leader's log",
        commit_goes_back = "a follower adopts the leader's commit index even if it is lower",
        quorum_too_small = "a leader commits entries that only half of the other voters have",
        log_end_taken_for_committed = "after a restart the whole log counts as committed",
        uncommitted_applied = "a leader applies entries before they are committed",
        applied_forgotten = "after a restart the recorded applied index is behind the state machine",
        read_before_own_term = "a new leader serves reads before an entry of its term is committed",
        read_confirmed_by_old_reply = "the confirmation of one read also confirms the reads that arrived later",
        read_before_applied = "a read does not wait for the state machine to reach the read index",
        replaced_end_returns = "recovery restores the entries that followed those a leader overwrote",
        snapshot_installed_before_durable = "a peer's snapshot replaces the log before its WAL record is durable",
        snapshot_never_reported = "a failed snapshot transfer is not reported to the leader",
        snapshots_never_removed = "superseded snapshot files are never removed",
        boot_deletes_bases = "a boot deletes all snapshot files but the newest",
        snapshot_record_not_awaited = "the old snapshot is deleted before the WAL durably records the new one",
        fsync_covers_queued_batches = "WAL records mark batches as durable that were queued during an fsync",
        delta_base_forgotten = "a snapshot is deleted although incremental snapshots depend on it",
        snapshot_mark_too_late = "a snapshot's position is read after its state was captured",
        log_compacted_to_applied = "the log is compacted up to the applied index, even without a snapshot",
        request_before_fsync = "a candidate requests votes before its own vote is fsynced",
        answer_by_index_alone = "a proposer is answered by log index, even if another entry was committed there",
        old_entries_restamped = "a new leader rewrites uncommitted entries with its own term",
        lease_ignores_drift = "a lease is not shortened by `lease_drift`",
        lease_ignores_new_voters = "a lease is not recomputed when the voters change",
        promise_counts_first_tick = "a lease counts on a whole election timeout, although a voter's first tick may come immediately",
        short_promise_echoed = "a voter echoes a lease stamp although its settings make no such promise",
        stale_leader_renews_promise = "a message from the leader of an earlier term counts as contact with the leader",
        term_confirmed_before_fsync = "a follower responds to a heartbeat before its term is fsynced",
        abstention_ends_early = "a member that lost its disk votes once it has any entry of the leader's term",
        empty_disk_votes = "a member that lost its disk votes immediately, despite `empty_votes`",
        neutral_heartbeat_twice = "harmless: each heartbeat is sent twice",
        neutral_commit_synced = "harmless: a change of only the commit index is also written and fsynced",
        neutral_yield_between_jobs = "harmless: the apply task yields between jobs",
        neutral_reads_in_reverse = "harmless: reads at the same index are answered in reverse order",
        neutral_frame_per_message = "harmless: each message is sent in its own frame",
    }
}
