//! Counters for a run's metrics and limits. They do not affect any host.

use std::collections::BTreeMap;

use hardware::profile::fitted_range::JobSizes;
use host::Work;

use crate::Time;

/// Totals over all hosts.
#[derive(Clone, Copy, Default)]
pub(crate) struct RunTotals {
    pub polls: u64,
    /// The syscalls of programs.
    pub syscalls: u64,
    /// Packets that arrived.
    pub packets_delivered: u64,
    pub packet_bytes: u64,
    /// Completed fsyncs of files.
    pub fsyncs: u64,
    /// Bytes written to files, whether or not they reached the device.
    pub written_file_bytes: u64,
    /// Nodes that failed because of a fault and were restarted.
    pub excused_node_failures: u64,
    /// Nodes that refused to serve from a damaged disk.
    pub refusals_to_serve: u64,
    /// The time of the first power loss that dropped anything.
    pub first_lossy_power_loss_at: Option<Time>,
}

/// The statistics of a run.
#[derive(Default)]
pub(crate) struct RunStats {
    totals: RunTotals,
    jobs_by_work_kind: BTreeMap<&'static str, JobSizes>,
    trace_bytes: u64,
}

impl RunStats {
    pub(crate) fn count_poll(&mut self) {
        self.totals.polls += 1;
    }

    pub(super) fn count_syscalls(&mut self, count: u64) {
        self.totals.syscalls += count;
    }

    pub(super) fn count_packet(&mut self, bytes: u64) {
        self.totals.packets_delivered += 1;
        self.totals.packet_bytes += bytes;
    }

    pub(super) fn count_fsync(&mut self) {
        self.totals.fsyncs += 1;
    }

    pub(super) fn count_file_write(&mut self, bytes: u64) {
        self.totals.written_file_bytes += bytes;
    }

    pub(super) fn record_lossy_power_loss(&mut self, now: Time) {
        self.totals.first_lossy_power_loss_at.get_or_insert(now);
    }

    pub(super) fn count_excused_failure(&mut self) {
        self.totals.excused_node_failures += 1;
    }

    pub(super) fn count_refusal_to_serve(&mut self) {
        self.totals.refusals_to_serve += 1;
    }

    pub(super) fn record_cpu_work(&mut self, work: Work) {
        self.jobs_by_work_kind.entry(work.kind).or_default().add(work.bytes);
    }

    pub(crate) fn set_trace_bytes(&mut self, bytes: u64) {
        self.trace_bytes = bytes;
    }

    pub fn totals(&self) -> &RunTotals {
        &self.totals
    }

    /// The kinds of work that took CPU time, sorted.
    pub(crate) fn cpu_work_kinds(&self) -> Vec<&'static str> {
        self.jobs_by_work_kind.keys().copied().collect()
    }

    /// The sizes of the jobs of this kind that took CPU time.
    pub(crate) fn job_sizes(&self, kind: &str) -> JobSizes {
        self.jobs_by_work_kind.get(kind).copied().unwrap_or_default()
    }

    pub(super) fn trace_bytes(&self) -> u64 {
        self.trace_bytes
    }
}
