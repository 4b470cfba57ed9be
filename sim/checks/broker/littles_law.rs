//! Little's law: the mean number of records in flight equals their completion rate times their mean
//! latency, within 5%. The left side is the integral of the in-flight records over the load phase.
//! The right side is computed from the records' outcomes and the clients' clocks.
//!
//! The law is an arithmetic identity, and both sides use the same batch start and end times. So for
//! a row of results it verifies that every started record is accounted for as completed, and that
//! the load phase was long enough for the records still in flight at its end to be negligible. It
//! does not verify where latencies are measured from. Scenarios with faults do not use it, because
//! their records can wait longer than the load phase lasts. A run in which no record completed is
//! vacuous. Source: Little 1961.

use broker::event::RecordEvent;
use seed::Time;
use seed::check::{Check, Conclusion, Fact, Finding, View};
use seed::event::KernelEvent;
use seed::evidence::Evidence;
use seed::registry::CheckDefinition;

use crate::broker::flow::Flow;
use crate::common::entry::{always, without_argument};

/// The allowed difference between the two sides, in thousandths of the left side.
const TOLERANCE_PER_MILLE: u64 = 50;

pub const WORD: CheckDefinition = always(
    "the mean number of records in flight equals their rate times their latency, within 5%",
    without_argument::<LittlesLaw>,
);

#[derive(Default)]
struct LittlesLaw(Flow);

impl LittlesLaw {
    fn compare(&self, now: Time) -> Result<(), String> {
        let Some((measured, predicted)) = self.0.mean_in_flight(now) else { return Ok(()) };
        if predicted == 0
            || measured.abs_diff(predicted).saturating_mul(1000)
                <= measured.saturating_mul(TOLERANCE_PER_MILLE)
        {
            return Ok(());
        }
        let show = |n: u64| format!("{}.{:03}", n / 1000, n % 1000);
        Err(format!(
            "{} records were in flight on average, but rate times latency is {}",
            show(measured),
            show(predicted)
        ))
    }
}

impl Check for LittlesLaw {
    hears!(KernelEvent, RecordEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        self.0.observe(fact, view);
        Ok(())
    }

    fn conclude(&mut self, view: &View<'_>) -> Conclusion {
        match self.compare(view.now()) {
            Ok(()) => Conclusion::Holds,
            Err(text) => Conclusion::Violated(Finding { hosts: Vec::new(), text }),
        }
    }

    fn evidence(&self, view: &View<'_>) -> Evidence {
        match self.0.mean_in_flight(view.now()) {
            Some(_) if self.0.records_acked + self.0.records_failed > 0 => Evidence::default(),
            _ => Evidence::default()
                .gap("`littles_law` checked nothing: no record completed during the load"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::flow::tests::flow;

    #[test]
    fn steady_load_satisfies_the_law() {
        let steady: Vec<_> = (0..100).map(|i| (1, 10, [i * 10, i * 10 + 2, i * 10 + 8])).collect();
        LittlesLaw(flow(&steady, 1000)).compare(0).unwrap();
        LittlesLaw(flow(&[], 1000)).compare(0).expect("no record completed");
    }

    #[test]
    fn unanswered_batch_violates_the_law() {
        let mut batches: Vec<_> =
            (0..100).map(|i| (1, 10, [i * 10, i * 10 + 2, i * 10 + 8])).collect();
        batches.push((2, 1, [200, 200, 5000]));
        let text = LittlesLaw(flow(&batches, 1000)).compare(0).unwrap_err();
        assert_eq!(
            text,
            "8.800 records were in flight on average, but rate times latency is 8.000"
        );
    }
}
