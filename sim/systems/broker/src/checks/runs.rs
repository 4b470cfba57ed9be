//! A run-length encoded map from integers to integers, such as record numbers to offsets or offsets
//! to record numbers. A run maps consecutive keys to consecutive values, so a million records
//! written in order take one run. Each run also has a tag, for cases in which the value alone does
//! not identify a record.
//!
//! A key has one value. Inserting a different value is a conflict and leaves the map unchanged. Not
//! supported: removal.

use std::collections::BTreeMap;

/// A run-length encoded map from integer keys to tagged integer values.
#[derive(Clone, Debug)]
pub(crate) struct RunLengthMap<T> {
    /// The runs, by their first key.
    runs: BTreeMap<u64, ConsecutiveEntries<T>>,
}

/// `len` consecutive keys that map to consecutive values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConsecutiveEntries<T> {
    /// The first key.
    pub(crate) first_key: u64,
    /// The number of keys.
    pub(crate) len: u64,
    /// The value of the first key.
    pub(crate) first_value: u64,
    /// Qualifies the values, for example with the client that numbered the records.
    pub(crate) tag: T,
}

/// An attempt to insert a key that already has a different value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct InsertConflict<T> {
    /// The first conflicting key.
    pub(crate) key: u64,
    /// The existing tag and value.
    pub(crate) existing: (T, u64),
    /// The rejected tag and value.
    pub(crate) rejected: (T, u64),
}

impl<T> ConsecutiveEntries<T> {
    /// Returns the key after the last one.
    pub(crate) fn end_key(&self) -> u64 {
        self.first_key + self.len
    }

    /// Returns the first key and the length of the part of the run whose values are at least
    /// `value`.
    fn key_span_from_value(&self, value: u64) -> (u64, u64) {
        let before = value.saturating_sub(self.first_value).min(self.len);
        (self.first_key + before, self.len - before)
    }

    /// Returns the value of `key`, which must be at least `first_key`.
    fn value_of(&self, key: u64) -> u64 {
        self.first_value.wrapping_add(key - self.first_key)
    }
}

impl<T: Eq> ConsecutiveEntries<T> {
    /// Whether the runs have the same tag, and the same difference between value and key.
    fn agrees_with(&self, other: &ConsecutiveEntries<T>) -> bool {
        let difference = |run: &Self| run.first_value.wrapping_sub(run.first_key);
        self.tag == other.tag && difference(self) == difference(other)
    }
}

impl<T> Default for RunLengthMap<T> {
    fn default() -> RunLengthMap<T> {
        RunLengthMap { runs: BTreeMap::new() }
    }
}

impl<T: Copy + Eq> RunLengthMap<T> {
    /// Inserts a run. Fails if one of its keys already has a different value or tag.
    pub(crate) fn insert(&mut self, run: ConsecutiveEntries<T>) -> Result<(), InsertConflict<T>> {
        if run.len == 0 {
            return Ok(());
        }
        // Usually at most one run touches the new one, from below, and one lookup is enough.
        if let Some((_, last)) = self.runs.range_mut(..=run.end_key()).next_back()
            && last.first_key <= run.first_key
        {
            if run.first_key <= last.end_key() && last.agrees_with(&run) {
                last.len = last.len.max(run.end_key() - last.first_key);
                return Ok(());
            }
            if last.end_key() <= run.first_key {
                self.runs.insert(run.first_key, run);
                return Ok(());
            }
        }
        let mut merged = run;
        let mut end = run.end_key();
        let mut joined = Vec::new();
        let from =
            self.runs.range(..run.first_key).next_back().map_or(run.first_key, |(first, _)| *first);
        for other in self.runs.range(from..=run.end_key()).map(|(_, other)| *other) {
            let low = run.first_key.max(other.first_key);
            let high = run.end_key().min(other.end_key());
            let agrees = other.agrees_with(&run);
            if low < high && !agrees {
                let existing = (other.tag, other.value_of(low));
                return Err(InsertConflict {
                    key: low,
                    existing,
                    rejected: (run.tag, run.value_of(low)),
                });
            }
            if low <= high && agrees {
                joined.push(other.first_key);
                if other.first_key < merged.first_key {
                    (merged.first_key, merged.first_value) = (other.first_key, other.first_value);
                }
                end = end.max(other.end_key());
            }
        }
        for first in joined {
            self.runs.remove(&first);
        }
        merged.len = end - merged.first_key;
        self.runs.insert(merged.first_key, merged);
        Ok(())
    }

    /// Returns the first key in `first..first + len` that is not in the map.
    pub(crate) fn first_missing(&self, first: u64, len: u64) -> Option<u64> {
        let mut next = first;
        if let Some((_, run)) = self.runs.range(..=first).next_back() {
            next = next.max(run.end_key());
        }
        for (_, run) in self.runs.range(first..first + len) {
            if run.first_key > next {
                break;
            }
            next = next.max(run.end_key());
        }
        (next < first + len).then_some(next)
    }

    /// Counts the keys in `first..first + len` that are not in the map.
    pub(crate) fn count_missing(&self, first: u64, len: u64) -> u64 {
        let end = first + len;
        let from = self.runs.range(..=first).next_back().map_or(first, |(first, _)| *first);
        let overlap = |run: &ConsecutiveEntries<T>| {
            run.end_key().min(end).saturating_sub(run.first_key.max(first))
        };
        len - self.runs.range(from..end).map(|(_, run)| overlap(run)).sum::<u64>()
    }

    /// Returns the first key in `first..first + len` that is in the map.
    pub(crate) fn first_present(&self, first: u64, len: u64) -> Option<u64> {
        let before = self.runs.range(..=first).next_back();
        if before.is_some_and(|(_, run)| run.end_key() > first) {
            return Some(first);
        }
        self.runs.range(first..first + len).next().map(|(first, _)| *first)
    }

    /// Returns the run that contains `key`, the previous run and the next run.
    pub(crate) fn run_and_neighbors(&self, key: u64) -> [Option<ConsecutiveEntries<T>>; 3] {
        let containing = self.runs.range(..=key).next_back().map(|(_, run)| *run);
        let Some(containing) = containing.filter(|run| key < run.end_key()) else {
            return [None; 3];
        };
        let before = self.runs.range(..containing.first_key).next_back().map(|(_, run)| *run);
        let after = self.runs.range(containing.end_key()..).next().map(|(_, run)| *run);
        [Some(containing), before, after]
    }

    /// Iterates over the runs in key order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &ConsecutiveEntries<T>> {
        self.runs.values()
    }
}

/// A set of integers: a map whose values are unused.
pub(crate) type RangeSet = RunLengthMap<()>;

impl RunLengthMap<()> {
    /// Adds `first..first + len` to the set.
    pub(crate) fn add_range(&mut self, first_key: u64, len: u64) {
        self.insert(ConsecutiveEntries { first_key, len, first_value: first_key, tag: () })
            .expect("a set maps each key to itself, so it has no conflicts");
    }

    /// Finds the keys that have a value of at least `min_value` and are not in `set`. Returns the
    /// first such key and their count.
    pub(crate) fn keys_missing_from(
        &self,
        set: Option<&RangeSet>,
        min_value: u64,
    ) -> (Option<u64>, u64) {
        let empty = RangeSet::default();
        let set = set.unwrap_or(&empty);
        let runs = || self.iter().map(|run| run.key_span_from_value(min_value));
        let first = runs().find_map(|(first, len)| set.first_missing(first, len));
        (first, runs().map(|(first, len)| set.count_missing(first, len)).sum())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn consecutive_entries(first_key: u64, len: u64, to: u64) -> ConsecutiveEntries<u8> {
        ConsecutiveEntries { first_key, len, first_value: to, tag: 0 }
    }

    #[test]
    fn suffix_starts_at_any_value() {
        let suffixes = [0, 100, 103, 104, 200]
            .map(|value| consecutive_entries(7, 4, 100).key_span_from_value(value));
        assert_eq!(suffixes, [(7, 4), (7, 4), (10, 1), (11, 0), (11, 0)]);
    }

    #[test]
    fn adjacent_runs_are_merged() {
        let mut runs = RunLengthMap::default();
        for batch in [3, 0, 1, 2, 1] {
            runs.insert(consecutive_entries(10 * batch, 10, 100 + 10 * batch)).unwrap();
        }
        assert_eq!(runs.iter().copied().collect::<Vec<_>>(), [consecutive_entries(0, 40, 100)]);
    }

    #[test]
    fn conflicting_value_is_rejected_and_changes_nothing() {
        let mut runs = RunLengthMap::default();
        runs.insert(consecutive_entries(10, 10, 110)).unwrap();
        let conflict = runs.insert(consecutive_entries(15, 10, 116)).unwrap_err();
        assert_eq!(conflict, InsertConflict { key: 15, existing: (0, 115), rejected: (0, 116) });
        let tagged = ConsecutiveEntries { tag: 1, ..consecutive_entries(5, 6, 105) };
        assert_eq!(runs.insert(tagged).unwrap_err().key, 10);
        assert_eq!(runs.iter().copied().collect::<Vec<_>>(), [consecutive_entries(10, 10, 110)]);
    }

    #[test]
    fn around_returns_neighbouring_runs() {
        let mut runs = RunLengthMap::default();
        for (first, to) in [(0, 0), (5, 50), (9, 40)] {
            runs.insert(consecutive_entries(first, 2, to)).unwrap();
        }
        assert_eq!(
            runs.run_and_neighbors(6),
            [
                Some(consecutive_entries(5, 2, 50)),
                Some(consecutive_entries(0, 2, 0)),
                Some(consecutive_entries(9, 2, 40))
            ]
        );
        assert_eq!(runs.run_and_neighbors(7), [None; 3]);
    }

    proptest! {
        /// Compares the map with a `BTreeMap` that stores every key.
        #[test]
        fn range_map_matches_a_plain_map(
            puts in prop::collection::vec((0u64..40, 1u64..6, 0u64..3, 0u8..2), 1..60),
        ) {
            let mut runs = RunLengthMap::default();
            let mut plain: BTreeMap<u64, (u8, u64)> = BTreeMap::new();
            for (first_key, len, shift, tag) in puts {
                let run = ConsecutiveEntries { first_key, len, first_value: first_key + 100 * shift, tag };
                let image = |n: u64| (tag, n + 100 * shift);
                let conflicts = |n: &u64| plain.get(n).is_some_and(|is| *is != image(*n));
                let first_conflict = (first_key..first_key + len).find(conflicts);
                match runs.insert(run) {
                    Ok(()) => {
                        prop_assert_eq!(first_conflict, None);
                        plain.extend((first_key..first_key + len).map(|n| (n, image(n))));
                    }
                    Err(clash) => prop_assert_eq!(first_conflict, Some(clash.key)),
                }
                let each = |r: &ConsecutiveEntries<u8>| {
                    let ConsecutiveEntries { first_key, len, first_value: to, tag } = *r;
                    (0..len).map(move |i| (first_key + i, (tag, to + i)))
                };
                let all = runs.iter().flat_map(each);
                prop_assert_eq!(all.collect::<BTreeMap<_, _>>(), plain.clone());
                let numbers: Vec<u64> = runs.iter().map(|r| r.len).collect();
                prop_assert_eq!(numbers.iter().sum::<u64>(), plain.len() as u64);
                for from in [0, 7, first_key] {
                    let absent = (from..from + 5).find(|n| !plain.contains_key(n));
                    prop_assert_eq!(runs.first_missing(from, 5), absent);
                    let absent = (from..from + 5).filter(|n| !plain.contains_key(n)).count();
                    prop_assert_eq!(runs.count_missing(from, 5), absent as u64);
                    let there = (from..from + 5).find(|n| plain.contains_key(n));
                    prop_assert_eq!(runs.first_present(from, 5), there);
                }
            }
        }
    }
}
