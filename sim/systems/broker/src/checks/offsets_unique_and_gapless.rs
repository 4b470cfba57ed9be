//! Each offset of a partition is assigned to exactly one record, and no offset is skipped:
//! - A log grows only at its end.
//! - Within an epoch a leader assigns each offset once, even if it loses part of its log in
//!   between.
//! - All acks=all acknowledgements and all consumer reads agree on the record at each offset.
//! - A client that reads a partition back from start to end finds a record at every offset.
//!
//! Acknowledgements with acks=1 are ignored, because such a record may be lost and its offset
//! reused. After a leader that may have lost committed records (unclean, or with a corrupted disk),
//! only the logs and the read-back are checked, because consumers may have read records that no
//! longer exist. A log whose start was deleted may continue at an offset beyond its end. Source:
//! Jepsen's Kafka checker (inconsistent offsets).

use std::collections::BTreeMap;

use broker::PartitionId;
use broker::audit::WriterId;
use broker::event::{BrokerEvent, RecordEvent};
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use generic_checks::common::rule::BrokenRule;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::partition::{PerPartition, detect_history_reset, get_or_default};
use crate::checks::runs::{ConsecutiveEntries, RangeSet, RunLengthMap};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "each offset of a partition is assigned to exactly one record, and no offset is skipped",
    make_without_argument::<OffsetsUniqueAndGapless>,
);

#[derive(Default)]
struct OffsetsUniqueAndGapless {
    partitions: PerPartition<PartitionOffsets>,
    compared_count: u64,
    broken_rule: &'static str,
}

/// The observed offsets of one partition.
#[derive(Default)]
struct PartitionOffsets {
    /// The log end offset of each replica, by host.
    log_end_offsets: BTreeMap<usize, i64>,
    /// The next offset to be assigned, by epoch.
    next_offset_by_epoch: BTreeMap<i32, i64>,
    /// Maps each committed offset to its record number. The tag is the producing client.
    record_by_offset: RunLengthMap<u64>,
    /// The offsets read back so far, by the reader's host.
    read_back_by_host: BTreeMap<usize, RangeSet>,
    /// Whether a leader may have lost committed records.
    may_have_lost_records: bool,
}

impl PartitionOffsets {
    fn on_broker_event(&mut self, host: usize, event: &BrokerEvent) -> Result<(), BrokenRule> {
        match event {
            BrokerEvent::LogOpened { end, .. } => {
                self.log_end_offsets.insert(host, *end);
            }
            BrokerEvent::Truncated { end, .. } => {
                self.log_end_offsets.entry(host).and_modify(|old| *old = (*old).min(*end));
            }
            BrokerEvent::LogStarts { start, .. } => {
                self.log_end_offsets.entry(host).and_modify(|old| *old = (*old).max(*start));
            }
            BrokerEvent::Appended { epoch, first, last, leads, .. } => {
                let end = self.log_end_offsets.insert(host, last + 1).unwrap_or(*first);
                require!(
                    end == *first && first <= last,
                    "appended_elsewhere",
                    "appends {first}..={last} to a log that ends at {end}"
                );
                if !leads {
                    return Ok(());
                }
                let next = self.next_offset_by_epoch.entry(*epoch).or_insert(*first);
                require!(
                    *first >= *next,
                    "assigned_twice",
                    "assigned offsets {first}..={last} a second time in epoch {epoch}"
                );
                *next = last + 1;
            }
            _ => {}
        }
        Ok(())
    }

    /// Records that `count` records of `client`, numbered from `first`, are at consecutive offsets
    /// from `offset`.
    fn note_assigned_offsets(
        &mut self,
        client: u64,
        first: u64,
        count: u64,
        offset: i64,
    ) -> Result<(), BrokenRule> {
        let Ok(offset) = u64::try_from(offset) else { return Ok(()) };
        if self.may_have_lost_records {
            return Ok(());
        }
        let run =
            ConsecutiveEntries { first_key: offset, len: count, first_value: first, tag: client };
        self.record_by_offset.insert(run).map_err(|conflict| {
            let show = |(client, record): (u64, u64)| {
                format!("record {record} of client {}", WriterId(client))
            };
            let at = conflict.key;
            let old = show(conflict.existing);
            let new = show(conflict.rejected);
            broken_rule!("record_changed", "offset {at} holds {new}; it previously held {old}")
        })
    }

    fn on_client_record_event(
        &mut self,
        host: usize,
        event: &RecordEvent,
    ) -> Result<(), BrokenRule> {
        match event {
            RecordEvent::Told { client, first, count, offset, acks: -1, .. } => {
                self.note_assigned_offsets(*client, *first, *count, *offset)
            }
            RecordEvent::Read { client, first, count, offset, back, .. } => {
                if let (true, Ok(offset)) = (*back, u64::try_from(*offset)) {
                    self.read_back_by_host.entry(host).or_default().add_range(offset, *count);
                }
                self.note_assigned_offsets(*client, *first, *count, *offset)
            }
            RecordEvent::ReadAll { start, end, .. } => {
                let read = self.read_back_by_host.remove(&host).unwrap_or_default();
                let start = (*start).max(0) as u64;
                let end = (*end).max(0) as u64;
                match read.first_missing(start, end.saturating_sub(start)) {
                    Some(at) => {
                        Err(broken_rule!("gap", "offset {at} of {start}..{end} has no record"))
                    }
                    None => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }
}

/// Returns the partition that a client event refers to.
pub(crate) fn partition_of(event: &RecordEvent) -> &PartitionId {
    match event {
        RecordEvent::Sent { place, .. }
        | RecordEvent::Told { place, .. }
        | RecordEvent::Failed { place, .. }
        | RecordEvent::Read { place, .. }
        | RecordEvent::ReadAll { place, .. }
        | RecordEvent::ReadAllFailed { place } => place,
    }
}

impl OffsetsUniqueAndGapless {
    fn check_event(&mut self, observed: &ObservedEvent<'_>) -> Result<(), Finding> {
        if let Some(event) = observed.get::<RecordEvent>() {
            let place = partition_of(event);
            let result = get_or_default(&mut self.partitions, place)
                .on_client_record_event(observed.host, event);
            let result = result.map_err(|why| why.record(&mut self.broken_rule));
            return result
                .map_err(|why| Finding::on_host(observed.host, format!("{place}: {why}")));
        }
        let Some(
            event @ (BrokerEvent::LogOpened { place, .. }
            | BrokerEvent::LogStarts { place, .. }
            | BrokerEvent::Truncated { place, .. }
            | BrokerEvent::Appended { place, .. }),
        ) = observed.get()
        else {
            return Ok(());
        };
        let result =
            get_or_default(&mut self.partitions, place).on_broker_event(observed.host, event);
        self.compared_count += u64::from(matches!(event, BrokerEvent::Appended { .. }));
        result.map_err(|why| {
            let why = why.record(&mut self.broken_rule);
            Finding::on_host(observed.host, format!("{place}: {} {why}", node_name(observed.host)))
        })
    }
}

impl Check for OffsetsUniqueAndGapless {
    hears!(BrokerEvent, RecordEvent);
    ignores_broker!(Synced, Served, Watermark, Acked);
    compares!(|check| check.compared_count);
    violation_code!(|check| check.broken_rule);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if let Some((partition_id, _)) = detect_history_reset(observed, view) {
            get_or_default(&mut self.partitions, partition_id).may_have_lost_records = true;
        }
        self.check_event(observed)
    }
}

#[cfg(test)]
mod tests {
    use host::Event;

    use super::*;
    use crate::checks::in_sync::tests::{
        appended_event, log_opened_event, log_start_moved_event, log_truncated_event,
        test_partition,
    };

    fn run_check_on_events(events: &[(usize, &dyn Event)]) -> Result<(), String> {
        let mut check = OffsetsUniqueAndGapless::default();
        let mut remaining = events.iter();
        remaining
            .try_for_each(|(host, event)| {
                check.check_event(&ObservedEvent { at: 1, host: *host, boot: 1, event: *event })
            })
            .map_err(|finding| finding.text)
    }

    fn records_acked_event(
        client: u64,
        first: u64,
        count: u64,
        offset: i64,
        acks: i16,
    ) -> RecordEvent {
        RecordEvent::Told {
            place: test_partition(),
            client,
            first,
            count,
            offset,
            acks,
            attempts: 1,
        }
    }

    fn records_read_event(
        client: u64,
        first: u64,
        count: u64,
        offset: i64,
        back: bool,
    ) -> RecordEvent {
        let partition_id = test_partition();
        let watermark = 100;
        RecordEvent::Read { place: partition_id, client, first, count, offset, watermark, back }
    }

    fn read_back_done_event(end: i64) -> RecordEvent {
        RecordEvent::ReadAll { place: test_partition(), start: 0, end }
    }

    #[test]
    fn log_grows_only_at_its_end() {
        let events: [&dyn Event; 5] = [
            &log_opened_event(10),
            &appended_event(1, 10, 14, 7),
            &log_truncated_event(12, 2),
            &appended_event(2, 12, 12, 8),
            &log_opened_event(12),
        ];
        run_check_on_events(&events.map(|f| (0, f))).unwrap();
        let gap =
            run_check_on_events(&[(0, &log_opened_event(10)), (0, &appended_event(1, 11, 14, 7))])
                .unwrap_err();
        assert_eq!(gap, "t-0: n1 appends 11..=14 to a log that ends at 10");
        assert!(
            run_check_on_events(&[(0, &log_opened_event(10)), (0, &appended_event(1, 9, 14, 7))])
                .is_err()
        );
    }

    #[test]
    fn log_continues_at_start_offset_beyond_its_end() {
        let run = |start| {
            run_check_on_events(&[
                (0, &log_opened_event(10)),
                (0, &log_start_moved_event(start)),
                (0, &appended_event(1, 20, 24, 7)),
            ])
        };
        run(20).unwrap();
        assert!(
            run(10).is_err() && run(5).is_err(),
            "offsets after the log start must not be skipped"
        );
    }

    #[test]
    fn offset_is_assigned_once_per_epoch() {
        let run = |epoch| {
            run_check_on_events(&[
                (0, &log_opened_event(0)),
                (0, &appended_event(1, 0, 4, 7)),
                (0, &log_opened_event(2)),
                (0, &appended_event(epoch, 2, 3, 8)),
            ])
        };
        run(2).expect("the tail was lost, and the epoch is new");
        assert_eq!(run(1).unwrap_err(), "t-0: n1 assigned offsets 2..=3 a second time in epoch 1");
    }

    #[test]
    fn offset_holds_only_one_record() {
        run_check_on_events(&[
            (5, &records_acked_event(5, 0, 3, 10, -1)),
            (6, &records_read_event(5, 0, 3, 10, false)),
        ])
        .unwrap();
        run_check_on_events(&[
            (5, &records_acked_event(5, 0, 3, 10, 1)),
            (6, &records_read_event(5, 9, 1, 10, false)),
        ])
        .expect("acks=1");
        run_check_on_events(&[
            (5, &records_acked_event(5, 0, 3, -1, -1)),
            (6, &records_read_event(5, 1, 1, 10, false)),
        ])
        .expect("the acknowledgement had no offset");
        let two = run_check_on_events(&[
            (5, &records_acked_event(5, 0, 3, 10, -1)),
            (6, &records_read_event(7, 4, 2, 12, false)),
        ]);
        assert_eq!(
            two.unwrap_err(),
            "t-0: offset 12 holds record 4 of client c8; it previously held record 2 of client c6"
        );
        assert!(
            run_check_on_events(&[
                (6, &records_read_event(5, 0, 1, 3, false)),
                (8, &records_read_event(5, 1, 1, 3, false))
            ])
            .is_err()
        );
    }

    #[test]
    fn read_back_must_have_no_gap() {
        run_check_on_events(&[
            (6, &records_read_event(5, 7, 2, 0, true)),
            (6, &records_read_event(4, 0, 3, 2, true)),
            (6, &read_back_done_event(5)),
        ])
        .unwrap();
        let hole = run_check_on_events(&[
            (6, &records_read_event(5, 7, 2, 0, true)),
            (6, &records_read_event(4, 1, 2, 3, true)),
            (6, &read_back_done_event(5)),
        ]);
        assert_eq!(hole.unwrap_err(), "t-0: offset 2 of 0..5 has no record");
        assert!(
            run_check_on_events(&[
                (6, &records_read_event(5, 7, 2, 0, true)),
                (7, &read_back_done_event(2))
            ])
            .is_err(),
            "a different host read the records"
        );
        run_check_on_events(&[(6, &read_back_done_event(0))]).expect("the partition is empty");
    }

    #[test]
    fn offsets_may_be_reused_after_history_reset() {
        let mut offsets = PartitionOffsets::default();
        offsets.on_client_record_event(6, &records_read_event(5, 0, 1, 3, false)).unwrap();
        offsets.may_have_lost_records = true;
        offsets.on_client_record_event(6, &records_read_event(5, 1, 1, 3, false)).unwrap();
    }
}
