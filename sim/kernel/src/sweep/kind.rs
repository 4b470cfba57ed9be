//! A kind of failure: what stays the same of it under another seed, and after another commit. That is its
//! class, its check, and its place: how the check's sentence begins, without whatever has a digit in it. So
//! hosts, terms, keys and lines of code fall away, and two ways to break one claim stay two.
//!
//! A file of known kinds has a line of JSON for each: `{scenario, class, check, place}`, and `format` if that
//! is not 1. Left out: causes; two defects that break a claim in the same words are one kind.

use std::collections::BTreeSet;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::error::Error;

/// Words of a sentence that make its place.
const PLACE_WORDS: usize = 16;
/// The format that is read.
const FORMAT: u64 = 1;

/// What failures have in common that are one finding.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Kind {
    /// The scenario's name.
    pub scenario: String,
    /// The class, or the verdict where there is none.
    pub class: String,
    /// The violated check.
    pub check: String,
    /// The start of the violation's text, without numbers.
    pub place: String,
}

/// Where a violation was, by its sentence.
pub(super) fn place(text: &str) -> String {
    let has_digit = |part: &str| part.contains(|c: char| c.is_ascii_digit());
    // Of `src/log.rs:12:5` the file stays.
    let word = |word| match str::split_once(word, ".rs:") {
        Some((file, _)) => file,
        None if has_digit(word) || word == "absent" => "#",
        None => word,
    };
    // What follows a semicolon is detail.
    let mut words: Vec<&str> =
        text.split(';').next().unwrap_or(text).split_whitespace().map(word).collect();
    words.dedup();
    words.truncate(PLACE_WORDS);
    words.join(" ")
}

/// The kinds of a file; one that is not there has none.
pub fn read(path: &Path) -> Result<BTreeSet<Kind>, Error> {
    if !path.exists() {
        return Ok(BTreeSet::new());
    }
    let one = |line: &str| {
        let value: serde_json::Value =
            serde_json::from_str(line).map_err(|e| format!("not JSON: {e}"))?;
        match value["format"].as_u64() {
            None | Some(FORMAT) => {
                serde_json::from_value(value).map_err(|e| format!("no kind of failure: {e}"))
            }
            Some(other) => {
                Err(format!("format {other}; this program reads {FORMAT}, use a later one"))
            }
        }
    };
    let text = host::text::read(path)?;
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
    let at = |number: u64, why| Error::data(format!("{}:{number}: {why}", path.display()));
    lines.map(|(number, line)| one(line).map_err(|why| at(number, why))).collect()
}

/// Kinds as their file has them.
pub fn text<'a>(kinds: impl IntoIterator<Item = &'a Kind>) -> String {
    kinds.into_iter().map(crate::json::line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_the_same_under_other_numbers_and_not_under_other_words() {
        let voted = place("n5 voted for n4 and, after its power loss, for n5 (term 2)");
        assert_eq!(voted, "# voted for # and, after its power loss, for # (term #");
        assert_eq!(voted, place("n1 voted for n12 and, after its power loss, for n3 (term 40)"));
        assert_ne!(voted, place("n1 voted for n2 and then for n3 (term 4)"));
        assert_eq!(place("n1, n2, n3 lag; n4 is down"), place("n2 lag"));
        assert_eq!(place("n1: panic at src/log.rs:12:5"), place("n2: panic at src/log.rs:99:1"));
        assert_ne!(place("n1: panic at src/log.rs:12:5"), place("n1: panic at src/wal.rs:12:5"));
    }
}
