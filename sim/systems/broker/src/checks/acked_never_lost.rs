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
//! - all unfenced and trusted members of its ISR refuse to serve because their disks are corrupted;
//! - it is unreadable because the cluster has not recovered. The records may still exist, and
//!   another check reports that failure.
//!
//! `offsets_unique_and_gapless` checks the offsets of the records. Source: Jepsen's Kafka checker
//! (lost writes).

use std::collections::{BTreeMap, BTreeSet};

use broker::PartitionId;
use broker::audit::WriterId;
use broker::event::{BrokerEvent, RecordEvent, RecoveryEvent};
use generic_checks::common::entry::define_invariant;
use generic_checks::common::phase::starts_phase;
use generic_checks::common::rule::BrokenRule;
use record::event::{KernelEvent, Phase};
use record::evidence::{CheckEvidence, TestMistakeKind};
use seed::check::{Check, CheckView, Conclusion, ExcusedViolations, Finding, ObservedEvent};
use seed::registry::CheckDefinition;
use util::{Invalid, invalid};

use crate::checks::candidates::CleanElectionCandidates;
use crate::checks::offsets_unique_and_gapless::partition_of;
use crate::checks::partition::{
    PerPartition, detect_history_reset, get_or_default, has_corrupted_disk,
};
use crate::checks::runs::{ConsecutiveEntries, RangeSet, RunLengthMap};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "every record acknowledged with acks=all can be read back after all brokers lose power \
     simultaneously; with `unclean` in parentheses, even after an unclean leader election; with \
     `harmed`, also after a leader whose disk a fault had corrupted",
    make_check,
);

fn make_check(argument: Option<&str>) -> Result<Box<dyn Check>, Invalid> {
    let (unclean, corrupted) = match argument {
        None => (false, false),
        Some("unclean") => (true, false),
        Some("harmed") => (true, true),
        Some(text) => {
            let forms =
                "`acked_never_lost`, `acked_never_lost(unclean)` or `acked_never_lost(harmed)`";
            return Err(invalid!("expected {forms}, not `({text})`"));
        }
    };
    Ok(Box::new(AckedNeverLost {
        fails_on_unclean_loss: unclean,
        fails_on_corruption_loss: corrupted,
        ..AckedNeverLost::default()
    }))
}

/// The record numbers that were read back, by producing client.
type ReadBackRecords = BTreeMap<u64, RangeSet>;

/// The records of one client in a partition.
#[derive(Default)]
struct ClientRecords {
    sent: RangeSet,
    /// Maps the records acknowledged with acks=all to their offsets.
    acked: RunLengthMap<()>,
    failed: RangeSet,
}

/// The records sent to one partition, and the progress of reading them back.
#[derive(Default)]
struct PartitionRecords {
    records_by_client: BTreeMap<u64, ClientRecords>,
    /// The records read back so far, by the reader's host.
    read_by_host: BTreeMap<usize, ReadBackRecords>,
    /// The highest log start offset of any replica. Earlier records may have been deleted.
    max_log_start: i64,
    /// Whether the partition was read to its end or reported as unreadable.
    is_read_finished: bool,
    /// The reason why acknowledged records may be missing without a violation, if there is one.
    loss_excuse: Option<&'static str>,
    /// The largest number of missing records that was excused, and the reason.
    max_excused_loss: (u64, &'static str),
    electable_replicas: CleanElectionCandidates,
    /// The largest number of acknowledged records that a single reader found.
    max_acked_found: u64,
}

impl PartitionRecords {
    fn on_records_read(
        &mut self,
        reader: usize,
        client: u64,
        first: u64,
        count: u64,
    ) -> Result<(), BrokenRule> {
        let writer = WriterId(client);
        require!(
            writer != WriterId::CORRUPT,
            "corrupt_record",
            "the record at {first} is not what was sent"
        );
        let empty = ClientRecords::default();
        let records = self.records_by_client.get(&client).unwrap_or(&empty);
        if let Some(record) = records.sent.first_missing(first, count) {
            return Err(broken_rule!(
                "unsent_record",
                "record {record} of client {writer} was read back, but was never sent"
            ));
        }
        if let Some(record) = records.failed.first_present(first, count) {
            return Err(broken_rule!(
                "failed_record",
                "record {record} of client {writer} was read back, but had been reported as failed"
            ));
        }
        let back = self.read_by_host.entry(reader).or_default();
        back.entry(client).or_default().add_range(first, count);
        Ok(())
    }

    /// Returns the first acknowledged record at or after offset `start` that is not in `back`, as
    /// (client, record number).
    fn first_lost(&self, back: &ReadBackRecords, start: u64) -> Option<(u64, u64)> {
        self.records_by_client.iter().find_map(|(client, records)| {
            let lost = records.acked.keys_missing_from(back.get(client), start).0;
            lost.map(|record| (*client, record))
        })
    }

    /// Counts the acknowledged records at or after offset `start` that are not in `back`.
    fn count_lost(&self, back: &ReadBackRecords, start: u64) -> u64 {
        let clients = self.records_by_client.iter();
        clients
            .map(|(client, records)| records.acked.keys_missing_from(back.get(client), start).1)
            .sum()
    }

    /// Counts the records acknowledged with acks=all.
    fn count_acked(&self) -> u64 {
        self.count_lost(&ReadBackRecords::new(), 0)
    }

    fn on_read_finished(&mut self, reader: usize, start: i64) -> Result<(), BrokenRule> {
        self.is_read_finished = true;
        let back = self.read_by_host.remove(&reader).unwrap_or_default();
        self.max_acked_found =
            self.max_acked_found.max(self.count_acked() - self.count_lost(&back, 0));
        self.check_for_loss(&back, start, "is missing")
    }

    /// Fails on the first lost record at or after offset `start`, unless the partition is excused.
    fn check_for_loss(
        &mut self,
        back: &ReadBackRecords,
        start: i64,
        symptom: &str,
    ) -> Result<(), BrokenRule> {
        let start = start.min(self.max_log_start).max(0) as u64;
        let Some((client, record)) = self.first_lost(back, start) else { return Ok(()) };
        let Some(why) = self.loss_excuse else {
            let writer = WriterId(client);
            return Err(broken_rule!(
                "lost_record",
                "record {record} of client {writer}, acknowledged, {symptom}"
            ));
        };
        self.record_excused_loss(back, start, why);
        Ok(())
    }

    fn record_excused_loss(&mut self, back: &ReadBackRecords, start: u64, why: &'static str) {
        let lost = self.count_lost(back, start);
        if lost > self.max_excused_loss.0 {
            self.max_excused_loss = (lost, why);
        }
    }

    /// Excuses the partition's records because the cluster had not recovered, so reading failed or
    /// was never attempted.
    fn excuse_cluster_unrecovered(&mut self) {
        self.is_read_finished = true;
        self.record_excused_loss(
            &BTreeMap::new(),
            self.max_log_start as u64,
            "the cluster had not recovered",
        );
    }

    /// Treats the partition as unreadable. Fails if it has acknowledged records and no excuse.
    fn on_partition_unreadable(&mut self) -> Result<(), BrokenRule> {
        self.check_for_loss(&BTreeMap::new(), self.max_log_start, "cannot be read")
            .map_err(|why| BrokenRule { code: "unreadable", ..why })
    }

    fn on_record_event(&mut self, host: usize, event: &RecordEvent) -> Result<(), BrokenRule> {
        match event {
            RecordEvent::Sent { client, first, count, .. } => {
                self.records_by_client.entry(*client).or_default().sent.add_range(*first, *count);
            }
            RecordEvent::Told { client, first, count, offset, acks: -1, .. } => {
                let run = ConsecutiveEntries {
                    first_key: *first,
                    len: *count,
                    first_value: *offset as u64,
                    tag: (),
                };
                // If these records were acknowledged earlier at another offset, that entry stays.
                let _ = self.records_by_client.entry(*client).or_default().acked.insert(run);
            }
            RecordEvent::Failed { client, first, count, unknown: false, .. } => {
                self.records_by_client.entry(*client).or_default().failed.add_range(*first, *count);
            }
            RecordEvent::Read { client, first, count, back: true, .. } => {
                return self.on_records_read(host, *client, *first, *count);
            }
            RecordEvent::ReadAll { start, .. } => return self.on_read_finished(host, *start),
            RecordEvent::ReadAllFailed { .. } => {
                self.is_read_finished = true;
                return self.on_partition_unreadable();
            }
            _ => {}
        }
        Ok(())
    }
}

/// Tracks the acknowledged records of every partition.
#[derive(Default)]
struct AckedNeverLost {
    partitions: PerPartition<PartitionRecords>,
    /// Whether the read-back phase has begun.
    is_reading_back: bool,
    /// Whether records lost through an unclean leader are violations.
    fails_on_unclean_loss: bool,
    /// Whether records lost through a leader with a corrupted disk are violations.
    fails_on_corruption_loss: bool,
    /// The brokers that the controller has fenced.
    fenced_brokers: BTreeSet<i32>,
    /// A partition with acknowledged records that no client finished reading, and was not excused.
    unread_partition: Option<PartitionId>,
    broken_rule: &'static str,
}

impl AckedNeverLost {
    fn on_client_event(&mut self, host: usize, event: &RecordEvent) -> Result<(), Finding> {
        let partition_id = partition_of(event);
        let result =
            get_or_default(&mut self.partitions, partition_id).on_record_event(host, event);
        let result = result.map_err(|why| why.record(&mut self.broken_rule));
        result.map_err(|why| Finding::on_host(host, format!("{partition_id}: {why}")))
    }

    /// Returns the first partition with unexcused records for which no reader reported a result.
    fn first_unread_partition(&mut self) -> Option<PartitionId> {
        let unread =
            self.partitions.iter_mut().filter(|(_, partition)| !partition.is_read_finished);
        unread.into_iter().find_map(|(partition_id, p)| {
            p.on_partition_unreadable().is_err().then(|| partition_id.clone())
        })
    }
}

impl Check for AckedNeverLost {
    hears!(KernelEvent, BrokerEvent, RecordEvent, RecoveryEvent);
    ignores_broker!(batches);
    compares!(|check| check.partitions.values().map(|partition| partition.max_acked_found).sum());
    violation_code!(|check| check.broken_rule);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if let Some(event) = observed.get::<RecordEvent>() {
            if let RecordEvent::ReadAllFailed { place } = event {
                let partition = get_or_default(&mut self.partitions, place);
                if view.is_recovery_overdue() {
                    partition.excuse_cluster_unrecovered();
                    return Ok(());
                }
                if partition
                    .electable_replicas
                    .may_whole_isr_refuse(|host| view.has_refused_to_serve(host))
                {
                    partition
                        .loss_excuse
                        .get_or_insert("all in-sync replicas refuse to serve from corrupted disks");
                }
            }
            return self.on_client_event(observed.host, event);
        }
        if let Some(RecoveryEvent::LogsDistrusted) = observed.get() {
            for partition in self.partitions.values_mut() {
                partition.electable_replicas.on_distrusted(observed.host as i32 + 1);
            }
        }
        self.is_reading_back |= starts_phase(observed, Phase::ReadBack);
        if let Some((partition_id, _)) = detect_history_reset(observed, view) {
            let (is_checked, why) = match observed.get() {
                Some(BrokerEvent::Deleted { .. }) => (false, "its topic was deleted"),
                _ if has_corrupted_disk(view, observed.host) => {
                    (self.fails_on_corruption_loss, "a fault had corrupted the disk of a leader")
                }
                _ => (self.fails_on_unclean_loss, "an out-of-sync replica became leader"),
            };
            if !is_checked {
                get_or_default(&mut self.partitions, partition_id).loss_excuse.get_or_insert(why);
            }
        }
        match observed.get() {
            Some(
                BrokerEvent::LogStarts { place, start }
                | BrokerEvent::LogOpened { place, start: start @ 1.., .. },
            ) => {
                let log_start = &mut get_or_default(&mut self.partitions, place).max_log_start;
                *log_start = (*log_start).max(*start);
            }
            Some(BrokerEvent::Fenced { broker }) => {
                let already_fenced = !self.fenced_brokers.insert(*broker);
                for partition in self.partitions.values_mut() {
                    partition.electable_replicas.on_fenced(*broker, already_fenced);
                }
            }
            Some(BrokerEvent::Unfenced { broker }) => {
                self.fenced_brokers.remove(broker);
            }
            Some(BrokerEvent::Registered { .. }) => {
                self.fenced_brokers.remove(&(observed.host as i32 + 1));
            }
            _ => {}
        }
        if let Some(
            event @ (BrokerEvent::LeaderBegins { place, .. }
            | BrokerEvent::FollowerBegins { place, .. }
            | BrokerEvent::IsrChanged { place, .. }
            | BrokerEvent::IsrAsked { place, .. }),
        ) = observed.get()
        {
            get_or_default(&mut self.partitions, place)
                .electable_replicas
                .observe(event, &self.fenced_brokers);
        }
        Ok(())
    }

    fn conclude(&mut self, view: &CheckView<'_>) -> Conclusion {
        if !self.is_reading_back {
            return Conclusion::Holds;
        }
        if view.is_recovery_overdue() {
            let unread =
                self.partitions.values_mut().filter(|partition| !partition.is_read_finished);
            unread.for_each(PartitionRecords::excuse_cluster_unrecovered);
            return Conclusion::Holds;
        }
        self.unread_partition = self.first_unread_partition();
        Conclusion::Holds
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        let acked = self.partitions.values().map(PartitionRecords::count_acked).sum();
        let found = self.partitions.values().map(|partition| partition.max_acked_found).sum();
        let evidence = CheckEvidence::default()
            .with_count(acked, "records acknowledged with acks=all")
            .with_count(found, "records read back");
        let Some(partition_id) = &self.unread_partition else { return evidence };
        let text = format!("{partition_id} has acknowledged records, but no client read it back");
        evidence.with_test_mistake(TestMistakeKind::NoReadBack, text)
    }

    fn excused(&self) -> Option<ExcusedViolations> {
        let describe = |(partition_id, p): (&PartitionId, &PartitionRecords)| {
            let (count, why) = p.max_excused_loss;
            (count > 0).then(|| format!("{count} in {partition_id}, because {why}"))
        };
        let partitions: Vec<String> = self.partitions.iter().filter_map(describe).collect();
        let count = self.partitions.values().map(|p| p.max_excused_loss.0).sum();
        let text = format!(
            "acknowledged records were not read back, but are excused: {}",
            partitions.join("; ")
        );
        Some(ExcusedViolations { name: "records_excused", count, text })
    }

    fn reads_back(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::in_sync::tests::test_partition;

    #[test]
    fn accepts_only_known_arguments() {
        assert!(make_check(Some("unclean")).is_ok() && make_check(Some("harmed")).is_ok());
        assert!(make_check(Some("clean")).is_err());
    }

    fn sent_event(client: u64, first: u64, count: u64) -> RecordEvent {
        let partition_id = test_partition();
        let acks = -1;
        let idempotent = true;
        let since_ns = 0;
        RecordEvent::Sent { place: partition_id, client, first, count, acks, idempotent, since_ns }
    }

    fn ack_event(client: u64, first: u64, count: u64, acks: i16) -> RecordEvent {
        let partition_id = test_partition();
        let offset = -1;
        let attempts = 1;
        RecordEvent::Told { place: partition_id, client, first, count, offset, acks, attempts }
    }

    fn send_failed_event(client: u64, first: u64, unknown: bool) -> RecordEvent {
        let partition_id = test_partition();
        let count = 1;
        let code = 0;
        let attempts = 1;
        RecordEvent::Failed { place: partition_id, client, first, count, unknown, code, attempts }
    }

    fn read_back_event(client: u64, first: u64, count: u64) -> RecordEvent {
        let partition_id = test_partition();
        let offset = 0;
        let watermark = 0;
        let back = true;
        RecordEvent::Read { place: partition_id, client, first, count, offset, watermark, back }
    }

    fn read_all_event() -> RecordEvent {
        RecordEvent::ReadAll { place: test_partition(), start: 0, end: 9 }
    }

    fn read_failed_event() -> RecordEvent {
        RecordEvent::ReadAllFailed { place: test_partition() }
    }

    /// Client 7 sent records 0..20. Records 0..10 were acknowledged with acks=all and 10..15 with
    /// acks=1. The outcome of 15 is unknown, and 16 definitely failed. Client 8's record 3 was
    /// acknowledged with acks=all.
    fn fixture_with_sent_records() -> AckedNeverLost {
        let mut check = AckedNeverLost::default();
        let events = [
            sent_event(7, 0, 20),
            ack_event(7, 0, 6, -1),
            ack_event(7, 6, 4, -1),
            ack_event(7, 10, 5, 1),
            send_failed_event(7, 15, true),
            send_failed_event(7, 16, false),
            sent_event(8, 3, 1),
            ack_event(8, 3, 1, -1),
        ];
        events.iter().for_each(|event| check.on_client_event(9, event).unwrap());
        check
    }

    fn run_check_after_setup(events: &[RecordEvent]) -> Result<(), String> {
        let mut check = fixture_with_sent_records();
        let result = events.iter().try_for_each(|event| check.on_client_event(9, event));
        result.map_err(|finding| finding.text)
    }

    #[test]
    fn passes_if_all_acked_records_are_read_back() {
        run_check_after_setup(&[
            read_back_event(7, 0, 10),
            read_back_event(8, 3, 1),
            read_all_event(),
        ])
        .unwrap();
        run_check_after_setup(&[
            read_back_event(8, 3, 1),
            read_back_event(7, 4, 12),
            read_back_event(7, 0, 5),
            read_back_event(7, 17, 3),
            read_all_event(),
        ])
        .unwrap();
    }

    #[test]
    fn missing_record_is_a_violation() {
        let hole = run_check_after_setup(&[
            read_back_event(7, 0, 4),
            read_back_event(7, 5, 5),
            read_back_event(8, 3, 1),
            read_all_event(),
        ])
        .unwrap_err();
        assert_eq!(hole, "t-0: record 4 of client c8, acknowledged, is missing");
        let other =
            run_check_after_setup(&[read_back_event(7, 0, 10), read_all_event()]).unwrap_err();
        assert_eq!(other, "t-0: record 3 of client c9, acknowledged, is missing");
        assert!(
            run_check_after_setup(&[read_failed_event()]).unwrap_err().ends_with("cannot be read")
        );
    }

    #[test]
    fn records_before_log_start_are_not_lost() {
        let run = |deleted, start, first| {
            let mut check = AckedNeverLost::default();
            get_or_default(&mut check.partitions, &test_partition()).max_log_start = deleted;
            let partition_id = test_partition();
            let client = 7;
            let count = 10;
            let offset = 20;
            let acks = -1;
            let attempts = 1;
            let all = RecordEvent::ReadAll { place: partition_id.clone(), start, end: 30 };
            let acked_event = RecordEvent::Told {
                place: partition_id,
                client,
                first: 0,
                count,
                offset,
                acks,
                attempts,
            };
            let events =
                [sent_event(7, 0, 10), acked_event, read_back_event(7, first, 10 - first), all];
            events.iter().try_for_each(|event| check.on_client_event(9, event)).is_ok()
        };
        assert!(run(24, 24, 4) && run(30, 24, 4), "record 0 is at offset 20");
        assert!(!run(24, 24, 5) && !run(0, 24, 4) && !run(24, 0, 4));
    }

    #[test]
    fn every_reader_must_find_all_records() {
        let mut check = fixture_with_sent_records();
        for event in [read_back_event(7, 0, 10), read_back_event(8, 3, 1), read_all_event()] {
            check.on_client_event(9, &event).unwrap();
        }
        check.on_client_event(10, &read_back_event(8, 3, 1)).unwrap();
        assert!(check.on_client_event(10, &read_all_event()).is_err());
    }

    #[test]
    fn unsent_corrupt_or_failed_record_is_a_violation() {
        assert!(
            run_check_after_setup(&[read_back_event(7, 18, 3)])
                .unwrap_err()
                .contains("record 20 of client c8 was read back")
        );
        assert!(
            run_check_after_setup(&[read_back_event(6, 0, 1)])
                .unwrap_err()
                .contains("was never sent")
        );
        assert!(
            run_check_after_setup(&[read_back_event(WriterId::CORRUPT.0, 4, 1)])
                .unwrap_err()
                .ends_with("4 is not what was sent")
        );
        assert!(
            run_check_after_setup(&[read_back_event(7, 14, 3)])
                .unwrap_err()
                .ends_with("had been reported as failed")
        );
    }

    #[test]
    fn excused_partition_counts_its_lost_records() {
        let mut check = fixture_with_sent_records();
        assert_eq!(check.excused().map(|e| e.count), Some(0));
        get_or_default(&mut check.partitions, &test_partition()).loss_excuse = Some("of this test");
        check.on_client_event(9, &read_back_event(7, 0, 8)).unwrap();
        check.on_client_event(9, &read_all_event()).unwrap();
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
        check.on_client_event(9, &read_failed_event()).unwrap();
        assert_eq!(check.excused().map(|e| e.count), Some(11), "the whole partition is unreadable");
        assert!(
            check.on_client_event(9, &read_back_event(6, 0, 1)).is_err(),
            "an unsent record is never excused"
        );
    }

    #[test]
    fn records_of_unrecovered_cluster_are_excused() {
        let mut check = fixture_with_sent_records();
        get_or_default(&mut check.partitions, &test_partition()).excuse_cluster_unrecovered();
        let excused = check.excused().expect("the check always reports a count");
        assert_eq!(excused.count, 11);
        assert!(excused.text.ends_with("11 in t-0, because the cluster had not recovered"));
        let lost = check.on_client_event(9, &read_all_event()).unwrap_err();
        assert!(lost.text.ends_with("is missing"), "a completed read is still checked");
    }

    #[test]
    fn unread_partition_is_detected() {
        let mut check = fixture_with_sent_records();
        assert_eq!(check.first_unread_partition(), Some(test_partition()));
        let _ = check.on_client_event(9, &read_failed_event());
        assert!(check.first_unread_partition().is_none());
        assert!(AckedNeverLost::default().first_unread_partition().is_none());
    }
}
