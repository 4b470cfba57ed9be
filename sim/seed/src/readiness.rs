//! Readiness: instead of a fixed `boot` time, the load phase may wait until the hosts report that
//! they can serve. So does the read-back after the final fault.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host::program::ReadinessEvent;

/// What the engine waits for on a host.
#[derive(Clone, Debug)]
pub struct ReadinessCondition {
    /// The condition as the scenario writes it.
    pub text: String,
    /// How long after the start of the run it must hold.
    pub within: Duration,
    /// Whether any host's `SetupComplete` satisfies it, for the rest of the run. Otherwise the host
    /// itself emits `Ready`, in each boot.
    pub is_cluster_wide: bool,
}

impl ReadinessCondition {
    /// Creates a condition.
    pub fn new(text: String, within: Duration, is_cluster_wide: bool) -> ReadinessCondition {
        ReadinessCondition { text, within, is_cluster_wide }
    }
}

/// The hosts that a run waits for.
#[derive(Default)]
pub(crate) struct Readiness {
    conditions: Vec<Option<ReadinessCondition>>,
    unready_hosts: BTreeSet<usize>,
    /// Those of them whose health check has given up, with its last failure.
    unhealthy_hosts: BTreeMap<usize, String>,
    /// Whether a host was not ready in time, or a setup command failed.
    pub has_failed: bool,
    /// Whether any program has reported `setup_complete`.
    pub is_setup_complete: bool,
}

impl Readiness {
    pub fn new(conditions: Vec<Option<ReadinessCondition>>) -> Readiness {
        let unready_hosts = (0..conditions.len()).filter(|h| conditions[*h].is_some()).collect();
        Readiness { conditions, unready_hosts, ..Readiness::default() }
    }

    fn condition(&self, host: usize) -> Option<&ReadinessCondition> {
        self.conditions.get(host)?.as_ref()
    }

    /// Why the host is unhealthy, if it is.
    pub(crate) fn unhealthy_reason(&self, host: usize) -> Option<&str> {
        self.unhealthy_hosts.get(&host).filter(|_| !self.is_ready(host)).map(String::as_str)
    }

    pub fn on_boot(&mut self, host: usize) {
        self.unhealthy_hosts.remove(&host);
        if self.condition(host).is_some_and(|condition| !condition.is_cluster_wide) {
            self.unready_hosts.insert(host);
        }
    }

    /// A job that has exited with 0 is no longer waited for.
    pub fn on_completion(&mut self, host: usize) {
        if self.condition(host).is_some_and(|condition| !condition.is_cluster_wide) {
            self.unready_hosts.remove(&host);
        }
    }

    /// Whether the host's own condition has held since its last boot, if it has one.
    pub fn is_ready(&self, host: usize) -> bool {
        !self.unready_hosts.contains(&host)
            || self.condition(host).is_some_and(|it| it.is_cluster_wide)
    }

    pub fn on_event(&mut self, host: usize, event: &ReadinessEvent) {
        self.is_setup_complete |= matches!(event, ReadinessEvent::SetupComplete);
        match event {
            ReadinessEvent::Ready => drop(self.unready_hosts.remove(&host)),
            ReadinessEvent::SetupComplete => self.unready_hosts.retain(|host| {
                self.conditions[*host].as_ref().is_some_and(|condition| !condition.is_cluster_wide)
            }),
            ReadinessEvent::SetupFailed { .. } => self.has_failed = true,
            ReadinessEvent::Unhealthy { why } => {
                drop(self.unhealthy_hosts.insert(host, why.clone()))
            }
            _ => {}
        }
    }

    /// The hosts that are not ready, with their conditions.
    pub fn awaited(&self) -> impl Iterator<Item = (usize, &ReadinessCondition)> {
        self.unready_hosts.iter().filter_map(|host| Some((*host, self.condition(*host)?)))
    }
}
