//! Groups the failures of a sweep by cause. A kind of failure may have several causes, and one cause
//! may show as several kinds. Only a sample is examined; the rest of a kind counts with its most common cause.

use std::collections::{BTreeMap, BTreeSet};

use explain::replayer::work_of;
use explain::result::SeedResult;
use explain::root_cause::{Difference, FailureCause, FilesOfBuilds, difference, window_of};
use runner::hash::short_hash;
use seed::outcome::FailureClass;

use super::{FailureExample, FailuresOfKind, SweepTally};
use crate::known::{FailureKindKey, Frequency, Symptom};
use crate::novelty::{Samples, SeedsPerFailure};

/// The most failures of one kind from which a sample is drawn.
const CANDIDATES_MAX: usize = 2_000;
/// Only this many kinds that are not known are examined. A sweep with more is red in any case.
const EXAMINED_KINDS_MAX: usize = 40;
/// At this level, a known bug would have shown as the new kind before.
const COMMON_KIND_SIGNIFICANCE: f64 = 0.01;
/// Above this, main has easily missed the new kinds: it is one failure, if main ran 1 to 4 times as many seeds.
const ISOLATED_P_VALUE_MIN: f64 = 0.19;

/// A failed run that replays can examine.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub seed: u64,
    pub work: u64,
    /// Its place in the order in which its kind is examined.
    pub rank: usize,
    /// A hash of the kinds of fault that had an effect.
    faults: String,
}

impl Candidate {
    pub(super) fn add_to(
        candidates: &mut Vec<Candidate>,
        run: &SeedResult,
        example: &FailureExample,
    ) {
        let hit_limit = matches!(run.class, Some(FailureClass::Memory | FailureClass::Time));
        let can_replay = example.failed_seed.rerun_shows_violation() && run.branch.is_none();
        if can_replay && !hit_limit && candidates.len() < CANDIDATES_MAX {
            let kinds = run.faults.iter().filter(|it| it.effects > 0).map(|it| it.kind.as_str());
            let syscalls = run.details.as_ref().map_or(0, |details| details.syscalls);
            candidates.push(Candidate {
                seed: run.seed,
                work: work_of(run.polls, syscalls),
                rank: 0,
                faults: short_hash(kinds.collect::<String>().as_bytes()),
            });
        }
    }
}

/// A failure whose cause is known.
#[derive(Clone, Debug)]
pub(super) struct ExaminedFailure {
    pub example: FailureExample,
    pub cause: FailureCause,
}

/// The failures of a sweep that one bug explains.
#[derive(Clone, Debug)]
pub struct FailuresOfCause<'a> {
    /// The kinds as which it shows, the most common first.
    pub kinds: Vec<&'a FailureKindKey>,
    /// What the replays of `example` have shown, if it was examined.
    pub cause: Option<&'a FailureCause>,
    /// In ascending order.
    pub seeds: Vec<u64>,
    /// A failure of the first kind.
    pub example: &'a FailureExample,
    /// Whether the known failures have it.
    pub is_known: bool,
    /// Whether it does not fail the sweep for that reason.
    pub is_excused: bool,
    /// Whether the known failures have its kind, but only with other causes.
    pub has_new_cause: bool,
    also_violated: &'a BTreeSet<String>,
}

impl FailuresOfCause<'_> {
    fn symptom(&self) -> Symptom<'_> {
        Symptom { kind: self.kinds[0], also_violated: self.also_violated }
    }

    /// Whether both look like one bug, whichever scenarios they are from.
    pub fn is_like(&self, other: &FailuresOfCause<'_>) -> bool {
        let status = |it: &FailuresOfCause<'_>| (it.is_known, it.is_excused, it.has_new_cause);
        status(self) == status(other)
            && match self.cause.zip(other.cause) {
                Some((own, others)) => self.symptom().is_one_bug(own, other.symptom(), others),
                None => self.symptom().is_same_kind(other.symptom()),
            }
    }
}

impl SweepTally {
    /// The failures in the order in which they are examined: one of each kind in turn. Within a kind,
    /// runs with new combinations of faults come first, because a second bug has its own triggers.
    pub(crate) fn failures_to_examine(&self, per_kind_max: usize) -> Vec<Candidate> {
        let mut all = Vec::new();
        let (known, new): (Vec<_>, Vec<_>) = self
            .failures_by_kind
            .iter()
            .partition(|(key, _)| self.known_failure_kinds.contains(key));
        for (_, failures) in known.into_iter().chain(new.into_iter().take(EXAMINED_KINDS_MAX)) {
            let mut counts = BTreeMap::<&str, usize>::new();
            let mut candidates: Vec<_> = (failures.candidates.iter())
                .map(|it| {
                    (*counts.entry(&it.faults).and_modify(|count| *count += 1).or_default(), it)
                })
                .collect();
            candidates.sort_by_key(|(earlier_count, it)| (*earlier_count, it.seed));
            let ranked = candidates.into_iter().zip(0..per_kind_max);
            all.extend(ranked.map(|((_, it), rank)| Candidate { rank, ..it.clone() }));
        }
        all.sort_by_key(|it| (it.rank, it.seed));
        all
    }

    /// Whether failures are known in other swarms of the node, while `scenario` has never been remembered.
    pub fn is_swarm_unswept(&self, scenario: &str) -> bool {
        self.known_failures.is_swarm_unswept(scenario)
    }

    /// Whether the failures of all new kinds together are too few to suggest a second bug.
    fn are_new_kinds_isolated(&self, scenario: &str) -> bool {
        let new =
            self.failures_by_kind.iter().filter(|it| !self.known_failure_kinds.contains(it.0));
        let failed = new.map(|(_, it)| it.seeds.len() as u64).sum();
        let now = Frequency { failed, seeds: self.fresh_count().max(failed) };
        let before =
            Frequency { failed: 0, seeds: self.known_failures.shared_sample_size(scenario) };
        before.seeds > 0 && now.p_value(before) > ISOLATED_P_VALUE_MIN
    }

    /// For each examined failure of a kind, whether the known failures lack its cause.
    fn find_new_causes(&self, key: &FailureKindKey, failures: &FailuresOfKind) -> Vec<bool> {
        let symptom = Symptom { kind: key, also_violated: &failures.also_violated };
        let is_known_kind = self.known_failure_kinds.contains(key);
        let absent = Frequency { failed: 0, seeds: self.known_failures.sample_size(&key.scenario) };
        let is_common = self
            .frequency(failures)
            .is_some_and(|it| it.p_value(absent) <= COMMON_KIND_SIGNIFICANCE);
        if !is_known_kind && is_common {
            return vec![true; failures.examined.len()];
        }
        let known = self.known_failures.causes_of(key);
        let files =
            FilesOfBuilds { before: &self.known_failures.files_of(key), now: &failures.files };
        let now: Vec<_> = failures.examined.iter().map(|it| &it.cause).collect();
        let seeds = self.known_failures.frequency(key).zip(self.frequency(failures));
        let seeds = seeds.map_or_else(SeedsPerFailure::default, |(before, current)| {
            // The failures of aimed runs are examined too, but have no frequency.
            let per_failure = |it: Frequency, examined: u64| {
                it.seeds as f64 / it.failed.max(examined).max(1) as f64
            };
            SeedsPerFailure {
                before: per_failure(before, known.iter().map(|it| it.count).sum()),
                now: per_failure(current, now.len() as u64),
            }
        });
        // One server's bugs show in few ways, so there even a single new kind of failure counts.
        let is_isolated =
            self.is_cluster && !is_known_kind && self.are_new_kinds_isolated(&key.scenario);
        let is_swarm_unswept = self.is_swarm_unswept(&key.scenario);
        let follow = |known: &FailureCause| {
            now.iter().fold(known.clone(), |known, cause| files.follow_renames(&known, cause))
        };
        let renamed: Vec<_> = known.iter().map(|it| follow(&it.cause)).collect();
        let known: Vec<_> = renamed.iter().zip(known.iter().map(|it| it.count)).collect();
        let are_novel = Samples {
            known: &known,
            now: &now,
            seeds,
            is_swarm_unswept,
            is_cluster: self.is_cluster,
        }
        .find_novel();
        let is_new = |(cause, is_novel): (&&FailureCause, bool)| {
            (!is_known_kind || is_novel)
                && !self.known_failures.explains_other_kind(symptom, cause, is_isolated)
        };
        let mut are_new: Vec<bool> = now.iter().zip(are_novel).map(is_new).collect();
        // The kind has no earlier sample, so a few variants that fit no other kind prove nothing.
        if !is_known_kind && 4 * are_new.iter().filter(|it| **it).count() <= are_new.len() {
            are_new.fill(false);
        }
        are_new
    }

    /// Whether the known failures have every cause of a kind, if only as another kind.
    pub(super) fn has_only_known_causes(&self, key: &FailureKindKey) -> bool {
        match self.failures_by_kind.get(key).filter(|it| !it.examined.is_empty()) {
            Some(failures) => !self.find_new_causes(key, failures).contains(&true),
            None => self.known_failure_kinds.contains(key),
        }
    }

    /// Whether `--new-only` would excuse a kind although no replay has compared its causes with the known ones.
    pub fn lacks_causes(&self) -> bool {
        self.fail_on_new_only
            && self.failures_by_kind.iter().any(|(key, failures)| {
                let can_be_compared = !self.known_failures.causes_of(key).is_empty()
                    && !failures.candidates.is_empty();
                can_be_compared && failures.examined.is_empty()
            })
    }

    /// All failures by cause. New ones come first, and otherwise the one with the lowest seed.
    pub fn failures_by_cause(&self) -> Vec<FailuresOfCause<'_>> {
        let mut parts: Vec<_> =
            self.failures_by_kind.iter().flat_map(|(key, it)| self.split_kind(key, it)).collect();
        parts.sort_by_key(|part| (std::cmp::Reverse(part.seeds.len()), part.seeds[0]));
        let mut groups: Vec<FailuresOfCause<'_>> = Vec::new();
        for part in parts {
            let is_same = |it: &&mut FailuresOfCause<'_>| {
                !it.kinds.contains(&part.kinds[0]) && it.is_like(&part)
            };
            match groups.iter_mut().find(is_same) {
                Some(group) => {
                    group.kinds.extend(part.kinds);
                    group.seeds.extend(part.seeds);
                    group.seeds.sort_unstable();
                }
                None => groups.push(part),
            }
        }
        groups.sort_by_key(|group| (group.is_known, group.seeds[0]));
        groups
    }

    fn split_kind<'a>(
        &'a self,
        key: &'a FailureKindKey,
        failures: &'a FailuresOfKind,
    ) -> Vec<FailuresOfCause<'a>> {
        let is_known_kind = self.known_failure_kinds.contains(key);
        // The frequency is that of the kind, so a new cause raises it, and is alone to blame.
        let has_worsened =
            self.exceeded_frequency(key).is_some() && self.has_only_known_causes(key);
        let part = |example, cause, is_known: bool| FailuresOfCause {
            kinds: vec![key],
            cause,
            seeds: Vec::new(),
            example,
            is_known,
            is_excused: is_known && self.fail_on_new_only && !has_worsened,
            has_new_cause: is_known_kind && !is_known,
            also_violated: &failures.also_violated,
        };
        let mut examined: Vec<_> =
            failures.examined.iter().zip(self.find_new_causes(key, failures)).collect();
        // The best understood failure stands for its group. A vague one would match every other.
        examined.sort_by_key(|(it, _)| {
            (it.cause.may_need.len(), it.cause.needs.len(), self.aim_length(&it.example))
        });
        let mut parts: Vec<FailuresOfCause<'_>> = Vec::new();
        for (failure, is_new) in examined {
            let fits = |it: &FailuresOfCause<'_>| {
                it.is_known != is_new
                    && it.cause.is_none_or(|cause| self.are_variants(cause, &failure.cause))
            };
            let index = parts.iter().position(fits).unwrap_or(parts.len());
            if index == parts.len() {
                parts.push(part(&failure.example, Some(&failure.cause), !is_new));
            }
            parts[index].seeds.push(failure.example.failed_seed.seed);
        }
        if parts.is_empty() {
            parts.push(part(self.simplest_example(failures), None, is_known_kind));
        }
        let examined: BTreeSet<u64> = parts.iter().flat_map(|it| &it.seeds).copied().collect();
        if let Some(largest) = parts.iter_mut().rev().max_by_key(|it| it.seeds.len()) {
            largest.seeds.extend(failures.seeds.iter().filter(|it| !examined.contains(it)));
        }
        parts.iter_mut().for_each(|it| it.seeds.sort_unstable());
        parts
    }

    /// Whether the report shows two causes of one kind as one bug.
    fn are_variants(&self, one: &FailureCause, other: &FailureCause) -> bool {
        // Many different faults bring a cluster to the state in which a bug shows.
        let names_only_faults = |it: &FailureCause| {
            it.dropped.is_none() && it.crashed_in.is_none() && window_of(it).is_none()
        };
        self.is_cluster && names_only_faults(one) && names_only_faults(other)
            || difference(one, other) <= Some(Difference::Operation)
    }

    /// The failure of this kind with the fewest aimed faults, which is the easiest to read and to shrink.
    fn simplest_example<'a>(&'a self, failures: &'a FailuresOfKind) -> &'a FailureExample {
        let others = self.failures_by_check.values().flat_map(|it| &it.examples).filter(|it| {
            it.failed_seed.branch.is_none() && failures.seeds.contains(&it.failed_seed.seed)
        });
        let first = &failures.first_example;
        std::iter::once(first).chain(others).min_by_key(|it| self.aim_length(it)).unwrap_or(first)
    }

    fn aim_length(&self, example: &FailureExample) -> usize {
        self.search.aimed_run(example.failed_seed.seed).map_or(0, |it| it.aim.faults().count())
    }
}
