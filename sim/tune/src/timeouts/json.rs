//! The result of a search as one JSON object.

use std::collections::BTreeMap;

use host::unit::{show, show_span};
use kernel::study::statistics::Summary;
use serde::Serialize;

use super::disruption::Disruption;
use super::outcome::TuneResult;
use super::trial::Evaluation;

#[derive(Serialize)]
struct TuneJson<'a> {
    system: &'a str,
    seeds: String,
    provisional: bool,
    rate: u64,
    recommended: Option<EvaluationJson<'a>>,
    today: EvaluationJson<'a>,
    advised: Option<EvaluationJson<'a>>,
    advice: &'a str,
    unseen_per_month: f64,
    troubles: Vec<DisruptionJson>,
    cells: Vec<EvaluationJson<'a>>,
    moves: Vec<SensitivityJson<'a>>,
    differs: Vec<&'a str>,
}

#[derive(Serialize)]
struct EvaluationJson<'a> {
    settings: String,
    heartbeat: String,
    election_timeout: String,
    holds: bool,
    keeps_up: bool,
    no_leader_ms: Option<SummaryJson>,
    needless_per_month: SummaryJson,
    needless_calm_per_month: f64,
    write_p99_ms: Option<SummaryJson>,
    /// The seeds that had a needless election, by scenario.
    lost: BTreeMap<String, &'a [u64]>,
    /// The command that reruns one of the seeds in `lost`.
    again: Option<String>,
}

#[derive(Serialize)]
struct SummaryJson {
    mean: f64,
    ci: [f64; 2],
    max: f64,
    seeds: usize,
}

#[derive(Serialize)]
struct DisruptionJson {
    trouble: String,
    per_month: f64,
    why: &'static str,
}

#[derive(Serialize)]
struct SensitivityJson<'a> {
    change: &'a str,
    recommended: Option<EvaluationJson<'a>>,
}

impl TuneResult {
    /// Formats the result as one line of JSON.
    pub fn json(&self) -> String {
        let round = &self.round;
        let system = self.case.system;
        let to_json = |evaluation| self.evaluation_json(evaluation);
        let trouble = |t: &Disruption| DisruptionJson {
            trouble: t.to_string(),
            per_month: t.per_month,
            why: t.why,
        };
        let moves = round.sensitivity.iter().map(|(change, evaluation)| SensitivityJson {
            change,
            recommended: evaluation.as_ref().map(to_json),
        });
        let differs = system
            .differences
            .iter()
            .chain(&system.no_leader_caveat)
            .chain(&system.write_latency_caveat);
        kernel::json::line(&TuneJson {
            system: system.name,
            seeds: format!("{:?}", round.seeds),
            provisional: self.is_provisional(),
            rate: self.case.clients().rate,
            recommended: round.best().map(to_json),
            today: to_json(round.evaluation(round.current)),
            advised: round.advice.timing.map(|timing| to_json(round.evaluation(timing))),
            advice: &round.advice.text,
            unseen_per_month: self.undetected_per_month(),
            troubles: self.case.disruptions().iter().map(trouble).collect(),
            cells: round.evaluations.iter().map(to_json).collect(),
            moves: moves.collect(),
            differs: differs.copied().collect(),
        })
    }

    fn evaluation_json<'a>(&self, evaluation: &'a Evaluation) -> EvaluationJson<'a> {
        let summary =
            |s: &Summary| SummaryJson { mean: s.mean, ci: s.ci, max: s.max, seeds: s.seeds };
        let tests = self.case.tests().into_iter().zip(&evaluation.results);
        let lost = tests.filter(|(_, result)| !result.unstable_seeds.is_empty());
        EvaluationJson {
            settings: (self.case.system.format_settings)(evaluation.timing),
            heartbeat: show(evaluation.timing.heartbeat),
            election_timeout: show_span(evaluation.timing.election),
            holds: evaluation.is_stable(),
            keeps_up: evaluation.keeps_up,
            no_leader_ms: evaluation.no_leader.as_ref().map(summary),
            needless_per_month: summary(&evaluation.needless),
            needless_calm_per_month: evaluation.needless_without_faults,
            write_p99_ms: evaluation.write_p99.as_ref().map(summary),
            lost: lost
                .map(|(test, result)| (test.name(), result.unstable_seeds.as_slice()))
                .collect(),
            again: self.counterexample(evaluation).map(|(_, again)| again),
        }
    }
}
