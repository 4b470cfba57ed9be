//! Tests the claims (figures from published reports) of all scenarios together:
//! - They are consistent. Each row is claimed once and appears in its report's layout, each fitted
//!   row and its constant refer to each other, and sibling scenarios differ only in what the report
//!   varies.
//! - They depend on the fitted constants. Changing any such constant by 20% changes a predicted
//!   row.
//! - `reproduce` prints them as text and as JSON, and rejects invalid claims. The errors are
//!   compared with `golden/broken_claims.txt`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::{Arc, OnceLock};

use runner::claims::accept::scale_constant;
use runner::claims::audit::{audit, sibling_scenario_pairs};
use runner::claims::figure::is_same_quantity;
use runner::claims::layout::ReportLayout;
use runner::claims::{ClaimRole, ClaimRow, SimulatedQuantity};
use runner::library::Library;
use seed::registry::Registry;
use seed::run::{Hooks, Options, leak, run_seed};
use seed::scenario::Scenario;

use crate::program::{
    assert_golden, project_root, run_json, run_wavetank, scratch_dir, wavetank_command,
};
use crate::tank;

fn registry() -> &'static Registry {
    static REGISTRY: OnceLock<&'static Registry> = OnceLock::new();
    REGISTRY.get_or_init(|| leak(tank::builtin_registry()))
}

fn scenario_library() -> Library {
    Library::discover(registry())
}

fn load_scenario(name: &str, sets: &[(String, String)]) -> Arc<Scenario> {
    Arc::new(scenario_library().load(name, sets).unwrap_or_else(|e| panic!("{name}: {e:?}")))
}

fn all_scenarios() -> Vec<Arc<Scenario>> {
    scenario_library().scenario_names().iter().map(|name| load_scenario(name, &[])).collect()
}

fn format_problems(problems: &[config::doc::Problem]) -> String {
    problems.iter().map(|p| format!("{p}\n")).collect()
}

#[test]
fn claims_are_consistent() {
    let all = all_scenarios();
    let library = scenario_library();
    let problems = audit(&all, &library.published_report_names());
    assert!(problems.is_empty(), "\n{}", format_problems(&problems));
    for name in library.published_report_names() {
        let (file, text) = library.report_layout_text(&name).unwrap();
        let rows = all.iter().flat_map(|s| &s.claims.rows).filter(|row| row.report == name);
        let rows: Vec<&ClaimRow> = rows.collect();
        assert!(!rows.is_empty(), "{name}: no scenario claims a row of this report");
        let layout = ReportLayout::read(&file, &text, &rows);
        assert!(layout.is_ok(), "\n{}", format_problems(&layout.err().unwrap_or_default()));
    }
}

/// A report's input values match the scenario's effective settings, unless the row has a note that
/// explains why not.
#[test]
fn report_inputs_match_effective_settings() {
    for scenario in all_scenarios() {
        for row in &scenario.claims.rows {
            let SimulatedQuantity::Setting(key) = &row.simulated else { continue };
            let value = &scenario
                .effective
                .iter()
                .find(|e| e.key == *key)
                .expect("the setting exists")
                .value;
            let matches_or_explained = is_same_quantity(&row.value, value) || !row.note.is_empty();
            assert!(
                matches_or_explained,
                "{}: `{}` claims {}, but the effective value is {value}",
                row.place, row.row, row.value
            );
        }
    }
}

#[test]
fn siblings_may_differ_only_in_what_the_report_varies() {
    let mut all = all_scenarios();
    let pairs = sibling_scenario_pairs(&all);
    assert!(!pairs.is_empty() && pairs.iter().all(|p| !p.differences.is_empty()));
    let name = pairs[0].other.name.clone();
    let before = pairs[0].differences.len();
    let reports = scenario_library().published_report_names();
    let at = all.iter().position(|s| s.name == name).unwrap();
    // A scenario that inherits through `like` already lists its differences, so clear `like`.
    let sets = [("cluster.hosts", "7"), ("like", "")];
    all[at] = load_scenario(&name, &sets.map(|(key, value)| (key.to_string(), value.to_string())));
    let problems = format_problems(&audit(&all, &reports));
    assert!(problems.contains(&format!("`cluster.hosts` is 3 here but 7 in the sibling `{name}`")));
    let after = sibling_scenario_pairs(&all).into_iter().find(|p| p.other.name == name).unwrap();
    assert_eq!(after.differences.len(), before + 1);
    // Titles may differ.
    all[at] = load_scenario(&name, &[("title".to_string(), "Another".to_string())]);
    assert!(audit(&all, &reports).is_empty());
}

/// Returns the value of each predicted row with seed 0. For a row with several metrics, this is the
/// last divided by the first.
fn simulate_predicted_claims(scenario: &Arc<Scenario>) -> BTreeMap<String, f64> {
    let outcome = run_seed(scenario, registry(), &Options::seed(0), Hooks::default())
        .expect("the scenario runs");
    let metric = |name: &str| outcome.measure(name).map(seed::check::Measure::number);
    let value_of = |row: &ClaimRow| match &row.simulated {
        SimulatedQuantity::Measure(name, _) => metric(name),
        SimulatedQuantity::Order(names, _) => match (names.first()?, names.last()?) {
            ((None, first), (None, last)) => Some(metric(last)? / metric(first)?),
            _ => None,
        },
        SimulatedQuantity::Setting(_) => None,
    };
    let rows = scenario.claims.rows.iter().filter(|row| row.role == ClaimRole::Predicted);
    rows.filter_map(|row| Some((row.row.clone(), value_of(row)?))).collect()
}

/// Constants that affect only fitted rows. A table transaction takes half a millisecond, which
/// matters only for 10 KB writes, and the constant was fitted to their throughput.
const FITTED_ROW_ONLY_CONSTANTS: [&str; 1] = ["cost.table_write.base"];

/// For each constant, the scenario most likely to show its effect. This only shortens the search.
const LIKELY_SCENARIO_BY_CONSTANT: [(&str, &str); 6] = [
    ("cost.interpreter.base", "index_lock_never_holds_log"),
    ("cost.kafkajs_record.per_mb", "workers_own_their_machine"),
    ("cost.snapshot_serialize.per_mb", "snapshots_cost_all_data"),
    ("cost.table_read.per_mb", "compressed_writes_1mb"),
    ("cost.table_write.per_mb", "compressed_writes_1mb"),
    ("memory_baseline", "idle_heap_stays_grown"),
];

/// Returns overrides that shorten a workload for which CI runs only one seed. The full workload
/// takes half a minute, and a tenth of its rows is enough here.
fn shortening_overrides(scenario: &Scenario) -> Vec<(String, String)> {
    let few = |key: &str| key == "workload.0.rows" && scenario.ci.seeds == 1;
    let rows = scenario.effective.iter().filter(|e| few(&e.key));
    rows.map(|e| (e.key.clone(), "100000".to_string())).collect()
}

/// A fitted constant that affects no prediction would only reproduce the figure that it was fitted
/// to. Scenarios with many CI seeds are fast, so they are tried first.
#[test]
#[ignore = "slow tier"]
fn every_fitted_constant_affects_a_prediction() {
    let mut all = all_scenarios();
    all.retain(|s| !s.claims.rows.is_empty());
    let mut constants = BTreeSet::new();
    for scenario in &all {
        let fitted = scenario.profile.constants.iter().filter(|c| !c.fitted_on.is_empty());
        constants.extend(fitted.map(|c| (scenario.head.profile.0.clone(), c.name.clone())));
    }
    assert!(!constants.is_empty());
    all.retain(|s| s.claims.rows.iter().any(|row| row.role == ClaimRole::Predicted));
    all.sort_by_key(|s| Reverse(s.ci.seeds));
    let mut before = BTreeMap::new();
    for known in FITTED_ROW_ONLY_CONSTANTS {
        let exists = constants.iter().any(|(_, constant)| constant == known);
        assert!(exists, "{known} is no longer a fitted constant");
    }
    constants.retain(|(_, constant)| !FITTED_ROW_ONLY_CONSTANTS.contains(&constant.as_str()));
    for (profile, constant) in constants {
        let mut scenarios: Vec<_> = all.iter().filter(|s| s.head.profile.0 == profile).collect();
        scenarios.sort_by_key(|s| !LIKELY_SCENARIO_BY_CONSTANT.contains(&(&constant, &s.name)));
        let moved = scenarios.into_iter().any(|scenario| {
            let known = scenario.profile.constants.iter().find(|c| c.name == constant);
            let Some((value, _)) = known.and_then(|known| scale_constant(&known.value, 120)) else {
                return false;
            };
            let name = &scenario.name;
            let mut sets = shortening_overrides(scenario);
            let before = before
                .entry(name.clone())
                .or_insert_with(|| simulate_predicted_claims(&load_scenario(name, &sets)));
            sets.push((format!("profile.{constant}.value"), value));
            let after = simulate_predicted_claims(&load_scenario(name, &sets));
            before
                .iter()
                .any(|(row, b)| after.get(row).is_some_and(|a| (a / b - 1.0).abs() > 0.005))
        });
        assert!(moved, "{constant} of {profile}: a 20% increase changes no predicted row");
    }
}

const CLAIMS_SCENARIO_PATH: &str = "sim/tests/scenarios/claimed.toml";

#[test]
fn small_claims_report_is_golden() {
    let output = run_wavetank(&["reproduce", CLAIMS_SCENARIO_PATH, "--jobs", "1"]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    assert_golden("claimed.txt", &String::from_utf8_lossy(&output.stdout));
}

#[test]
fn json_output_has_every_row_with_all_keys() {
    let output = run_json(&format!("reproduce {CLAIMS_SCENARIO_PATH} --seeds 0..3")).remove(0);
    let rows = output["rows"].as_array().unwrap();
    let keys = [
        "claim",
        "constants",
        "document",
        "document_value",
        "note",
        "p5",
        "p95",
        "provenance",
        "report",
        "role",
        "row",
        "simulated",
        "unit",
        "verdict",
    ];
    for row in rows {
        assert_eq!(row.as_object().unwrap().keys().collect::<Vec<_>>(), keys);
    }
    let row_named = |name: &str| rows.iter().find(|row| row["row"] == name).unwrap();
    assert_eq!(
        (&row_named("test count")["simulated"], &row_named("test count")["p95"]),
        (&20.0.into(), &20.0.into())
    );
    assert_eq!(row_named("test count")["verdict"], "inside");
    assert_eq!(
        (&row_named("test figure")["verdict"], &row_named("test figure")["unit"]),
        (&"outside".into(), &"ms".into())
    );
    assert_eq!(row_named("test bound")["verdict"], "inside");
    assert_eq!(row_named("test order")["verdict"], "order_holds");
    assert_eq!(row_named("test order")["simulated"].as_array().unwrap().len(), 2);
    assert_eq!(row_named("test wrong order")["verdict"], "order_broken");
    assert_eq!(
        (&row_named("test missing")["simulated"], &row_named("test missing")["verdict"]),
        (&serde_json::Value::Null, &"n/a".into())
    );
    assert_eq!(
        (&row_named("test input")["simulated"], &row_named("test input")["verdict"]),
        (&"3".into(), &"n/a".into())
    );
}

#[test]
#[ignore = "slow tier"]
fn errors_for_broken_claims_are_golden() {
    let cases: [(&str, (&str, &str), &str); 18] = [
        ("role", ("role = \"predicted\"", "role = \"predcited\""), "did you mean `predicted`?"),
        ("value", ("\"60s\"", "\"60 parsecs\""), "unknown unit `parsecs`"),
        ("measure", ("\"acks\"", "\"ackss\""), "did you mean `acks`?"),
        ("missing", ("provenance = \"measured\"", ""), "a claim needs `provenance`"),
        (
            "two",
            ("measure = \"acks\"", "measure = \"acks\"\norder = [\"acks\"]"),
            "needs exactly one of",
        ),
        ("setting", ("cluster.hosts\"", "cluster.host\""), "did you mean `cluster.hosts`?"),
        ("twice", ("\"test bound\"", "\"test count\""), "appears twice"),
        ("seeds", ("claim_seeds = 4", "claim_seeds = 0"), "allowed: 1 to 100000"),
        ("key", ("claim = \"Three", "clam = \"Three"), "unknown key; did you mean `claim`?"),
        ("contradicted", ("note = \"Nobody believes that.\"", ""), "needs a `note`"),
        ("input", ("role = \"input\"", "role = \"charged\""), "has a `setting` if and only if"),
        ("order", ("1ms -> 2ms -> 3ms", "1ms -> 2ms"), "2 figures, but `order` has 3"),
        ("fitted", ("role = \"charged\"", "role = \"fitted\""), "no constant of its profile"),
        ("report", ("_insights\"", "_insight\""), "did you mean `confman_insights`?"),
        ("scenario", ("claimed.write_max", "climed.write_max"), "unknown scenario `climed`"),
        (
            "unit",
            ("value = \"20\"", "value = \"20ms\""),
            "does not match the unit of `acks`, which is count",
        ),
        (
            "sibling",
            ("[cluster]", "sibling_of = \"leader_crash\"\n[cluster]"),
            "add the key to `varies`",
        ),
        ("varies", ("[cluster]", "varies = [\"cluster.host\"]\n[cluster]"), "`cluster.hosts`?"),
    ];
    let dir = scratch_dir("broken-claims");
    let valid = fs::read_to_string(project_root().join(CLAIMS_SCENARIO_PATH)).unwrap();
    let mut log = String::new();
    let mut problems = Vec::new();
    for (name, (old, new), phrase) in cases {
        assert!(valid.contains(old), "{name}: `{old}` is not in the valid scenario");
        let path = dir.join(format!("{name}.toml"));
        let text = valid.replacen(old, new, 1).replace("claimed.", &format!("{name}."));
        fs::write(&path, text).unwrap();
        let output = wavetank_command(
            project_root(),
            &["reproduce", &path.display().to_string(), "--seeds", "0..1"],
        );
        let output = { output }.output().unwrap();
        let text =
            String::from_utf8(output.stderr).unwrap().replace(&dir.display().to_string(), "");
        let is_rejected = output.status.code() == Some(65) && output.stdout.is_empty();
        if !is_rejected || !text.contains(phrase) || text.contains("panicked") {
            problems.push(format!("{name}: {}: {text}", output.status));
        }
        log += &format!("{name}, exit 65\n{text}\n");
    }
    assert!(problems.is_empty(), "\n{}", problems.join("\n"));
    assert_golden("broken_claims.txt", &log);
}

#[test]
#[ignore = "slow tier"]
fn invalid_reproduce_arguments_are_usage_errors() {
    for (line, phrase) in [
        ("reproduce confman_insight", "did you mean `confman_insights`?"),
        ("reproduce swarm", "no scenario claims a row of `swarm`"),
        ("reproduce 002 --seeds 3..3", "3..3 is empty"),
    ] {
        let output = run_wavetank(&line.split(' ').collect::<Vec<_>>());
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.code() == Some(64) && text.contains(phrase), "{line}: {text}");
    }
}
