//! A consumer group skips no record. Before it commits an offset, its members have processed every
//! earlier record, starting from the first that any of them read. So if a member dies before
//! processing a record, the next owner reads it.
//!
//! This holds for members that commit records only after processing them. A group that starts at
//! the log end, or whose first records were deleted from the log, is checked from where it started.
//! The check starts over if a topic is deleted and recreated. Not checked: records that have not
//! been committed yet.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::PartitionId;
use broker::event::{BrokerEvent, GroupEvent};
use generic_checks::common::entry::{define_invariant, make_without_argument};
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::readers::ProcessedOffsets;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a consumer group processes every record before it commits an offset past it",
    make_without_argument::<NoneSkipped>,
);

#[derive(Default)]
struct NoneSkipped {
    processed_offsets: BTreeMap<(Arc<str>, PartitionId), ProcessedOffsets>,
    /// The highest log start offset of each partition.
    log_starts: BTreeMap<PartitionId, i64>,
    /// Records that members processed, repeats included.
    records_consumed: u64,
    compared_count: u64,
}

impl NoneSkipped {
    /// Marks the records before `start` as processed, because they were deleted and cannot be read.
    fn mark_deleted_as_processed(&mut self, partition_id: &PartitionId, start: i64) {
        let highest = self.log_starts.entry(partition_id.clone()).or_default();
        *highest = start.max(*highest);
        for (_, processed) in self
            .processed_offsets
            .iter_mut()
            .filter(|((_, partition), _)| partition == partition_id)
        {
            if let Some(gap) = processed.first_gap(start) {
                processed.add(gap, start);
            }
        }
    }

    fn check_event(&mut self, event: &GroupEvent) -> Result<(), String> {
        match event {
            GroupEvent::Consumed { place, group, first, end, .. } => {
                self.records_consumed += u64::try_from(end - first).unwrap_or(0);
                self.processed_offsets
                    .entry((group.clone(), place.clone()))
                    .or_default()
                    .add(*first, *end);
                // A stalled member may process records that were deleted meanwhile.
                if let Some(&start) = self.log_starts.get(place).filter(|start| **start > *end) {
                    self.mark_deleted_as_processed(place, start);
                }
            }
            GroupEvent::Commits { place, group, offset, .. } => {
                let processed = self.processed_offsets.get(&(group.clone(), place.clone()));
                self.compared_count += u64::from(processed.is_some());
                if let Some(gap) = processed.and_then(|processed| processed.first_gap(*offset)) {
                    return Err(format!(
                        "group {group} committed offset {offset} of {place}, but no member has \
                         processed offset {gap}"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Check for NoneSkipped {
    hears!(BrokerEvent, GroupEvent);
    ignores_broker!(batches);
    compares!(|check| check.compared_count);
    violation_code!("skipped_records");

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        match observed.get() {
            Some(BrokerEvent::Deleted { place, .. }) => {
                self.processed_offsets.retain(|(_, at), _| at != place);
                self.log_starts.remove(place);
            }
            Some(
                BrokerEvent::LogStarts { place, start }
                | BrokerEvent::LogOpened { place, start: start @ 1.., .. },
            ) => self.mark_deleted_as_processed(place, *start),
            _ => {}
        }
        let result = observed.get().map_or(Ok(()), |event| self.check_event(event));
        result.map_err(|text| Finding::on_host(observed.host, text))
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        // The broker node enables this check even in scenarios without a consumer group.
        match self.records_consumed {
            0 => CheckEvidence::default(),
            consumed => CheckEvidence::default().with_count(consumed, "records consumed by groups"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_processing_of_deleted_records_leaves_no_gap() {
        let place = PartitionId::new("t", 0);
        let group: Arc<str> = "g".into();
        let consumed = |first, end| GroupEvent::Consumed {
            place: place.clone(),
            group: group.clone(),
            generation: 1,
            first,
            end,
        };
        let commits = |offset| GroupEvent::Commits {
            place: place.clone(),
            group: group.clone(),
            generation: 1,
            offset,
        };
        let mut check = NoneSkipped::default();
        check.mark_deleted_as_processed(&place, 20);
        for event in [consumed(20, 42), consumed(0, 12), commits(42)] {
            check.check_event(&event).unwrap();
        }
        check.check_event(&commits(43)).unwrap_err();
    }

    #[test]
    fn unprocessed_record_must_not_be_committed() {
        let partition_id: PartitionId = PartitionId::new("t", 0);
        let group: Arc<str> = "g".into();
        let mut check = NoneSkipped::default();
        let processed = |first, end| GroupEvent::Consumed {
            place: partition_id.clone(),
            group: group.clone(),
            generation: 1,
            first,
            end,
        };
        let commits = |offset| GroupEvent::Commits {
            place: partition_id.clone(),
            group: group.clone(),
            generation: 1,
            offset,
        };
        check.check_event(&processed(10, 20)).unwrap();
        check.check_event(&commits(20)).unwrap();
        check.check_event(&processed(25, 30)).unwrap();
        let skipped = check.check_event(&commits(30)).unwrap_err();
        assert_eq!(
            skipped,
            "group g committed offset 30 of t-0, but no member has processed offset 20"
        );
        check.check_event(&processed(15, 25)).unwrap();
        check.check_event(&commits(30)).unwrap();
        check.mark_deleted_as_processed(&partition_id, 35);
        check.check_event(&commits(35)).expect("the skipped records were deleted");
        assert!(check.check_event(&commits(36)).is_err());
    }
}
