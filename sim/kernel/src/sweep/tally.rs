//! What many seeds came to. A tally is fed with results, fresh or stored by an
//! earlier sweep, so that a resumed sweep sums up to the same text as one that was never interrupted.
//!
//! A seed that is `unknown` or `vacuous` is neither a pass nor a failure; too large a share of either fails
//! the sweep (exit 6). The rate that a clean sweep excludes counts only passes. A seed with a mistake in the
//! test is a failure, and so is one that could not be run at all, which is `unknown` and has no digest.
//!
//! A scenario with `[shows]` is shown by a sweep when its share of seeds shows it; a single seed that does
//! not is no failure then. A `sometimes` that no seed reached fails only a sweep of the size that the
//! scenario asks CI for, and so do faults none of which had an effect in any seed.

use std::collections::{BTreeMap, BTreeSet};

use host::statistics::quantile;
use host::unit::Ratio;
use seed::outcome::{Class, Verdict, exit};
use seed::scenario::Scenario;

use super::coverage::Coverage;
use super::kind::{Kind, place};
use crate::error::worst;
use crate::result::{Checked, SeedResult};
use crate::text::clipped;

/// Failing seeds that are remembered by name.
const NAMED_MAX: usize = 50;

/// Of each kind of failure so many seeds are remembered, with so much of what was found.
const EXAMPLES_MAX: usize = 20;
const EXAMPLE_CHARS_MAX: usize = 400;

/// Seeds that did not show what they should, or were not decided, and are remembered by name.
const UNSHOWN_MAX: usize = 5;

/// How many seeds may end without a verdict.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Tolerance {
    /// The share of seeds that may be `unknown`. The default is 1%.
    pub unknown_max: Ratio,
    /// The share of seeds that may be `vacuous`, rounded up to a whole seed. The default is 10%.
    pub vacuous_max: Ratio,
}

impl Default for Tolerance {
    fn default() -> Tolerance {
        Tolerance { unknown_max: Ratio(10_000), vacuous_max: Ratio(100_000) }
    }
}

/// A seed that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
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
#[non_exhaustive]
pub struct Alike {
    /// How many.
    pub seeds: u64,
    /// The first of them.
    pub examples: Vec<Example>,
}

/// One of them, when it failed, and what was found.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Example {
    /// The seed.
    pub failed: Failed,
    /// The virtual time of the violation.
    pub at_ns: u64,
    /// What was violated.
    pub text: String,
}

/// Seeds whose failures are of one kind.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Kindred {
    /// All of them.
    pub seeds: Vec<u64>,
    /// The first of them.
    pub first: Example,
    code: i32,
}

/// What became of a `sometimes`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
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
#[non_exhaustive]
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
#[non_exhaustive]
pub struct Inconclusive {
    /// How many.
    pub seeds: u64,
    /// The first of them.
    pub first: Vec<u64>,
    /// Why the very first one has no verdict.
    pub reason: Option<String>,
}

impl Inconclusive {
    fn add(&mut self, run: &SeedResult) {
        if self.seeds == 0 {
            self.reason =
                run.details.as_ref().and_then(|details| details.undecided.first().cloned());
        }
        self.seeds += 1;
        if self.first.len() < UNSHOWN_MAX {
            self.first.push(run.seed);
        }
    }
}

/// Sums over seeds.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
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
    pub checked: Vec<Checked>,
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
    pub(super) fn of(shards: u64, tolerance: Tolerance) -> Tally {
        Tally { tolerance, shards, ..Tally::default() }
    }

    /// Adds the result of a seed.
    pub(super) fn add(&mut self, run: &SeedResult) {
        self.seeds += 1;
        self.shown += u64::from(run.verdict == Verdict::Shown);
        if run.verdict != Verdict::Shown && self.unshown.len() < UNSHOWN_MAX {
            self.unshown.push(run.seed);
        }
        self.vacuous += u64::from(run.verdict == Verdict::Vacuous);
        self.again += u64::from(run.again.is_some());
        self.flaky += u64::from(run.verdict == Verdict::Flaky);
        let branches = run.branches.as_ref().map_or(0, Vec::len) as u64;
        self.branches.0 += branches;
        self.branches.1 += u64::from(branches > 0);
        self.add_verdict(run);
        self.coverage.add(run);
        for idle in run.details.iter().flat_map(|details| &details.idle) {
            let reasons = self.idle.entry(idle.kind.clone()).or_default();
            *reasons.entry(idle.why.word().to_string()).or_default() += 1;
        }
        let branched = run.branched.iter();
        for fault in run.faults.iter().chain(branched.clone().flat_map(|totals| &totals.faults)) {
            let [drawn, fired, effects] = self.faults.entry(fault.kind.clone()).or_default();
            *drawn += fault.drawn;
            *fired += fault.fired;
            *effects += fault.effects;
        }
        let mut reached: BTreeMap<&str, u64> = BTreeMap::new();
        for seen in run.sometimes.iter().chain(branched.flat_map(|totals| &totals.sometimes)) {
            *reached.entry(&seen.name).or_default() += seen.count;
        }
        for (name, count) in reached {
            let sum = self.sometimes.entry(name.to_string()).or_default();
            sum.count += count;
            sum.seeds += u64::from(count > 0);
        }
        for (name, value) in &run.measures {
            let first = || (run.units.get(name).cloned().unwrap_or_default(), Vec::new());
            self.measures.entry(name.clone()).or_insert_with(first).1.push(*value);
        }
    }

    fn add_verdict(&mut self, run: &SeedResult) {
        let code = run.exit_code();
        let mistake = run.mistake().filter(|_| code == exit::VACUOUS);
        let is_inconclusive = mistake.is_none() && run.ran();
        if is_inconclusive && run.verdict == Verdict::Unknown {
            self.unknown.add(run);
        } else if is_inconclusive && run.verdict == Verdict::Vacuous {
            self.starved.add(run);
        } else if code != exit::OK && run.verdict != Verdict::NotShown {
            self.failed += 1;
            self.mistake = self.mistake.take().or(mistake.map(|mistake| mistake.text.clone()));
            self.remember(run, failed(run), code);
        } else {
            for checked in run.details.iter().flat_map(|details| &details.checked) {
                match self.checked.iter_mut().find(|sum| sum.what == checked.what) {
                    Some(sum) => sum.count += checked.count,
                    None => self.checked.push(checked.clone()),
                }
            }
        }
    }

    /// Seeds that tested something and did not fail.
    pub fn passed(&self) -> u64 {
        self.seeds - self.failed - self.unknown.seeds - self.starved.seeds
    }

    fn remember(&mut self, run: &SeedResult, failed: Failed, code: i32) {
        let at_ns = run.violations.first().map_or(run.virtual_ns, |first| first.at_ns);
        let said = clipped(reason(run), EXAMPLE_CHARS_MAX);
        let class = failed.what.clone();
        let check = failed.check.clone();
        let alike = self.alike.entry((class.clone(), check.clone())).or_default();
        let kind = Kind { scenario: run.scenario.clone(), class, check, place: place(&said) };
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

    /// The names of the metrics that any seed has, in alphabetical order.
    pub fn measure_names(&self) -> impl Iterator<Item = &str> {
        self.measures.keys().map(String::as_str)
    }

    /// A measure over all seeds.
    pub fn measure(&self, name: &str) -> Option<Spread<'_>> {
        let (unit, values) = self.measures.get(name)?;
        let mut sorted = values.clone();
        sorted.sort_by(f64::total_cmp);
        let p50 = *quantile(&sorted, 500_000)?;
        let nonzero = values.iter().filter(|v| **v >= 1.0).count();
        let seeds_nonzero = (unit == "count").then_some(nonzero);
        Some(Spread { p50, max: *sorted.last()?, unit, seeds: values.len(), seeds_nonzero })
    }
}

/// The sentence that says why a seed failed.
fn reason(run: &SeedResult) -> &str {
    let mistake = run.mistake().and_then(|mistake| mistake.text.lines().next());
    let violation = run.violations.first().map(|first| first.text.as_str());
    if run.verdict == Verdict::Fail { violation } else { mistake.or(violation) }.unwrap_or_default()
}

/// A seed that failed, as it is remembered.
fn failed(run: &SeedResult) -> Failed {
    let flaky = run.verdict == Verdict::Flaky;
    let what = run.class.filter(|_| !flaky).map_or(run.verdict.word(), Class::word).to_string();
    let first = run.violations.first();
    let check = first.map_or("-", |first| &first.check).to_string();
    let alone = !run.ran() || run.class == Some(Class::Died);
    let text = (flaky || alone).then(|| first.map(|first| first.text.clone()).unwrap_or_default());
    Failed { seed: run.seed, what, check, text, branch: run.branch.clone() }
}

#[cfg(test)]
mod tests;
