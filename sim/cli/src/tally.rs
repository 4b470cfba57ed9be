//! What many seeds came to. A tally is fed with the JSON lines of runs, be they fresh or kept from an
//! earlier sweep, so that a resumed sweep sums up to the same text as one that was never interrupted.
//!
//! A seed that is `unknown` or `vacuous` is neither a pass nor a failure; too large a share of either fails
//! the sweep (exit 6). The rate that a clean sweep excludes counts only passes. A seed with a mistake in the
//! test is a failure, and so is one that could not be run at all, which is `unknown` and has no digest.
//!
//! A scenario with `[shows]` is shown by a sweep when its share of seeds shows it; a single seed that does
//! not is no failure then. A `sometimes` that no seed reached fails only a sweep of the size that the
//! scenario asks CI for, and so do faults none of which had an effect in any seed.

mod json;

use std::collections::{BTreeMap, BTreeSet};

use kernel::outcome::{Class, Verdict, exit};
use kernel::scenario::Scenario;
use serde_json::Value;

use crate::args::Tolerance;
use crate::coverage::Coverage;
use crate::findings::kind::{Kind, place};
use crate::session::worst;
use crate::terminal::clipped;

/// Failing seeds that are remembered by name.
const NAMED_MAX: usize = 50;

/// Of each kind of failure so many seeds are remembered, with so much of what was found.
const EXAMPLES_MAX: usize = 20;
const EXAMPLE_CHARS_MAX: usize = 400;

/// Seeds that did not show what they should, or were not decided, and are remembered by name.
const UNSHOWN_MAX: usize = 5;

/// A seed that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failed {
    /// The seed.
    pub seed: u64,
    /// Verdict, or class of failure.
    pub what: String,
    /// The first violated check.
    pub check: String,
    /// What else is to be told of a seed that cannot just be run again to see.
    pub text: Option<String>,
    /// The branch of the seed that failed; `None` if the seed itself did.
    pub branch: Option<String>,
}

impl Failed {
    /// Whether running the seed again shows a violation, as opposed to a mistake or a dead worker.
    pub fn has_story(&self) -> bool {
        self.text.is_none() && Class::ALL.iter().any(|class| class.word() == self.what)
    }
}

/// Seeds that failed in one class and by one check.
#[derive(Clone, Debug, Default)]
pub struct Alike {
    /// How many.
    pub seeds: u64,
    /// The first of them.
    pub examples: Vec<Example>,
}

/// One of them, when it failed, and what was found.
#[derive(Clone, Debug)]
pub struct Example {
    pub failed: Failed,
    pub at_ns: u64,
    pub text: String,
}

/// Seeds whose failures are of one kind.
#[derive(Clone, Debug)]
pub struct Kindred {
    /// All of them.
    pub seeds: Vec<u64>,
    pub first: Example,
    code: i32,
}

/// What became of a `sometimes`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reached {
    /// How often, over all seeds.
    pub count: u64,
    /// In how many seeds.
    pub seeds: u64,
}

/// What became of a kind of fault: lines drawn, lines that acted, effects.
pub type Acts = [u64; 3];

/// What seeds measured.
#[derive(Clone, Debug, PartialEq)]
pub struct Spread<'a> {
    /// The median.
    pub p50: f64,
    /// The greatest value.
    pub max: f64,
    /// The unit, as JSON names it.
    pub unit: &'a str,
    /// In how many seeds it was measured.
    pub seeds: usize,
    /// In how many of them a count was 1 or more; `None` for other units.
    pub seeds_nonzero: Option<usize>,
}

/// Seeds that neither passed nor failed.
#[derive(Clone, Debug, Default)]
pub struct Inconclusive {
    /// How many.
    pub seeds: u64,
    /// The first of them.
    pub first: Vec<u64>,
    /// Why the very first one has no verdict.
    pub reason: Option<String>,
}

impl Inconclusive {
    fn add(&mut self, run: &Value) {
        if self.seeds == 0 {
            self.reason = run["undecided"][0].as_str().map(str::to_string);
        }
        self.seeds += 1;
        if self.first.len() < UNSHOWN_MAX {
            self.first.push(run["seed"].as_u64().unwrap_or_default());
        }
    }
}

/// Sums over seeds.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// Seeds that were finished.
    pub seeds: u64,
    /// Seeds that failed.
    pub failed: u64,
    /// Seeds that showed what the scenario exists to show.
    pub shown: u64,
    /// The first of the seeds that did not.
    pub unshown: Vec<u64>,
    /// Seeds in which nothing was tested.
    pub vacuous: u64,
    /// The first of the seeds that failed.
    pub failures: Vec<Failed>,
    /// All of them, by class and check.
    pub alike: BTreeMap<(String, String), Alike>,
    /// All of them, by kind.
    pub kinds: BTreeMap<Kind, Kindred>,
    /// The kinds that were seen before.
    pub known: BTreeSet<Kind>,
    /// Whether those fail nothing.
    pub new_only: bool,
    /// The seeds were picked: what they never reached, and how often they fail, says nothing of the scenario.
    pub partial: bool,
    /// In which states faults met nodes, where runs tell that.
    pub coverage: Coverage,
    /// Seeds that a check could not decide.
    pub unknown: Inconclusive,
    /// Seeds in which too little happened, without a mistake in the test.
    pub starved: Inconclusive,
    /// The first mistake in the test that a seed found.
    pub mistake: Option<String>,
    /// What the seeds that passed have checked: a phrase and its sum.
    pub checked: Vec<(String, u64)>,
    /// Whether the scenario is the cure of another, and so may avoid that one's faults altogether.
    pub is_cure: bool,
    /// Seeds that were run twice.
    pub again: u64,
    /// Seeds whose two runs differ.
    pub flaky: u64,
    /// Branches that were run, and the seeds that they left.
    pub branches: (u64, u64),
    /// Time ran out before all seeds had begun.
    pub cut_short: bool,
    /// `sometimes` checks by word.
    pub sometimes: BTreeMap<String, Reached>,
    /// Faults by word.
    pub faults: BTreeMap<String, Acts>,
    /// Lines of plans that did nothing, by kind of fault and reason.
    pub idle: BTreeMap<String, BTreeMap<String, u64>>,
    /// How many seeds may be `unknown` or starved.
    pub tolerance: Tolerance,
    /// Machines that share the sweep; 0 for one that shares it with nobody.
    shards: u64,
    measures: BTreeMap<String, (String, Vec<f64>)>,
}

impl Tally {
    /// Nothing yet: of one of so many shards, under this tolerance.
    pub fn of(shards: u64, tolerance: Tolerance) -> Tally {
        Tally { tolerance, shards, ..Tally::default() }
    }

    /// Adds a run's JSON object.
    pub fn add(&mut self, run: &Value) {
        let word = |name: &str| run[name].as_str().unwrap_or_default();
        let verdict = word("verdict");
        let class = word("class");
        self.seeds += 1;
        self.shown += u64::from(verdict == Verdict::Shown.word());
        if verdict != Verdict::Shown.word() && self.unshown.len() < UNSHOWN_MAX {
            self.unshown.push(run["seed"].as_u64().unwrap_or_default());
        }
        self.vacuous += u64::from(verdict == Verdict::Vacuous.word());
        self.again += u64::from(run["again"].is_string());
        self.flaky += u64::from(verdict == Verdict::Flaky.word());
        let branches = run["branches"].as_array().map_or(0, Vec::len) as u64;
        self.branches.0 += branches;
        self.branches.1 += u64::from(branches > 0);
        self.add_verdict(run, verdict, class);
        self.coverage.add(run);
        for idle in run["idle"].as_array().into_iter().flatten() {
            let reasons = self.idle.entry(text(&idle["kind"])).or_default();
            *reasons.entry(text(&idle["why"])).or_default() += 1;
        }
        let mut reached: BTreeMap<String, u64> = BTreeMap::new();
        for part in [run, &run["branched"]] {
            for seen in part["sometimes"].as_array().into_iter().flatten() {
                let count = seen["count"].as_u64().unwrap_or_default();
                *reached.entry(text(&seen["name"])).or_default() += count;
            }
            for fault in part["faults"].as_array().into_iter().flatten() {
                let acts = self.faults.entry(text(&fault["kind"])).or_default();
                for (sum, name) in acts.iter_mut().zip(["drawn", "fired", "effects"]) {
                    *sum += fault[name].as_u64().unwrap_or_default();
                }
            }
        }
        for (name, count) in reached {
            let sum = self.sometimes.entry(name).or_default();
            sum.count += count;
            sum.seeds += u64::from(count > 0);
        }
        for (name, value) in run["measures"].as_object().into_iter().flatten() {
            let unit = text(&run["units"][name]);
            let known = self.measures.entry(name.clone()).or_insert((unit, Vec::new()));
            known.1.extend(value.as_f64());
        }
    }

    fn add_verdict(&mut self, run: &Value, verdict: &str, class: &str) {
        let code = code(verdict, class);
        let mistake = run["mistake"]["text"].as_str().filter(|_| code == exit::VACUOUS);
        let is_inconclusive = mistake.is_none() && run["digest"] != "";
        if is_inconclusive && verdict == Verdict::Unknown.word() {
            self.unknown.add(run);
        } else if is_inconclusive && verdict == Verdict::Vacuous.word() {
            self.starved.add(run);
        } else if code != exit::OK && verdict != Verdict::NotShown.word() {
            self.failed += 1;
            self.mistake = self.mistake.take().or(mistake.map(str::to_string));
            self.remember(run, failed(run, verdict, class), code);
        } else {
            for checked in run["checked"].as_array().into_iter().flatten() {
                let what = text(&checked["what"]);
                let count = checked["count"].as_u64().unwrap_or_default();
                match self.checked.iter_mut().find(|(known, _)| *known == what) {
                    Some((_, sum)) => *sum += count,
                    None => self.checked.push((what, count)),
                }
            }
        }
    }

    /// Seeds that tested something and did not fail.
    pub fn passed(&self) -> u64 {
        self.seeds - self.failed - self.unknown.seeds - self.starved.seeds
    }

    fn remember(&mut self, run: &Value, failed: Failed, code: i32) {
        let first = &run["violations"][0];
        let at_ns = first["at_ns"].as_u64().or(run["virtual_ns"].as_u64()).unwrap_or_default();
        let said = clipped(&reason(run), EXAMPLE_CHARS_MAX);
        let class = failed.what.clone();
        let check = failed.check.clone();
        let alike = self.alike.entry((class.clone(), check.clone())).or_default();
        let kind = Kind { scenario: text(&run["scenario"]), class, check, place: place(&said) };
        if self.failures.len() < NAMED_MAX && !(self.new_only && self.known.contains(&kind)) {
            self.failures.push(failed.clone());
        }
        let seed = failed.seed;
        let example = Example { failed, at_ns, text: said };
        alike.seeds += 1;
        if alike.examples.len() < EXAMPLES_MAX {
            alike.examples.push(example.clone());
        }
        let kindred = Kindred { seeds: Vec::new(), first: example, code };
        self.kinds.entry(kind).or_insert(kindred).seeds.push(seed);
    }

    /// The exit codes of the seeds that failed, but for those that are excused.
    fn codes(&self) -> impl Iterator<Item = i32> {
        let counts = |kind: &Kind| !(self.new_only && self.known.contains(kind));
        self.kinds.iter().filter(move |(kind, _)| counts(kind)).map(|(_, kindred)| kindred.code)
    }

    /// Whether the seeds show what the scenario exists to show; `None` if it shows nothing.
    pub fn share_reached(&self, scenario: &Scenario) -> Option<bool> {
        let shows = scenario.shows.as_ref()?;
        let shown = u128::from(self.shown);
        let share = u128::from(shows.share.0);
        Some(shown * 1_000_000 >= share * u128::from(self.seeds - self.starved.seeds))
    }

    /// `sometimes` checks that no seed reached, if the sweep was large enough to say so.
    pub fn unreached(&self, scenario: &Scenario) -> Vec<&str> {
        if self.partial || self.seeds < scenario.ci.seeds {
            return Vec::new();
        }
        self.sometimes.iter().filter(|(_, r)| r.count == 0).map(|(name, _)| name.as_str()).collect()
    }

    /// Whether the faults that were drawn have shown nothing, for none had an effect in any seed, if the
    /// sweep was large enough to say so.
    pub fn harmless(&self, scenario: &Scenario) -> bool {
        let sum = |i: usize| self.faults.values().map(|acts| acts[i]).sum::<u64>();
        let is_large = !self.partial && self.seeds >= scenario.ci.seeds;
        is_large && !self.is_cure && sum(0) > 0 && sum(2) == 0
    }

    /// Whether time ran out before as many seeds had finished as the scenario asks CI for; of a shard its
    /// part of them.
    pub fn too_few(&self, scenario: &Scenario) -> bool {
        self.cut_short && self.seeds < scenario.ci.seeds.div_ceil(self.shards.max(1))
    }

    /// The sweep's exit code.
    pub fn exit_code(&self, scenario: &Scenario) -> i32 {
        worst(self.codes().chain([self.whole_code(scenario)]))
    }

    /// What it would be if no seed had failed.
    pub fn whole_code(&self, scenario: &Scenario) -> i32 {
        let mut codes = Vec::new();
        codes.extend(
            (self.undecided_too_often() || self.starved_too_often()).then_some(exit::VACUOUS),
        );
        // Not even `--new-only` excuses a test that does not work.
        codes.extend(self.mistake.is_some().then_some(exit::VACUOUS));
        if self.too_few(scenario) {
            codes.push(exit::LIMIT);
        }
        if self.seeds == 0 {
            codes.extend((!self.cut_short).then_some(exit::VACUOUS));
        } else if self.share_reached(scenario) == Some(false)
            || !self.unreached(scenario).is_empty()
            || self.harmless(scenario)
        {
            codes.push(exit::NOT_SHOWN);
        }
        worst(codes)
    }

    /// The failure rate that a clean sweep excludes with 95 % confidence.
    pub fn upper_bound(&self) -> Option<f64> {
        let decided = self.passed();
        let clean = self.failed == 0 && decided > 0 && !self.partial;
        clean.then(|| 1.0 - 0.05f64.powf(1.0 / decided as f64))
    }

    /// Whether more seeds are undecided than is tolerated.
    pub fn undecided_too_often(&self) -> bool {
        let most = u128::from(self.tolerance.unknown_max.0);
        u128::from(self.unknown.seeds) * 1_000_000 > most * u128::from(self.seeds)
    }

    /// Whether more seeds were starved than is tolerated. The share is rounded up, so that one seed does not
    /// fail a small sweep; but some seed has to test something.
    pub fn starved_too_often(&self) -> bool {
        let starved = self.starved.seeds;
        let most = u128::from(self.tolerance.vacuous_max.0) * u128::from(self.seeds);
        u128::from(starved) > most.div_ceil(1_000_000)
            || (starved > 0 && self.passed() + self.failed == 0)
    }

    /// A measure over all seeds.
    pub fn measure(&self, name: &str) -> Option<Spread<'_>> {
        let (unit, values) = self.measures.get(name)?;
        let mut sorted = values.clone();
        sorted.sort_by(f64::total_cmp);
        let p50 = *sorted.get(sorted.len().saturating_sub(1) / 2)?;
        let nonzero = values.iter().filter(|v| **v >= 1.0).count();
        let seeds_nonzero = (unit == "count").then_some(nonzero);
        Some(Spread { p50, max: *sorted.last()?, unit, seeds: values.len(), seeds_nonzero })
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_string()
}

/// The sentence that says why a seed failed.
fn reason(run: &Value) -> String {
    let mistake = run["mistake"]["text"].as_str().and_then(|text| text.lines().next());
    let violation = run["violations"][0]["text"].as_str();
    let first =
        if run["verdict"] == Verdict::Fail.word() { violation } else { mistake.or(violation) };
    first.unwrap_or_default().to_string()
}

/// A seed that failed, as it is remembered.
fn failed(run: &Value, verdict: &str, class: &str) -> Failed {
    let flaky = verdict == Verdict::Flaky.word();
    let what = if flaky || class.is_empty() { verdict } else { class }.to_string();
    let first = &run["violations"][0];
    let check = first["check"].as_str().unwrap_or("-").to_string();
    let alone = run["digest"] == "" || class == Class::Died.word();
    let text = (flaky || alone).then(|| text(&first["text"]));
    let branch = run["branch"].as_str().map(str::to_string);
    Failed { seed: run["seed"].as_u64().unwrap_or_default(), what, check, text, branch }
}

/// The exit code that a verdict and a class stand for.
pub fn code(verdict: &str, class: &str) -> i32 {
    let class = Class::ALL.iter().find(|known| known.word() == class);
    let verdict = Verdict::ALL.iter().find(|known| known.word() == verdict);
    verdict.unwrap_or(&Verdict::Unknown).exit_code(class.copied())
}

/// A number of a unit, for people.
pub fn quantity(value: f64, unit: &str) -> String {
    match unit {
        "ms" => format!("{value:.3} ms"),
        "bytes" => format!("{:.1} MB", value / 1e6),
        "1/s" => format!("{value:.1} /s"),
        _ => format!("{value}"),
    }
}

#[cfg(test)]
mod tests;
