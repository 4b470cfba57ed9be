//! The file of known failures, which has one JSON object per line.
//!
//! A kind of failure is stable across seeds, commits and machines: the class, the check, and the code and
//! place that the check reports. For a check that reports none, the start of the violation's text stands
//! in. `tally::causes` tells apart two bugs of one kind.
//!
//! - Format 3: format 2 with `causes`, `files`, `absent_in`, `swarm_of` and `sibling_seeds`. A line without `causes`
//!   stands for every cause of its kind.
//! - Format 2: `{format, scenario, class, check, code, place, also, frequency}`.
//! - Format 1, without `format`: `{scenario, class, check, place}`, where `place` is the start of the
//!   violation's text. Such a line stays as it is until its scenario is remembered again.

mod symptom;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use explain::root_cause::{FailureCause, difference};
use record::evidence::ViolationKind;
use runner::error::Error;
use runner::hash::without_hash;
use runner::json::to_json_line;
use runner::stored_text;
use serde::{Deserialize, Serialize};
use util::{Invalid, invalid};

pub(crate) use self::symptom::Symptom;
pub use super::frequency::Frequency;

const FORMAT: u64 = 3;
/// Far above any sweep, and low enough for the tests of significance to be accurate.
const SEED_COUNT_MAX: u64 = 1 << 32;
/// A sample forgets a failure that it would have shown this often on average. One that is still there
/// is then forgotten with a probability of 0.1%.
const EXPECTED_COUNT_TO_FORGET: f64 = 7.0;
/// The code of a violation whose check reports none. Its place is the start of its text.
pub(super) const MESSAGE_CODE: &str = "message";

/// The identity of a failure, used to group duplicates.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FailureKindKey {
    /// The scenario's name.
    pub scenario: String,
    /// The class, or the verdict where there is none.
    pub class: String,
    /// The violated check.
    pub check: String,
    /// What tells the check's violations apart: their code, followed by their place if they have one.
    pub place: String,
}

impl FailureKindKey {
    pub(super) fn new(
        scenario: &str,
        class: &str,
        check: &str,
        kind: &ViolationKind,
    ) -> FailureKindKey {
        let place = match (kind.code.as_str(), kind.place.as_str()) {
            (MESSAGE_CODE, text) | (text, "") => text.to_string(),
            (code, place) => format!("{code}: {place}"),
        };
        FailureKindKey {
            scenario: scenario.into(),
            class: class.into(),
            check: check.into(),
            place,
        }
    }
}

/// One cause of a known failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KnownCause {
    #[serde(flatten)]
    pub cause: FailureCause,
    /// The number of examined failures that had it.
    pub count: u64,
}

/// A line in format 2 or 3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KnownFailure {
    format: u64,
    scenario: String,
    class: String,
    check: String,
    code: String,
    #[serde(default)]
    place: String,
    /// The other checks that seeds with this failure violated.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub also: BTreeSet<String>,
    /// `None` if the seeds were not a representative sample.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub frequency: Option<Frequency>,
    /// The node, if the scenario is one of its swarms. The failure is then known in the others too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub swarm_of: Option<String>,
    /// The node's other swarms that were remembered with or after it, and their numbers of seeds. A swarm
    /// that passed has no line.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    sibling_seeds: BTreeMap<String, u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    causes: Vec<KnownCause>,
    /// The files that the examined runs changed, if a cause names one. They tell a renamed file from another.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub files: BTreeSet<String>,
    /// The seeds of the samples since then, none of which had the failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    absent_in: Option<u64>,
}

impl KnownFailure {
    pub(super) fn new(key: &FailureKindKey, kind: &ViolationKind) -> KnownFailure {
        let FailureKindKey { scenario, class, check, .. } = key.clone();
        let ViolationKind { code, place, .. } = kind.clone();
        KnownFailure {
            format: FORMAT,
            scenario,
            class,
            check,
            code,
            place,
            also: BTreeSet::new(),
            frequency: None,
            swarm_of: None,
            sibling_seeds: BTreeMap::new(),
            causes: Vec::new(),
            files: BTreeSet::new(),
            absent_in: None,
        }
    }

    pub(super) fn add_cause(&mut self, cause: FailureCause, count: u64) {
        match self.causes.binary_search_by(|it| it.cause.cmp(&cause)) {
            Ok(index) => self.causes[index].count = self.causes[index].count.saturating_add(count),
            Err(index) => self.causes.insert(index, KnownCause { cause, count }),
        }
    }

    fn examined_count(&self) -> f64 {
        self.causes.iter().map(|it| it.count as f64).sum()
    }

    /// Adds what `earlier` knew. A sample drops the causes that it would have shown again.
    fn inherit(&mut self, earlier: KnownFailure, is_sample: bool) {
        let scale = self.examined_count() / earlier.examined_count();
        let now = self.causes.clone();
        for KnownCause { cause, count } in &earlier.causes {
            let is_near = |it: &&KnownCause| difference(&it.cause, cause).is_none();
            let earlier_count: f64 =
                earlier.causes.iter().filter(is_near).map(|it| it.count as f64).sum();
            let is_gone = is_sample
                && earlier_count * scale >= EXPECTED_COUNT_TO_FORGET
                && !now.iter().any(|it| is_near(&it));
            // Remembering the same sweep twice must not make its causes look twice as certain.
            let counted = now.iter().find(|it| it.cause == *cause).map_or(0, |it| it.count);
            if !is_gone && *count > counted {
                self.add_cause(cause.clone(), count - counted);
            }
        }
        self.also.extend(earlier.also);
        self.files.extend(earlier.files);
        if !is_sample {
            self.frequency = earlier.frequency.or(self.frequency);
            self.sibling_seeds = earlier.sibling_seeds;
        }
    }

    fn key(&self) -> FailureKindKey {
        let kind = ViolationKind::new(&self.code).at(&self.place);
        FailureKindKey::new(&self.scenario, &self.class, &self.check, &kind)
    }
}

/// The seeds of one swarm that were remembered.
#[derive(Clone, Debug)]
pub struct SwarmSample {
    pub(super) node: String,
    pub(super) scenario: String,
    pub(super) seed_count: u64,
}

/// The contents of a file of known failures.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownFailures {
    /// `None` for a line in format 1.
    entries: BTreeMap<FailureKindKey, Option<KnownFailure>>,
    /// The swarm for which [`Self::shared_with`] found only the failures of others.
    unswept_swarm: Option<String>,
}

impl KnownFailures {
    /// Reads a file. A missing file counts as empty.
    pub fn read(path: &Path) -> Result<KnownFailures, Error> {
        if !path.exists() {
            return Ok(KnownFailures::default());
        }
        let mut entries = BTreeMap::new();
        stored_text::for_each_line(path, |line| {
            if !line.trim().is_empty() {
                entries.extend([parse_line(line)?]);
            }
            Ok(())
        })?;
        Ok(KnownFailures { entries, unswept_swarm: None })
    }

    /// The text of the file.
    pub fn to_text(&self) -> String {
        let line = |(key, entry): (&FailureKindKey, &Option<KnownFailure>)| {
            entry.as_ref().map_or_else(|| to_json_line(key), to_json_line)
        };
        self.entries.iter().map(line).collect()
    }

    /// The known kinds.
    pub fn kinds(&self) -> BTreeSet<FailureKindKey> {
        self.entries.keys().cloned().collect()
    }

    /// Removes the entries of a scenario.
    pub fn forget(&mut self, scenario: &str) {
        self.entries.retain(|key, _| key.scenario != scenario);
    }

    /// Removes the failures of a scenario that a sample of `seed_count` seeds would have shown, together with
    /// the earlier samples that lacked them.
    pub(super) fn forget_absent(
        &mut self,
        scenario: &str,
        seed_count: u64,
        is_present: impl Fn(&FailureKindKey) -> bool,
    ) {
        self.entries.retain(|key, entry| {
            let is_absent = key.scenario == scenario && !is_present(key);
            let Some(entry) = entry.as_mut().filter(|_| is_absent) else { return true };
            let Some(Frequency { failed, seeds }) = entry.frequency else { return true };
            let absent_in = seed_count.saturating_add(entry.absent_in.unwrap_or(0));
            entry.absent_in = Some(absent_in);
            // Only an aimed run may have had it.
            let rate = failed.max(1) as f64 / seeds.max(1) as f64;
            rate * (absent_in as f64) < EXPECTED_COUNT_TO_FORGET
        });
    }

    /// Adds a failure to what is known of its kind.
    pub(super) fn add(&mut self, mut failure: KnownFailure, is_sample: bool) {
        let key = failure.key();
        if let Some(earlier) = self.entries.remove(&key).flatten() {
            failure.inherit(earlier, is_sample);
        }
        self.entries.insert(key, Some(failure));
    }

    /// Notes a swarm's sample in the failures of the node's other swarms.
    pub fn add_swarm_sample(&mut self, sample: &SwarmSample) {
        for entry in self.entries.values_mut().flatten() {
            if entry.swarm_of.as_ref() == Some(&sample.node) && entry.scenario != sample.scenario {
                entry.sibling_seeds.insert(sample.scenario.clone(), sample.seed_count);
            }
        }
    }

    /// A copy in which `scenario` also has the failures of the other swarms of the node `swarm_of`, and
    /// those of the same storm under another hash.
    pub(super) fn shared_with(&self, scenario: &str, swarm_of: Option<&str>) -> KnownFailures {
        let mut known = self.clone();
        let own_seed_count = self.sample_size(scenario);
        for entry in self.entries.values().flatten().filter(|it| it.scenario != scenario) {
            let is_sibling = swarm_of.is_some() && entry.swarm_of.as_deref() == swarm_of;
            let is_same_storm =
                !entry.causes.is_empty() && without_hash(&entry.scenario) == without_hash(scenario);
            if is_sibling || is_same_storm {
                // Unless this swarm has a line for it, its sample did not have the failure.
                let seeds = entry.sibling_seeds.get(scenario).copied().unwrap_or(own_seed_count);
                let frequency = (is_sibling && seeds > 0).then_some(Frequency { failed: 0, seeds });
                let shared = KnownFailure { scenario: scenario.into(), frequency, ..entry.clone() };
                let own = known
                    .entries
                    .entry(shared.key())
                    .or_insert_with(|| Some(KnownFailure { causes: Vec::new(), ..shared.clone() }));
                let Some(own) = own else { continue };
                // A line without causes still stands for all of them.
                if !own.causes.is_empty() || !self.entries.contains_key(&own.key()) {
                    shared.causes.into_iter().for_each(|it| own.add_cause(it.cause, it.count));
                }
                own.also.extend(shared.also);
            }
        }
        let has_lines = |it: &KnownFailures| it.entries.keys().any(|key| key.scenario == scenario);
        if swarm_of.is_some()
            && has_lines(&known)
            && !has_lines(self)
            && known.sample_size(scenario) == 0
        {
            known.unswept_swarm = Some(scenario.into());
        }
        known
    }

    pub(super) fn is_swarm_unswept(&self, scenario: &str) -> bool {
        self.unswept_swarm.as_deref() == Some(scenario)
    }

    /// The recorded causes of a kind.
    pub(super) fn causes_of(&self, key: &FailureKindKey) -> &[KnownCause] {
        self.entries.get(key).and_then(Option::as_ref).map_or(&[], |entry| &entry.causes)
    }

    pub(super) fn files_of(&self, key: &FailureKindKey) -> BTreeSet<String> {
        self.entries.get(key).into_iter().flatten().flat_map(|it| it.files.clone()).collect()
    }

    /// Whether a known failure of another kind in the same scenario looks like the same bug.
    pub(super) fn explains_other_kind(
        &self,
        symptom: Symptom<'_>,
        cause: &FailureCause,
        is_isolated: bool,
    ) -> bool {
        // A vague cause fits any other. It explains neither a failure without faults, nor one that
        // the causes of its own kind do not.
        let has_own_causes = !self.causes_of(symptom.kind).is_empty();
        let can_explain = |known: &&KnownCause| {
            (known.cause.needs_no_fault() || !cause.needs_no_fault())
                && (!has_own_causes || known.cause.needs == cause.needs)
        };
        let mut entries =
            self.entries.iter().filter_map(|(key, entry)| Some((key, entry.as_ref()?)));
        entries.any(|(kind, entry)| {
            let known = Symptom { kind, also_violated: &entry.also };
            kind.scenario == symptom.kind.scenario
                && kind != symptom.kind
                && entry
                    .causes
                    .iter()
                    .filter(can_explain)
                    .any(|it| symptom.is_explained_by(cause, known, &it.cause, is_isolated))
        })
    }

    pub(super) fn frequency(&self, key: &FailureKindKey) -> Option<Frequency> {
        self.entries.get(key)?.as_ref()?.frequency
    }

    /// The number of seeds of `scenario` in which its unknown kinds of failure did not occur.
    pub(super) fn sample_size(&self, scenario: &str) -> u64 {
        let entries = self.entries.values().flatten().filter(|entry| entry.scenario == scenario);
        entries.filter_map(|entry| Some(entry.frequency?.seeds)).max().unwrap_or(0)
    }

    /// Like [`Self::sample_size`], but an unswept swarm has that of the swarm with the most seeds.
    pub(super) fn shared_sample_size(&self, scenario: &str) -> u64 {
        if !self.is_swarm_unswept(scenario) {
            return self.sample_size(scenario);
        }
        let entries = self.entries.values().flatten();
        let node = entries.clone().find(|it| it.scenario == scenario).map(|it| &it.swarm_of);
        let siblings = entries.filter(|it| Some(&it.swarm_of) == node);
        siblings.filter_map(|it| Some(it.frequency?.seeds)).max().unwrap_or(0)
    }

    /// The number of entries that have a frequency.
    pub(super) fn frequency_count(&self) -> usize {
        self.entries.values().flatten().filter(|entry| entry.frequency.is_some()).count()
    }

    /// Whether a violation of `check` is nothing new in a seed that has the failure `key`.
    pub(super) fn may_also_violate(&self, key: &FailureKindKey, check: &str) -> bool {
        let Some(Some(entry)) = self.entries.get(key) else { return true };
        let fails_alone =
            |other: &FailureKindKey| other.scenario == key.scenario && other.check == check;
        entry.also.contains(check) || self.entries.keys().any(fails_alone)
    }
}

fn parse_line(line: &str) -> Result<(FailureKindKey, Option<KnownFailure>), Invalid> {
    let value: serde_json::Value =
        serde_json::from_str(line).map_err(|e| invalid!("not JSON: {e}"))?;
    let invalid = |error| format!("not a valid known failure: {error}");
    match value["format"].as_u64() {
        None | Some(1) => Ok((serde_json::from_value(value).map_err(invalid)?, None)),
        Some(2..=FORMAT) => {
            let mut entry: KnownFailure = serde_json::from_value(value).map_err(invalid)?;
            entry.format = FORMAT;
            if entry.causes.iter().any(|it| it.count == 0 || it.count > u64::from(u32::MAX)) {
                return Err("the `count` of a cause is out of range".into());
            }
            entry.causes.sort_by(|one, other| one.cause.cmp(&other.cause));
            if entry.frequency.is_some_and(|it| it.failed > it.seeds) {
                return Err("`frequency` has more failures than seeds".into());
            }
            let seed_counts =
                entry.frequency.iter().map(|it| &it.seeds).chain(entry.sibling_seeds.values());
            if seed_counts.max().is_some_and(|seeds| *seeds > SEED_COUNT_MAX) {
                return Err("a number of seeds is out of range".into());
            }
            Ok((entry.key(), Some(entry)))
        }
        Some(other) => Err(invalid!(
            "unsupported format {other}; this version reads formats up to {FORMAT}, so use a newer version"
        )),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const LINE: &str = r#"{"format":3,"scenario":"s","class":"panic","check":"kernel","code":"panic","place":"a.rs","also":["b"],"frequency":{"failed":3,"seeds":20},"causes":[{"needs":["restart"],"site":"a b","count":2}]}"#;

    proptest! {
        #[test]
        fn a_damaged_line_is_read_or_rejected(at in 0..LINE.len(), len in 0..9usize, insert in "[ -~]{0,4}") {
            let line = format!("{}{insert}{}", &LINE[..at], &LINE[(at + len).min(LINE.len())..]);
            if let Ok(entry) = parse_line(&line) {
                let known = KnownFailures { entries: [entry.clone()].into(), unswept_swarm: None };
                prop_assert_eq!(parse_line(&known.to_text()), Ok(entry));
            }
        }
    }
}
