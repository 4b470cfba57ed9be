//! The range of a partition that is visible to consumers never shrinks. The high watermark that a
//! leader exposes to consumers only grows. A later leader exposes no high watermark until it has
//! reached the highest one of all earlier epochs, even across restarts. A deposed leader that is
//! unaware of its successor may keep exposing a lower one in its old epoch, but never more than the
//! successor's first.
//!
//! This holds because every in-sync replica has all records below the high watermark, and the next
//! leader, which is one of them, waits until its high watermark reaches the log end offset at its
//! election. The check starts over after a leader that may have lost committed records (unclean, or
//! with a corrupted disk). Not checked: the high watermarks of followers. Source: KIP-207. In the
//! report `chronik_releases`, the high watermark is stored where a single crash loses it.

use std::collections::BTreeMap;

use broker::event::BrokerEvent;
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::partition::{
    FirstCheckedEpoch, PerPartition, detect_history_reset, get_or_default,
};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "the high watermark that consumers see never decreases, even across leader changes and \
     restarts",
    make_without_argument::<HighWatermarkMonotonic>,
);

/// The lowest and highest high watermark exposed in an epoch, and the host that exposed the
/// highest.
#[derive(Clone, Copy)]
struct WatermarkRange {
    min: i64,
    max: i64,
    host_of_max: usize,
}

#[derive(Default)]
struct PartitionWatermarks {
    first_checked_epoch: FirstCheckedEpoch,
    range_by_epoch: BTreeMap<i32, WatermarkRange>,
}

impl PartitionWatermarks {
    fn forget_epochs_before(&mut self, epoch: i32) {
        self.first_checked_epoch.raise(epoch);
        let floor = self.first_checked_epoch;
        self.range_by_epoch.retain(|epoch, _| floor.is_checked(*epoch));
    }

    /// Checks a high watermark `end` that a leader exposes. Within an epoch it may decrease only if
    /// `is_response`, because fetch responses can be reordered but watermark updates cannot.
    fn check_exposed_watermark(
        &mut self,
        host: usize,
        epoch: i32,
        end: i64,
        is_response: bool,
    ) -> Result<(), String> {
        if !self.first_checked_epoch.is_checked(epoch) {
            return Ok(());
        }
        let describe = |range: &WatermarkRange, epoch: i32| {
            format!("{} in epoch {epoch}", node_name(range.host_of_max))
        };
        if let Some((before, range)) = self.range_by_epoch.range(..epoch).next_back()
            && range.max > end
        {
            return Err(format!("{} had already exposed {}", describe(range, *before), range.max));
        }
        if let Some((after, range)) = self.range_by_epoch.range(epoch + 1..).next()
            && range.min < end
        {
            return Err(format!(
                "its successor {} started with only {}",
                describe(range, *after),
                range.min
            ));
        }
        let new = WatermarkRange { min: end, max: end, host_of_max: host };
        let range = self.range_by_epoch.entry(epoch).or_insert(new);
        if !is_response && end < range.max {
            return Err(format!("it had already exposed {}", range.max));
        }
        range.min = range.min.min(end);
        if end > range.max {
            *range = WatermarkRange { min: range.min, ..new };
        }
        Ok(())
    }
}

#[derive(Default)]
struct HighWatermarkMonotonic {
    partitions: PerPartition<PartitionWatermarks>,
    compared_count: u64,
}

impl HighWatermarkMonotonic {
    fn check_event(&mut self, host: usize, event: &BrokerEvent) -> Result<(), Finding> {
        let (place, epoch, end, is_response) = match event {
            BrokerEvent::Watermark { place, epoch, end, leads: true } => {
                (place, *epoch, *end, false)
            }
            BrokerEvent::Served { place, epoch, watermark, to: -1, .. } => {
                (place, *epoch, *watermark, true)
            }
            _ => return Ok(()),
        };
        self.compared_count += 1;
        get_or_default(&mut self.partitions, place).check_exposed_watermark(host, epoch, end, is_response).map_err(|why| {
            let text = format!(
                "{} exposed an out-of-order high watermark for {place}: {end} in epoch {epoch}; \
                 {why}",
                node_name(host)
            );
            Finding::on_host(host, text)
        })
    }
}

impl Check for HighWatermarkMonotonic {
    hears!(BrokerEvent);
    ignores_broker!(Appended, Synced, Acked);
    compares!(|check| check.compared_count);
    violation_code!("went_back");

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if let Some((partition_id, epoch)) = detect_history_reset(observed, view) {
            get_or_default(&mut self.partitions, partition_id).forget_epochs_before(epoch);
        }
        observed.get().map_or(Ok(()), |event| self.check_event(observed.host, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::in_sync::tests::{fetch_served_event, watermark_event};

    fn run_check_on_events(events: &[(usize, BrokerEvent)]) -> Result<(), String> {
        let mut check = HighWatermarkMonotonic::default();
        let result = events.iter().try_for_each(|(host, event)| check.check_event(*host, event));
        result.map_err(|finding| finding.text)
    }

    #[test]
    fn watermarks_ordered_by_epoch_pass() {
        let events = [
            (0, watermark_event(1, 10)),
            (0, fetch_served_event(1, 4, 10)),
            (1, watermark_event(2, 12)),
            (0, watermark_event(1, 12)),
            (0, fetch_served_event(1, 4, 11)),
            (2, watermark_event(5, 12)),
            (2, fetch_served_event(5, 4, 12)),
        ];
        run_check_on_events(&events).unwrap();
    }

    #[test]
    fn decreasing_watermark_is_a_violation() {
        let own = run_check_on_events(&[(0, watermark_event(1, 10)), (0, watermark_event(1, 9))])
            .unwrap_err();
        assert_eq!(
            own,
            "n1 exposed an out-of-order high watermark for t-0: 9 in epoch 1; it had already \
             exposed 10"
        );
        let next = run_check_on_events(&[(0, watermark_event(1, 10)), (1, watermark_event(3, 9))])
            .unwrap_err();
        assert_eq!(
            next,
            "n2 exposed an out-of-order high watermark for t-0: 9 in epoch 3; n1 in epoch 1 had \
             already exposed 10"
        );
        assert!(
            run_check_on_events(&[(0, watermark_event(1, 10)), (1, fetch_served_event(3, 2, 9))])
                .is_err()
        );
    }

    #[test]
    fn old_leader_passing_successors_first_watermark_is_a_violation() {
        let old = run_check_on_events(&[
            (0, watermark_event(1, 10)),
            (1, watermark_event(3, 10)),
            (0, watermark_event(1, 11)),
        ])
        .unwrap_err();
        assert_eq!(
            old,
            "n1 exposed an out-of-order high watermark for t-0: 11 in epoch 1; its successor n2 \
             in epoch 3 started with only 10"
        );
    }

    #[test]
    fn check_starts_over_after_history_reset() {
        let mut marks = PartitionWatermarks::default();
        marks.check_exposed_watermark(0, 1, 10, false).unwrap();
        marks.forget_epochs_before(2);
        marks.check_exposed_watermark(1, 2, 3, false).unwrap();
        marks
            .check_exposed_watermark(0, 1, 20, false)
            .expect("epochs before the reset are ignored");
        assert!(marks.check_exposed_watermark(2, 3, 2, false).is_err());
    }
}
