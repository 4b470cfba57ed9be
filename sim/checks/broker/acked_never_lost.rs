//! Every record acknowledged with acks=all can be read back after all brokers lose power
//! simultaneously. Every record read back must match what a client sent, byte for byte, and must
//! not have been reported to the client as definitely failed. A partition with acknowledged records
//! must be readable to its end.
//!
//! Naming this check adds the final fault to a scenario: metrics stop, all hosts lose power, the
//! cluster restarts and settles, and one client of each workload reads every partition that the
//! workload wrote. Records are compared as ranges of their producer's record numbers. Records that
//! brokers deleted from the start of a log, or with their topic, are not lost. acks=1 guarantees
//! nothing after a leader change, and acks=0 nothing at all, so such records only need to have been
//! sent.
//!
//! Missing records are excused, reported and counted in `records_excused` if:
//! - the partition had an unclean leader (except with `acked_never_lost(unclean)`);
//! - it had a leader whose disk a fault had corrupted (except with `acked_never_lost(harmed)`);
//! - all unfenced members of its ISR refuse to serve because their disks are corrupted;
//! - it is unreadable because the cluster has not recovered. The records may still exist, and
//!   another check reports that failure.
//!
//! `offsets_unique_and_gapless` checks the offsets of the records. Source: Jepsen's Kafka checker
//! (lost writes).

use std::collections::{BTreeMap, BTreeSet};

use broker::Place;
use broker::event::{BrokerEvent, RecordEvent};
use seed::check::{Check, Conclusion, Excused, Fact, Finding, View};
use seed::event::KernelEvent;
use seed::evidence::{Evidence, MistakeKind};
use seed::registry::CheckWord;

use crate::broker::heirs::Heirs;
use crate::broker::offsets_unique_and_gapless::place_of;
use crate::broker::partition::{Places, at, begins_anew, harmed};
use crate::broker::runs::{Numbers, Run, Runs};
use crate::common::phase::enters;
use crate::common::word::always;

pub const WORD: CheckWord = always(
    "every record acknowledged with acks=all can be read back after all brokers lose power \
     simultaneously; with `unclean` in parentheses, even after an unclean leader election; with \
     `harmed`, also after a leader whose disk a fault had corrupted",
    make,
);

fn make(argument: Option<&str>) -> Result<Box<dyn Check>, String> {
    let (unclean, harmed) = match argument {
        None => (false, false),
        Some("unclean") => (true, false),
        Some("harmed") => (true, true),
        Some(text) => {
            let all =
                "`acked_never_lost`, `acked_never_lost(unclean)` or `acked_never_lost(harmed)`";
            return Err(format!("expected {all}, not `({text})`"));
        }
    };
    Ok(Box::new(AckedNeverLost { unclean, harmed, ..AckedNeverLost::default() }))
}

/// The record numbers that were read back, by producing client.
type Back = BTreeMap<u64, Numbers>;

/// The client id that a reader reports for records whose contents differ from what was sent.
const DAMAGED: u64 = u64::MAX;

/// The records of one client in a partition.
#[derive(Default)]
struct Records {
    sent: Numbers,
    /// Maps the records acknowledged with acks=all to their offsets.
    promised: Runs<()>,
    failed: Numbers,
}

/// The records sent to one partition, and the progress of reading them back.
#[derive(Default)]
struct Partition {
    clients: BTreeMap<u64, Records>,
    /// The records read back so far, by the reader's host.
    back: BTreeMap<usize, Back>,
    /// The highest log start offset of any replica. Earlier records may have been deleted.
    deleted: i64,
    /// Whether the partition was read to its end or reported as unreadable.
    was_read: bool,
    /// The reason why acknowledged records may be missing without a violation, if there is one.
    excused: Option<&'static str>,
    /// The largest number of missing records that was excused, and the reason.
    gone: (u64, &'static str),
    heirs: Heirs,
    /// The largest number of acknowledged records that a single reader found.
    found: u64,
}

impl Partition {
    fn read_back(
        &mut self,
        reader: usize,
        client: u64,
        first: u64,
        count: u64,
    ) -> Result<(), String> {
        if client == DAMAGED {
            return Err(format!("the record at {first} is not what was sent"));
        }
        let nothing = Records::default();
        let records = self.clients.get(&client).unwrap_or(&nothing);
        if let Some(record) = records.sent.missing(first, count) {
            return Err(format!(
                "record {record} of client {client} was read back, but was never sent"
            ));
        }
        if let Some(record) = records.failed.present(first, count) {
            return Err(format!(
                "record {record} of client {client} was read back, but had been reported as failed"
            ));
        }
        let back = self.back.entry(reader).or_default();
        back.entry(client).or_default().add(first, count);
        Ok(())
    }

    /// Returns the first acknowledged record at or after offset `start` that is not in `back`, as
    /// (client, record number).
    fn lost(&self, back: &Back, start: u64) -> Option<(u64, u64)> {
        self.clients.iter().find_map(|(client, records)| {
            let lost = records.promised.lacking(back.get(client), start).0;
            lost.map(|record| (*client, record))
        })
    }

    /// Counts the acknowledged records at or after offset `start` that are not in `back`.
    fn lacks(&self, back: &Back, start: u64) -> u64 {
        let each = self.clients.iter();
        each.map(|(client, of)| of.promised.lacking(back.get(client), start).1).sum()
    }

    /// Counts the records acknowledged with acks=all.
    fn acked(&self) -> u64 {
        self.lacks(&Back::new(), 0)
    }

    fn was_read(&mut self, reader: usize, start: i64) -> Result<(), String> {
        self.was_read = true;
        let back = self.back.remove(&reader).unwrap_or_default();
        self.found = self.found.max(self.acked() - self.lacks(&back, 0));
        self.judge(&back, start, "is missing")
    }

    /// Fails on the first lost record at or after offset `start`, unless the partition is excused.
    fn judge(&mut self, back: &Back, start: i64, how: &str) -> Result<(), String> {
        let start = start.min(self.deleted).max(0) as u64;
        let Some((client, record)) = self.lost(back, start) else { return Ok(()) };
        let Some(why) = self.excused else {
            return Err(format!("record {record} of client {client}, acknowledged, {how}"));
        };
        self.let_pass(back, start, why);
        Ok(())
    }

    fn let_pass(&mut self, back: &Back, start: u64, why: &'static str) {
        let lacks = self.lacks(back, start);
        if lacks > self.gone.0 {
            self.gone = (lacks, why);
        }
    }

    /// Excuses the partition's records because the cluster had not recovered, so reading failed or
    /// was never attempted.
    fn awaits_cluster(&mut self) {
        self.was_read = true;
        self.let_pass(&BTreeMap::new(), self.deleted as u64, "the cluster had not recovered");
    }

    /// Treats the partition as unreadable. Fails if it has acknowledged records and no excuse.
    fn unread(&mut self) -> Result<(), String> {
        self.judge(&BTreeMap::new(), self.deleted, "cannot be read")
    }

    fn client_says(&mut self, host: usize, event: &RecordEvent) -> Result<(), String> {
        match event {
            RecordEvent::Sent { client, first, count, .. } => {
                self.clients.entry(*client).or_default().sent.add(*first, *count);
            }
            RecordEvent::Told { client, first, count, offset, acks: -1, .. } => {
                let run = Run { first: *first, len: *count, to: *offset as u64, tag: () };
                // If these records were acknowledged earlier at another offset, that entry stays.
                let _ = self.clients.entry(*client).or_default().promised.put(run);
            }
            RecordEvent::Failed { client, first, count, unknown: false, .. } => {
                self.clients.entry(*client).or_default().failed.add(*first, *count);
            }
            RecordEvent::Read { client, first, count, back: true, .. } => {
                return self.read_back(host, *client, *first, *count);
            }
            RecordEvent::ReadAll { start, .. } => return self.was_read(host, *start),
            RecordEvent::ReadAllFailed { .. } => {
                self.was_read = true;
                return self.unread();
            }
            _ => {}
        }
        Ok(())
    }
}

/// Tracks the acknowledged records of every partition.
#[derive(Default)]
struct AckedNeverLost {
    places: Places<Partition>,
    /// Whether the read-back phase has begun.
    reads_back: bool,
    /// Whether records lost through an unclean leader are violations.
    unclean: bool,
    /// Whether records lost through a leader with a corrupted disk are violations.
    harmed: bool,
    /// The brokers that the controller has fenced.
    fenced: BTreeSet<i32>,
    /// A partition with acknowledged records that no client finished reading, and was not excused.
    untried: Option<Place>,
}

impl AckedNeverLost {
    fn hears_client(&mut self, host: usize, event: &RecordEvent) -> Result<(), Finding> {
        let place = place_of(event);
        let judged = at(&mut self.places, place).client_says(host, event);
        judged.map_err(|why| Finding::at(host, format!("{place}: {why}")))
    }

    /// Returns the first partition with unexcused records for which no reader reported a result.
    fn forgotten(&mut self) -> Option<Place> {
        let left = self.places.iter_mut().filter(|(_, partition)| !partition.was_read);
        left.into_iter().find_map(|(place, p)| p.unread().is_err().then(|| place.clone()))
    }
}

impl Check for AckedNeverLost {
    hears!(KernelEvent, BrokerEvent, RecordEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        if let Some(event) = fact.get::<RecordEvent>() {
            if let RecordEvent::ReadAllFailed { place } = event {
                let partition = at(&mut self.places, place);
                if view.overdue() {
                    partition.awaits_cluster();
                    return Ok(());
                }
                if partition.heirs.are_gone(|host| view.refused(host)) {
                    partition
                        .excused
                        .get_or_insert("all in-sync replicas refuse to serve from corrupted disks");
                }
            }
            return self.hears_client(fact.host, event);
        }
        self.reads_back |= enters(fact, "read_back_begins");
        if let Some((place, _)) = begins_anew(fact, view) {
            let (counts, why) = match fact.get() {
                Some(BrokerEvent::Deleted { .. }) => (false, "its topic was deleted"),
                _ if harmed(view, fact.host) => {
                    (self.harmed, "a fault had corrupted the disk of a leader")
                }
                _ => (self.unclean, "an out-of-sync replica became leader"),
            };
            if !counts {
                at(&mut self.places, place).excused.get_or_insert(why);
            }
        }
        match fact.get() {
            Some(
                BrokerEvent::LogStarts { place, start }
                | BrokerEvent::LogOpened { place, start: start @ 1.., .. },
            ) => {
                let deleted = &mut at(&mut self.places, place).deleted;
                *deleted = (*deleted).max(*start);
            }
            Some(BrokerEvent::Fenced { broker }) => {
                let again = !self.fenced.insert(*broker);
                for partition in self.places.values_mut() {
                    partition.heirs.fences(*broker, again);
                }
            }
            Some(BrokerEvent::Unfenced { broker }) => {
                self.fenced.remove(broker);
            }
            Some(BrokerEvent::Registered { .. }) => {
                self.fenced.remove(&(fact.host as i32 + 1));
            }
            _ => {}
        }
        if let Some(
            event @ (BrokerEvent::LeaderBegins { place, .. }
            | BrokerEvent::FollowerBegins { place, .. }
            | BrokerEvent::IsrChanged { place, .. }
            | BrokerEvent::IsrAsked { place, .. }),
        ) = fact.get()
        {
            at(&mut self.places, place).heirs.leader_says(event, &self.fenced);
        }
        Ok(())
    }

    fn conclude(&mut self, view: &View<'_>) -> Conclusion {
        if !self.reads_back {
            return Conclusion::Holds;
        }
        if view.overdue() {
            let untried = self.places.values_mut().filter(|partition| !partition.was_read);
            untried.for_each(Partition::awaits_cluster);
            return Conclusion::Holds;
        }
        self.untried = self.forgotten();
        Conclusion::Holds
    }

    fn evidence(&self, _: &View<'_>) -> Evidence {
        let acked = self.places.values().map(Partition::acked).sum();
        let found = self.places.values().map(|partition| partition.found).sum();
        let evidence = Evidence::default()
            .count(acked, "records acknowledged with acks=all")
            .count(found, "records read back");
        let Some(place) = &self.untried else { return evidence };
        let text = format!("{place} has acknowledged records, but no client read it back");
        evidence.mistake(MistakeKind::NoReadBack, text)
    }

    fn excused(&self) -> Option<Excused> {
        let lacks = |(place, p): (&Place, &Partition)| {
            let (count, why) = p.gone;
            (count > 0).then(|| format!("{count} in {place}, because {why}"))
        };
        let places: Vec<String> = self.places.iter().filter_map(lacks).collect();
        let count = self.places.values().map(|p| p.gone.0).sum();
        let text = format!(
            "acknowledged records were not read back, but are excused: {}",
            places.join("; ")
        );
        Some(Excused { name: "records_excused", count, text })
    }

    fn reads_back(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::in_sync::tests::place;

    #[test]
    fn accepts_only_known_arguments() {
        assert!(make(Some("unclean")).is_ok() && make(Some("harmed")).is_ok());
        assert!(make(Some("clean")).is_err());
    }

    fn sent(client: u64, first: u64, count: u64) -> RecordEvent {
        let place = place();
        let acks = -1;
        let idempotent = true;
        let since_ns = 0;
        RecordEvent::Sent { place, client, first, count, acks, idempotent, since_ns }
    }

    fn told(client: u64, first: u64, count: u64, acks: i16) -> RecordEvent {
        let place = place();
        let offset = -1;
        let attempts = 1;
        RecordEvent::Told { place, client, first, count, offset, acks, attempts }
    }

    fn failed(client: u64, first: u64, unknown: bool) -> RecordEvent {
        let place = place();
        let count = 1;
        let code = 0;
        let attempts = 1;
        RecordEvent::Failed { place, client, first, count, unknown, code, attempts }
    }

    fn back(client: u64, first: u64, count: u64) -> RecordEvent {
        let place = place();
        let offset = 0;
        let watermark = 0;
        let back = true;
        RecordEvent::Read { place, client, first, count, offset, watermark, back }
    }

    fn all() -> RecordEvent {
        RecordEvent::ReadAll { place: place(), start: 0, end: 9 }
    }

    fn unread() -> RecordEvent {
        RecordEvent::ReadAllFailed { place: place() }
    }

    /// Client 7 sent records 0..20. Records 0..10 were acknowledged with acks=all and 10..15 with
    /// acks=1. The outcome of 15 is unknown, and 16 definitely failed. Client 8's record 3 was
    /// acknowledged with acks=all.
    fn ledger() -> AckedNeverLost {
        let mut check = AckedNeverLost::default();
        let facts = [
            sent(7, 0, 20),
            told(7, 0, 6, -1),
            told(7, 6, 4, -1),
            told(7, 10, 5, 1),
            failed(7, 15, true),
            failed(7, 16, false),
            sent(8, 3, 1),
            told(8, 3, 1, -1),
        ];
        facts.iter().for_each(|fact| check.hears_client(9, fact).unwrap());
        check
    }

    fn then(facts: &[RecordEvent]) -> Result<(), String> {
        let mut check = ledger();
        let judged = facts.iter().try_for_each(|fact| check.hears_client(9, fact));
        judged.map_err(|finding| finding.text)
    }

    #[test]
    fn passes_if_all_acked_records_are_read_back() {
        then(&[back(7, 0, 10), back(8, 3, 1), all()]).unwrap();
        then(&[back(8, 3, 1), back(7, 4, 12), back(7, 0, 5), back(7, 17, 3), all()]).unwrap();
    }

    #[test]
    fn missing_record_is_a_violation() {
        let hole = then(&[back(7, 0, 4), back(7, 5, 5), back(8, 3, 1), all()]).unwrap_err();
        assert_eq!(hole, "t-0: record 4 of client 7, acknowledged, is missing");
        let other = then(&[back(7, 0, 10), all()]).unwrap_err();
        assert_eq!(other, "t-0: record 3 of client 8, acknowledged, is missing");
        assert!(then(&[unread()]).unwrap_err().ends_with("cannot be read"));
    }

    #[test]
    fn records_before_log_start_are_not_lost() {
        let run = |deleted, start, first| {
            let mut check = AckedNeverLost::default();
            at(&mut check.places, &place()).deleted = deleted;
            let place = place();
            let client = 7;
            let count = 10;
            let offset = 20;
            let acks = -1;
            let attempts = 1;
            let all = RecordEvent::ReadAll { place: place.clone(), start, end: 30 };
            let told = RecordEvent::Told { place, client, first: 0, count, offset, acks, attempts };
            let facts = [sent(7, 0, 10), told, back(7, first, 10 - first), all];
            facts.iter().try_for_each(|fact| check.hears_client(9, fact)).is_ok()
        };
        assert!(run(24, 24, 4) && run(30, 24, 4), "record 0 is at offset 20");
        assert!(!run(24, 24, 5) && !run(0, 24, 4) && !run(24, 0, 4));
    }

    #[test]
    fn every_reader_must_find_all_records() {
        let mut check = ledger();
        for fact in [back(7, 0, 10), back(8, 3, 1), all()] {
            check.hears_client(9, &fact).unwrap();
        }
        check.hears_client(10, &back(8, 3, 1)).unwrap();
        assert!(check.hears_client(10, &all()).is_err());
    }

    #[test]
    fn unsent_corrupt_or_failed_record_is_a_violation() {
        assert!(then(&[back(7, 18, 3)]).unwrap_err().contains("record 20 of client 7 is there"));
        assert!(then(&[back(6, 0, 1)]).unwrap_err().contains("was never sent"));
        assert!(then(&[back(DAMAGED, 4, 1)]).unwrap_err().ends_with("4 is not what was sent"));
        assert!(then(&[back(7, 14, 3)]).unwrap_err().ends_with("had been reported as failed"));
    }

    #[test]
    fn excused_partition_counts_its_lost_records() {
        let mut check = ledger();
        assert_eq!(check.excused().map(|e| e.count), Some(0));
        at(&mut check.places, &place()).excused = Some("of this test");
        check.hears_client(9, &back(7, 0, 8)).unwrap();
        check.hears_client(9, &all()).unwrap();
        let excused = check.excused().expect("the check always reports a count");
        assert_eq!(
            (excused.name, excused.count),
            ("records_excused", 3),
            "two of client 7, one of client 8"
        );
        assert!(
            excused.text.ends_with("excused: 3 in t-0, because of this test"),
            "{}",
            excused.text
        );
        check.hears_client(9, &unread()).unwrap();
        assert_eq!(check.excused().map(|e| e.count), Some(11), "the whole partition is unreadable");
        assert!(
            check.hears_client(9, &back(6, 0, 1)).is_err(),
            "an unsent record is never excused"
        );
    }

    #[test]
    fn records_of_unrecovered_cluster_are_excused() {
        let mut check = ledger();
        at(&mut check.places, &place()).awaits_cluster();
        let excused = check.excused().expect("the check always reports a count");
        assert_eq!(excused.count, 11);
        assert!(excused.text.ends_with("11 in t-0, because the cluster had not recovered"));
        let lost = check.hears_client(9, &all()).unwrap_err();
        assert!(lost.text.ends_with("is missing"), "a completed read is still checked");
    }

    #[test]
    fn unread_partition_is_detected() {
        let mut check = ledger();
        assert_eq!(check.forgotten(), Some(place()));
        let _ = check.hears_client(9, &unread());
        assert!(check.forgotten().is_none());
        assert!(AckedNeverLost::default().forgotten().is_none());
    }
}
