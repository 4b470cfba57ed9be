//! Tests an injected bug by running seeds of a scenario, starting at 0, until the check that should
//! catch it fails. No other check may fail, except those listed as its consequences, and the same
//! seeds must pass without the bug. One seed must also isolate the check: the check fails with the
//! related checks muted, and the seed passes once it is muted too. Not every seed can do that,
//! because a muted run continues and may hit other consequences of the bug, and ends sooner if an
//! `eventually` check is muted.
//!
//! At least one seed in `max_seeds_per_catch` must catch the bug. A search that finds none in
//! `max_seeds_per_catch` seeds must find two in twice as many, and so on, which distinguishes bad
//! luck from a weaker scenario.
//!
//! `sim/regenerate` records in `seeds.txt` a seed that isolates each check. A normal run tests that
//! seed, and searches only if it misses the bug. With `WAVETANK_SEARCH_PLANTS=1`, as in
//! CI's step `plants`, it always searches.
//!
//! A test case can declare two exceptions. If the bug can stop a node, the kernel reports that, and
//! the report cannot be muted. If another check detects the bug at an earlier event, that check is
//! muted during the search, and must fail when it is not muted.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Mutex;

use serde_json::Value;

use crate::{program, seeds, update};

/// The number of seeds in each step of a search.
const SEEDS_PER_SEARCH_STEP: u64 = 4;
/// A search gives up after `max_seeds_per_catch` times this many seeds.
const SEARCH_BUDGET_FACTOR: u64 = 5;
/// The check name under which a stopped node is reported.
const NODE_FAILURE_CHECK: &str = "kernel";

/// The checks that may eventually fail once logs or states have diverged.
pub const DIVERGENCE_CHECKS: &[&str] = &[
    "acked_durable",
    "commit_monotonic",
    "converged",
    "exactly_once",
    "leader_completeness",
    "lease_exclusive",
    "linearizable",
    "log_matching",
    "read_fresh",
    "state_machine_safety",
];

/// The checks that fail at a broken rule, before it does harm. Each runs only in its own test cases,
/// because it would end the run before the check of a symptom is tested.
const RULE_CHECKS: &[&str] = &[
    "electable_replicas_complete",
    "fsync_before_use",
    "groups_match_log",
    "lease_backed",
    "log_durable_as_reported",
    "log_state_matches",
    "metadata_rules",
    "quorum_backed",
    "stale_requests_fenced",
    "table_matches_log",
];

/// A test case: an injected bug, the check that must catch it, the scenario to run, and the
/// required rate (one seed in `max_seeds_per_catch`).
#[derive(Clone, Copy)]
pub struct BugCase {
    pub bug_name: &'static str,
    pub catching_check: &'static str,
    consequent_checks: &'static [&'static str],
    earlier_checks: &'static [&'static str],
    allows_node_failure: bool,
    pub scenario: &'static str,
    max_seeds_per_catch: u64,
}

/// Creates a test case for an injected bug that fails `check` and no other check.
pub const fn bug_case(
    bug_name: &'static str,
    check: &'static str,
    scenario: &'static str,
    max_seeds_per_catch: u64,
) -> BugCase {
    BugCase {
        bug_name,
        catching_check: check,
        consequent_checks: &[],
        earlier_checks: &[],
        allows_node_failure: false,
        scenario,
        max_seeds_per_catch,
    }
}

/// Runs a sweep and returns the failed checks of each failing seed.
pub fn failed_checks_by_seed(test: &str, line: &str) -> BTreeMap<u64, BTreeSet<String>> {
    let out = program::scratch_dir(&format!("plants_{test}"));
    let runs = program::run_json(&format!("sweep {line} --out {}", out.display()));
    parse_failed_checks(runs)
}

/// Returns the failed checks of each failing run, by seed.
fn parse_failed_checks(runs: impl IntoIterator<Item = Value>) -> BTreeMap<u64, BTreeSet<String>> {
    let failed = runs.into_iter().filter(|o| o["verdict"] == "fail");
    let checks = |o: &Value| {
        let violations = o["violations"].as_array().expect("a list").iter();
        violations.map(|v| v["check"].as_str().expect("a check name").to_string()).collect()
    };
    failed.map(|o| (o["seed"].as_u64().expect("a number"), checks(&o))).collect()
}

/// Runs the seeds one by one. A sweep would also replay the saved plans and run each failing seed
/// twice. With `--log`, `run` does not replay the power losses to explain a failure.
fn run_seeds_one_by_one(
    line: &str,
    seeds: impl IntoIterator<Item = u64>,
) -> BTreeMap<u64, BTreeSet<String>> {
    parse_failed_checks(
        seeds
            .into_iter()
            .map(|seed| program::run_scenario(&format!("{line} --seed {seed} --log off"))),
    )
}

/// Runs a sweep and returns all checks that failed in any seed.
pub fn failed_checks_in_sweep(test: &str, line: &str) -> BTreeSet<String> {
    failed_checks_by_seed(test, line).into_values().flatten().collect()
}

pub fn singleton_check_set(check: &str) -> BTreeSet<String> {
    BTreeSet::from([check.to_string()])
}

impl BugCase {
    /// Allows the bug to fail the checks in `consequences` as well.
    pub const fn allow_failed_checks(self, consequences: &'static [&'static str]) -> BugCase {
        BugCase { consequent_checks: consequences, ..self }
    }

    /// Declares checks that detect the bug earlier than its own check does.
    pub const fn detected_earlier_by(self, earlier_checks: &'static [&'static str]) -> BugCase {
        BugCase { earlier_checks, ..self }
    }

    /// Allows the bug to stop a node.
    pub const fn allow_node_failure(self) -> BugCase {
        BugCase { allows_node_failure: true, ..self }
    }

    /// Runs `seeds` with the `muted` checks, and returns the failed checks by seed. Ignores a
    /// stopped node if the case allows it.
    fn run_seeds(
        &self,
        seeds: impl IntoIterator<Item = u64>,
        muted: &BTreeSet<&str>,
    ) -> BTreeMap<u64, BTreeSet<String>> {
        let rules = RULE_CHECKS.iter().filter(|check| **check != self.catching_check);
        let mute: String =
            muted.iter().chain(rules).map(|check| format!(" --mute {check}")).collect();
        let BugCase { bug_name: name, scenario, .. } = self;
        let mut failed = run_seeds_one_by_one(&format!("{scenario} --plant {name}{mute}"), seeds);
        if self.allows_node_failure {
            failed.values_mut().for_each(|checks| checks.retain(|c| c != NODE_FAILURE_CHECK));
            failed.retain(|_, checks| !checks.is_empty());
        }
        failed
    }

    /// The name under which the catching seed is recorded.
    fn recorded_seed_name(&self) -> String {
        let scenario =
            self.scenario.trim_start_matches("sim/tests/scenarios/").trim_end_matches(".toml");
        format!("plant/{}/{}/{scenario}", self.bug_name, self.catching_check)
    }

    /// Runs `seeds`, and returns those in which the bug's check fails.
    fn catching_seeds(&self, seeds: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let BugCase {
            bug_name: name,
            catching_check,
            consequent_checks,
            earlier_checks,
            scenario,
            ..
        } = self;
        let caught = self.run_seeds(seeds, &earlier_checks.iter().copied().collect());
        let is_allowed =
            |c: &String| c == catching_check || consequent_checks.contains(&c.as_str());
        assert!(
            caught.values().flatten().all(is_allowed),
            "{caught:?} includes checks that {name} should not fail in {scenario}"
        );
        let catching: Vec<u64> =
            caught.keys().copied().filter(|seed| caught[seed].contains(*catching_check)).collect();
        if let Some(&seed) = catching.first().filter(|_| !earlier_checks.is_empty()) {
            let unmuted = self.run_seeds([seed], &BTreeSet::new());
            let is_allowed = |c: &String| earlier_checks.contains(&c.as_str()) || is_allowed(c);
            assert!(!unmuted.is_empty(), "{name}: seed {seed} should fail with no check muted");
            assert!(
                unmuted.values().flatten().all(is_allowed),
                "{unmuted:?} includes checks that {name} should not fail"
            );
        }
        catching
    }

    /// Returns whether only the bug's check fails in `seed` with the related checks muted, and none
    /// once it is muted too.
    fn isolates_its_check(&self, seed: u64) -> bool {
        let BugCase { catching_check, consequent_checks, earlier_checks, .. } = self;
        // The report of a stopped node cannot be muted. A run that continues after a broken rule
        // may fail in any way.
        if *catching_check == NODE_FAILURE_CHECK || RULE_CHECKS.contains(catching_check) {
            return true;
        }
        let related = consequent_checks
            .iter()
            .chain(*earlier_checks)
            .chain(DIVERGENCE_CHECKS)
            .copied()
            .filter(|c| c != catching_check);
        let mut muted: BTreeSet<&str> = related.collect();
        if self.run_seeds([seed], &muted).get(&seed) != Some(&singleton_check_set(catching_check)) {
            return false;
        }
        muted.insert(catching_check);
        self.run_seeds([seed], &muted).is_empty()
    }

    /// Asserts that the bug is caught, at the recorded seed or by a search. Returns the seeds that
    /// were tried.
    fn assert_caught(&self) -> Range<u64> {
        let must_search =
            update::is_update_mode() || std::env::var_os("WAVETANK_SEARCH_PLANTS").is_some();
        if let Some(seed) =
            seeds::find_recorded_seed(&self.recorded_seed_name()).filter(|_| !must_search)
            && self.catching_seeds([seed]) == [seed]
            && self.isolates_its_check(seed)
        {
            return seed..seed + 1;
        }
        self.search_seeds()
    }

    /// Tries seeds starting at 0, until the bug is caught often enough and one seed isolates the
    /// check.
    fn search_seeds(&self) -> Range<u64> {
        let BugCase {
            bug_name: name,
            catching_check: check,
            scenario,
            max_seeds_per_catch: limit,
            ..
        } = self;
        let budget = SEARCH_BUDGET_FACTOR * limit;
        let mut catches = 0;
        let mut isolating = None;
        for from in (0..budget).step_by(SEEDS_PER_SEARCH_STEP as usize) {
            let catching = self.catching_seeds(from..from + SEEDS_PER_SEARCH_STEP);
            catches += catching.len() as u64;
            isolating =
                isolating.or_else(|| catching.into_iter().find(|s| self.isolates_its_check(*s)));
            if let Some(seed) = isolating.filter(|_| from < catches * limit) {
                if update::is_update_mode() {
                    seeds::save_named_seed(&self.recorded_seed_name(), seed);
                }
                return 0..from + SEEDS_PER_SEARCH_STEP;
            }
        }
        let caught = format!("{check} caught {name} in {catches} of {budget} seeds of {scenario}");
        assert!(catches == 0 || isolating.is_some(), "{caught}, but none isolates the check");
        panic!("{caught}, less than one in {limit}; aim the scenario's faults better");
    }
}

/// Asserts that `seeds` pass without an injected bug. Each seed runs only in the first test that
/// requests it.
fn assert_pass_without_bug(scenario: &'static str, seeds: Range<u64>) {
    static STARTED_BUG_FREE_SEEDS: Mutex<BTreeSet<(&str, u64)>> = Mutex::new(BTreeSet::new());
    let unclaimed =
        seeds.filter(|seed| STARTED_BUG_FREE_SEEDS.lock().unwrap().insert((scenario, *seed)));
    let failed = run_seeds_one_by_one(scenario, unclaimed);
    assert!(failed.is_empty(), "{scenario} fails without an injected bug: {failed:?}");
}

/// Asserts that each bug is caught by its check and goes undetected without it, and that the same
/// seeds pass without the bug. Bugs that only the kernel reports are always detected, because the
/// kernel cannot be muted.
pub fn assert_all_caught(cases: &[BugCase]) {
    update::assert_test_name_contains("plants");
    for case in cases {
        let tried = case.assert_caught();
        assert_pass_without_bug(case.scenario, tried);
    }
}
