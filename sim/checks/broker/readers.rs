//! Metrics of consumer groups. Most records are read once, but if a member leaves or dies with
//! processed records uncommitted, the next owner reads them again.
//!
//! A run without groups has none of these metrics. Not measured: how long a record waits until it
//! is read.

use std::sync::Arc;

use broker::event::GroupEvent;
use seed::check::{Check, Fact, Finding, Measure, Unit, View};
use seed::registry::CheckWord;

use crate::broker::partition::Places;
use crate::common::word::{measured, plain};

pub const WORD: CheckWord = measured(
    "measures consumer groups: generations; records_consumed; records_doubled (records processed \
     more than once); commits_refused",
    plain::<Readers>,
);

/// A set of processed offsets, stored as disjoint, non-adjacent ranges: a map from start to
/// exclusive end.
#[derive(Default)]
pub(crate) struct Done(std::collections::BTreeMap<i64, i64>);

impl Done {
    /// Adds the offsets `first..end` and returns how many of them were already in the set.
    pub(crate) fn add(&mut self, first: i64, end: i64) -> u64 {
        let mut from = first;
        let mut to = end;
        let mut again = 0;
        while let Some((&known, &until)) = self.0.range(..=to).next_back()
            && until >= first
        {
            again += (until.min(end) - known.max(first)).max(0) as u64;
            (from, to) = (from.min(known), to.max(until));
            self.0.remove(&known);
            if known <= first {
                break;
            }
        }
        self.0.insert(from, to);
        again
    }

    /// Returns the first unprocessed offset after the lowest processed one, if it is less than
    /// `before`.
    pub(crate) fn gap(&self, before: i64) -> Option<i64> {
        let (_, until) = self.0.first_key_value()?;
        (*until < before).then_some(*until)
    }
}

#[derive(Default)]
struct Readers {
    generations: u64,
    consumed: u64,
    doubled: u64,
    refused: u64,
    done: Places<Vec<(Arc<str>, Done)>>,
}

impl Readers {
    fn note(&mut self, event: &GroupEvent) {
        match event {
            GroupEvent::Generation { .. } => self.generations += 1,
            GroupEvent::CommitRefused { .. } => self.refused += 1,
            GroupEvent::Consumed { place, group, first, end, .. } => {
                let groups = crate::broker::partition::at(&mut self.done, place);
                let at = groups.iter().position(|(name, _)| name == group).unwrap_or_else(|| {
                    groups.push((group.clone(), Done::default()));
                    groups.len() - 1
                });
                self.consumed += (end - first) as u64;
                self.doubled += groups[at].1.add(*first, *end);
            }
            _ => {}
        }
    }
}

impl Check for Readers {
    hears!(GroupEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        fact.get().into_iter().for_each(|event| self.note(event));
        Ok(())
    }

    fn measures(&self, _: &View<'_>) -> Vec<Measure> {
        let all = [
            ("generations", self.generations),
            ("records_consumed", self.consumed),
            ("records_doubled", self.doubled),
            ("commits_refused", self.refused),
        ];
        let some = if self.generations > 0 { &all[..] } else { &[] };
        some.iter()
            .map(|(name, value)| Measure { name, value: *value, unit: Unit::Count })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn ranges_match_a_plain_set_of_offsets(ranges in prop::collection::vec((0..60i64, 1..9i64), 0..40)) {
            let mut done = Done::default();
            let mut known = std::collections::BTreeSet::new();
            for (first, count) in ranges {
                let before = (first..first + count).filter(|at| !known.insert(*at)).count();
                prop_assert_eq!(done.add(first, first + count), before as u64);
                let least = *known.first().unwrap();
                let gap = (least..70).find(|at| !known.contains(at)).unwrap();
                prop_assert_eq!(done.gap(gap), None);
                prop_assert_eq!(done.gap(gap + 1), Some(gap));
            }
        }
    }
}
