//! The progress of a run. The engine and the clients update it, and checks and workloads read it.

use std::collections::BTreeSet;

use crate::Time;
use crate::event::Instants;

/// The phases that have passed, and the state of the clients.
#[derive(Default)]
pub(crate) struct Progress {
    instants: Instants,
    overdue: bool,
    clients_left: usize,
    topics: BTreeSet<String>,
}

impl Progress {
    pub fn instants(&self) -> Instants {
        self.instants
    }

    pub fn begin_load(&mut self, now: Time) {
        self.instants.load_began = Some(now);
    }

    pub fn heal(&mut self, now: Time) {
        self.instants.healed = Some(now);
    }

    /// Records that the clients have been stopped.
    pub fn end_load(&mut self, now: Time) {
        self.clients_left = 0;
        self.instants.load_ended = Some(now);
    }

    /// Starts the read-back phase. `overdue` is true if the cluster has not recovered from the
    /// final fault.
    pub fn begin_read_back(&mut self, overdue: bool) {
        self.overdue = overdue;
    }

    /// Whether the cluster had not recovered from the final fault when the read-back phase began.
    pub fn is_overdue(&self) -> bool {
        self.overdue
    }

    pub fn start_clients(&mut self, count: usize) {
        self.clients_left = count;
    }

    pub fn finish_client(&mut self) {
        self.clients_left -= 1;
    }

    /// The number of clients that are not done.
    pub fn clients_left(&self) -> usize {
        self.clients_left
    }

    pub fn declare_topic(&mut self, topic: &str) {
        self.topics.insert(topic.to_string());
    }

    /// The topics that producers have declared, sorted.
    pub fn topics(&self) -> Vec<String> {
        self.topics.iter().cloned().collect()
    }
}
