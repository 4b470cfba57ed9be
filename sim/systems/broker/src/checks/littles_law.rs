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
use generic_checks::common::entry::{define_invariant, make_without_argument};
use record::event::KernelEvent;
use record::evidence::CheckEvidence;
use seed::Time;
use seed::check::{Check, CheckView, Conclusion, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::flow::InFlightTracker;

/// The allowed difference between the two sides, in thousandths of the left side.
const TOLERANCE_PER_MILLE: u64 = 50;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "the mean number of records in flight equals their rate times their latency, within 5%",
    make_without_argument::<LittlesLaw>,
);

#[derive(Default)]
struct LittlesLaw(InFlightTracker);

impl LittlesLaw {
    fn check_within_tolerance(&self, now: Time) -> Result<(), String> {
        let Some((measured, predicted)) = self.0.mean_in_flight_milli(now) else { return Ok(()) };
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
    compares!(|check| check.0.records_acked + check.0.records_failed);
    violation_code!("out_of_tolerance");

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        self.0.observe(observed, view);
        Ok(())
    }

    fn conclude(&mut self, view: &CheckView<'_>) -> Conclusion {
        match self.check_within_tolerance(view.now()) {
            Ok(()) => Conclusion::Holds,
            Err(text) => Conclusion::Violated(Finding { hosts: Vec::new(), text }),
        }
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        match self.0.mean_in_flight_milli(view.now()) {
            Some(_) if self.0.records_acked + self.0.records_failed > 0 => CheckEvidence::default(),
            _ => CheckEvidence::default().with_vacuity_reason(
                "`littles_law` checked nothing: no record completed during the load",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::flow::tests::tracker_from_batches;

    #[test]
    fn steady_load_satisfies_the_law() {
        let steady: Vec<_> = (0..100).map(|i| (1, 10, [i * 10, i * 10 + 2, i * 10 + 8])).collect();
        LittlesLaw(tracker_from_batches(&steady, 1000)).check_within_tolerance(0).unwrap();
        LittlesLaw(tracker_from_batches(&[], 1000))
            .check_within_tolerance(0)
            .expect("no record completed");
    }

    #[test]
    fn unanswered_batch_violates_the_law() {
        let mut batches: Vec<_> =
            (0..100).map(|i| (1, 10, [i * 10, i * 10 + 2, i * 10 + 8])).collect();
        batches.push((2, 1, [200, 200, 5000]));
        let text =
            LittlesLaw(tracker_from_batches(&batches, 1000)).check_within_tolerance(0).unwrap_err();
        assert_eq!(
            text,
            "8.800 records were in flight on average, but rate times latency is 8.000"
        );
    }
}
