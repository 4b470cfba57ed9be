//! How a plant is sought: seeds of a scenario from 0 on, until the check that is there for it trips. Nothing
//! else may trip but what is named as its consequence, and the same seeds without the plant trip nothing. The
//! check must tell with all its neighbours muted, and with the check muted as well nothing may be left that
//! tells. The limit says how rare a catch may be: one seed in so many. A search that finds none within the
//! limit must find two within twice the limit, and so on, which tells bad luck from a weaker scenario.
//!
//! `sim/regenerate` records in `seeds.txt` a seed that catches each plant. A normal run tests that seed, and
//! searches only if it misses. With `WAVETANK_SEARCH_PLANTS=1`, as in `.ci/run --full`, every plant is searched for.
//!
//! Two things cannot be had of every plant, and it says so. A node that stops over what the defect did to it
//! is reported by the kernel, and nobody can mute that. And where another check sees the same defect at an
//! earlier event, it is muted while the plant is sought, and must see it when it is not.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Mutex;

use serde_json::Value;

use crate::{program, seeds, update};

/// Seeds that are tried at once.
const AT_ONCE: u64 = 4;
/// A search gives up after this many times its limit.
const ROUNDS: u64 = 5;
/// What reports a node that stops.
const KERNEL: &str = "kernel";

/// What follows once logs or states differ, for whoever goes on for long enough.
pub const DIVERGED: &[&str] = &[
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

/// A defect, the check that is there for it, where it is sought, and among how many seeds at most.
#[derive(Clone, Copy)]
pub struct Plant {
    pub word: &'static str,
    pub check: &'static str,
    then: &'static [&'static str],
    first: &'static [&'static str],
    stops_a_node: bool,
    pub scenario: &'static str,
    limit: u64,
}

/// A plant that trips its check and nothing else.
pub const fn plant(
    word: &'static str,
    check: &'static str,
    scenario: &'static str,
    limit: u64,
) -> Plant {
    Plant { word, check, then: &[], first: &[], stops_a_node: false, scenario, limit }
}

/// Which checks seeds of a sweep tripped.
pub fn tripped_by_seed(test: &str, line: &str) -> BTreeMap<u64, BTreeSet<String>> {
    let out = program::scratch(&format!("plants_{test}"));
    let runs = program::json(&format!("sweep {line} --out {}", out.display()));
    failures(runs)
}

/// The checks that each failed run tripped, by seed.
fn failures(runs: impl IntoIterator<Item = Value>) -> BTreeMap<u64, BTreeSet<String>> {
    let failed = runs.into_iter().filter(|o| o["verdict"] == "fail");
    let checks = |o: &Value| {
        let violations = o["violations"].as_array().expect("a list").iter();
        violations.map(|v| v["check"].as_str().expect("a word").to_string()).collect()
    };
    failed.map(|o| (o["seed"].as_u64().expect("a number"), checks(&o))).collect()
}

/// Runs the seeds one by one. A sweep would also replay the kept plans and run each failing seed twice.
fn run_each(line: &str, seeds: impl IntoIterator<Item = u64>) -> BTreeMap<u64, BTreeSet<String>> {
    failures(seeds.into_iter().map(|seed| program::run(&format!("{line} --seed {seed}"))))
}

/// All checks that seeds of a sweep tripped.
pub fn tripped(test: &str, line: &str) -> BTreeSet<String> {
    tripped_by_seed(test, line).into_values().flatten().collect()
}

pub fn only(check: &str) -> BTreeSet<String> {
    BTreeSet::from([check.to_string()])
}

impl Plant {
    /// The same plant, which may trip these as well.
    pub const fn then(self, then: &'static [&'static str]) -> Plant {
        Plant { then, ..self }
    }

    /// The same plant, which these see as well, and sooner.
    pub const fn first_seen_by(self, first: &'static [&'static str]) -> Plant {
        Plant { first, ..self }
    }

    /// The same plant, over which a node may give up.
    pub const fn stops_a_node(self) -> Plant {
        Plant { stops_a_node: true, ..self }
    }

    /// What the seeds trip with these checks muted. A node that may give up is no news.
    fn run(
        &self,
        seeds: impl IntoIterator<Item = u64>,
        muted: &BTreeSet<&str>,
    ) -> BTreeMap<u64, BTreeSet<String>> {
        let mute: String = muted.iter().map(|check| format!(" --mute {check}")).collect();
        let Plant { word, scenario, .. } = self;
        let mut tripped = run_each(&format!("{scenario} --plant {word}{mute}"), seeds);
        if self.stops_a_node {
            tripped.values_mut().for_each(|checks| checks.retain(|c| c != KERNEL));
            tripped.retain(|_, checks| !checks.is_empty());
        }
        tripped
    }

    /// The name under which the catching seed is recorded.
    fn seed_name(&self) -> String {
        let scenario = self.scenario.trim_start_matches("sim/tests/").trim_end_matches(".toml");
        format!("plant/{}/{}/{scenario}", self.word, self.check)
    }

    /// Runs `seeds`. If the plant's check trips, returns the seeds where it does, and all seeds that failed.
    fn catch(&self, seeds: impl IntoIterator<Item = u64>) -> Option<(Vec<u64>, Vec<u64>)> {
        let Plant { word, check, then, first, scenario, .. } = self;
        let caught = self.run(seeds, &first.iter().copied().collect());
        let named = |c: &String| c == check || then.contains(&c.as_str());
        assert!(caught.values().flatten().all(named), "{caught:?} by {word} in {scenario}");
        let catching: Vec<u64> =
            caught.keys().copied().filter(|seed| caught[seed].contains(*check)).collect();
        let seed = *catching.first()?;
        if !first.is_empty() {
            let sooner = self.run([seed], &BTreeSet::new());
            let named = |c: &String| first.contains(&c.as_str()) || named(c);
            assert!(!sooner.is_empty(), "{word}: seed {seed} with nothing muted");
            assert!(sooner.values().flatten().all(named), "{sooner:?} by {word}");
        }
        Some((catching, caught.into_keys().collect()))
    }

    /// Tries seeds until the plant is caught. Returns the seeds that were tried, and those of the last batch
    /// that failed.
    fn is_caught(&self) -> (Range<u64>, Vec<u64>) {
        let Plant { word, check, scenario, limit, .. } = self;
        let must_search = update::enabled() || std::env::var_os("WAVETANK_SEARCH_PLANTS").is_some();
        if let Some(seed) = seeds::lookup(&self.seed_name()).filter(|_| !must_search)
            && let Some((_, failed)) = self.catch([seed])
        {
            return (seed..seed + 1, failed);
        }
        let mut catches = 0;
        for from in (0..ROUNDS * limit).step_by(AT_ONCE as usize) {
            let Some((catching, failed)) = self.catch(from..from + AT_ONCE) else { continue };
            catches += catching.len() as u64;
            if from < catches * limit {
                if update::enabled() {
                    seeds::record(&self.seed_name(), catching[0]);
                }
                return (0..from + AT_ONCE, failed);
            }
        }
        panic!(
            "{check} caught {word} in {catches} of {} seeds of {scenario}, less than one in {limit}; \
             aim the scenario's faults better",
            ROUNDS * limit
        );
    }

    /// The check needs no other to catch the plant in the seeds that failed, and without it and what is
    /// named beside it they pass. Muting checks cannot make the other seeds fail, so they do not run again.
    fn is_told_by_its_check(&self, failed: Vec<u64>) {
        let Plant { word, check, then, first, .. } = self;
        let others = then.iter().chain(*first).chain(DIVERGED).copied().filter(|c| c != check);
        let mut muted: BTreeSet<&str> = others.collect();
        let alone = self.run(failed, &muted);
        let checks: BTreeSet<String> = alone.values().flatten().cloned().collect();
        assert_eq!(checks, only(check), "{word}: {check} alone");
        muted.insert(check);
        let left = self.run(alone.into_keys(), &muted);
        assert!(left.is_empty(), "{left:?} by {word} without {check} and {then:?}");
    }
}

/// Asserts that `seeds` pass without a plant. Each seed runs in the first test that asks for it.
fn assert_sound(scenario: &'static str, seeds: Range<u64>) {
    static CLAIMED: Mutex<BTreeSet<(&str, u64)>> = Mutex::new(BTreeSet::new());
    let unclaimed = seeds.filter(|seed| CLAIMED.lock().unwrap().insert((scenario, *seed)));
    let failed = run_each(scenario, unclaimed);
    assert!(failed.is_empty(), "{scenario} without a plant: {failed:?}");
}

/// Every plant is caught by its check, and escapes without it; the same seeds without it are sound. What
/// the kernel alone reports escapes nobody.
pub fn all_are_caught(plants: &[Plant]) {
    update::require_marker("plants");
    for plant in plants {
        let (tried, failed) = plant.is_caught();
        if plant.check != KERNEL {
            plant.is_told_by_its_check(failed);
        }
        assert_sound(plant.scenario, tried);
    }
}
