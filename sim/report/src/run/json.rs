//! A run as JSON. `sim/docs/output.md` describes every field.

use kernel::origin::Origin;
use kernel::outcome::{Examined, exit};
use kernel::replay::Replay;
use kernel::result::SeedResult;
use kernel::scenario::Scenario;
use serde::Serialize;

/// The run as one line of JSON.
pub fn line(
    scenario: &Scenario,
    run: &Examined,
    fix: Option<&Examined>,
    replay: Option<&Replay>,
) -> String {
    #[derive(Serialize)]
    struct RunJson<'a> {
        #[serde(flatten)]
        result: SeedResult,
        #[serde(skip_serializing_if = "Option::is_none")]
        origin: Option<Origin>,
        #[serde(skip_serializing_if = "Option::is_none")]
        replay: Option<&'a Replay>,
    }
    let mut result = SeedResult::of(run);
    result.cure = fix.map(|fix| Box::new(SeedResult::of(fix)));
    let origin = (result.exit_code() != exit::OK).then(|| Origin::current(scenario));
    kernel::json::line(&RunJson { result, origin, replay })
}
