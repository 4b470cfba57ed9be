//! Metrics of producers. A record's latency runs from the submission of the first record of its
//! batch to the acknowledgement, including retries, on the client's clock. Quantiles are exact
//! (nearest rank) and weighted by record, so a large batch counts more than a small one. With
//! acks=0, a record counts as acknowledged once it is written to the connection.
//!
//! A run without records has none of these metrics. Broker-side rejections and waits are in
//! `brokers`, and batches as client operations are in `latency`. For consumers, only the number of
//! records read is measured.

use broker::event::{ProducerEvent, RecordEvent};
use seed::Time;
use seed::check::{Check, Fact, Finding, Measure, Unit, View};
use seed::event::KernelEvent;
use seed::registry::CheckWord;

use crate::broker::flow::Flow;
use crate::common::statistics::rate;
use crate::common::word::{measured, plain};

pub const WORD: CheckWord = measured(
    "measures producers: records_acked, records_failed, records_unfinished; record_rate \
     (acknowledged records per second of load); record_p50, record_p99, record_max, record_mean \
     (latency from submission to acknowledgement); batch_records_mean (records per batch); \
     in_flight_mean (records in flight); thread_idle (fraction of time in which synchronous \
     clients are not waiting for a response); failed_share, failed_per_million (proportion of \
     records that failed); records_read (by consumers)",
    plain::<Records>,
);

#[derive(Default)]
struct Records {
    flow: Flow,
    /// Records that applications submitted during the load.
    submitted: u64,
    /// Records that consumers read, excluding the read-back.
    read: u64,
}

/// Returns the `per_mille` quantile of the record latencies. `sorted` holds (latency, record count)
/// pairs in ascending order.
fn quantile(sorted: &[(Time, u64)], per_mille: u64) -> Option<Time> {
    let all: u64 = sorted.iter().map(|(_, count)| count).sum();
    let rank = host::statistics::nearest_rank(all, per_mille * 1000);
    let mut seen = 0;
    sorted.iter().find_map(|(took, count)| {
        seen += count;
        (seen >= rank).then_some(*took)
    })
}

/// Returns `part / total` in thousandths.
fn thousandths(part: u128, of: u128) -> Option<u64> {
    share(part, of, 1000)
}

/// Returns `part / total` multiplied by `scale`, or `None` if `total` is 0 or the result is too
/// large.
fn share(part: u128, of: u128, whole: u128) -> Option<u64> {
    (part * whole).checked_div(of).and_then(|share| u64::try_from(share).ok())
}

fn all(flow: &Flow, submitted: u64, now: Time) -> Vec<Measure> {
    if flow.is_empty() && submitted == 0 {
        return Vec::new();
    }
    let mut sorted = flow.acked.clone();
    sorted.sort_unstable();
    let acked = flow.records_acked;
    let failed = flow.records_failed;
    let one = |name, value, unit| Measure { name, value, unit };
    let mut out = vec![
        one("records_acked", acked, Unit::Count),
        one("records_failed", failed, Unit::Count),
        one("records_unfinished", submitted.saturating_sub(acked + failed), Unit::Count),
        one("record_rate", rate(acked, flow.lasted(now)), Unit::Rate),
    ];
    for (name, per_mille) in [("record_p50", 500), ("record_p99", 990), ("record_max", 1000)] {
        let value = quantile(&sorted, per_mille);
        out.extend(value.map(|value| one(name, value, Unit::Time)));
    }
    let took: u128 = sorted.iter().map(|(ns, n)| u128::from(*ns) * u128::from(*n)).sum();
    let mean = took.checked_div(u128::from(acked)).and_then(|ns| u64::try_from(ns).ok());
    out.extend(mean.map(|value| one("record_mean", value, Unit::Time)));
    let ended = u128::from(acked) + u128::from(failed);
    let ratios = [
        ("batch_records_mean", thousandths(u128::from(acked), sorted.len() as u128)),
        ("in_flight_mean", flow.on_their_way(now).map(|(there, _)| there)),
        ("thread_idle", flow.idle(now)),
        ("failed_share", thousandths(u128::from(failed), ended)),
    ];
    out.extend(ratios.into_iter().filter_map(|(name, v)| v.map(|v| one(name, v, Unit::Ratio))));
    let rare = share(u128::from(failed), ended, 1_000_000);
    out.extend(rare.map(|value| one("failed_per_million", value, Unit::Count)));
    out
}

impl Check for Records {
    hears!(KernelEvent, RecordEvent, ProducerEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        self.flow.notes(fact, view);
        if let Some(RecordEvent::Read { count, back: false, .. }) = fact.get() {
            self.read += count;
        }
        match fact.get().filter(|_| self.flow.goes_on()) {
            Some(ProducerEvent::Submitted { count }) => self.submitted += count,
            Some(ProducerEvent::Omitted { count }) => {
                self.submitted = self.submitted.saturating_sub(*count);
            }
            _ => {}
        }
        Ok(())
    }

    fn measures(&self, view: &View<'_>) -> Vec<Measure> {
        let mut out = all(&self.flow, self.submitted, view.now());
        let read = Measure { name: "records_read", value: self.read, unit: Unit::Count };
        out.extend((self.read > 0).then_some(read));
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::flow::tests::flow;

    #[test]
    fn metrics_are_weighted_by_record() {
        // 90 records took 10 ms, 10 took 50 ms, in one second.
        let flow = flow(&[(1, 90, [0, 5, 10]), (1, 10, [20, 25, 70])], 1000);
        let measures = all(&flow, 107, 0);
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
        assert_eq!(share(6, 39_185, 1_000_000), Some(153));
        assert!(measures.iter().all(|m| WORD.about.contains(m.name)));
    }

    #[test]
    fn quantile_uses_nearest_rank() {
        let sorted = [(10, 90), (50, 10)];
        assert_eq!([900, 901, 1].map(|p| quantile(&sorted, p)), [Some(10), Some(50), Some(10)]);
        assert_eq!(quantile(&[], 500), None);
    }

    #[test]
    fn run_without_records_has_no_metrics() {
        assert!(all(&flow(&[], 1000), 0, 0).is_empty());
    }
}
