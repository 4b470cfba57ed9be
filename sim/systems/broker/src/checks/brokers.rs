//! Metrics of brokers: rejected batches, waits, background work and restart cost. A restart lasts
//! from process start until the broker serves clients. Its batch count is the number of batches
//! read from all logs to find their ends. First boots are excluded. Task counts come from the
//! simulator.
//!
//! A run without brokers has none of these metrics. The time that requests spend in queues is not
//! measured here; it is part of the client latencies.

use std::collections::BTreeMap;

use broker::event::BrokerEvent;
use generic_checks::common::cut_off::cut_off_metric;
use generic_checks::common::entry::{define_metric_group, make_without_argument};
use generic_checks::common::metric;
use generic_checks::common::phase::{ends_load, starts_phase};
use generic_checks::common::statistics::{milli_rate_per_second, quantile_metrics};
use record::event::{KernelEvent, Phase};
use seed::Time;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures brokers: backpressure_refusals (batches rejected because the group commit queue \
     was busy or full); waits_expired (produce requests that timed out waiting for replicas); \
     watermark_note_p50, watermark_note_p99 (time that a request waited for a high watermark to \
     be recorded in the metadata); spawns_per_second (task spawn rate of the busiest broker); \
     recovery_time (longest time from a restart to serving clients); recovery_batches (most \
     batches read during a restart); index_lock_busy (batches not indexed because the index was \
     locked); recovery_cut_off (only if the run ended during a restart)",
    make_without_argument::<BrokerMetrics>,
);

/// A broker process that has started but does not serve clients yet.
#[derive(Clone, Copy)]
struct BootingBroker {
    started_at: Time,
    is_first_boot: bool,
    batches_read: u64,
}

#[derive(Default)]
struct BrokerMetrics {
    has_brokers: bool,
    backpressure_refusals: u64,
    replica_wait_timeouts: u64,
    index_lock_busy_count: u64,
    watermark_wait_times: Vec<Time>,
    booting_brokers: BTreeMap<usize, BootingBroker>,
    max_recovery_time: Option<Time>,
    max_boot_batches_read: Option<u64>,
    /// The start time of the load phase, and each node's count of spawned tasks at that time.
    tasks_at_load_start: Option<(Time, Vec<u64>)>,
    /// The duration of the load phase, and the most tasks that one node spawned during it.
    load_time_and_task_spawns: Option<(Time, u64)>,
}

impl BrokerMetrics {
    fn on_broker_event(&mut self, host: usize, at: Time, event: &BrokerEvent) {
        self.has_brokers = true;
        match event {
            BrokerEvent::Refused { why, .. } => {
                self.backpressure_refusals +=
                    u64::from(matches!(*why, "queue_busy" | "queue_full"));
            }
            BrokerEvent::WaitExpired { .. } => self.replica_wait_timeouts += 1,
            BrokerEvent::IndexLockBusy { .. } => self.index_lock_busy_count += 1,
            BrokerEvent::WatermarkNoted { ns, .. } => self.watermark_wait_times.push(*ns),
            BrokerEvent::LogOpened { read, .. } => {
                if let Some(boot) = self.booting_brokers.get_mut(&host) {
                    boot.batches_read += read;
                }
            }
            BrokerEvent::Serving => self.on_serving(host, at),
            _ => {}
        }
    }

    fn on_boot(&mut self, host: usize, started_at: Time, boot: u32) {
        self.booting_brokers
            .insert(host, BootingBroker { started_at, is_first_boot: boot == 1, batches_read: 0 });
    }

    fn on_serving(&mut self, host: usize, at: Time) {
        if let Some(boot) = self.booting_brokers.remove(&host).filter(|boot| !boot.is_first_boot) {
            self.max_recovery_time = self.max_recovery_time.max(Some(at - boot.started_at));
            self.max_boot_batches_read = self.max_boot_batches_read.max(Some(boot.batches_read));
        }
    }

    /// Records each node's count of spawned tasks at the start or the end of the load phase.
    fn record_task_counts(&mut self, at: Time, tasks: Vec<u64>) {
        match &self.tasks_at_load_start {
            None => self.tasks_at_load_start = Some((at, tasks)),
            Some((started_at, before)) => {
                let max = tasks.iter().zip(before).map(|(now, then)| now - then).max();
                self.load_time_and_task_spawns =
                    self.load_time_and_task_spawns.or(Some((at - started_at, max.unwrap_or(0))));
            }
        }
    }

    fn metrics(&self) -> Vec<Measure> {
        if !self.has_brokers {
            return Vec::new();
        }
        let mut out = vec![
            metric::count("backpressure_refusals", self.backpressure_refusals),
            metric::count("waits_expired", self.replica_wait_timeouts),
            metric::count("index_lock_busy", self.index_lock_busy_count),
        ];
        let wanted = [("watermark_note_p50", 500), ("watermark_note_p99", 990)];
        out.extend(quantile_metrics(&self.watermark_wait_times, &wanted));
        let spawns = self
            .load_time_and_task_spawns
            .map(|(lasted, spawned)| milli_rate_per_second(spawned, lasted));
        out.extend(spawns.map(|value| metric::rate("spawns_per_second", value)));
        out.extend(self.max_recovery_time.map(|value| metric::time("recovery_time", value)));
        out.extend(
            self.max_boot_batches_read.map(|value| metric::count("recovery_batches", value)),
        );
        if self.booting_brokers.values().any(|boot| !boot.is_first_boot) {
            out.push(cut_off_metric("recovery_cut_off", true));
        }
        out
    }
}

impl Check for BrokerMetrics {
    hears!(KernelEvent, BrokerEvent);
    ignores_broker!(batches);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if let Some(event) = observed.get() {
            self.on_broker_event(observed.host, observed.at, event);
        } else if let Some(KernelEvent::Booted { boot }) = observed.get() {
            self.on_boot(observed.host, observed.at, *boot);
        } else if starts_phase(observed, Phase::Load) || ends_load(observed, view) {
            let tasks = (0..view.node_count()).map(|host| view.spawned_task_count(host)).collect();
            self.record_task_counts(observed.at, tasks);
        }
        Ok(())
    }

    fn measures(&self, _: &CheckView<'_>) -> Vec<Measure> {
        self.metrics()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::in_sync::tests::test_partition;

    fn log_opened_event(read: u64) -> BrokerEvent {
        BrokerEvent::LogOpened { place: test_partition(), start: 0, end: 9, torn: 0, read }
    }

    fn metric_value(check: &BrokerMetrics, name: &str) -> Option<u64> {
        check.metrics().iter().find(|m| m.name == name).map(|m| m.value)
    }

    #[test]
    fn restart_is_measured_until_broker_serves() {
        let mut check = BrokerMetrics::default();
        check.on_boot(0, 0, 1);
        check.on_broker_event(0, 70, &log_opened_event(99));
        check.on_broker_event(0, 90, &BrokerEvent::Serving);
        assert_eq!(metric_value(&check, "recovery_time"), None, "first boots are excluded");
        for (from, read) in [(100, 7), (200, 3)] {
            check.on_boot(0, from, 2);
            check.on_broker_event(0, from + 10, &log_opened_event(read));
            check.on_broker_event(0, from + 20, &log_opened_event(1));
            check.on_broker_event(0, from + 30 + read, &BrokerEvent::Serving);
        }
        assert_eq!(metric_value(&check, "recovery_time"), Some(37));
        assert_eq!(metric_value(&check, "recovery_batches"), Some(8));
    }

    #[test]
    fn only_queue_rejections_count_as_backpressure() {
        let mut check = BrokerMetrics::default();
        for why in ["queue_busy", "queue_full", "not_leader"] {
            check.on_broker_event(
                0,
                1,
                &BrokerEvent::Refused { place: test_partition(), code: 6, why },
            );
        }
        assert_eq!(metric_value(&check, "backpressure_refusals"), Some(2));
        let names = CHECK_DEFINITION.about;
        assert!(check.metrics().iter().all(|m| names.contains(m.name)));
    }

    #[test]
    fn spawn_rate_is_that_of_busiest_broker() {
        let mut check = BrokerMetrics { has_brokers: true, ..BrokerMetrics::default() };
        check.record_task_counts(1_000_000_000, vec![10, 30]);
        check.record_task_counts(3_000_000_000, vec![50, 40]);
        check.record_task_counts(9_000_000_000, vec![500, 40]);
        assert_eq!(metric_value(&check, "spawns_per_second"), Some(20_000));
    }

    #[test]
    fn run_without_brokers_has_no_metrics() {
        assert!(BrokerMetrics::default().metrics().is_empty());
    }
}
