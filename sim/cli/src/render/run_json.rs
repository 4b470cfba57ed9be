//! A run as JSON. `sim/docs/output.md` describes every field.

use explain::cause::CauseSearchResult;
use explain::replay::ReplayComparison;
use explain::result::SeedResult;
use performance::critical_path::{Lapse, OperationShares};
use performance::series::{Quantity, RunSeries};
use report::run::why::{ResourceUse, resource_use};
use runner::origin::RunProvenance;
use seed::outcome::{Outcome, exit};
use seed::scenario::Scenario;
use serde::Serialize;

use crate::render::cause::{self, CauseReportJson};

/// The large fields that are included only on request.
#[derive(Clone, Copy)]
pub struct JsonExtras<'a> {
    /// The run's series.
    pub series: &'a RunSeries,
    /// `--series`.
    pub with_series: bool,
    /// `--why`.
    pub with_why: bool,
    /// What `--why` has found for a failure.
    pub cause: Option<&'a CauseSearchResult>,
    /// The file with the run's measured costs.
    pub costs: Option<&'a std::path::Path>,
}

#[derive(Serialize)]
struct SeriesJson<'a> {
    bucket_ns: u64,
    load_ns: [u64; 2],
    elections_ns: &'a [u64],
    curves: Vec<CurveJson<'a>>,
}

#[derive(Serialize)]
struct CurveJson<'a> {
    name: Quantity,
    host: &'a str,
    detail: &'a str,
    unit: &'static str,
    sampled: bool,
    values: &'a [Option<f64>],
}

impl<'a> SeriesJson<'a> {
    fn of(run: &'a RunSeries) -> SeriesJson<'a> {
        let curves = run.series.iter().map(|series| CurveJson {
            name: series.quantity,
            host: &series.host,
            detail: &series.detail,
            unit: series.quantity.unit().as_str(),
            sampled: series.quantity.is_sampled(),
            values: &series.values,
        });
        SeriesJson {
            bucket_ns: run.bucket_ns,
            load_ns: [run.load_ns.start, run.load_ns.end],
            elections_ns: &run.elections_ns,
            curves: curves.collect(),
        }
    }
}

#[derive(Serialize)]
struct WhyJson<'a> {
    operations: &'a [OperationShares],
    resources: Vec<ResourceUse>,
    lapses: &'a [Lapse],
    omitted_lapses: u64,
    cause: Option<CauseReportJson<'a>>,
}

/// The run as one line of JSON.
pub fn render_json(
    scenario: &Scenario,
    run: &Outcome,
    fix: Option<&Outcome>,
    replay: Option<&ReplayComparison>,
    extras: JsonExtras<'_>,
) -> String {
    #[derive(Serialize)]
    struct RunJson<'a> {
        #[serde(flatten)]
        result: SeedResult,
        #[serde(skip_serializing_if = "Option::is_none")]
        origin: Option<RunProvenance>,
        #[serde(skip_serializing_if = "Option::is_none")]
        replay: Option<&'a ReplayComparison>,
        #[serde(skip_serializing_if = "Option::is_none")]
        costs: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        series: Option<SeriesJson<'a>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        why: Option<WhyJson<'a>>,
    }
    let mut result = SeedResult::of(run);
    result.cure = fix.map(|fix| Box::new(SeedResult::of(fix)));
    let provenance = (result.exit_code() != exit::OK).then(|| RunProvenance::current(scenario));
    let series = extras.series;
    let why = run.breakdown.as_ref().filter(|_| extras.with_why);
    runner::json::to_json_line(&RunJson {
        result,
        origin: provenance,
        replay,
        costs: extras.costs.map(runner::files::relative_to_cwd),
        series: extras.with_series.then(|| SeriesJson::of(series)),
        why: why.map(|breakdown| WhyJson {
            operations: &breakdown.operations,
            resources: resource_use(breakdown, series),
            lapses: &breakdown.lapses,
            omitted_lapses: breakdown.omitted_lapses,
            cause: extras.cause.map(|it| cause::to_json(it, run)),
        }),
    })
}
