//! Metrics of consumer groups. Most records are read once, but if a member leaves or dies with
//! processed records uncommitted, the next owner reads them again.
//!
//! A run without groups has none of these metrics. Not measured: how long a record waits until it
//! is read.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::event::GroupEvent;
use generic_checks::common::entry::{define_metric_group, make_without_argument};
use generic_checks::common::metric;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::partition::{PerPartition, get_or_default};

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures consumer groups: generations; records_consumed; records_doubled (records processed \
     more than once); commits_refused",
    make_without_argument::<ConsumerGroupMetrics>,
);

/// A set of processed offsets, stored as disjoint, non-adjacent ranges: a map from start to
/// exclusive end.
#[derive(Default)]
pub(crate) struct ProcessedOffsets(BTreeMap<i64, i64>);

impl ProcessedOffsets {
    /// Adds the offsets `first..end` and returns how many of them were already in the set.
    pub(crate) fn add(&mut self, first: i64, end: i64) -> u64 {
        let mut from = first;
        let mut to = end;
        let mut repeated = 0;
        while let Some((&range_start, &range_end)) = self.0.range(..=to).next_back()
            && range_end >= first
        {
            repeated += (range_end.min(end) - range_start.max(first)).max(0) as u64;
            (from, to) = (from.min(range_start), to.max(range_end));
            self.0.remove(&range_start);
            if range_start <= first {
                break;
            }
        }
        self.0.insert(from, to);
        repeated
    }

    /// Returns the first unprocessed offset after the lowest processed one, if it is less than
    /// `before`.
    pub(crate) fn first_gap(&self, before: i64) -> Option<i64> {
        let (_, until) = self.0.first_key_value()?;
        (*until < before).then_some(*until)
    }
}

#[derive(Default)]
struct ConsumerGroupMetrics {
    generation_count: u64,
    records_consumed: u64,
    records_reprocessed: u64,
    commits_refused: u64,
    processed_offsets: PerPartition<BTreeMap<Arc<str>, ProcessedOffsets>>,
}

impl ConsumerGroupMetrics {
    fn on_group_event(&mut self, event: &GroupEvent) {
        match event {
            GroupEvent::Generation { .. } => self.generation_count += 1,
            GroupEvent::CommitRefused { .. } => self.commits_refused += 1,
            GroupEvent::Consumed { place, group, first, end, .. } => {
                let groups = get_or_default(&mut self.processed_offsets, place);
                let processed = groups.entry(group.clone()).or_default();
                self.records_consumed += (end - first) as u64;
                self.records_reprocessed += processed.add(*first, *end);
            }
            _ => {}
        }
    }
}

impl Check for ConsumerGroupMetrics {
    hears!(GroupEvent);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        observed.get().into_iter().for_each(|event| self.on_group_event(event));
        Ok(())
    }

    fn measures(&self, _: &CheckView<'_>) -> Vec<Measure> {
        if self.generation_count == 0 {
            return Vec::new();
        }
        vec![
            metric::count("generations", self.generation_count),
            metric::count("records_consumed", self.records_consumed),
            metric::count("records_doubled", self.records_reprocessed),
            metric::count("commits_refused", self.commits_refused),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn ranges_match_a_plain_set_of_offsets(ranges in prop::collection::vec((0..60i64, 1..9i64), 0..40)) {
            let mut done = ProcessedOffsets::default();
            let mut known = std::collections::BTreeSet::new();
            for (first, count) in ranges {
                let before = (first..first + count).filter(|at| !known.insert(*at)).count();
                prop_assert_eq!(done.add(first, first + count), before as u64);
                let least = *known.first().unwrap();
                let gap = (least..70).find(|at| !known.contains(at)).unwrap();
                prop_assert_eq!(done.first_gap(gap), None);
                prop_assert_eq!(done.first_gap(gap + 1), Some(gap));
            }
        }
    }
}
