//! Finds out whether a server handles deletes and large values, in short runs without faults. A server
//! that was never meant to would otherwise fail every seed.

use host::unit::{Size, show_size};
use seed::outcome::{Outcome, Verdict};
use seed::plan::Plan;
use seed::run::Options;

use crate::error::Error;
use crate::internal::run_seed;
use crate::session::Session;

/// The sizes that are tried, largest first.
const VALUE_SIZES: [u64; 5] = [128 << 10, 16 << 10, 4 << 10, 1 << 10, 100];
/// The most deletes that a seed has among its writes.
const DELETES: &str = "40%";

/// The probe's load. It asks only whether the server understands the requests, and leaves bugs in
/// overwriting to the test. A large value is sent many times, because how the network splits it varies.
const PROBE_SETTINGS: [(&str, &str); 8] = [
    ("workload.0.swarm", "off"),
    ("workload.0.count", "32"),
    ("workload.0.keys", "0"),
    ("workload.0.reads", "0%"),
    ("workload.0.delay", "2s"),
    ("duration", "12s"),
    ("check.final_fault", "none"),
    ("check.service_recovers", "off"),
];

/// What a server handles besides small puts and gets.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ServerAbilities {
    deletes: bool,
    value_size: u64,
}

impl ServerAbilities {
    /// The keys of `wire_put`.
    pub fn settings(self) -> [(&'static str, String); 2] {
        let deletes = if self.deletes { DELETES } else { "0%" };
        [("deletes", deletes.into()), ("value_size", show_size(Size(self.value_size)))]
    }
}

fn count(outcome: &Outcome, metric: &str) -> u64 {
    outcome.measure(metric).map_or(0, |metric| metric.value)
}

fn unsuccessful_count(outcome: &Outcome) -> u64 {
    ["failures", "unknowns", "unfinished"].iter().map(|metric| count(outcome, metric)).sum()
}

/// Says what went wrong, unless the run passed with at most `tolerated` unsuccessful requests.
fn describe_problem(outcome: &Outcome, tolerated: u64) -> Option<String> {
    if let Some(violation) = outcome.violations.first() {
        let text = violation.text.lines().next().unwrap_or_default();
        return Some(crate::text::truncate_with_ellipsis(text, 200));
    }
    let has_failures = outcome.verdict != Verdict::Pass || unsuccessful_count(outcome) > tolerated;
    has_failures.then(|| "the server refused them or did not answer".to_string())
}

/// Probes the server of a storm's scenario. Also returns a sentence for each thing that it does not
/// handle.
pub(super) fn probe_server(
    session: &Session,
    scenario: &str,
    user_settings: &[(String, String)],
) -> Result<(ServerAbilities, Vec<String>), Error> {
    let run = |abilities: ServerAbilities| {
        let fixed = PROBE_SETTINGS.map(|(key, value)| (key.to_string(), value.to_string()));
        let tried = abilities.settings().map(|(key, value)| (format!("workload.0.{key}"), value));
        let scenario =
            session.load_scenario(scenario, &[user_settings, &fixed, &tried].concat())?;
        let options = Options { plan: Some(Plan::default()), ..Options::seed(0) };
        run_seed(session, &scenario, &options, "")
    };
    let all = ServerAbilities { deletes: true, value_size: VALUE_SIZES[0] };
    if describe_problem(&run(all)?, 0).is_none() {
        return Ok((all, Vec::new()));
    }
    let mut abilities = ServerAbilities::default();
    let plain = run(abilities)?;
    if plain.verdict != Verdict::Pass {
        let text = "deletes and larger values, because a probe with small values did not pass";
        return Ok((abilities, vec![text.into()]));
    }
    // A replica may refuse every write.
    let tolerated = unsuccessful_count(&plain);
    let mut omissions = Vec::new();
    let problem =
        describe_problem(&run(ServerAbilities { deletes: true, ..abilities })?, tolerated);
    abilities.deletes = problem.is_none();
    omissions.extend(
        problem.map(|problem| format!("deletes, which failed without any fault: {problem}")),
    );
    let mut smallest_failure = None;
    for value_size in VALUE_SIZES {
        let tried = ServerAbilities { deletes: false, value_size };
        let Some(problem) = describe_problem(&run(tried)?, tolerated) else {
            abilities.value_size = value_size;
            break;
        };
        let size = show_size(Size(value_size));
        smallest_failure =
            Some(format!("values of {size} and more, which failed without any fault: {problem}"));
    }
    omissions.extend(smallest_failure);
    Ok((abilities, omissions))
}
