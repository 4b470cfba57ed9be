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
use broker::event::{BrokerEvent, RecordEvent};
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckDefinition;

use crate::broker::partition::{PerPartition, get_or_default, history_reset};
use crate::broker::runs::{RangeMap, RangeSet, Run};
use crate::common::entry::{always, without_argument};
use crate::common::node::node_name;

pub const WORD: CheckDefinition = always(
    "each offset of a partition is assigned to exactly one record, and no offset is skipped",
    without_argument::<OffsetsUniqueAndGapless>,
);

#[derive(Default)]
struct OffsetsUniqueAndGapless {
    partitions: PerPartition<Offsets>,
}

/// The observed offsets of one partition.
#[derive(Default)]
struct Offsets {
    /// The log end offset of each replica, by host.
    ends: BTreeMap<usize, i64>,
    /// The next offset to be assigned, by epoch.
    next_offsets: BTreeMap<i32, i64>,
    /// Maps each committed offset to its record number. The tag is the producing client.
    records: RangeMap<u64>,
    /// The offsets read back so far, by the reader's host.
    read_back: BTreeMap<usize, RangeSet>,
    /// Whether a leader may have lost committed records.
    was_reset: bool,
}

impl Offsets {
    fn on_broker_event(&mut self, host: usize, event: &BrokerEvent) -> Result<(), String> {
        match event {
            BrokerEvent::LogOpened { end, .. } => {
                self.ends.insert(host, *end);
            }
            BrokerEvent::Truncated { end, .. } => {
                self.ends.entry(host).and_modify(|old| *old = (*old).min(*end));
            }
            BrokerEvent::LogStarts { start, .. } => {
                self.ends.entry(host).and_modify(|old| *old = (*old).max(*start));
            }
            BrokerEvent::Appended { epoch, first, last, leads, .. } => {
                let end = self.ends.insert(host, last + 1).unwrap_or(*first);
                if end != *first || last < first {
                    return Err(format!("appends {first}..={last} to a log that ends at {end}"));
                }
                if !leads {
                    return Ok(());
                }
                let next = self.next_offsets.entry(*epoch).or_insert(*first);
                if *first < *next {
                    return Err(format!(
                        "assigned offsets {first}..={last} a second time in epoch {epoch}"
                    ));
                }
                *next = last + 1;
            }
            _ => {}
        }
        Ok(())
    }

    /// Records that `count` records of `client`, numbered from `first`, are at consecutive offsets
    /// from `offset`.
    fn record_offsets(
        &mut self,
        client: u64,
        first: u64,
        count: u64,
        offset: i64,
    ) -> Result<(), String> {
        let Ok(offset) = u64::try_from(offset) else { return Ok(()) };
        if self.was_reset {
            return Ok(());
        }
        let run = Run { first: offset, len: count, first_value: first, tag: client };
        self.records.insert(run).map_err(|conflict| {
            let show = |(client, record): (u64, u64)| format!("record {record} of client {client}");
            let at = conflict.key;
            let old = show(conflict.old);
            let new = show(conflict.new);
            format!("offset {at} holds {new}; it previously held {old}")
        })
    }

    fn on_record_event(&mut self, host: usize, event: &RecordEvent) -> Result<(), String> {
        match event {
            RecordEvent::Told { client, first, count, offset, acks: -1, .. } => {
                self.record_offsets(*client, *first, *count, *offset)
            }
            RecordEvent::Read { client, first, count, offset, back, .. } => {
                if let (true, Ok(offset)) = (*back, u64::try_from(*offset)) {
                    self.read_back.entry(host).or_default().add(offset, *count);
                }
                self.record_offsets(*client, *first, *count, *offset)
            }
            RecordEvent::ReadAll { start, end, .. } => {
                let read = self.read_back.remove(&host).unwrap_or_default();
                let start = (*start).max(0) as u64;
                let end = (*end).max(0) as u64;
                match read.first_missing(start, end.saturating_sub(start)) {
                    Some(at) => Err(format!("offset {at} of {start}..{end} has no record")),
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
    fn check_event(&mut self, fact: &Fact<'_>) -> Result<(), Finding> {
        if let Some(event) = fact.get::<RecordEvent>() {
            let place = partition_of(event);
            let result =
                get_or_default(&mut self.partitions, place).on_record_event(fact.host, event);
            return result.map_err(|why| Finding::at(fact.host, format!("{place}: {why}")));
        }
        let Some(
            event @ (BrokerEvent::LogOpened { place, .. }
            | BrokerEvent::LogStarts { place, .. }
            | BrokerEvent::Truncated { place, .. }
            | BrokerEvent::Appended { place, .. }),
        ) = fact.get()
        else {
            return Ok(());
        };
        let result = get_or_default(&mut self.partitions, place).on_broker_event(fact.host, event);
        result.map_err(|why| {
            Finding::at(fact.host, format!("{place}: {} {why}", node_name(fact.host)))
        })
    }
}

impl Check for OffsetsUniqueAndGapless {
    hears!(BrokerEvent, RecordEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        if let Some((place, _)) = history_reset(fact, view) {
            get_or_default(&mut self.partitions, place).was_reset = true;
        }
        self.check_event(fact)
    }
}

#[cfg(test)]
mod tests {
    use host::Event;

    use super::*;
    use crate::broker::in_sync::tests::{appended, log_starts, opened, place, truncated};

    fn run_check(events: &[(usize, &dyn Event)]) -> Result<(), String> {
        let mut check = OffsetsUniqueAndGapless::default();
        let mut remaining = events.iter();
        remaining
            .try_for_each(|(host, event)| {
                check.check_event(&Fact { at: 1, host: *host, boot: 1, event: *event })
            })
            .map_err(|finding| finding.text)
    }

    fn acked(client: u64, first: u64, count: u64, offset: i64, acks: i16) -> RecordEvent {
        RecordEvent::Told { place: place(), client, first, count, offset, acks, attempts: 1 }
    }

    fn read(client: u64, first: u64, count: u64, offset: i64, back: bool) -> RecordEvent {
        let place = place();
        let watermark = 100;
        RecordEvent::Read { place, client, first, count, offset, watermark, back }
    }

    fn read_all(end: i64) -> RecordEvent {
        RecordEvent::ReadAll { place: place(), start: 0, end }
    }

    #[test]
    fn log_grows_only_at_its_end() {
        let events: [&dyn Event; 5] = [
            &opened(10),
            &appended(1, 10, 14, 7),
            &truncated(12, 2),
            &appended(2, 12, 12, 8),
            &opened(12),
        ];
        run_check(&events.map(|f| (0, f))).unwrap();
        let gap = run_check(&[(0, &opened(10)), (0, &appended(1, 11, 14, 7))]).unwrap_err();
        assert_eq!(gap, "t-0: n1 appends 11..=14 to a log that ends at 10");
        assert!(run_check(&[(0, &opened(10)), (0, &appended(1, 9, 14, 7))]).is_err());
    }

    #[test]
    fn log_continues_at_start_offset_beyond_its_end() {
        let run = |start| {
            run_check(&[(0, &opened(10)), (0, &log_starts(start)), (0, &appended(1, 20, 24, 7))])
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
            run_check(&[
                (0, &opened(0)),
                (0, &appended(1, 0, 4, 7)),
                (0, &opened(2)),
                (0, &appended(epoch, 2, 3, 8)),
            ])
        };
        run(2).expect("the tail was lost, and the epoch is new");
        assert_eq!(run(1).unwrap_err(), "t-0: n1 assigned offsets 2..=3 a second time in epoch 1");
    }

    #[test]
    fn offset_holds_only_one_record() {
        run_check(&[(5, &acked(5, 0, 3, 10, -1)), (6, &read(5, 0, 3, 10, false))]).unwrap();
        run_check(&[(5, &acked(5, 0, 3, 10, 1)), (6, &read(5, 9, 1, 10, false))]).expect("acks=1");
        run_check(&[(5, &acked(5, 0, 3, -1, -1)), (6, &read(5, 1, 1, 10, false))])
            .expect("the acknowledgement had no offset");
        let two = run_check(&[(5, &acked(5, 0, 3, 10, -1)), (6, &read(7, 4, 2, 12, false))]);
        assert_eq!(
            two.unwrap_err(),
            "t-0: offset 12 holds record 4 of client 7; it previously held record 2 of client 5"
        );
        assert!(
            run_check(&[(6, &read(5, 0, 1, 3, false)), (8, &read(5, 1, 1, 3, false))]).is_err()
        );
    }

    #[test]
    fn read_back_must_have_no_gap() {
        run_check(&[(6, &read(5, 7, 2, 0, true)), (6, &read(4, 0, 3, 2, true)), (6, &read_all(5))])
            .unwrap();
        let hole = run_check(&[
            (6, &read(5, 7, 2, 0, true)),
            (6, &read(4, 1, 2, 3, true)),
            (6, &read_all(5)),
        ]);
        assert_eq!(hole.unwrap_err(), "t-0: offset 2 of 0..5 has no record");
        assert!(
            run_check(&[(6, &read(5, 7, 2, 0, true)), (7, &read_all(2))]).is_err(),
            "a different host read the records"
        );
        run_check(&[(6, &read_all(0))]).expect("the partition is empty");
    }

    #[test]
    fn offsets_may_be_reused_after_history_reset() {
        let mut offsets = Offsets::default();
        offsets.on_record_event(6, &read(5, 0, 1, 3, false)).unwrap();
        offsets.was_reset = true;
        offsets.on_record_event(6, &read(5, 1, 1, 3, false)).unwrap();
    }
}
