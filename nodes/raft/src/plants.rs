//! What is deliberately wrong with the driver if somebody asks for it. Whoever runs it carries these
//! defects beside its own, and looks up once which are planted.
//!
//! Left out: how each is sought; the simulator's tests say which scenario brings it out.

host::plants! {
    /// Deliberate defects that checks must catch, each with what it does. The first four break a
    /// promise that leaves the node in a message: `one_vote_per_term` and `fsync_before_ack` name the
    /// node. The next two break none that can be heard, and only a power loss brings them out.
    /// `own_log_before_fsync` loses committed entries: `leader_completeness` sees it when the next
    /// leader lacks them, and without that check `acked_durable` when clients read back; it takes a
    /// stalled disk of the leader and a follower that lags, so a scenario made for it.
    /// `compact_before_snapshot_durable`, `snapshot_installed_before_durable` and
    /// `log_compacted_to_applied` leave a node that refuses to start, which ends the run, and so does
    /// `frame_unchecked`, unless `log_matching` sees before that what a damaged frame said. Words that
    /// begin with `neutral_` are no defects: no check may trip over them.
    pub(crate) struct Plants {
        vote_before_fsync = "a vote leaves before the disk has it",
        ack_before_fsync = "a follower acknowledges entries before its disk has them",
        vote_not_persisted = "the hard state is written without the vote",
        hardstate_without_sync = "a change of term or vote alone is not synced",
        own_log_before_fsync = "a leader counts its own entries before its disk has them",
        compact_before_snapshot_durable = "a snapshot replaces the log before its file is synced",
        lease_from_ack = "a lease counts from when a heartbeat is acknowledged, not sent",
        lease_survives_transfer = "a leader keeps its lease while it hands leadership over",
        lease_on_wall_clock = "a lease is reckoned on the wall clock, which may be set",
        lease_on_monotonic_clock = "a lease is reckoned on a clock that stands while its machine sleeps",
        lease_never_ends = "a leader reads under a lease that time has ended",
        vote_right_after_boot = "a voter forgets at a boot what it had promised to a leader",
        read_without_quorum = "a leader reads without asking whether it still leads",
        log_never_compacted = "no log segment is ever removed",
        frame_unchecked = "messages are taken without comparing the checksums of their frame",
        sync_error_ignored = "a sync of the log that failed is taken for one that did not",
        bad_record_ends_log = "at boot the log ends where it does not read, whatever came after",
        torn_record_accepted = "at boot the bodies of log records are not verified",
        recovery_rewrites_tail = "recovery rewrites the tail of the log in place, durable bytes included",
        recovery_trusts_fsync = "recovery assumes that one fsync makes durable what a failed fsync left",
        heartbeat_resets_nothing = "a heartbeat does not keep a follower from campaigning",
        vote_withheld = "a node that has heard a leader since its boot answers no request for votes",
        waiters_leaked = "readers whom a leader can tell nothing wait for ever",
        window_ignored = "a leader sends ahead, and queues, without a bound",
        config_applied_when_appended = "a change of members is in force where it is not committed",
        second_change_while_pending = "a change of members begins while another is under way",
        joint_skipped = "a group goes from its old voters to the new ones in one step",
        removed_still_votes = "a voter that is to be removed goes on by the voters there were",
        learner_counts = "a learner's vote counts for that of a voter",
        refusal_counts_as_vote = "a candidate counts answers, whether or not they grant the vote",
        stale_grant_counts = "a candidate counts votes that were granted to it in an earlier term",
        candidate_votes_again = "a candidate forgets its own vote when another asks for it",
        vote_for_stale_log = "a voter does not look at the candidate's log",
        vote_outlives_term = "a vote is not forgotten when a candidate brings a new term",
        request_renews_promise = "a request for a vote renews what a voter promised to a leader",
        candidate_waits_for_ever = "a campaign that was not decided is not repeated",
        append_without_match = "a follower does not compare the term before the entries it is sent",
        rejection_ignored = "a leader does not go back when a follower rejects its entries",
        heartbeat_commit_unchecked = "a heartbeat commits what the follower was never compared on",
        commit_goes_back = "a follower takes over its leader's commit index, also a lower one",
        quorum_too_small = "a leader commits what half of the others have",
        log_end_taken_for_committed = "after a restart the whole log counts as committed",
        uncommitted_applied = "a leader applies entries before they are committed",
        applied_forgotten = "after a restart the state is older in the books than it is",
        read_before_own_term = "a new leader reads before an entry of its term is committed",
        read_before_applied = "a read does not wait until the state machine is where the log was",
        replaced_end_returns = "at boot entries come back that lay behind those which a leader replaced",
        snapshot_installed_before_durable = "a peer's snapshot replaces the log before its mark lasts",
        snapshot_never_reported = "a leader does not learn that a snapshot was not delivered",
        delta_base_forgotten = "a snapshot that others rest on goes as if it were superseded",
        snapshot_mark_too_late = "a snapshot's position is read after its state was captured",
        log_compacted_to_applied = "the log is removed up to what is applied, snapshot or not",
        request_before_fsync = "a candidate asks for votes before its disk has its own",
        answer_by_index_alone = "whoever waits at an index is answered, whatever entry came there",
        old_entries_restamped = "a new leader writes its term on entries that are not yet committed",
        neutral_heartbeat_twice = "harmless: each heartbeat is sent twice",
        neutral_commit_synced = "harmless: a commit index alone is written and synced too",
        neutral_yield_between_jobs = "harmless: the apply task lets others run between two jobs",
        neutral_reads_in_reverse = "harmless: readers of one index are answered in reverse",
        neutral_frame_per_message = "harmless: each message travels in a frame of its own",
    }
}
