//! Whether any client of a load succeeded, for `Load::untested`. A load without a success has tested
//! nothing, unless faults had an effect in the run: they starve single loads of a swarm now and then, and
//! `min_acks` catches a run in which they starve all of them.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use seed::workload::{Client, RunProbe};

/// Shared by all clients of one load.
#[derive(Default)]
pub(crate) struct Progress {
    probe: OnceLock<RunProbe>,
    succeeded: AtomicBool,
}

impl Progress {
    /// A client starts its load.
    pub(crate) fn start(&self, client: &Client) {
        self.probe.get_or_init(|| client.probe());
    }

    /// An operation has ended.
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

    /// For consumers, whose success is a record read: why they tested nothing, if so. The text has no
    /// subject. Faults do not excuse a `topic` that no producer writes to.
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
