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
use seed::check::{Check, Fact, Finding, Instants, Measure, Standing, Unit, View};
use seed::event::{ClientEvent, KernelEvent, OpEnd};
use seed::evidence::Evidence;
use seed::registry::CheckWord;

use crate::common::word::eventually;

/// The fewest acknowledgements that give a meaningful baseline.
const CALM_MIN: u64 = 20;

pub const WORD: CheckWord = eventually(
    "in the second half of the recovery, acknowledgements per second reach at least the \
     percentage in parentheses of their rate before the first fault; measures goodput_calm \
     (before the fault), goodput_end (in the recovery) and goodput_ratio (goodput_end / \
     goodput_calm)",
    make,
);

fn make(argument: Option<&str>) -> Result<Box<dyn Check>, String> {
    let text = argument.ok_or("a percentage is required, for example `goodput_back(90%)`")?;
    let share = parse_ratio(text)?;
    if share.0 == 0 || share.0 > 1_000_000 {
        return Err(
            "the percentage must be above 0% and at most 100%, for example `goodput_back(90%)`"
                .into(),
        );
    }
    Ok(Box::new(GoodputBack { share, calm: 0, first_fault: None, after: Vec::new() }))
}

struct GoodputBack {
    share: Ratio,
    /// The number of acknowledgements before the first fault.
    calm: u64,
    first_fault: Option<Time>,
    /// The times of the acknowledgements after the heal.
    after: Vec<Time>,
}

/// The two rates to compare, in thousandths of acknowledgements per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Goodput {
    calm: u64,
    end: u64,
    /// The length of the window in which `recovered` is measured, in nanoseconds.
    span: Time,
}

fn rate(count: u64, span: Time) -> u64 {
    let thousandths = u128::from(count) * 1_000_000_000_000 / u128::from(span.max(1));
    u64::try_from(thousandths).unwrap_or(u64::MAX)
}

impl GoodputBack {
    fn note(&mut self, fact: &Fact<'_>, healed: bool) {
        if let Some(KernelEvent::Fault { .. }) = fact.get() {
            self.first_fault.get_or_insert(fact.at);
        }
        if let Some(ClientEvent::Returned { end: OpEnd::Ok, .. }) = fact.get() {
            self.calm += u64::from(self.first_fault.is_none() && !healed);
            if healed {
                self.after.push(fact.at);
            }
        }
    }

    /// Returns the goodput before and after the faults, or `None` if there is nothing to compare.
    fn goodput(&self, instants: Instants) -> Option<Goodput> {
        let began = instants.load_began?;
        let healed = instants.healed?;
        let ended = instants.load_ended?;
        let span = (ended - healed) / 2;
        if self.calm < CALM_MIN || span == 0 {
            return None;
        }
        let calm = rate(self.calm, self.first_fault?.saturating_sub(began));
        let acks = self.after.iter().filter(|at| **at > ended - span && **at <= ended).count();
        Some(Goodput { calm, end: rate(acks as u64, span), span })
    }

    fn missing(&self, instants: Instants) -> Option<String> {
        let Goodput { calm, end, span } = self.goodput(instants)?;
        let enough = u128::from(calm) * u128::from(self.share.0) / 1_000_000;
        let show = |rate: u64| format!("{}.{:03}", rate / 1_000, rate % 1_000);
        (u128::from(end) < enough).then(|| {
            format!(
                "goodput did not return to {} of its rate before the first fault ({} \
                 acknowledgements per second): the last {} ms of the recovery had {} per second",
                show_ratio(self.share),
                show(calm),
                host::unit::millis(span),
                show(end)
            )
        })
    }
}

impl Check for GoodputBack {
    hears!(KernelEvent, ClientEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        self.note(fact, view.instants().healed.is_some());
        Ok(())
    }

    fn standing(&self, view: &View<'_>) -> Standing {
        self.missing(view.instants()).map_or(Standing::Holds, Standing::Awaits)
    }

    /// This check is about the finished load phase, so it never marks the cluster as unrecovered.
    fn is_back(&self, _: &View<'_>) -> Option<bool> {
        Some(true)
    }

    fn measures(&self, view: &View<'_>) -> Vec<Measure> {
        let Some(Goodput { calm, end, .. }) = self.goodput(view.instants()) else {
            return Vec::new();
        };
        let ratio = u64::try_from(u128::from(end) * 1_000 / u128::from(calm.max(1)));
        vec![
            Measure { name: "goodput_calm", value: calm, unit: Unit::Rate },
            Measure { name: "goodput_end", value: end, unit: Unit::Rate },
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
    fn judged(calm: u64, end: u64) -> (GoodputBack, Instants) {
        let share = Ratio(900_000);
        let mut check = GoodputBack { share, calm: 0, first_fault: None, after: Vec::new() };
        let ok = ClientEvent::Returned { client: 0, op: 0, end: OpEnd::Ok, version: 1, value: 0 };
        let late =
            ClientEvent::Returned { client: 0, op: 0, end: OpEnd::Unknown, version: 0, value: 0 };
        let kind = "pause".to_string();
        let fault = KernelEvent::Fault { kind, text: String::new() };
        let fact = |at, event| Fact { at, host: 5, boot: 1, event };
        for n in 0..2 * calm {
            check.note(&fact(SECOND + n * SECOND / calm, &ok), false);
        }
        check.note(&fact(3 * SECOND, &fault), false);
        for n in 0..50 {
            check.note(&fact(4 * SECOND + n, &ok), false);
            check.note(&fact(5 * SECOND + n, &ok), true);
            check.note(&fact(8 * SECOND + n, &late), true);
        }
        for n in 0..2 * end {
            check.note(&fact(7 * SECOND + 1 + n * SECOND / end, &ok), true);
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
        let (check, instants) = judged(100, 90);
        assert_eq!(check.missing(instants), None);
        let (check, instants) = judged(100, 89);
        assert_eq!(
            check.missing(instants).expect("goodput is below the threshold"),
            "goodput did not return to 90% of its rate before the first fault (100.000 \
             acknowledgements per second): the last 2000.000 ms of the recovery had 89.000 per \
             second"
        );
    }

    #[test]
    fn comparison_requires_baseline_fault_and_recovery() {
        let (mut check, instants) = judged(9, 1);
        assert_eq!(check.goodput(instants), None, "18 acknowledgements");
        check.calm = 20;
        assert!(check.missing(instants).is_some());
        let none = Instants { load_ended: instants.healed, ..instants };
        assert_eq!(check.goodput(none), None);
        check.first_fault = None;
        assert_eq!(check.goodput(instants), None);
    }
}
