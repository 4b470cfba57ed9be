//! Splits the text of an event or a violation into the terms by which they are compared.

use std::collections::BTreeSet;

/// A number after one of these words counts something else than a position in a log.
const COUNTERS: &[&str] = &[
    "term",
    "epoch",
    "generation",
    "boot",
    "op",
    "session",
    "producer",
    "error",
    "pid",
    "size",
    "sequence",
];
/// A number before one of these words is an amount.
const UNITS: &[&str] = &[
    "ms", "s", "bytes", "batch", "batches", "record", "records", "tasks", "read", "percent", "per",
];
const STOP_WORDS: &[&str] = &[
    "after", "all", "although", "and", "any", "are", "before", "but", "can", "every", "for",
    "from", "had", "has", "have", "its", "may", "more", "node", "not", "now", "one", "only",
    "prints", "that", "the", "was", "when", "which", "with", "within",
];
/// Words are compared by this many letters, so that `commits` matches `committed`.
const STEM_CHARS: usize = 5;
/// The rest of a long line of output is ignored.
const TOKENS_MAX: usize = 120;

/// What a text mentions.
#[derive(Debug, Default)]
pub struct Terms {
    /// Such as `n2` and `c14`.
    pub hosts: BTreeSet<String>,
    /// Keys, partitions and files, such as `k07` and `orders-2`.
    pub names: BTreeSet<String>,
    /// Stems of words, and counters such as `term 2`.
    pub words: BTreeSet<String>,
    /// Offsets, indices and versions, as inclusive ranges.
    pub positions: Vec<(u64, u64)>,
}

impl Terms {
    pub fn of(text: &str) -> Terms {
        let is_separator = |c: char| !c.is_alphanumeric() && !"-_.".contains(c);
        let text = text.replace("..=", " to ").replace("..", " to ").replace('%', " percent");
        let tokens = text.split(is_separator).map(|token| token.trim_matches(['.', '-']));
        let tokens: Vec<&str> = tokens.filter(|token| !token.is_empty()).take(TOKENS_MAX).collect();
        let mut terms = Terms::default();
        for (at, token) in tokens.iter().enumerate() {
            let before = |distance| at.checked_sub(distance).map_or("", |at| tokens[at]);
            if let Ok(number) = token.parse::<u64>() {
                let start = before(2).parse::<u64>().ok().filter(|_| before(1) == "to");
                if COUNTERS.contains(&before(1)) {
                    terms.words.insert(format!("{} {number}", before(1)));
                } else if [before(1), before(2)].iter().any(|it| it.ends_with(".rs")) {
                    // The line or the column of a panic.
                } else if tokens.get(at + 1).is_none_or(|next| !UNITS.contains(next)) {
                    terms.positions.push((start.unwrap_or(number).min(number), number));
                }
            } else if is_host(token) {
                terms.hosts.insert(token.to_string());
            } else if !token.contains(|c: char| c.is_ascii_digit()) {
                terms.words.extend(token.split(['_', '-', '.']).filter_map(stem));
            } else if token.parse::<f64>().is_err() {
                terms.names.insert(token.to_string());
            }
        }
        terms
    }

    pub(crate) fn has_position(&self, position: u64) -> bool {
        self.positions.iter().any(|(first, last)| (*first..=*last).contains(&position))
    }
}

/// A text without its digits. `orders-1` and `orders-2` name different things of the same sort.
pub fn without_digits(text: &str) -> String {
    text.chars().filter(|c| !c.is_ascii_digit()).collect()
}

fn is_host(token: &str) -> bool {
    token.strip_prefix(['n', 'c']).is_some_and(|number| number.parse::<u16>().is_ok())
}

fn stem(word: &str) -> Option<String> {
    let word = word.to_lowercase();
    if word.len() < 3 || STOP_WORDS.contains(&word.as_str()) {
        return None;
    }
    let endings = ["ies", "ied", "ing", "ed", "es", "s", "e", "y"];
    let root = endings.iter().find_map(|ending| word.strip_suffix(ending)).unwrap_or(&word);
    Some(root.chars().take(STEM_CHARS).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn positions_are_told_from_counters_and_amounts() {
        let terms = Terms::of("n3 commits 150..=153 of orders-0 after 12 ms, at 1.5 s, epoch 7");
        assert!(terms.hosts.iter().eq(["n3"]) && terms.names.iter().eq(["orders-0"]));
        assert!(terms.words.is_superset(&Terms::of("committed in epoch 7").words));
        assert_eq!([151, 154, 12, 7].map(|it| terms.has_position(it)), [true, false, false, false]);
    }

    proptest! {
        #[test]
        fn any_text_has_ordered_ranges(text in "(\\PC|[0-9]{1,22}| to |\\.\\.=?){0,40}") {
            prop_assert!(Terms::of(&text).positions.iter().all(|(first, last)| first <= last));
        }
    }
}
