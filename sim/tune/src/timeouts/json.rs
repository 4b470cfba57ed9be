//! The result of a search as one JSON object.

use std::collections::BTreeMap;

use host::unit::{show, show_span};
use kernel::study::statistics::Summary;
use serde::Serialize;

use super::outcome::TuneResult;
use super::trial::Price;
use super::trouble::Trouble;

#[derive(Serialize)]
struct TuneJson<'a> {
    system: &'a str,
    seeds: String,
    provisional: bool,
    rate: u64,
    recommended: Option<PriceJson<'a>>,
    today: PriceJson<'a>,
    advised: Option<PriceJson<'a>>,
    advice: &'a str,
    unseen_per_month: f64,
    troubles: Vec<TroubleJson>,
    cells: Vec<PriceJson<'a>>,
    moves: Vec<MoveJson<'a>>,
    differs: Vec<&'a str>,
}

#[derive(Serialize)]
struct PriceJson<'a> {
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
struct TroubleJson {
    trouble: String,
    per_month: f64,
    why: &'static str,
}

#[derive(Serialize)]
struct MoveJson<'a> {
    change: &'a str,
    recommended: Option<PriceJson<'a>>,
}

impl TuneResult {
    /// Formats the result as one line of JSON.
    pub fn json(&self) -> String {
        let answer = &self.answer;
        let system = self.case.system;
        let of = |price| self.price_json(price);
        let trouble =
            |t: &Trouble| TroubleJson { trouble: t.to_string(), per_month: t.monthly, why: t.why };
        let moves = answer
            .moves
            .iter()
            .map(|(change, price)| MoveJson { change, recommended: price.as_ref().map(of) });
        let differs = system.differs.iter().chain(&system.no_leader).chain(&system.writes);
        kernel::json::line(&TuneJson {
            system: system.word,
            seeds: format!("{:?}", answer.seeds),
            provisional: self.is_provisional(),
            rate: self.case.clients().rate,
            recommended: answer.best().map(of),
            today: of(answer.price(answer.today)),
            advised: answer.advice.timing.map(|timing| of(answer.price(timing))),
            advice: &answer.advice.text,
            unseen_per_month: self.unseen_monthly(),
            troubles: self.case.troubles().iter().map(trouble).collect(),
            cells: answer.prices.iter().map(of).collect(),
            moves: moves.collect(),
            differs: differs.copied().collect(),
        })
    }

    fn price_json<'a>(&self, price: &'a Price) -> PriceJson<'a> {
        let summary =
            |s: &Summary| SummaryJson { mean: s.mean, ci: s.ci, max: s.max, seeds: s.seeds };
        let tests = self.case.tests().into_iter().zip(&price.met);
        let lost = tests.filter(|(_, met)| !met.lost.is_empty());
        PriceJson {
            settings: (self.case.system.settings)(price.timing),
            heartbeat: show(price.timing.heartbeat),
            election_timeout: show_span(price.timing.election),
            holds: price.holds(),
            keeps_up: price.keeps_up,
            no_leader_ms: price.no_leader.as_ref().map(summary),
            needless_per_month: summary(&price.needless),
            needless_calm_per_month: price.needless_calm,
            write_p99_ms: price.write_p99.as_ref().map(summary),
            lost: lost.map(|(test, met)| (test.name(), met.lost.as_slice())).collect(),
            again: self.witness(price).map(|(_, again)| again),
        }
    }
}
