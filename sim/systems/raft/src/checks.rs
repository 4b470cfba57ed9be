//! Checks of any node that is built on `raft-driver`: elections, log replication, membership,
//! snapshots, leases and the WAL.

// Shared by the checks below.
mod configs;
mod counter;
mod files_bounded;
mod group;
mod snapshot_files;
mod wal_directory;

cfg_if! {
    if #[cfg(all())] {
        mod changes_take_effect;
        mod commit_monotonic;
        mod config_agreed;
        mod converged;
        mod disk_full_waited;
        mod election_safety;
        mod election_times;
        mod elections;
        mod fsync_before_ack;
        mod fsync_before_use;
        mod in_flight_bounded;
        mod leader_append_only;
        mod leader_changed;
        mod leader_completeness;
        mod leader_within;
        mod leadership_transferred;
        mod lease_backed;
        mod lease_exclusive;
        mod lease_served;
        mod leases;
        mod log_matching;
        mod membership_changed;
        mod no_needless_election;
        mod one_change_at_a_time;
        mod one_vote_per_term;
        mod promises_survive_restart;
        mod quorum_backed;
        mod recoverable_or_refuse;
        mod refusals;
        mod replaced_stays_gone;
        mod snapshot_installed;
        mod snapshot_starved;
        mod snapshots;
        mod snapshots_bounded;
        mod state_machine_safety;
        mod threads;
        mod waiters_bounded;
        mod wal;
        mod wal_bounded;
    }
}

/// Whether it is one of the four events that are emitted for every log entry.
pub fn is_per_entry_event(event: &dyn host::Event) -> bool {
    use raft_driver::event::RaftEvent::{AppendAcked, Appended, Applied, Committed};
    let event = (event as &dyn std::any::Any).downcast_ref();
    matches!(event, Some(Appended { .. } | AppendAcked { .. } | Committed { .. } | Applied { .. }))
}
