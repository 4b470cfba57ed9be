//! An offset of a partition is given to one record, and none is left out. Each log grows at its end and
//! nowhere else; within an epoch a leader gives an offset once, whatever became of its log in between; what
//! clients were told of records that every in-sync replica has, and what consumers read, is one record for
//! an offset, whoever reads, whenever; and who reads a partition back from its beginning to its end finds a
//! record at each offset.
//!
//! What clients were told with acks=1 does not count: such a record may be lost and its offset given again.
//! After a leader that may have lost what was committed (unclean, or with a harmed disk) only logs and the
//! reading back are judged: consumers may have read what is there no more. A log of which the beginning was
//! deleted may go on at a later offset than its end. Source: Jepsen's Kafka checker (inconsistent offsets).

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
    "each offset of a partition is given to one record, and none is left out",
    plain::<OffsetsUniqueAndGapless>,
);

#[derive(Default)]
struct OffsetsUniqueAndGapless {
    places: Places<Offsets>,
}

/// What is known of a partition's offsets.
#[derive(Default)]
struct Offsets {
    /// The end of each replica's log.
    ends: BTreeMap<usize, i64>,
    /// The first offset that no leader has given yet, by epoch.
    given: BTreeMap<i32, i64>,
    /// The record at each offset that is committed; the tag is the client.
    records: Runs<u64>,
    /// Offsets that are being read back, by reader.
    back: BTreeMap<usize, Numbers>,
    /// A leader may have lost what was committed.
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
                    return Err(format!("gives {first}..={last} again in epoch {epoch}"));
                }
                *given = last + 1;
            }
            _ => {}
        }
        Ok(())
    }

    /// So many records are at consecutive offsets.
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
            format!("offset {at} is that of {is}; it was that of {was}")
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

/// The partition of a client's fact.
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
    fn logs_grow_at_their_ends() {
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
    fn a_log_that_begins_anew_goes_on_there() {
        let facts =
            |start| judge(&[(0, &opened(10)), (0, &starts(start)), (0, &appended(1, 20, 24, 7))]);
        facts(20).unwrap();
        assert!(facts(10).is_err() && facts(5).is_err(), "what follows is not to be left out");
    }

    #[test]
    fn an_epoch_gives_an_offset_once() {
        let facts = |epoch| {
            judge(&[
                (0, &opened(0)),
                (0, &appended(1, 0, 4, 7)),
                (0, &opened(2)),
                (0, &appended(epoch, 2, 3, 8)),
            ])
        };
        facts(2).expect("the tail was lost, and the epoch is another");
        assert_eq!(facts(1).unwrap_err(), "t-0: n1 gives 2..=3 again in epoch 1");
    }

    #[test]
    fn an_offset_is_that_of_one_record() {
        judge(&[(5, &told(5, 0, 3, 10, -1)), (6, &read(5, 0, 3, 10, false))]).unwrap();
        judge(&[(5, &told(5, 0, 3, 10, 1)), (6, &read(5, 9, 1, 10, false))]).expect("acks=1");
        judge(&[(5, &told(5, 0, 3, -1, -1)), (6, &read(5, 1, 1, 10, false))]).expect("not told");
        let two = judge(&[(5, &told(5, 0, 3, 10, -1)), (6, &read(7, 4, 2, 12, false))]);
        assert_eq!(
            two.unwrap_err(),
            "t-0: offset 12 is that of record 4 of client 7; it was that of record 2 of client 5"
        );
        assert!(judge(&[(6, &read(5, 0, 1, 3, false)), (8, &read(5, 1, 1, 3, false))]).is_err());
    }

    #[test]
    fn what_is_read_back_has_no_hole() {
        judge(&[(6, &read(5, 7, 2, 0, true)), (6, &read(4, 0, 3, 2, true)), (6, &all(5))]).unwrap();
        let hole =
            judge(&[(6, &read(5, 7, 2, 0, true)), (6, &read(4, 1, 2, 3, true)), (6, &all(5))]);
        assert_eq!(hole.unwrap_err(), "t-0: offset 2 of 0..5 has no record");
        assert!(judge(&[(6, &read(5, 7, 2, 0, true)), (7, &all(2))]).is_err(), "another read it");
        judge(&[(6, &all(0))]).expect("nothing is all there is");
    }

    #[test]
    fn a_leader_that_lost_something_excuses_what_consumers_had_read() {
        let mut offsets = Offsets::default();
        offsets.client_says(6, &read(5, 0, 1, 3, false)).unwrap();
        offsets.anew = true;
        offsets.client_says(6, &read(5, 1, 1, 3, false)).unwrap();
    }
}
