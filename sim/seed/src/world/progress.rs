//! The progress of a run. The engine and the clients update it, and checks and workloads read it.

use std::collections::BTreeSet;

use record::event::PhaseTimes;
use record::evidence::RunNote;

use crate::Time;

/// The phases that have passed, and the state of the clients.
#[derive(Default)]
pub(crate) struct RunStatus {
    pub incomplete_upgrade: Option<host::simulated::services::IncompleteUpgrade>,
    /// What makes the verdict less certain.
    pub warnings: Vec<RunNote>,
    /// The hosts that an upgrade has stopped short of, and since when.
    pub hosts_left_behind: Vec<(usize, Time)>,
    /// Whether a workload has had no success, which the faults may explain.
    pub has_starved_workload: bool,
    phase_times: PhaseTimes,
    recovery_overdue: bool,
    /// When the read-back began, or a client last reported progress in it.
    pub read_back_progress_at: Time,
    unfinished_clients: usize,
    /// Whether a client has ended the load phase before its deadline.
    pub is_load_cut_short: bool,
    /// The latest end of the soak, once it has begun.
    pub soak_ends_at: Option<Time>,
    /// The new clients that have neither been served nor given up.
    pub waiting_new_clients: BTreeSet<u64>,
    declared_topics: BTreeSet<String>,
}

impl RunStatus {
    pub fn phase_times(&self) -> PhaseTimes {
        self.phase_times
    }

    pub(crate) fn begin_load(&mut self, now: Time) {
        self.phase_times.load_began = Some(now);
    }

    pub(crate) fn mark_healed(&mut self, now: Time) {
        self.phase_times.healed = Some(now);
    }

    pub fn end_load(&mut self, now: Time) {
        self.phase_times.load_ended = Some(now);
    }

    /// Starts the read-back phase. `overdue` is true if the cluster has not recovered from the
    /// final fault.
    pub fn begin_read_back(&mut self, now: Time, overdue: bool) {
        self.read_back_progress_at = now;
        self.recovery_overdue = overdue;
    }

    /// Whether the cluster had not recovered from the final fault when the read-back phase began.
    pub fn is_recovery_overdue(&self) -> bool {
        self.recovery_overdue
    }

    pub(crate) fn set_unfinished_clients(&mut self, count: usize) {
        self.unfinished_clients = count;
    }

    pub(crate) fn finish_client(&mut self) {
        self.unfinished_clients -= 1;
    }

    /// The number of clients that are not done.
    pub(crate) fn unfinished_clients(&self) -> usize {
        self.unfinished_clients
    }

    pub(crate) fn declare_topic(&mut self, topic: &str) {
        self.declared_topics.insert(topic.to_string());
    }

    /// The topics that producers have declared, sorted.
    pub fn declared_topics(&self) -> Vec<String> {
        self.declared_topics.iter().cloned().collect()
    }
}
