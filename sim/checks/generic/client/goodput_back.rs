//! Goodput recovers after the faults. The rate of acknowledgements in the second half of the
//! recovery must reach a given percentage of the baseline, which is the rate between the start of
//! the load phase and the first fault. A healed cluster that still misses every deadline, because
//! it is busy with requests that clients have abandoned, is in a metastable failure: the outage
//! outlives its trigger.
//!
//! The rates are compared only if the scenario has a `recovery`, a fault fired, and the baseline has
//! at least 20 acknowledgements. Only such runs have the metrics `goodput_calm`, `goodput_end` and
//! `goodput_ratio`, so other runs never show a symptom that uses one of them. A recovery in which
//! clients try and get no acknowledgement at all is below any baseline. The workload must last
//! through the recovery, because finished clients get no acknowledgements. Source: Bronson et al.,
//! Metastable Failures in Distributed Systems (2021).

use host::unit::{Ratio, parse_ratio, show_ratio};
use record::event::{ClientEvent, KernelEvent, OpOutcome};
use record::evidence::CheckEvidence;
use seed::Time;
use seed::check::{Check, CheckView, Finding, LivenessStatus, Measure, ObservedEvent, PhaseTimes};
use seed::command_runs::CommandRuns;
use seed::registry::CheckDefinition;
use util::Invalid;

use crate::common::entry::define_liveness_check;
use crate::common::metric;
use crate::common::statistics::milli_rate_per_second;

/// The fewest acknowledgements that give a meaningful baseline.
const MIN_BASELINE_ACKS: u64 = 20;

pub const CHECK_DEFINITION: CheckDefinition = define_liveness_check(
    "in the second half of the recovery, acknowledgements per second reach at least the \
     percentage in parentheses of their rate before the first fault; measures goodput_calm \
     (before the fault), goodput_end (in the recovery) and goodput_ratio (goodput_end / \
     goodput_calm)",
    make_check,
);

fn make_check(argument: Option<&str>) -> Result<Box<dyn Check>, Invalid> {
    let text = argument.ok_or("a percentage is required, for example `goodput_back(90%)`")?;
    let required_ratio = parse_ratio(text)?;
    if required_ratio.0 == 0 || required_ratio.0 > 1_000_000 {
        return Err(
            "the percentage must be above 0% and at most 100%, for example `goodput_back(90%)`"
                .into(),
        );
    }
    Ok(Box::new(GoodputRecovery { required_ratio, ..Default::default() }))
}

#[derive(Default)]
struct GoodputRecovery {
    required_ratio: Ratio,
    /// The number of acknowledgements before the first fault.
    baseline_acks: u64,
    first_fault_at: Option<Time>,
    /// The times of the acknowledgements after the heal.
    ack_times_after_heal: Vec<Time>,
    /// When the last request failed or timed out.
    last_failure_at: Option<Time>,
    /// The number of requests without a response.
    open_request_count: u64,
    command_runs: CommandRuns,
}

/// The two rates to compare, in thousandths of acknowledgements per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct GoodputRates {
    baseline: u64,
    recovered: u64,
    /// The length of the window in which `recovered` is measured, in nanoseconds.
    recovery_window_ns: Time,
}

impl GoodputRecovery {
    fn record_event(&mut self, observed: &ObservedEvent<'_>, healed: bool) {
        if let Some(KernelEvent::Fault { .. }) = observed.get() {
            self.first_fault_at.get_or_insert(observed.at);
        }
        match observed.get() {
            Some(ClientEvent::Invoked { .. }) => self.open_request_count += 1,
            Some(ClientEvent::Returned { end, .. }) => {
                self.open_request_count = self.open_request_count.saturating_sub(1);
                if *end != OpOutcome::Ok {
                    self.last_failure_at = Some(observed.at);
                }
            }
            _ => {}
        }
        let event = observed.get().filter(|it| !self.command_runs.is_redundant(observed.host, it));
        if let Some(ClientEvent::Returned { end: OpOutcome::Ok, .. }) = event {
            self.baseline_acks += u64::from(self.first_fault_at.is_none() && !healed);
            if healed {
                self.ack_times_after_heal.push(observed.at);
            }
        }
    }

    /// Returns the goodput before and after the faults, or `None` if there is nothing to compare.
    fn rates(&self, instants: PhaseTimes) -> Option<GoodputRates> {
        let started_at = instants.load_began?;
        let healed = instants.healed?;
        let ended = instants.load_ended?;
        let recovery_window_ns = (ended - healed) / 2;
        if self.baseline_acks < MIN_BASELINE_ACKS || recovery_window_ns == 0 {
            return None;
        }
        let baseline = milli_rate_per_second(
            self.baseline_acks,
            self.first_fault_at?.saturating_sub(started_at),
        );
        let acks = self
            .ack_times_after_heal
            .iter()
            .filter(|at| **at > ended - recovery_window_ns && **at <= ended)
            .count();
        Some(GoodputRates {
            baseline,
            recovered: milli_rate_per_second(acks as u64, recovery_window_ns),
            recovery_window_ns,
        })
    }

    /// Describes a recovery whose second half had attempts but no acknowledgement.
    fn describe_outage(&self, instants: PhaseTimes) -> Option<String> {
        let ended = instants.load_ended?;
        let window_ns = (ended - instants.healed?) / 2;
        let is_in_window = |at: &Time| *at > ended - window_ns;
        // A client that has had no acknowledgement since the heal is not merely between two.
        let is_blocked = self.open_request_count > 0 && self.ack_times_after_heal.is_empty();
        let has_tried = self.last_failure_at.as_ref().is_some_and(is_in_window) || is_blocked;
        let has_ack = self.ack_times_after_heal.last().is_some_and(is_in_window);
        (window_ns > 0 && self.first_fault_at.is_some() && has_tried && !has_ack).then(|| {
            format!(
                "goodput did not return: the last {} ms of the recovery had no acknowledgement",
                host::unit::show_millis(window_ns)
            )
        })
    }

    fn describe_shortfall(&self, instants: PhaseTimes) -> Option<String> {
        let Some(GoodputRates { baseline, recovered, recovery_window_ns }) = self.rates(instants)
        else {
            return self.describe_outage(instants);
        };
        let threshold = u128::from(baseline) * u128::from(self.required_ratio.0) / 1_000_000;
        let show = |rate: u64| format!("{}.{:03}", rate / 1_000, rate % 1_000);
        (u128::from(recovered) < threshold).then(|| {
            format!(
                "goodput did not return to {} of its rate before the first fault ({} \
                 acknowledgements per second): the last {} ms of the recovery had {} per second",
                show_ratio(self.required_ratio),
                show(baseline),
                host::unit::show_millis(recovery_window_ns),
                show(recovered)
            )
        })
    }
}

impl Check for GoodputRecovery {
    hears!(KernelEvent, ClientEvent);
    violation_code!("goodput_low");

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if view.phase_times().load_ended.is_none() {
            self.record_event(observed, view.phase_times().healed.is_some());
        }
        Ok(())
    }

    fn standing(&self, view: &CheckView<'_>) -> LivenessStatus {
        self.describe_shortfall(view.phase_times())
            .map_or(LivenessStatus::Holds, LivenessStatus::Awaits)
    }

    /// This check is about the finished load phase, so it never marks the cluster as unrecovered.
    fn is_back(&self, _: &CheckView<'_>) -> Option<bool> {
        Some(true)
    }

    fn measures(&self, view: &CheckView<'_>) -> Vec<Measure> {
        let Some(GoodputRates { baseline, recovered, .. }) = self.rates(view.phase_times()) else {
            return Vec::new();
        };
        let ratio = u64::try_from(u128::from(recovered) * 1_000 / u128::from(baseline.max(1)));
        vec![
            metric::rate("goodput_calm", baseline),
            metric::rate("goodput_end", recovered),
            metric::ratio("goodput_ratio", ratio.unwrap_or(u64::MAX)),
        ]
    }

    fn compared(&self, view: &CheckView<'_>) -> Option<u64> {
        Some(u64::from(self.rates(view.phase_times()).is_some()))
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        let instants = view.phase_times();
        let compared = self.compared(view).unwrap_or_default();
        let evidence = CheckEvidence::default().with_count(compared, "goodput comparisons");
        // In a swarm the first fault often comes too early for a baseline, so that alone does not
        // make the run vacuous.
        if instants.load_ended != instants.healed {
            return evidence;
        }
        evidence.with_vacuity_reason(
            "`goodput_back` checked nothing: the load did not outlast the faults; set `recovery`, and a \
             `count` that lasts through it",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Time = 1_000_000_000;

    /// A run whose load starts at 1 s, with a fault at 3 s, the heal at 5 s and the end at 9 s. It
    /// has `baseline` acknowledgements per second before the fault, and `recovered` in the last two
    /// seconds.
    fn fixture_with_ack_rates(baseline: u64, recovered: u64) -> (GoodputRecovery, PhaseTimes) {
        let required_ratio = Ratio(900_000);
        let mut check = GoodputRecovery { required_ratio, ..Default::default() };
        let ok =
            ClientEvent::Returned { client: 0, op: 0, end: OpOutcome::Ok, version: 1, value: 0 };
        let late = ClientEvent::Returned {
            client: 0,
            op: 0,
            end: OpOutcome::Unknown,
            version: 0,
            value: 0,
        };
        let kind = "pause".to_string();
        let fault = KernelEvent::Fault { kind, text: String::new() };
        let observed = |at, event| ObservedEvent { at, host: 5, boot: 1, event };
        for n in 0..2 * baseline {
            check.record_event(&observed(SECOND + n * SECOND / baseline, &ok), false);
        }
        check.record_event(&observed(3 * SECOND, &fault), false);
        for n in 0..50 {
            check.record_event(&observed(4 * SECOND + n, &ok), false);
            check.record_event(&observed(5 * SECOND + n, &ok), true);
            check.record_event(&observed(8 * SECOND + n, &late), true);
        }
        for n in 0..2 * recovered {
            check.record_event(&observed(7 * SECOND + 1 + n * SECOND / recovered, &ok), true);
        }
        let at = |seconds| Some(seconds * SECOND);
        let instants = PhaseTimes { load_began: at(1), healed: at(5), load_ended: at(9) };
        (check, instants)
    }

    #[test]
    fn requires_a_valid_percentage() {
        assert!(make_check(Some("90%")).is_ok());
        assert!(
            make_check(None).err().expect("the argument is required").contains("goodput_back(90%)")
        );
        assert!(
            make_check(Some("0%")).is_err()
                && make_check(Some("120%")).is_err()
                && make_check(Some("9")).is_err()
        );
    }

    #[test]
    fn goodput_below_threshold_is_a_violation() {
        let (check, instants) = fixture_with_ack_rates(100, 90);
        assert_eq!(check.describe_shortfall(instants), None);
        let (check, instants) = fixture_with_ack_rates(100, 89);
        assert_eq!(
            check.describe_shortfall(instants).expect("goodput is below the threshold"),
            "goodput did not return to 90% of its rate before the first fault (100.000 \
             acknowledgements per second): the last 2000.000 ms of the recovery had 89.000 per \
             second"
        );
    }

    #[test]
    fn comparison_requires_baseline_fault_and_recovery() {
        let (mut check, instants) = fixture_with_ack_rates(9, 1);
        assert_eq!(check.rates(instants), None, "18 acknowledgements");
        check.baseline_acks = 20;
        assert!(check.describe_shortfall(instants).is_some());
        let no_recovery = PhaseTimes { load_ended: instants.healed, ..instants };
        assert_eq!(check.rates(no_recovery), None);
        check.first_fault_at = None;
        assert_eq!(check.rates(instants), None);
    }
}
