//! Aggregates the results of many seeds. New and stored results are treated the same, so a resumed
//! sweep has the same summary as an uninterrupted one.
//!
//! An `unknown` or `vacuous` seed is neither a pass nor a failure, but too many of either fail the
//! sweep (exit code 6). The upper bound on the failure rate counts only passes. A seed with a
//! mistake in the test is a failure. So is a seed that could not be run at all, which is `unknown`
//! and has no digest.
//!
//! For a scenario with `[shows]`, the required fraction of seeds must show the symptoms; a single
//! seed that does not is not a failure. A sweep of at least `ci.seeds` seeds also fails if no seed
//! reached a `sometimes` check, or if no fault had an effect in any seed.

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

/// The maximum number of failing seeds that are listed individually.
const NAMED_MAX: usize = 50;

/// The maximum number of examples per group of failures, and the maximum length of each example's
/// text.
const EXAMPLES_MAX: usize = 20;
const EXAMPLE_CHARS_MAX: usize = 400;

/// The maximum number of seeds listed as not showing the symptoms, or as inconclusive.
const UNSHOWN_MAX: usize = 5;

/// The fractions of seeds that may be inconclusive without failing the sweep.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Tolerance {
    /// The fraction of seeds that may be `unknown`. The default is 1%.
    pub unknown_max: Ratio,
    /// The fraction of seeds that may be `vacuous`, rounded up to a whole seed. The default is 10%.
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
    /// The name of the failure class, or of the verdict if there is no class or the seed is flaky.
    pub what: String,
    /// The first violated check.
    pub check: String,
    /// The reason for the failure, if rerunning the seed would not show it: the seed is flaky,
    /// could not run, or killed its worker.
    pub text: Option<String>,
    /// The branch of the seed that failed; `None` if the seed itself did.
    pub branch: Option<String>,
}

impl Failed {
    /// Returns whether rerunning the seed shows a violation, as opposed to a mistake in the test or
    /// a dead worker.
    pub fn has_story(&self) -> bool {
        self.text.is_none() && Class::ALL.iter().any(|class| class.word() == self.what)
    }
}

/// The seeds that failed with the same class and check.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Alike {
    /// The number of seeds.
    pub seeds: u64,
    /// The first few failures.
    pub examples: Vec<Example>,
}

/// A failed seed, with the time and text of its violation.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Example {
    /// The seed.
    pub failed: Failed,
    /// The virtual time of the violation.
    pub at_ns: u64,
    /// The reason for the failure, truncated if it is long.
    pub text: String,
}

/// The seeds whose failures have the same [`Kind`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Kindred {
    /// All seeds that failed in this way.
    pub seeds: Vec<u64>,
    /// The first such failure.
    pub first: Example,
    code: i32,
}

/// How often a `sometimes` check was reached.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reached {
    /// The total number of times, over all seeds.
    pub count: u64,
    /// The number of seeds that reached the check.
    pub seeds: u64,
}

/// The totals for one kind of fault: faults planned, faults fired, and their effects.
pub type Acts = [u64; 3];

/// A summary of one metric over the seeds.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Spread<'a> {
    /// The median.
    pub p50: f64,
    /// The maximum.
    pub max: f64,
    /// The name of the unit in JSON output.
    pub unit: &'a str,
    /// The number of seeds that have the metric.
    pub seeds: usize,
    /// For a count, the number of seeds in which it was at least 1. `None` for other units.
    pub seeds_nonzero: Option<usize>,
}

/// Seeds that neither passed nor failed.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Inconclusive {
    /// The number of seeds.
    pub seeds: u64,
    /// The first few seeds.
    pub first: Vec<u64>,
    /// Why the first seed was inconclusive.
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

/// The totals over the seeds of a sweep.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Tally {
    /// The number of finished seeds.
    pub seeds: u64,
    /// The number of failed seeds.
    pub failed: u64,
    /// The number of seeds that showed the scenario's symptoms.
    pub shown: u64,
    /// The first few seeds that did not show the scenario's symptoms.
    pub unshown: Vec<u64>,
    /// The number of seeds that tested nothing.
    pub vacuous: u64,
    /// The first few seeds that failed.
    pub failures: Vec<Failed>,
    /// All failures, grouped by class and check.
    pub alike: BTreeMap<(String, String), Alike>,
    /// All failures, grouped by kind.
    pub kinds: BTreeMap<Kind, Kindred>,
    /// The known kinds of failure.
    pub known: BTreeSet<Kind>,
    /// Whether only failures that are not in `known` fail the sweep.
    pub new_only: bool,
    /// Whether the seeds are not a representative sample. If so, the failure rate and unreached
    /// checks are not evaluated.
    pub partial: bool,
    /// The states in which faults hit nodes, if the runs report them.
    pub coverage: Coverage,
    /// The seeds for which a check could not reach a verdict.
    pub unknown: Inconclusive,
    /// The seeds that were vacuous because too little happened, rather than because of a mistake in
    /// the test.
    pub starved: Inconclusive,
    /// The first mistake in the test that a seed found.
    pub mistake: Option<String>,
    /// The amount of checking done by the passing seeds, as descriptions with their total counts.
    pub checked: Vec<Checked>,
    /// Whether the scenario is the fix of another one, and so may avoid its faults altogether.
    pub is_cure: bool,
    /// The number of seeds that were run twice.
    pub again: u64,
    /// The number of seeds whose two runs differed.
    pub flaky: u64,
    /// The number of branches that were run, and the number of seeds that were branched.
    pub branches: (u64, u64),
    /// Whether time ran out before all seeds had started.
    pub cut_short: bool,
    /// How often each `sometimes` check was reached, by name.
    pub sometimes: BTreeMap<String, Reached>,
    /// The totals for each kind of fault, by name.
    pub faults: BTreeMap<String, Acts>,
    /// The number of planned faults that did nothing, by kind of fault and reason.
    pub idle: BTreeMap<String, BTreeMap<String, u64>>,
    /// The fractions of seeds that may be `unknown` or `vacuous`.
    pub tolerance: Tolerance,
    /// The number of shards of the sweep; 0 if it is not sharded.
    shards: u64,
    measures: BTreeMap<String, (String, Vec<f64>)>,
}

impl Tally {
    /// Returns an empty tally for one of `shards` shards.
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

    /// The number of seeds that tested something and did not fail.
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

    /// Returns the exit codes of the failures, except those that `new_only` ignores.
    fn codes(&self) -> impl Iterator<Item = i32> {
        let counts = |kind: &Kind| !(self.new_only && self.known.contains(kind));
        self.kinds.iter().filter(move |(kind, _)| counts(kind)).map(|(_, kindred)| kindred.code)
    }

    /// Returns whether enough seeds showed the scenario's symptoms, or `None` if it has no
    /// `[shows]`.
    pub fn share_reached(&self, scenario: &Scenario) -> Option<bool> {
        let shows = scenario.shows.as_ref()?;
        let shown = u128::from(self.shown);
        let share = u128::from(shows.share.0);
        Some(shown * 1_000_000 >= share * u128::from(self.seeds - self.starved.seeds))
    }

    /// Returns the `sometimes` checks that no seed reached. Empty unless the sweep is a
    /// representative sample of at least `ci.seeds` seeds.
    pub fn unreached(&self, scenario: &Scenario) -> Vec<&str> {
        if self.partial || self.seeds < scenario.ci.seeds {
            return Vec::new();
        }
        self.sometimes.iter().filter(|(_, r)| r.count == 0).map(|(name, _)| name.as_str()).collect()
    }

    /// Returns whether faults were planned but none had an effect in any seed. False for a fix, and
    /// unless the sweep is a representative sample of at least `ci.seeds` seeds.
    pub fn harmless(&self, scenario: &Scenario) -> bool {
        let sum = |i: usize| self.faults.values().map(|acts| acts[i]).sum::<u64>();
        let is_large = !self.partial && self.seeds >= scenario.ci.seeds;
        is_large && !self.is_cure && sum(0) > 0 && sum(2) == 0
    }

    /// Returns whether time ran out before `ci.seeds` seeds had finished, or before this shard had
    /// finished its part of them.
    pub fn too_few(&self, scenario: &Scenario) -> bool {
        self.cut_short && self.seeds < scenario.ci.seeds.div_ceil(self.shards.max(1))
    }

    /// The sweep's exit code.
    pub fn exit_code(&self, scenario: &Scenario) -> i32 {
        worst(self.codes().chain([self.whole_code(scenario)]))
    }

    /// The exit code that the sweep would have if no seed had failed.
    pub fn whole_code(&self, scenario: &Scenario) -> i32 {
        let mut codes = Vec::new();
        codes.extend(
            (self.undecided_too_often() || self.starved_too_often()).then_some(exit::VACUOUS),
        );
        // A mistake in the test fails the sweep even with `--new-only`.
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

    /// The upper bound on the failure rate, with 95% confidence. `None` unless the seeds are a
    /// representative sample with passes and no failures.
    pub fn upper_bound(&self) -> Option<f64> {
        let decided = self.passed();
        let clean = self.failed == 0 && decided > 0 && !self.partial;
        clean.then(|| 1.0 - 0.05f64.powf(1.0 / decided as f64))
    }

    /// Returns whether the `unknown` seeds exceed the tolerance.
    pub fn undecided_too_often(&self) -> bool {
        let most = u128::from(self.tolerance.unknown_max.0);
        u128::from(self.unknown.seeds) * 1_000_000 > most * u128::from(self.seeds)
    }

    /// Returns whether the `low_activity` seeds exceed the tolerance. The limit is rounded up, so
    /// that one seed does not fail a small sweep, but at least one seed must test something.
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

    /// Summarises the metric `name` over all seeds.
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

/// Returns the text that explains why a seed failed.
fn reason(run: &SeedResult) -> &str {
    let mistake = run.mistake().and_then(|mistake| mistake.text.lines().next());
    let violation = run.violations.first().map(|first| first.text.as_str());
    if run.verdict == Verdict::Fail { violation } else { mistake.or(violation) }.unwrap_or_default()
}

/// Builds the record of a failed seed.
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
