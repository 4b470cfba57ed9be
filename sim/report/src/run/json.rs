//! A run as JSON. `sim/docs/output.md` describes every field.

use kernel::origin::RunProvenance;
use kernel::outcome::{OutcomeWithEvidence, exit};
use kernel::replay::ReplayComparison;
use kernel::result::SeedResult;
use kernel::scenario::Scenario;
use serde::Serialize;

/// The run as one line of JSON.
pub fn render_json(
    scenario: &Scenario,
    run: &OutcomeWithEvidence,
    fix: Option<&OutcomeWithEvidence>,
    replay: Option<&ReplayComparison>,
) -> String {
    #[derive(Serialize)]
    struct RunJson<'a> {
        #[serde(flatten)]
        result: SeedResult,
        #[serde(skip_serializing_if = "Option::is_none")]
        origin: Option<RunProvenance>,
        #[serde(skip_serializing_if = "Option::is_none")]
        replay: Option<&'a ReplayComparison>,
    }
    let mut result = SeedResult::of(run);
    result.cure = fix.map(|fix| Box::new(SeedResult::of(fix)));
    let provenance = (result.exit_code() != exit::OK).then(|| RunProvenance::current(scenario));
    kernel::json::to_json_line(&RunJson { result, origin: provenance, replay })
}
