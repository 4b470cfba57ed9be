//! The result of a search as one JSON object.

use std::collections::BTreeMap;

use host::unit::{show_duration, show_duration_range};
use serde::Serialize;
use statistics::summary::SummaryStatistics;

use super::disruption::TolerableFault;
use super::outcome::TimeoutTuningResult;
use super::trial::{Measurement, TimingEvaluation};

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
    no_leader_ms: Option<SummaryStatisticsJson>,
    needless_per_month: SummaryStatisticsJson,
    /// `calm_elections` extrapolated to a month. 0 only means that none was observed.
    needless_calm_per_month: f64,
    calm_elections: u64,
    calm_seconds: f64,
    /// If `calm_elections` is 0, the 95% upper bound on monthly incidents without faults.
    unseen_calm_per_month: Option<f64>,
    write_p99_ms: Option<SummaryStatisticsJson>,
    /// The seeds that had a needless election, by scenario.
    lost: BTreeMap<String, &'a [u64]>,
    /// The command that reruns one of the seeds in `lost`.
    again: Option<String>,
}

#[derive(Serialize)]
struct SummaryStatisticsJson {
    mean: f64,
    ci: Option<[f64; 2]>,
    lower_bound: bool,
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
    /// The number of seeds in which the recommended settings are stable.
    seeds: u64,
    recommended: Option<EvaluationJson<'a>>,
}

impl TimeoutTuningResult {
    /// Formats the result as one line of JSON.
    pub fn to_json(&self) -> String {
        let round = &self.last_round;
        let system = self.target.system;
        let to_json = |evaluation| self.evaluation_json(evaluation);
        let trouble = |t: &TolerableFault| DisruptionJson {
            trouble: t.to_string(),
            per_month: t.per_month,
            why: t.reason,
        };
        let moves = round.sensitivity_checks.iter().map(|(change, evaluation)| SensitivityJson {
            change,
            seeds: round.sensitivity_seed_count,
            recommended: evaluation.as_ref().map(to_json),
        });
        let differs = system
            .fidelity_notes
            .iter()
            .chain(&system.no_leader_caveat)
            .chain(&system.write_latency_caveat);
        runner::json::to_json_line(&TuneJson {
            system: system.name,
            seeds: format!("{:?}", round.seed_range),
            provisional: self.is_provisional(),
            rate: self.target.client_pacing().total_writes_per_sec,
            recommended: round.best().map(to_json),
            today: to_json(round.current()),
            advised: round.advised().map(to_json),
            advice: &round.vendor_advice.text,
            unseen_per_month: self.undetected_elections_bound(),
            troubles: self.target.all_disruptions().iter().map(trouble).collect(),
            cells: round.evaluations.iter().map(to_json).collect(),
            moves: moves.collect(),
            differs: differs.copied().collect(),
        })
    }

    fn evaluation_json<'a>(&self, evaluation: &'a TimingEvaluation) -> EvaluationJson<'a> {
        let summary = |s: &SummaryStatistics| SummaryStatisticsJson {
            mean: s.mean,
            ci: s.interval(),
            lower_bound: false,
            max: s.max,
            seeds: s.seeds,
        };
        let measurement = |m: &Measurement| SummaryStatisticsJson {
            ci: m.interval(),
            lower_bound: m.is_lower_bound,
            ..summary(&m.summary)
        };
        let calm = evaluation.fault_free_elections;
        let tests = self.target.conditions_to_test().into_iter().zip(&evaluation.condition_results);
        let lost = tests.filter(|(_, result)| !result.unstable_seeds.is_empty());
        EvaluationJson {
            settings: (self.target.system.format_settings)(evaluation.timing),
            heartbeat: show_duration(evaluation.timing.heartbeat),
            election_timeout: show_duration_range(evaluation.timing.election_timeout),
            holds: evaluation.is_stable(),
            keeps_up: evaluation.sustains_write_rate,
            no_leader_ms: evaluation.no_leader_ms.as_ref().map(measurement),
            needless_per_month: summary(&evaluation.monthly_disruption_elections),
            needless_calm_per_month: calm.per_month(),
            calm_elections: calm.count,
            calm_seconds: calm.observed_for.as_secs_f64(),
            unseen_calm_per_month: (calm.count == 0).then(|| calm.undetectable_per_month()),
            write_p99_ms: evaluation.write_p99_ms.as_ref().map(measurement),
            lost: lost
                .map(|(test, result)| (test.scenario_name(), result.unstable_seeds.as_slice()))
                .collect(),
            again: self.failing_test_and_command(evaluation).map(|(_, again)| again),
        }
    }
}
