//! Tests the saved plans in `faults/plans`: the plan of a fixed bug passes, and a plan with an
//! injected bug fails.
//!
//! Update mode refreshes the `[envelope]` of each plan that still fails. If a plan no longer
//! triggers its injected bug, it is replaced with a shrunk seed that fails the same check. Plans of
//! fixed bugs are never changed.

use std::collections::BTreeSet;
use std::fs;

use config::doc::{SettingsReader, TomlDoc};
use serde_json::Value;

use crate::program::{project_root, run_json, run_scenario, scratch_dir};
use crate::update;

/// How many seeds are searched for a replacement.
const MAX_SEARCH_SEEDS: u64 = 2000;
/// With these options the shrunk plan does not depend on the machine's speed.
const REPEATABLE_SHRINK_ARGS: &str = "--runs 200 --jobs 2 --budget 1h";

/// Returns the scenarios that have saved plans.
fn scenarios_with_plans() -> BTreeSet<String> {
    let entries = fs::read_dir(project_root().join("faults/plans"))
        .expect("the directory of saved plans exists")
        .flatten();
    let names = entries.map(|entry| entry.file_name().into_string().expect("a UTF-8 file name"));
    names.filter_map(|name| Some(name.split_once('-')?.0.to_string())).collect()
}

/// Runs a sweep and returns its results for the scenario's saved plans.
fn replay_saved_plans(scenario: &str, options: &str) -> Vec<Value> {
    let out = scratch_dir(&format!("kept-plans-{scenario}"));
    let line = format!("sweep {scenario} --seeds 0..1 --out {} {options}", out.display());
    let summary = run_json(&line).pop().expect("a summary");
    summary["summary"]["kept"].as_array().expect("an array of saved plans").clone()
}

/// Replaces the plan in `file` with a new one for the same injected bugs, settings and check.
fn regenerate_plan(scenario: &str, file: &str, check: &Value) {
    let path = project_root().join(file);
    let old = fs::read_to_string(&path).expect("the saved plan is readable");
    let doc = TomlDoc::parse(file, &old, "").expect("a sweep has already parsed the plan");
    let mut reader = SettingsReader::new(&doc);
    let mut options = String::new();
    for (key, flag) in [("plants", "--plant"), ("mute", "--mute"), ("sets", "--set")] {
        options
            .extend(reader.read_list("expect", key).iter().map(|value| format!(" {flag} {value}")));
    }
    let mut seeds = (0..MAX_SEARCH_SEEDS).map(|seed| format!("{scenario} --seed {seed}{options}"));
    let failing = seeds.find(|seed| run_scenario(seed)["violations"][0]["check"] == *check);
    let failing = failing.unwrap_or_else(|| {
        panic!("{file}: none of {MAX_SEARCH_SEEDS} seeds fails {check} with{options}")
    });
    let shrunk = run_json(&format!("shrink {failing} {REPEATABLE_SHRINK_ARGS} --keep")).remove(0);
    assert_eq!(shrunk["check"], *check, "{shrunk}");
    // The new plan has overwritten the old one if both have the same seed.
    if shrunk["plan"] != file {
        fs::remove_file(path).expect("the work tree is writable");
    }
}

#[test]
fn each_saved_plan_has_its_expected_outcome() {
    let scenarios = scenarios_with_plans();
    assert!(!scenarios.is_empty());
    for scenario in &scenarios {
        if update::is_update_mode() {
            for saved in replay_saved_plans(scenario, "--keep")
                .iter()
                .filter(|saved| saved["status"] == "missed")
            {
                regenerate_plan(scenario, saved["plan"].as_str().expect("a path"), &saved["check"]);
            }
        }
        for saved in replay_saved_plans(scenario, "") {
            let advice = if saved["status"] == "missed" { update::REGENERATE_HINT } else { "" };
            assert!(
                saved["status"] == "caught" || saved["status"] == "passes",
                "{saved}\n{advice}"
            );
        }
    }
}
