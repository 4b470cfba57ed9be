//! The file of known failures, which has one JSON object per line.
//!
//! - Format 2: `{format, scenario, class, check, code, place, also, frequency}`.
//! - Format 1, without `format`: `{scenario, class, check, place}`, where `place` is the start of the
//!   violation's text. Such a line stays as it is until its scenario is remembered again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use seed::evidence::ViolationKind;
use serde::{Deserialize, Serialize};

pub use super::frequency::Frequency;
use crate::error::Error;
use crate::json::to_json_line;

const FORMAT: u64 = 2;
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

/// A line in format 2.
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
    also: BTreeSet<String>,
    /// `None` if the seeds were not a representative sample.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    frequency: Option<Frequency>,
}

impl KnownFailure {
    pub(super) fn new(
        key: &FailureKindKey,
        kind: &ViolationKind,
        also: BTreeSet<String>,
        frequency: Option<Frequency>,
    ) -> KnownFailure {
        let FailureKindKey { scenario, class, check, .. } = key.clone();
        let ViolationKind { code, place, .. } = kind.clone();
        KnownFailure { format: FORMAT, scenario, class, check, code, place, also, frequency }
    }

    fn key(&self) -> FailureKindKey {
        let kind = ViolationKind::new(&self.code).at(&self.place);
        FailureKindKey::new(&self.scenario, &self.class, &self.check, &kind)
    }
}

/// The contents of a file of known failures.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownFailures {
    /// `None` for a line in format 1.
    entries: BTreeMap<FailureKindKey, Option<KnownFailure>>,
}

impl KnownFailures {
    /// Reads a file. A missing file counts as empty.
    pub fn read(path: &Path) -> Result<KnownFailures, Error> {
        if !path.exists() {
            return Ok(KnownFailures::default());
        }
        let text = host::text::read_text_file(path)?;
        let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
        let parse = |(number, line): (u64, &str)| {
            parse_line(line)
                .map_err(|why| Error::invalid_data(format!("{}:{number}: {why}", path.display())))
        };
        Ok(KnownFailures { entries: lines.map(parse).collect::<Result<_, _>>()? })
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

    /// Adds a failure, unless it is known in format 2.
    pub(super) fn add(&mut self, failure: KnownFailure) {
        self.entries.entry(failure.key()).or_default().get_or_insert(failure);
    }

    pub(super) fn frequency(&self, key: &FailureKindKey) -> Option<Frequency> {
        self.entries.get(key)?.as_ref()?.frequency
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

fn parse_line(line: &str) -> Result<(FailureKindKey, Option<KnownFailure>), String> {
    let value: serde_json::Value =
        serde_json::from_str(line).map_err(|e| format!("not JSON: {e}"))?;
    let invalid = |error| format!("not a valid known failure: {error}");
    match value["format"].as_u64() {
        None | Some(1) => Ok((serde_json::from_value(value).map_err(invalid)?, None)),
        Some(FORMAT) => {
            let entry: KnownFailure = serde_json::from_value(value).map_err(invalid)?;
            if entry.frequency.is_some_and(|it| it.failed > it.seeds) {
                return Err("`frequency` has more failures than seeds".to_string());
            }
            Ok((entry.key(), Some(entry)))
        }
        Some(other) => Err(format!(
            "unsupported format {other}; this version reads formats up to {FORMAT}, so use a newer version"
        )),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const LINE: &str = r#"{"format":2,"scenario":"s","class":"panic","check":"kernel","code":"panic","place":"a.rs","also":["b"],"frequency":{"failed":3,"seeds":20}}"#;

    proptest! {
        #[test]
        fn a_damaged_line_is_read_or_rejected(at in 0..LINE.len(), len in 0..9usize, insert in "[ -~]{0,4}") {
            let line = format!("{}{insert}{}", &LINE[..at], &LINE[(at + len).min(LINE.len())..]);
            if let Ok(entry) = parse_line(&line) {
                let known = KnownFailures { entries: [entry.clone()].into() };
                prop_assert_eq!(parse_line(&known.to_text()), Ok(entry));
            }
        }
    }
}
