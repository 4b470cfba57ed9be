//! Goodput recovers after the faults. The rate of acknowledgements in the second half of the
//! recovery must reach a given percentage of the baseline, which is the rate between the start of
//! the load phase and the first fault. A healed cluster that still misses every deadline, because
//! it is busy with requests that clients have abandoned, is in a metastable failure: the outage
//! outlives its trigger.
//!
//! A run is checked only if its scenario has a `recovery`, a fault fired, and the baseline has at
//! least 20 acknowledgements. Only such runs have the metrics `goodput_calm`, `goodput_end` and
//! `goodput_ratio`, so other runs never show a symptom that uses one of them. The workload must
//! last through the recovery, because finished clients get no acknowledgements. Source: Bronson et
//! al., Metastable Failures in Distributed Systems (2021).

use host::unit::{Ratio, parse_ratio, show_ratio};
use seed::Time;
use seed::check::{Check, Fact, Finding, Instants, LivenessStatus, Measure, Unit, View};
use seed::event::{ClientEvent, KernelEvent, OpEnd};
use seed::evidence::Evidence;
use seed::registry::CheckDefinition;

use crate::common::entry::eventually;

/// The fewest acknowledgements that give a meaningful baseline.
const MIN_BASELINE_ACKS: u64 = 20;

pub const WORD: CheckDefinition = eventually(
    "in the second half of the recovery, acknowledgements per second reach at least the \
     percentage in parentheses of their rate before the first fault; measures goodput_calm \
     (before the fault), goodput_end (in the recovery) and goodput_ratio (goodput_end / \
     goodput_calm)",
    make,
);

fn make(argument: Option<&str>) -> Result<Box<dyn Check>, String> {
    let text = argument.ok_or("a percentage is required, for example `goodput_back(90%)`")?;
    let required = parse_ratio(text)?;
    if required.0 == 0 || required.0 > 1_000_000 {
        return Err(
            "the percentage must be above 0% and at most 100%, for example `goodput_back(90%)`"
                .into(),
        );
    }
    Ok(Box::new(GoodputBack {
        required,
        baseline_acks: 0,
        first_fault: None,
        acks_after_heal: Vec::new(),
    }))
}

struct GoodputBack {
    required: Ratio,
    /// The number of acknowledgements before the first fault.
    baseline_acks: u64,
    first_fault: Option<Time>,
    /// The times of the acknowledgements after the heal.
    acks_after_heal: Vec<Time>,
}

/// The two rates to compare, in thousandths of acknowledgements per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Goodput {
    baseline: u64,
    recovered: u64,
    /// The length of the window in which `recovered` is measured, in nanoseconds.
    span: Time,
}

fn rate(count: u64, span: Time) -> u64 {
    let thousandths = u128::from(count) * 1_000_000_000_000 / u128::from(span.max(1));
    u64::try_from(thousandths).unwrap_or(u64::MAX)
}

impl GoodputBack {
    fn record(&mut self, fact: &Fact<'_>, healed: bool) {
        if let Some(KernelEvent::Fault { .. }) = fact.get() {
            self.first_fault.get_or_insert(fact.at);
        }
        if let Some(ClientEvent::Returned { end: OpEnd::Ok, .. }) = fact.get() {
            self.baseline_acks += u64::from(self.first_fault.is_none() && !healed);
            if healed {
                self.acks_after_heal.push(fact.at);
            }
        }
    }

    /// Returns the goodput before and after the faults, or `None` if there is nothing to compare.
    fn goodput(&self, instants: Instants) -> Option<Goodput> {
        let began = instants.load_began?;
        let healed = instants.healed?;
        let ended = instants.load_ended?;
        let span = (ended - healed) / 2;
        if self.baseline_acks < MIN_BASELINE_ACKS || span == 0 {
            return None;
        }
        let baseline = rate(self.baseline_acks, self.first_fault?.saturating_sub(began));
        let acks =
            self.acks_after_heal.iter().filter(|at| **at > ended - span && **at <= ended).count();
        Some(Goodput { baseline, recovered: rate(acks as u64, span), span })
    }

    fn shortfall(&self, instants: Instants) -> Option<String> {
        let Goodput { baseline, recovered, span } = self.goodput(instants)?;
        let threshold = u128::from(baseline) * u128::from(self.required.0) / 1_000_000;
        let show = |rate: u64| format!("{}.{:03}", rate / 1_000, rate % 1_000);
        (u128::from(recovered) < threshold).then(|| {
            format!(
                "goodput did not return to {} of its rate before the first fault ({} \
                 acknowledgements per second): the last {} ms of the recovery had {} per second",
                show_ratio(self.required),
                show(baseline),
                host::unit::millis(span),
                show(recovered)
            )
        })
    }
}

impl Check for GoodputBack {
    hears!(KernelEvent, ClientEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        self.record(fact, view.instants().healed.is_some());
        Ok(())
    }

    fn standing(&self, view: &View<'_>) -> LivenessStatus {
        self.shortfall(view.instants()).map_or(LivenessStatus::Holds, LivenessStatus::Awaits)
    }

    /// This check is about the finished load phase, so it never marks the cluster as unrecovered.
    fn is_back(&self, _: &View<'_>) -> Option<bool> {
        Some(true)
    }

    fn measures(&self, view: &View<'_>) -> Vec<Measure> {
        let Some(Goodput { baseline, recovered, .. }) = self.goodput(view.instants()) else {
            return Vec::new();
        };
        let ratio = u64::try_from(u128::from(recovered) * 1_000 / u128::from(baseline.max(1)));
        vec![
            Measure { name: "goodput_calm", value: baseline, unit: Unit::Rate },
            Measure { name: "goodput_end", value: recovered, unit: Unit::Rate },
            Measure { name: "goodput_ratio", value: ratio.unwrap_or(u64::MAX), unit: Unit::Ratio },
        ]
    }

    fn evidence(&self, view: &View<'_>) -> Evidence {
        let instants = view.instants();
        let compared = u64::from(self.goodput(instants).is_some());
        let evidence = Evidence::default().count(compared, "goodput comparisons");
        // In a swarm the first fault often comes too early for a baseline, so that alone does not
        // make the run vacuous.
        if instants.load_ended != instants.healed {
            return evidence;
        }
        evidence.gap(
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
    fn simulate(baseline: u64, recovered: u64) -> (GoodputBack, Instants) {
        let required = Ratio(900_000);
        let mut check = GoodputBack {
            required,
            baseline_acks: 0,
            first_fault: None,
            acks_after_heal: Vec::new(),
        };
        let ok = ClientEvent::Returned { client: 0, op: 0, end: OpEnd::Ok, version: 1, value: 0 };
        let late =
            ClientEvent::Returned { client: 0, op: 0, end: OpEnd::Unknown, version: 0, value: 0 };
        let kind = "pause".to_string();
        let fault = KernelEvent::Fault { kind, text: String::new() };
        let fact = |at, event| Fact { at, host: 5, boot: 1, event };
        for n in 0..2 * baseline {
            check.record(&fact(SECOND + n * SECOND / baseline, &ok), false);
        }
        check.record(&fact(3 * SECOND, &fault), false);
        for n in 0..50 {
            check.record(&fact(4 * SECOND + n, &ok), false);
            check.record(&fact(5 * SECOND + n, &ok), true);
            check.record(&fact(8 * SECOND + n, &late), true);
        }
        for n in 0..2 * recovered {
            check.record(&fact(7 * SECOND + 1 + n * SECOND / recovered, &ok), true);
        }
        let at = |seconds| Some(seconds * SECOND);
        let instants = Instants { load_began: at(1), healed: at(5), load_ended: at(9) };
        (check, instants)
    }

    #[test]
    fn requires_a_valid_percentage() {
        assert!(make(Some("90%")).is_ok());
        assert!(make(None).err().expect("the argument is required").contains("goodput_back(90%)"));
        assert!(
            make(Some("0%")).is_err() && make(Some("120%")).is_err() && make(Some("9")).is_err()
        );
    }

    #[test]
    fn goodput_below_threshold_is_a_violation() {
        let (check, instants) = simulate(100, 90);
        assert_eq!(check.shortfall(instants), None);
        let (check, instants) = simulate(100, 89);
        assert_eq!(
            check.shortfall(instants).expect("goodput is below the threshold"),
            "goodput did not return to 90% of its rate before the first fault (100.000 \
             acknowledgements per second): the last 2000.000 ms of the recovery had 89.000 per \
             second"
        );
    }

    #[test]
    fn comparison_requires_baseline_fault_and_recovery() {
        let (mut check, instants) = simulate(9, 1);
        assert_eq!(check.goodput(instants), None, "18 acknowledgements");
        check.baseline_acks = 20;
        assert!(check.shortfall(instants).is_some());
        let no_recovery = Instants { load_ended: instants.healed, ..instants };
        assert_eq!(check.goodput(no_recovery), None);
        check.first_fault = None;
        assert_eq!(check.goodput(instants), None);
    }
}
