//! Tracks whether any client of a workload succeeded, for `Load::untested`. A workload without a
//! success has tested nothing. This is not reported if faults had an effect in the run, because
//! they occasionally starve a single workload of a swarm. `min_acks` catches a run in which they
//! starve all workloads.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use seed::workload::{Client, RunProbe};

/// Whether any operation of a workload has succeeded. All of its clients share one instance.
#[derive(Default)]
pub(crate) struct Progress {
    probe: OnceLock<RunProbe>,
    succeeded: AtomicBool,
}

impl Progress {
    /// Records that a client has started.
    pub(crate) fn start(&self, client: &Client) {
        self.probe.get_or_init(|| client.probe());
    }

    /// Records the outcome of an operation.
    pub(crate) fn note(&self, succeeded: bool) {
        if succeeded {
            self.succeeded.store(true, Ordering::Relaxed);
        }
    }

    /// Whether nothing succeeded although no fault had an effect.
    pub(crate) fn is_stuck(&self) -> bool {
        let starved = self.probe.get().is_some_and(|probe| probe.faults_had_effect());
        !self.succeeded.load(Ordering::Relaxed) && !starved
    }

    /// Returns the reason why a workload's consumers tested nothing, if they read no record. The
    /// caller prepends the subject of the sentence. A `topic` that no producer writes to is
    /// reported even if faults had an effect.
    pub(crate) fn unread(&self, topic: &str) -> Option<String> {
        if self.succeeded.load(Ordering::Relaxed) {
            return None;
        }
        let written = self.probe.get().map_or(Vec::new(), |probe| probe.topics());
        let why = if written.is_empty() {
            "no workload writes to it".to_string()
        } else if written.iter().all(|name| name != topic) {
            format!("no workload writes to it; producers write to `{}`", written.join("`, `"))
        } else if self.is_stuck() {
            "check `from`, `partitions` and `stagger`, or raise `duration`".to_string()
        } else {
            return None;
        };
        Some(format!("read no record of the topic `{topic}`: {why}"))
    }
}
