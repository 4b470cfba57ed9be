//! Tracks whether any client of a workload succeeded, for `WorkloadRun::untested`. A workload
//! without a success has tested nothing. If faults had an effect, it is reported only if a run without
//! them confirms it, because they occasionally starve a single workload of a swarm. `min_acks` catches a run in which
//! they starve all workloads.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use seed::workload::{Client, RunInspector};

/// Whether any operation of a workload has succeeded. All of its clients share one instance.
#[derive(Default)]
pub struct AnySuccessTracker {
    run_inspector: OnceLock<RunInspector>,
    any_succeeded: AtomicBool,
}

impl AnySuccessTracker {
    /// Records that a client has started.
    pub fn record_client_start(&self, client: &Client) {
        self.run_inspector.get_or_init(|| client.inspector());
    }

    /// Records the outcome of an operation.
    pub fn record_outcome(&self, succeeded: bool) {
        if succeeded {
            self.any_succeeded.store(true, Ordering::Relaxed);
        }
    }

    /// Whether nothing succeeded although no fault had an effect.
    pub fn is_stuck_without_faults(&self) -> bool {
        if self.any_succeeded.load(Ordering::Relaxed) {
            return false;
        }
        let starved = self.run_inspector.get().filter(|probe| probe.faults_had_effect());
        starved.inspect(|probe| probe.report_starved_workload()).is_none()
    }

    /// If no workload writes to `topic`, returns a message that names the topics with producers.
    pub fn unwritten_topic_reason(&self, topic: &str) -> Option<String> {
        let written = self.run_inspector.get().map_or(Vec::new(), |probe| probe.declared_topics());
        if written.is_empty() {
            return Some("no workload writes to it".to_string());
        }
        written.iter().all(|name| name != topic).then(|| {
            format!("no workload writes to it; producers write to `{}`", written.join("`, `"))
        })
    }

    /// Returns the reason why a workload's consumers tested nothing, if they read no record. The
    /// caller prepends the subject of the sentence. A `topic` that no producer writes to is
    /// reported even if faults had an effect.
    pub fn nothing_read_reason(&self, topic: &str) -> Option<String> {
        if self.any_succeeded.load(Ordering::Relaxed) {
            return None;
        }
        let why = self.unwritten_topic_reason(topic).or_else(|| {
            let hint = "check `from`, `partitions` and `stagger`, or raise `duration`";
            self.is_stuck_without_faults().then(|| hint.to_string())
        })?;
        Some(format!("read no record of the topic `{topic}`: {why}"))
    }
}
