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

use broker::Place;
use broker::event::{BrokerEvent, RecordEvent};
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::broker::partition::{Places, at, begins_anew};
use crate::broker::runs::{Numbers, Run, Runs};
use crate::common::node::node;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "each offset of a partition is assigned to exactly one record, and no offset is skipped",
    plain::<OffsetsUniqueAndGapless>,
);

#[derive(Default)]
struct OffsetsUniqueAndGapless {
    places: Places<Offsets>,
}

/// The observed offsets of one partition.
#[derive(Default)]
struct Offsets {
    /// The log end offset of each replica, by host.
    ends: BTreeMap<usize, i64>,
    /// The next offset to be assigned, by epoch.
    given: BTreeMap<i32, i64>,
    /// Maps each committed offset to its record number. The tag is the producing client.
    records: Runs<u64>,
    /// The offsets read back so far, by the reader's host.
    back: BTreeMap<usize, Numbers>,
    /// Whether a leader may have lost committed records.
    anew: bool,
}

impl Offsets {
    fn broker_says(&mut self, host: usize, event: &BrokerEvent) -> Result<(), String> {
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
                let given = self.given.entry(*epoch).or_insert(*first);
                if *first < *given {
                    return Err(format!(
                        "assigned offsets {first}..={last} a second time in epoch {epoch}"
                    ));
                }
                *given = last + 1;
            }
            _ => {}
        }
        Ok(())
    }

    /// Records that `count` records of `client`, numbered from `first`, are at consecutive offsets
    /// from `offset`.
    fn are_at(&mut self, client: u64, first: u64, count: u64, offset: i64) -> Result<(), String> {
        let Ok(offset) = u64::try_from(offset) else { return Ok(()) };
        if self.anew {
            return Ok(());
        }
        let run = Run { first: offset, len: count, to: first, tag: client };
        self.records.put(run).map_err(|clash| {
            let show = |(client, record): (u64, u64)| format!("record {record} of client {client}");
            let at = clash.number;
            let was = show(clash.was);
            let is = show(clash.is);
            format!("offset {at} holds {is}; it previously held {was}")
        })
    }

    fn client_says(&mut self, host: usize, event: &RecordEvent) -> Result<(), String> {
        match event {
            RecordEvent::Told { client, first, count, offset, acks: -1, .. } => {
                self.are_at(*client, *first, *count, *offset)
            }
            RecordEvent::Read { client, first, count, offset, back, .. } => {
                if let (true, Ok(offset)) = (*back, u64::try_from(*offset)) {
                    self.back.entry(host).or_default().add(offset, *count);
                }
                self.are_at(*client, *first, *count, *offset)
            }
            RecordEvent::ReadAll { start, end, .. } => {
                let read = self.back.remove(&host).unwrap_or_default();
                let start = (*start).max(0) as u64;
                let end = (*end).max(0) as u64;
                match read.missing(start, end.saturating_sub(start)) {
                    Some(at) => Err(format!("offset {at} of {start}..{end} has no record")),
                    None => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }
}

/// Returns the partition that a client event refers to.
pub(crate) fn place_of(event: &RecordEvent) -> &Place {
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
    fn judge(&mut self, fact: &Fact<'_>) -> Result<(), Finding> {
        if let Some(event) = fact.get::<RecordEvent>() {
            let place = place_of(event);
            let judged = at(&mut self.places, place).client_says(fact.host, event);
            return judged.map_err(|why| Finding::at(fact.host, format!("{place}: {why}")));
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
        let judged = at(&mut self.places, place).broker_says(fact.host, event);
        judged.map_err(|why| Finding::at(fact.host, format!("{place}: {} {why}", node(fact.host))))
    }
}

impl Check for OffsetsUniqueAndGapless {
    hears!(BrokerEvent, RecordEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        if let Some((place, _)) = begins_anew(fact, view) {
            at(&mut self.places, place).anew = true;
        }
        self.judge(fact)
    }
}

#[cfg(test)]
mod tests {
    use host::Event;

    use super::*;
    use crate::broker::in_sync::tests::{appended, cut, opened, place, starts};

    fn judge(facts: &[(usize, &dyn Event)]) -> Result<(), String> {
        let mut check = OffsetsUniqueAndGapless::default();
        let mut each = facts.iter();
        each.try_for_each(|(host, event)| {
            check.judge(&Fact { at: 1, host: *host, boot: 1, event: *event })
        })
        .map_err(|finding| finding.text)
    }

    fn told(client: u64, first: u64, count: u64, offset: i64, acks: i16) -> RecordEvent {
        RecordEvent::Told { place: place(), client, first, count, offset, acks, attempts: 1 }
    }

    fn read(client: u64, first: u64, count: u64, offset: i64, back: bool) -> RecordEvent {
        let place = place();
        let watermark = 100;
        RecordEvent::Read { place, client, first, count, offset, watermark, back }
    }

    fn all(end: i64) -> RecordEvent {
        RecordEvent::ReadAll { place: place(), start: 0, end }
    }

    #[test]
    fn log_grows_only_at_its_end() {
        let facts: [&dyn Event; 5] = [
            &opened(10),
            &appended(1, 10, 14, 7),
            &cut(12, 2),
            &appended(2, 12, 12, 8),
            &opened(12),
        ];
        judge(&facts.map(|f| (0, f))).unwrap();
        let gap = judge(&[(0, &opened(10)), (0, &appended(1, 11, 14, 7))]).unwrap_err();
        assert_eq!(gap, "t-0: n1 appends 11..=14 to a log that ends at 10");
        assert!(judge(&[(0, &opened(10)), (0, &appended(1, 9, 14, 7))]).is_err());
    }

    #[test]
    fn log_continues_at_start_offset_beyond_its_end() {
        let facts =
            |start| judge(&[(0, &opened(10)), (0, &starts(start)), (0, &appended(1, 20, 24, 7))]);
        facts(20).unwrap();
        assert!(
            facts(10).is_err() && facts(5).is_err(),
            "offsets after the log start must not be skipped"
        );
    }

    #[test]
    fn offset_is_assigned_once_per_epoch() {
        let facts = |epoch| {
            judge(&[
                (0, &opened(0)),
                (0, &appended(1, 0, 4, 7)),
                (0, &opened(2)),
                (0, &appended(epoch, 2, 3, 8)),
            ])
        };
        facts(2).expect("the tail was lost, and the epoch is new");
        assert_eq!(
            facts(1).unwrap_err(),
            "t-0: n1 assigned offsets 2..=3 a second time in epoch 1"
        );
    }

    #[test]
    fn offset_holds_only_one_record() {
        judge(&[(5, &told(5, 0, 3, 10, -1)), (6, &read(5, 0, 3, 10, false))]).unwrap();
        judge(&[(5, &told(5, 0, 3, 10, 1)), (6, &read(5, 9, 1, 10, false))]).expect("acks=1");
        judge(&[(5, &told(5, 0, 3, -1, -1)), (6, &read(5, 1, 1, 10, false))])
            .expect("the acknowledgement had no offset");
        let two = judge(&[(5, &told(5, 0, 3, 10, -1)), (6, &read(7, 4, 2, 12, false))]);
        assert_eq!(
            two.unwrap_err(),
            "t-0: offset 12 holds record 4 of client 7; it previously held record 2 of client 5"
        );
        assert!(judge(&[(6, &read(5, 0, 1, 3, false)), (8, &read(5, 1, 1, 3, false))]).is_err());
    }

    #[test]
    fn read_back_must_have_no_gap() {
        judge(&[(6, &read(5, 7, 2, 0, true)), (6, &read(4, 0, 3, 2, true)), (6, &all(5))]).unwrap();
        let hole =
            judge(&[(6, &read(5, 7, 2, 0, true)), (6, &read(4, 1, 2, 3, true)), (6, &all(5))]);
        assert_eq!(hole.unwrap_err(), "t-0: offset 2 of 0..5 has no record");
        assert!(
            judge(&[(6, &read(5, 7, 2, 0, true)), (7, &all(2))]).is_err(),
            "a different host read the records"
        );
        judge(&[(6, &all(0))]).expect("the partition is empty");
    }

    #[test]
    fn offsets_may_be_reused_after_history_reset() {
        let mut offsets = Offsets::default();
        offsets.client_says(6, &read(5, 0, 1, 3, false)).unwrap();
        offsets.anew = true;
        offsets.client_says(6, &read(5, 1, 1, 3, false)).unwrap();
    }
}
