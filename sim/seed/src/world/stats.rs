//! Counters for a run's metrics and limits. They do not affect any host.

use std::collections::BTreeSet;

/// Totals over all hosts.
#[derive(Clone, Copy, Default)]
pub(crate) struct Totals {
    pub polls: u64,
    /// Packets that arrived.
    pub packets: u64,
    pub packet_bytes: u64,
    /// Completed fsyncs of files.
    pub fsyncs: u64,
    /// Nodes that failed because of a fault and were restarted.
    pub nodes_excused: u64,
    /// Nodes that refused to serve from a damaged disk.
    pub nodes_refused: u64,
}

/// The statistics of a run.
#[derive(Default)]
pub(crate) struct Stats {
    totals: Totals,
    priced_work: BTreeSet<&'static str>,
    trace_bytes: u64,
}

impl Stats {
    pub fn count_poll(&mut self) {
        self.totals.polls += 1;
    }

    pub(super) fn count_packet(&mut self, bytes: u64) {
        self.totals.packets += 1;
        self.totals.packet_bytes += bytes;
    }

    pub(super) fn count_fsync(&mut self) {
        self.totals.fsyncs += 1;
    }

    pub(super) fn count_excused(&mut self) {
        self.totals.nodes_excused += 1;
    }

    pub(super) fn count_refused(&mut self) {
        self.totals.nodes_refused += 1;
    }

    pub(super) fn count_work(&mut self, kind: &'static str) {
        self.priced_work.insert(kind);
    }

    pub fn count_trace_bytes(&mut self, bytes: u64) {
        self.trace_bytes += bytes;
    }

    pub fn totals(&self) -> &Totals {
        &self.totals
    }

    /// The kinds of work that took CPU time, sorted.
    pub fn priced_work(&self) -> Vec<&'static str> {
        self.priced_work.iter().copied().collect()
    }

    pub(super) fn trace_bytes(&self) -> u64 {
        self.trace_bytes
    }
}
