//! Groups failures into kinds that are stable across seeds and commits. A kind consists of the
//! class, the check and the `place`: the start of the violation's text, with every word that
//! contains a digit masked. This ignores hosts, terms, keys and line numbers, but still
//! distinguishes two ways of violating one invariant.
//!
//! A file of known kinds has one JSON object per line: `{scenario, class, check, place}`, plus
//! `format` if it is not 1. Root causes are not analysed, so two bugs that produce the same text
//! are one kind.

use std::collections::BTreeSet;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::error::Error;
pub(super) use crate::signature::violation_signature;

/// The supported version of the file format.
const KNOWN_FAILURES_VERSION: u64 = 1;

/// The identity of a failure, used to group duplicates.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FailureKindKey {
    /// The scenario's name.
    pub scenario: String,
    /// The class, or the verdict where there is none.
    pub class: String,
    /// The violated check.
    pub check: String,
    /// The start of the violation's text, without numbers.
    pub place: String,
}

/// Reads a file of known kinds. A missing file counts as empty.
pub fn read_known_failures(path: &Path) -> Result<BTreeSet<FailureKindKey>, Error> {
    if !path.exists() {
        return Ok(BTreeSet::new());
    }
    let parse_line = |line: &str| {
        let value: serde_json::Value =
            serde_json::from_str(line).map_err(|e| format!("not JSON: {e}"))?;
        match value["format"].as_u64() {
            None | Some(KNOWN_FAILURES_VERSION) => {
                serde_json::from_value(value).map_err(|e| format!("not a valid known failure: {e}"))
            }
            Some(other) => Err(format!(
                "unsupported format {other}; this version reads format {KNOWN_FAILURES_VERSION}, so use a \
                 newer version"
            )),
        }
    };
    let text = host::text::read_text_file(path)?;
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
    let line_error =
        |number: u64, why| Error::invalid_data(format!("{}:{number}: {why}", path.display()));
    lines.map(|(number, line)| parse_line(line).map_err(|why| line_error(number, why))).collect()
}

/// Serialises kinds in the format that [`read_known_failures`] parses.
pub fn format_known_failures<'a>(kinds: impl IntoIterator<Item = &'a FailureKindKey>) -> String {
    kinds.into_iter().map(crate::json::to_json_line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_ignores_numbers_but_not_words() {
        let voted =
            violation_signature("n5 voted for n4 and, after its power loss, for n5 (term 2)");
        assert_eq!(voted, "# voted for # and, after its power loss, for # (term #");
        assert_eq!(
            voted,
            violation_signature("n1 voted for n12 and, after its power loss, for n3 (term 40)")
        );
        assert_ne!(voted, violation_signature("n1 voted for n2 and then for n3 (term 4)"));
        assert_eq!(
            violation_signature("n1, n2, n3 lag; n4 is down"),
            violation_signature("n2 lag")
        );
        assert_eq!(
            violation_signature("n1: panic at src/log.rs:12:5"),
            violation_signature("n2: panic at src/log.rs:99:1")
        );
        assert_ne!(
            violation_signature("n1: panic at src/log.rs:12:5"),
            violation_signature("n1: panic at src/wal.rs:12:5")
        );
    }
}
