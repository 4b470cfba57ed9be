//! Reduces a list that causes a failure to the items that the failure needs.
//!
//! This is delta debugging: it tries to remove all items, then halves, quarters and so on, until no
//! single item can be removed. Source: Zeller and Hildebrandt, "Simplifying and isolating
//! failure-inducing input", 2002.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// Tests candidates. A closure that returns whether one candidate fails is an oracle too.
pub trait Oracle<T> {
    /// Returns the position of the first candidate that fails, if any does. The outer `None` ends the
    /// search, because the budget is spent.
    fn first_failing(&mut self, candidates: &[Vec<T>]) -> Option<Option<usize>>;

    /// How many candidates it can test concurrently. The result does not depend on this.
    fn width(&self) -> usize {
        1
    }

    /// Whether the latest failure used `item`. The other items are removed without a test.
    fn has_used(&self, _item: &T) -> bool {
        true
    }
}

impl<T, F: FnMut(&[T]) -> Option<bool>> Oracle<T> for F {
    fn first_failing(&mut self, candidates: &[Vec<T>]) -> Option<Option<usize>> {
        assert_eq!(candidates.len(), 1, "a closure has a width of 1");
        Some(self(&candidates[0])?.then_some(0))
    }
}

/// A list that still fails.
#[derive(Debug, PartialEq, Eq)]
pub struct Minimised<T> {
    /// The remaining items, in their original order.
    pub items: Vec<T>,
    /// Whether the list passes without any one of them. It is false if the budget ran out.
    pub is_minimal: bool,
}

/// Minimises `items`, which must fail. Earlier items are removed first, and no candidate that has
/// passed is tested again.
pub fn minimise<T: Clone>(items: &[T], oracle: &mut impl Oracle<T>) -> Minimised<T> {
    let select = |indices: &Vec<usize>| indices.iter().map(|index| items[*index].clone()).collect();
    // Thousands of candidates with thousands of items each would be too large to keep.
    let hash = |indices: &Vec<usize>| BuildHasherDefault::<DefaultHasher>::new().hash_one(indices);
    let mut passed = BTreeSet::new();
    let mut kept: Vec<usize> = (0..items.len()).collect();
    let mut size = kept.len();
    while size > 0 {
        let count_before = kept.len();
        let mut at = 0;
        loop {
            let without = |start: usize| {
                (start, [&kept[..start], &kept[kept.len().min(start + size)..]].concat())
            };
            let all = (at..kept.len()).step_by(size).map(without);
            let untested = all.filter(|(_, rest)| !passed.contains(&hash(rest)));
            let (starts, mut batch): (Vec<_>, Vec<_>) =
                untested.take(oracle.width().max(1)).unzip();
            let Some(last_start) = starts.last() else { break };
            let candidates: Vec<Vec<T>> = batch.iter().map(select).collect();
            let Some(failing) = oracle.first_failing(&candidates) else {
                return Minimised { items: select(&kept), is_minimal: false };
            };
            // Results after the first failure are ignored, so that the width makes no difference.
            passed.extend(batch[..failing.unwrap_or(batch.len())].iter().map(hash));
            at = last_start + size;
            if let Some(position) = failing {
                kept = batch.swap_remove(position);
                let is_used = |index: &usize| oracle.has_used(&items[*index]);
                // The next chunk is the one that has moved into the place of the removed one.
                at = kept[..starts[position]].iter().filter(|index| is_used(index)).count();
                kept.retain(is_used);
            }
        }
        // Removing one item can make an earlier one removable, so the last round repeats.
        if size > 1 || kept.len() == count_before {
            size = (size / 2).min(kept.len());
        }
    }
    Minimised { items: select(&kept), is_minimal: true }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A list of numbers below 8 fails if the table has `true` at the index with those bits.
    struct TableOracle<'a> {
        table: &'a [bool],
        width: usize,
        batches_left: usize,
        passed: BTreeSet<Vec<usize>>,
    }

    fn fails(table: &[bool], items: &[usize]) -> bool {
        items.len() == 8 || table[items.iter().map(|item| 1 << item).sum::<usize>()]
    }

    impl Oracle<usize> for TableOracle<'_> {
        fn first_failing(&mut self, candidates: &[Vec<usize>]) -> Option<Option<usize>> {
            assert!((1..=self.width).contains(&candidates.len()));
            self.batches_left = self.batches_left.checked_sub(1)?;
            let failing = candidates.iter().position(|it| fails(self.table, it));
            for candidate in &candidates[..failing.unwrap_or(candidates.len())] {
                assert!(self.passed.insert(candidate.clone()), "{candidate:?} was tested twice");
            }
            Some(failing)
        }

        fn width(&self) -> usize {
            self.width
        }
    }

    fn minimise_table(table: &[bool], width: usize, batches_left: usize) -> Minimised<usize> {
        let mut oracle = TableOracle { table, width, batches_left, passed: BTreeSet::new() };
        minimise(&[0, 1, 2, 3, 4, 5, 6, 7], &mut oracle)
    }

    /// A failure that needs item 60, and never reaches the items after it.
    struct EndsAt60(Vec<Vec<usize>>);

    impl Oracle<usize> for EndsAt60 {
        fn first_failing(&mut self, candidates: &[Vec<usize>]) -> Option<Option<usize>> {
            self.0.extend_from_slice(candidates);
            Some(candidates.iter().position(|it| it.contains(&60)))
        }

        fn has_used(&self, item: &usize) -> bool {
            *item <= 60
        }
    }

    #[test]
    fn unused_items_are_removed_without_a_test() {
        let mut oracle = EndsAt60(Vec::new());
        assert_eq!(minimise(&Vec::from_iter(0..100), &mut oracle).items, [60]);
        assert_eq!(oracle.0[..2], [Vec::new(), Vec::from_iter(50..100)]);
        assert!(oracle.0[2..].iter().flatten().all(|item| *item <= 60));
    }

    proptest! {
        #[test]
        fn result_fails_and_is_minimal_if_it_says_so(
            table in prop::collection::vec(prop::bool::weighted(0.3), 256),
            width in 1..5usize,
            budget in 0..40usize,
        ) {
            let Minimised { items, is_minimal } = minimise_table(&table, width, budget);
            prop_assert!(fails(&table, &items) && items.is_sorted());
            for at in (0..items.len()).filter(|_| is_minimal) {
                prop_assert!(!fails(&table, &[&items[..at], &items[at + 1..]].concat()));
            }
        }

        #[test]
        fn result_does_not_depend_on_the_width(
            table in prop::collection::vec(prop::bool::weighted(0.3), 256),
            width in 2..9usize,
        ) {
            let sequential = minimise_table(&table, 1, usize::MAX);
            prop_assert!(sequential.is_minimal);
            prop_assert_eq!(sequential, minimise_table(&table, width, usize::MAX));
        }

        #[test]
        fn needed_items_are_found_in_logarithmically_many_tests(
            needed in prop::collection::btree_set(0..256usize, 0..5),
        ) {
            let mut tests = 0..1 + 3 * 8 * needed.len();
            let mut fails = |kept: &[usize]| tests.next().map(|_| needed.iter().all(|it| kept.contains(it)));
            let found = minimise(&Vec::from_iter(0..256), &mut fails);
            prop_assert_eq!(found, Minimised { items: Vec::from_iter(needed), is_minimal: true });
        }
    }
}
