//! Sets of byte offsets.

use std::collections::BTreeMap;
use std::ops::Range;

/// A set of offsets, stored as ranges that neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeSet {
    end_by_start: BTreeMap<u64, u64>,
    len: u64,
}

/// The smallest range of whole `unit`s that contains `range`.
pub(crate) fn round_out(range: &Range<u64>, unit: u64) -> Range<u64> {
    range.start / unit * unit..range.end.checked_next_multiple_of(unit).unwrap_or(u64::MAX)
}

/// The largest range of whole `unit`s inside `range`. It may be empty.
pub(crate) fn round_in(range: &Range<u64>, unit: u64) -> Range<u64> {
    range.start.next_multiple_of(unit)..range.end / unit * unit
}

impl RangeSet {
    /// The number of offsets.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Whether there is no offset.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The ranges in ascending order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Range<u64>> + '_ {
        self.end_by_start.iter().map(|(start, end)| *start..*end)
    }

    /// The parts of the set that are inside `range`.
    pub fn within(&self, range: Range<u64>) -> impl Iterator<Item = Range<u64>> + '_ {
        let before = self.end_by_start.range(..=range.start).next_back();
        let first = before.map_or(range.start, |(start, _)| *start);
        self.end_by_start
            .range(first..range.end.max(first))
            .map(move |(start, end)| range.start.max(*start)..range.end.min(*end))
            .filter(|part| !part.is_empty())
    }

    /// The parts of `range` that are not in the set.
    pub fn gaps(&self, range: Range<u64>) -> RangeSet {
        let mut gaps = RangeSet::from_iter([range.clone()]);
        self.within(range).for_each(|part| gaps.remove(part));
        gaps
    }

    /// Whether any offset of `range` is in the set.
    pub fn overlaps(&self, range: Range<u64>) -> bool {
        self.within(range).next().is_some()
    }

    /// Whether every offset of `range` is in the set.
    pub fn covers(&self, range: Range<u64>) -> bool {
        let candidate = match self.end_by_start.last_key_value() {
            Some((start, end)) if *start <= range.start => Some(end),
            _ => self.end_by_start.range(..=range.start).next_back().map(|(_, end)| end),
        };
        range.is_empty() || candidate.is_some_and(|end| *end >= range.end)
    }

    /// Adds the offsets of `range`.
    pub fn insert(&mut self, mut range: Range<u64>) {
        if self.covers(range.clone()) {
            return;
        }
        while let Some((&start, &end)) = self.end_by_start.range(..=range.end).next_back()
            && end >= range.start
        {
            self.end_by_start.remove(&start);
            self.len -= end - start;
            range = range.start.min(start)..range.end.max(end);
        }
        self.end_by_start.insert(range.start, range.end);
        self.len += range.end - range.start;
    }

    /// Removes the offsets of `range`.
    pub fn remove(&mut self, range: Range<u64>) {
        while !range.is_empty()
            && let Some((&start, &end)) = self.end_by_start.range(..range.end).next_back()
            && end > range.start
        {
            self.end_by_start.remove(&start);
            self.len -= end - start;
            for rest in [start..range.start, range.end..end] {
                if !rest.is_empty() {
                    self.end_by_start.insert(rest.start, rest.end);
                    self.len += rest.end - rest.start;
                }
            }
        }
    }
}

impl Extend<Range<u64>> for RangeSet {
    fn extend<I: IntoIterator<Item = Range<u64>>>(&mut self, ranges: I) {
        ranges.into_iter().for_each(|range| self.insert(range));
    }
}

impl FromIterator<Range<u64>> for RangeSet {
    fn from_iter<I: IntoIterator<Item = Range<u64>>>(ranges: I) -> RangeSet {
        let mut set = RangeSet::default();
        set.extend(ranges);
        set
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behaves_like_a_set_of_numbers(
            steps in prop::collection::vec((any::<bool>(), 0u64..40, 0u64..40), 0..30),
        ) {
            let mut set = RangeSet::default();
            let mut numbers = BTreeSet::new();
            for (inserts, start, end) in steps {
                prop_assert_eq!(set.covers(start..end), (start..end).all(|n| numbers.contains(&n)));
                let missing = (start..end).filter(|n| !numbers.contains(n));
                prop_assert!(set.gaps(start..end).iter().flatten().eq(missing));
                if inserts {
                    set.insert(start..end);
                    numbers.extend(start..end);
                } else {
                    set.remove(start..end);
                    numbers.retain(|n| !(start..end).contains(n));
                }
                prop_assert!(set.iter().flatten().eq(numbers.iter().copied()));
                prop_assert_eq!(set.len(), numbers.len() as u64);
            }
        }
    }
}
