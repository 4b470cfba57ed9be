//! Groups the failed seeds of a sweep by kind, and decides which kinds `--new-only` excuses.

use std::collections::BTreeSet;

use explain::result::SeedResult;
use explain::saved_plans::KnownFailureFilter;
use host::unit::Ratio;
use record::evidence::ViolationKind;
use runner::text::truncate_with_ellipsis;
use seed::outcome::{FailureClass, Verdict};

use super::causes::{Candidate, ExaminedFailure};
use super::{FailedSeed, FailureExample, FailuresOfKind, SweepTally};
use crate::known::{
    FailureKindKey, Frequency, KnownFailure, KnownFailures, MESSAGE_CODE, SwarmSample,
};
use crate::reworded::legacy_violation_text;
use crate::signature::violation_signature;

/// The maximum number of failing seeds that are listed individually.
const LISTED_FAILURES_MAX: usize = 50;

/// The maximum number of examples per group of failures.
const EXAMPLES_MAX: usize = 20;
/// The maximum length of each example's text, in characters.
const EXAMPLE_CHARS_MAX: usize = 400;

/// The fraction of seeds that known failures may end early, unless more may be vacuous.
const HIDDEN_RATIO_MAX: Ratio = Ratio(500_000);
/// The code of a violation that is new although its seed also has a known failure.
const BESIDE_KNOWN_CODE: &str = "beside_known_failure";

impl SweepTally {
    pub(super) fn record_failure(&mut self, run: &SeedResult, exit_code: i32) {
        let FailureExample { mut failed_seed, mut at_ns, mut reason, death, first_failure } =
            example_of(run);
        let mut kind = violation_kind(run, &failed_seed, &reason);
        let key_of = |seed: &FailedSeed, kind: &ViolationKind| {
            FailureKindKey::new(&run.scenario, &seed.class, &seed.check, kind)
        };
        let mut key = key_of(&failed_seed, &kind);
        if self.is_known_by_text(&key, &reason) {
            self.known_failure_kinds.insert(key.clone());
        }
        if self.fail_on_new_only && self.known_failure_kinds.contains(&key) {
            let mut others = run.violations.iter().skip(1);
            if let Some(new) =
                others.find(|it| !self.known_failures.may_also_violate(&key, &it.check))
            {
                failed_seed.check.clone_from(&new.check);
                reason = truncate_with_ellipsis(&new.text, EXAMPLE_CHARS_MAX);
                at_ns = new.at_ns;
                kind = ViolationKind::new(BESIDE_KNOWN_CODE);
                key = key_of(&failed_seed, &kind);
            }
        }
        let is_known = self.known_failure_kinds.contains(&key);
        let is_complete = run.details.as_ref().is_some_and(|details| details.complete);
        self.ended_early_count += u64::from(!is_complete);
        self.hidden_by_known_count += u64::from(is_known && !is_complete);
        if self.listed_failures.len() < LISTED_FAILURES_MAX && !(self.fail_on_new_only && is_known)
        {
            self.listed_failures.push(failed_seed.clone());
        }
        let death = death.filter(|_| kind.code != BESIDE_KNOWN_CODE);
        let example = FailureExample { failed_seed, at_ns, reason, death, first_failure };
        let of_check =
            self.failures_by_check.entry((key.class.clone(), key.check.clone())).or_default();
        of_check.seed_count += 1;
        if of_check.examples.len() < EXAMPLES_MAX {
            of_check.examples.push(example.clone());
        }
        let checks = run.violations.iter().map(|violation| &violation.check);
        let others: Vec<String> = checks.filter(|check| **check != key.check).cloned().collect();
        let can_be_examined = kind.code != BESIDE_KNOWN_CODE;
        let of_kind = self.failures_by_kind.entry(key).or_insert_with(|| FailuresOfKind {
            seeds: Vec::new(),
            first_example: example.clone(),
            candidates: Vec::new(),
            examined: Vec::new(),
            files: BTreeSet::new(),
            kind,
            also_violated: BTreeSet::new(),
            exit_code,
        });
        of_kind.seeds.push(run.seed);
        of_kind.also_violated.extend(others);
        if can_be_examined {
            Candidate::add_to(&mut of_kind.candidates, run, &example);
        }
    }

    /// Adds the result of an examination, unless the failure has not recurred in it.
    pub(crate) fn add_examined(&mut self, run: &SeedResult) {
        let mut kinds = self.failures_by_kind.values_mut();
        let failures = kinds.find(|it| it.candidates.iter().any(|it| it.seed == run.seed));
        if let Some((failures, examined)) = failures.zip(run.examined.as_ref()) {
            let cause = examined.cause.clone();
            failures.examined.push(ExaminedFailure { example: example_of(run), cause });
            failures.files.extend(examined.files.iter().cloned());
            failures.also_violated.extend(examined.also_violated.iter().cloned());
        }
    }

    /// Whether an entry in format known 1 matches the failure.
    fn is_known_by_text(&self, key: &FailureKindKey, reason: &str) -> bool {
        !self.known_failure_kinds.is_empty()
            && [reason, &legacy_violation_text(&key.check, reason)].into_iter().any(|text| {
                let key = FailureKindKey { place: violation_signature(text), ..key.clone() };
                self.known_failure_kinds.contains(&key)
            })
    }

    /// How often the sweep had a kind of failure, if its seeds are a representative sample.
    pub(super) fn frequency(&self, failures: &FailuresOfKind) -> Option<Frequency> {
        let fresh = failures.seeds.iter().filter(|seed| self.search.aimed_run(**seed).is_none());
        let frequency = Frequency { failed: fresh.count() as u64, seeds: self.fresh_count() };
        (!self.is_biased_sample).then_some(frequency)
    }

    /// Returns the earlier frequency of a known failure, if it is now much more frequent.
    pub fn exceeded_frequency(&self, key: &FailureKindKey) -> Option<Frequency> {
        let before = self.known_failures.frequency(key)?;
        let now = self.frequency(self.failures_by_kind.get(key)?)?;
        // Every shard makes its own tests.
        let test_count = self.known_failures.frequency_count() as u64 * self.shard_count.max(1);
        now.is_much_higher_than(before, test_count).then_some(before)
    }

    /// Whether `fail_on_new_only` ignores all failures of this kind.
    pub fn is_excused(&self, key: &FailureKindKey) -> bool {
        self.fail_on_new_only
            && self.has_only_known_causes(key)
            && self.exceeded_frequency(key).is_none()
    }

    /// Returns the exit codes of the failures that are not excused.
    pub(super) fn failure_exit_codes(&self) -> impl Iterator<Item = i32> {
        let counted = self.failures_by_kind.iter().filter(|(key, _)| !self.is_excused(key));
        counted.map(|(_, failures)| failures.exit_code)
    }

    /// The fraction of seeds that known failures may end early under `fail_on_new_only`.
    pub fn hidden_ratio_max(&self) -> Ratio {
        Ratio(HIDDEN_RATIO_MAX.0.max(self.tolerance.vacuous_ratio_max.0))
    }

    /// Whether known failures ended so many seeds early that they may have hidden new ones. Seeds
    /// that were chosen because they failed before are expected to.
    pub fn too_many_hidden(&self) -> bool {
        let hidden = u128::from(self.hidden_by_known_count) * 1_000_000;
        // Vacuous seeds tested nothing either.
        let active_count = self.seed_count - self.low_activity_seeds.count;
        let limit = u128::from(self.hidden_ratio_max().0) * u128::from(active_count);
        self.fail_on_new_only && !self.is_biased_sample && hidden > limit
    }

    /// The seeds of this sweep of `scenario`, if it is a swarm and they are representative.
    pub fn swarm_sample(&self, scenario: &str) -> Option<SwarmSample> {
        let node = self.swarm_of.clone().filter(|_| !self.is_biased_sample)?;
        Some(SwarmSample { node, scenario: scenario.into(), seed_count: self.fresh_count() })
    }

    /// Adds the sweep's failures to `known`. With `is_sample`, it also removes those of `scenario` that
    /// its seeds would have shown again.
    pub fn remember_in(&self, known: &mut KnownFailures, scenario: &str, is_sample: bool) {
        let is_sample = is_sample && !self.is_biased_sample;
        if is_sample {
            let is_present = |key: &FailureKindKey| self.failures_by_kind.contains_key(key);
            known.forget_absent(
                scenario,
                self.fresh_count().saturating_sub(self.ended_early_count),
                is_present,
            );
        }
        for (key, failures) in &self.failures_by_kind {
            let mut failure = KnownFailure::new(key, &failures.kind);
            failure.also.clone_from(&failures.also_violated);
            failure.frequency = self.frequency(failures);
            failure.swarm_of.clone_from(&self.swarm_of);
            failures.examined.iter().for_each(|it| failure.add_cause(it.cause.clone(), 1));
            if failures
                .examined
                .iter()
                .any(|it| it.cause.dropped.is_some() || it.cause.site.is_some())
            {
                failure.files.clone_from(&failures.files);
            }
            known.add(failure, is_sample);
        }
    }
}

impl KnownFailureFilter for SweepTally {
    fn excuses_kind_of(&self, run: &SeedResult) -> bool {
        let FailureExample { failed_seed, reason, .. } = example_of(run);
        let kind = violation_kind(run, &failed_seed, &reason);
        let key = FailureKindKey::new(&run.scenario, &failed_seed.class, &failed_seed.check, &kind);
        self.fail_on_new_only && self.known_failure_kinds.contains(&key)
    }
}

/// A failed run, with the time and the text of its first violation.
fn example_of(run: &SeedResult) -> FailureExample {
    let at_ns = run.violations.first().map_or(run.virtual_ns, |first| first.at_ns);
    let first_failure = run.details.as_ref().and_then(|it| it.first_failure.clone());
    FailureExample {
        failed_seed: failed_seed(run),
        at_ns,
        reason: truncate_with_ellipsis(failure_reason(run), EXAMPLE_CHARS_MAX),
        death: run.death(),
        first_failure: first_failure.filter(|it| run.verdict == Verdict::Fail && it.at_ns < at_ns),
    }
}

/// Returns the code and place of a seed's failure.
fn violation_kind(run: &SeedResult, failed: &FailedSeed, reason: &str) -> ViolationKind {
    let reported = run.details.as_ref().and_then(|details| details.kind.clone());
    let has_message = run.verdict == Verdict::Fail
        && (failed.check != "kernel" || run.class == Some(FailureClass::Panic));
    match reported.filter(|_| run.verdict == Verdict::Fail) {
        Some(kind) => kind,
        None if has_message => ViolationKind::new(MESSAGE_CODE).at(violation_signature(reason)),
        None => ViolationKind::new(&failed.class),
    }
}

/// Returns the text that explains why a seed failed.
fn failure_reason(run: &SeedResult) -> &str {
    let mistake = run.test_mistake().and_then(|mistake| mistake.text.lines().next());
    let violation = run.violations.first().map(|first| first.text.as_str());
    if run.verdict == Verdict::Fail { violation } else { mistake.or(violation) }.unwrap_or_default()
}

/// Builds the record of a failed seed.
fn failed_seed(run: &SeedResult) -> FailedSeed {
    let flaky = run.verdict == Verdict::Flaky;
    let label =
        run.class.filter(|_| !flaky).map_or(run.verdict.word(), FailureClass::word).to_string();
    let first = run.violations.first();
    let check = first.map_or("-", |first| &first.check).to_string();
    let has_no_outcome = !run.has_run() || run.class == Some(FailureClass::Died);
    let unreplayable_reason = (flaky || has_no_outcome)
        .then(|| first.map(|first| first.text.clone()).unwrap_or_default());
    FailedSeed {
        seed: run.seed,
        class: label,
        check,
        unreplayable_reason,
        branch: run.branch.clone(),
    }
}
