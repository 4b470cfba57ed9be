//! The summary of a sweep for machines.
//!
//! `{summary: {scenario, seeds, failed, shown, vacuous, unknown, flaky, again, branches,
//! sometimes: [{name, count, seeds}], faults: [{kind, drawn, fired, effects}], idle: [{kind, why,
//! count}], measures: {name: {unit, p50, max, seeds_nonzero}}, upper_bound_95, seconds, cut_short,
//! interrupted, kinds, coverage, checked: [{count, what}], exit}}`.
//! `seeds` counts finished seeds, `seeds_nonzero` those in which a count was 1 or
//! more (null for other units); `upper_bound_95` is null once a seed has failed; `cut_short` is true if
//! time ran out before the seeds did; `again` counts seeds that were run twice, and `flaky` those of
//! them whose runs differ. `sometimes` and `faults` include what happened in branches; a seed is one
//! seed there, however many of its branches got to a `sometimes`.

use kernel::outcome::exit;
use kernel::scenario::Scenario;
use serde_json::{Map, Value, json};

use super::{Acts, Kindred, Spread, Tally};
use crate::findings::kind::Kind;

impl Tally {
    /// The summary as JSON.
    pub fn summary(&self, scenario: &Scenario, seconds: f64, code: i32) -> Value {
        let sometimes: Vec<Value> = self
            .sometimes
            .iter()
            .map(|(name, r)| json!({"name": name, "count": r.count, "seeds": r.seeds}))
            .collect();
        let fault = |(kind, acts): (&String, &Acts)| {
            let [drawn, fired, effects] = acts;
            json!({"kind": kind, "drawn": drawn, "fired": fired, "effects": effects})
        };
        let idle = self.idle.iter().flat_map(|(kind, reasons)| {
            let one = move |(why, count)| json!({"kind": kind, "why": why, "count": count});
            reasons.iter().map(one)
        });
        let measures: Map<String, Value> = self
            .measures
            .keys()
            .filter_map(|name| {
                let Spread { p50, max, unit, seeds_nonzero, .. } = self.measure(name)?;
                let spread =
                    json!({"unit": unit, "p50": p50, "max": max, "seeds_nonzero": seeds_nonzero});
                Some((name.clone(), spread))
            })
            .collect();
        let kind = |(kind, kindred): (&Kind, &Kindred)| {
            json!({
                "class": kind.class, "check": kind.check, "place": kind.place, "seeds": kindred.seeds.len(),
                "first_seed": kindred.seeds[0], "seen_before": self.known.contains(kind),
            })
        };
        let checked = |(what, count): &(String, u64)| json!({"count": count, "what": what});
        json!({"summary": {
            "kinds": self.kinds.iter().map(kind).collect::<Vec<_>>(),
            "coverage": self.coverage.json(),
            "scenario": scenario.name,
            "seeds": self.seeds,
            "failed": self.failed,
            "shown": self.shown,
            "vacuous": self.vacuous,
            "unknown": self.unknown.seeds,
            "passed": self.passed(),
            "checked": self.checked.iter().map(checked).collect::<Vec<_>>(),
            "flaky": self.flaky,
            "again": self.again,
            "branches": self.branches.0,
            "sometimes": sometimes,
            "faults": self.faults.iter().map(fault).collect::<Vec<_>>(),
            "idle": idle.collect::<Vec<_>>(),
            "measures": measures,
            "upper_bound_95": self.upper_bound(),
            "seconds": seconds,
            "cut_short": self.cut_short,
            "interrupted": code == exit::INTERRUPTED,
            "exit": code,
        }})
    }
}
