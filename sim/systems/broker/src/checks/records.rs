//! Metrics of producers. A record's latency runs from the submission of the first record of its
//! batch to the acknowledgement, including retries, on the client's clock. Quantiles are exact
//! (nearest rank) and weighted by record, so a large batch counts more than a small one. With
//! acks=0, a record counts as acknowledged once it is written to the connection.
//!
//! A run without records has none of these metrics. Broker-side rejections and waits are in
//! `brokers`, and batches as client operations are in `latency`. For consumers, only the number of
//! records read is measured.

use broker::event::{ProducerBacklogEvent, RecordEvent};
use generic_checks::common::entry::{define_metric_group, make_without_argument};
use generic_checks::common::metric;
use generic_checks::common::statistics::milli_rate_per_second;
use record::event::KernelEvent;
use seed::Time;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::flow::InFlightTracker;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures producers: records_acked, records_failed, records_unfinished; record_rate \
     (acknowledged records per second of load); record_p50, record_p99, record_max, record_mean \
     (latency from submission to acknowledgement); batch_records_mean (records per batch); \
     in_flight_mean (records in flight); thread_idle (fraction of time in which synchronous \
     clients are not waiting for a response); failed_share, failed_per_million (proportion of \
     records that failed); records_read (by consumers)",
    make_without_argument::<ProducerMetrics>,
);

#[derive(Default)]
struct ProducerMetrics {
    in_flight_tracker: InFlightTracker,
    /// Records that applications submitted during the load.
    records_submitted: u64,
    /// Records that consumers read, excluding the read-back.
    records_read: u64,
}

/// Returns the `per_mille` quantile of the record latencies. `sorted` holds (latency, record count)
/// pairs in ascending order.
fn weighted_quantile(sorted: &[(Time, u64)], per_mille: u64) -> Option<Time> {
    let total: u64 = sorted.iter().map(|(_, count)| count).sum();
    let rank = util::statistics::nearest_rank(total, per_mille * 1000);
    let mut seen = 0;
    sorted.iter().find_map(|(latency, count)| {
        seen += count;
        (seen >= rank).then_some(*latency)
    })
}

/// Returns `part / total` in thousandths.
fn ratio_per_mille(part: u128, total: u128) -> Option<u64> {
    scaled_ratio(part, total, 1000)
}

/// Returns `part / total` multiplied by `scale`, or `None` if `total` is 0 or the result is too
/// large.
fn scaled_ratio(part: u128, total: u128, scale: u128) -> Option<u64> {
    (part * scale).checked_div(total).and_then(|ratio| u64::try_from(ratio).ok())
}

fn producer_metrics(tracker: &InFlightTracker, submitted: u64, now: Time) -> Vec<Measure> {
    if tracker.is_empty() && submitted == 0 {
        return Vec::new();
    }
    let mut sorted = tracker.acked_latencies.clone();
    sorted.sort_unstable();
    let acked = tracker.records_acked;
    let failed = tracker.records_failed;
    let mut out = vec![
        metric::count("records_acked", acked),
        metric::count("records_failed", failed),
        metric::count("records_unfinished", submitted.saturating_sub(acked + failed)),
        metric::rate("record_rate", milli_rate_per_second(acked, tracker.load_duration(now))),
    ];
    for (name, per_mille) in [("record_p50", 500), ("record_p99", 990), ("record_max", 1000)] {
        let value = weighted_quantile(&sorted, per_mille);
        out.extend(value.map(|value| metric::time(name, value)));
    }
    let latency: u128 = sorted.iter().map(|(ns, n)| u128::from(*ns) * u128::from(*n)).sum();
    let mean = latency.checked_div(u128::from(acked)).and_then(|ns| u64::try_from(ns).ok());
    out.extend(mean.map(|value| metric::time("record_mean", value)));
    let completed = u128::from(acked) + u128::from(failed);
    let ratios = [
        ("batch_records_mean", ratio_per_mille(u128::from(acked), sorted.len() as u128)),
        (
            "in_flight_mean",
            tracker.mean_in_flight_milli(now).map(|(mean_in_flight, _)| mean_in_flight),
        ),
        ("thread_idle", tracker.idle_permille(now)),
        ("failed_share", ratio_per_mille(u128::from(failed), completed)),
    ];
    out.extend(ratios.into_iter().filter_map(|(name, v)| v.map(|v| metric::ratio(name, v))));
    let per_million = scaled_ratio(u128::from(failed), completed, 1_000_000);
    out.extend(per_million.map(|value| metric::count("failed_per_million", value)));
    out
}

impl Check for ProducerMetrics {
    hears!(KernelEvent, RecordEvent, ProducerBacklogEvent);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        self.in_flight_tracker.observe(observed, view);
        if let Some(RecordEvent::Read { count, back: false, .. }) = observed.get() {
            self.records_read += count;
        }
        match observed.get().filter(|_| self.in_flight_tracker.is_load_running()) {
            Some(ProducerBacklogEvent::Submitted { count }) => self.records_submitted += count,
            Some(ProducerBacklogEvent::OmittedByShrunkPlan { count }) => {
                self.records_submitted = self.records_submitted.saturating_sub(*count);
            }
            _ => {}
        }
        Ok(())
    }

    fn measures(&self, view: &CheckView<'_>) -> Vec<Measure> {
        let mut out = producer_metrics(&self.in_flight_tracker, self.records_submitted, view.now());
        let read = metric::count("records_read", self.records_read);
        out.extend((self.records_read > 0).then_some(read));
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::flow::tests::tracker_from_batches;

    #[test]
    fn metrics_are_weighted_by_record() {
        // 90 records took 10 ms, 10 took 50 ms, in one second.
        let tracker = tracker_from_batches(&[(1, 90, [0, 5, 10]), (1, 10, [20, 25, 70])], 1000);
        let measures = producer_metrics(&tracker, 107, 0);
        let value = |name| measures.iter().find(|m| m.name == name).map(|m| m.value);
        assert_eq!(value("records_acked"), Some(100));
        assert_eq!(value("records_unfinished"), Some(7));
        assert_eq!(value("record_rate"), Some(100_000));
        assert_eq!(value("record_p50"), Some(10_000_000));
        assert_eq!(value("record_p99"), Some(50_000_000));
        assert_eq!(value("record_mean"), Some(14_000_000));
        assert_eq!(value("batch_records_mean"), Some(50_000));
        assert_eq!(value("in_flight_mean"), Some(1_400));
        assert_eq!(value("thread_idle"), Some(950));
        assert_eq!(value("failed_share"), Some(0));
        assert_eq!(value("failed_per_million"), Some(0));
        assert_eq!(scaled_ratio(6, 39_185, 1_000_000), Some(153));
        assert!(measures.iter().all(|m| CHECK_DEFINITION.about.contains(m.name)));
    }

    #[test]
    fn quantile_uses_nearest_rank() {
        let sorted = [(10, 90), (50, 10)];
        assert_eq!(
            [900, 901, 1].map(|p| weighted_quantile(&sorted, p)),
            [Some(10), Some(50), Some(10)]
        );
        assert_eq!(weighted_quantile(&[], 500), None);
    }

    #[test]
    fn run_without_records_has_no_metrics() {
        assert!(producer_metrics(&tracker_from_batches(&[], 1000), 0, 0).is_empty());
    }
}
