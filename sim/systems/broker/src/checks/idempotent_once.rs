//! Each record of an idempotent producer appears in its partition once, in the producer's order,
//! however often it was retried. Every reader, during the load phase or after the final fault,
//! finds a record at the same offset, and later records of the same producer at later offsets. Each
//! producer id is assigned only once.
//!
//! A producer that abandons a batch does not know whether it was written, and continues under a new
//! id. The abandoned batch may still arrive after later ones, so its records may appear at any
//! position, but only once. After a leader that may have lost committed records, records that were
//! already read may be written again, so the partition is no longer checked. Also not checked:
//! non-idempotent producers, and records that no client read. Source: KIP-98, KIP-360; Jepsen's
//! Kafka checker (duplicates, reordered writes).

use std::collections::{BTreeMap, BTreeSet};

use broker::audit::WriterId;
use broker::event::{BrokerEvent, RecordEvent};
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use generic_checks::common::rule::BrokenRule;
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::offsets_unique_and_gapless::partition_of;
use crate::checks::partition::{PerPartition, detect_history_reset, get_or_default};
use crate::checks::runs::{ConsecutiveEntries, RangeSet, RunLengthMap};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "each record of an idempotent producer appears in its partition once, in the producer's order",
    make_without_argument::<IdempotentOnce>,
);

/// The records of a producer in a partition.
#[derive(Default)]
struct ProducerRecords {
    /// Maps record numbers to the offsets at which they were read.
    offsets_by_record: RunLengthMap<()>,
    /// The records that the producer abandoned.
    abandoned: RangeSet,
}

#[derive(Default)]
struct PartitionProducers {
    /// The records of each idempotent producer, by client.
    records_by_client: BTreeMap<u64, ProducerRecords>,
    /// Whether a leader may have lost committed records.
    may_have_lost_records: bool,
}

impl ProducerRecords {
    fn check_and_record_offsets(
        &mut self,
        first_key: u64,
        len: u64,
        offset: u64,
    ) -> Result<(), BrokenRule> {
        let result = self.offsets_by_record.insert(ConsecutiveEntries {
            first_key,
            len,
            first_value: offset,
            tag: (),
        });
        result.map_err(|conflict| {
            let record = conflict.key;
            let (_, one) = conflict.existing;
            let (_, other) = conflict.rejected;
            broken_rule!(
                "duplicate",
                "contain a duplicate: record {record} is at offsets {one} and {other}"
            )
        })?;
        let [Some(run), before, after] = self.offsets_by_record.run_and_neighbors(first_key) else {
            return Ok(());
        };
        let pairs = [before.map(|before| (before, run)), after.map(|after| (run, after))];
        for (one, next) in pairs.into_iter().flatten() {
            // The last record of `one` must precede the first record of `next`.
            let is_abandoned = self.abandoned.first_missing(one.first_key, one.len).is_none();
            require!(
                one.first_value + one.len <= next.first_value || is_abandoned,
                "out_of_order",
                "are out of order: record {} is at offset {}, record {} at offset {}",
                one.end_key() - 1,
                one.first_value + one.len - 1,
                next.first_key,
                next.first_value
            );
        }
        Ok(())
    }
}

#[derive(Default)]
struct IdempotentOnce {
    partitions: PerPartition<PartitionProducers>,
    producer_ids: BTreeSet<i64>,
    /// Whether a client has read a record of an idempotent producer.
    any_idempotent_read: bool,
    /// Whether a record of an idempotent producer was acknowledged.
    any_idempotent_acked: bool,
    compared_count: u64,
    broken_rule: &'static str,
}

impl IdempotentOnce {
    fn on_record_event(&mut self, event: &RecordEvent) -> Result<(), String> {
        let partition_id = partition_of(event);
        let partition = get_or_default(&mut self.partitions, partition_id);
        let idempotent = |client| partition.records_by_client.contains_key(client);
        match event {
            RecordEvent::Read { client, .. } => self.any_idempotent_read |= idempotent(client),
            RecordEvent::Told { client, .. } => self.any_idempotent_acked |= idempotent(client),
            _ => {}
        }
        match event {
            RecordEvent::Sent { client, idempotent: true, .. } => {
                partition.records_by_client.entry(*client).or_default();
            }
            RecordEvent::Failed { client, first, count, .. } => {
                if let Some(records) = partition.records_by_client.get_mut(client) {
                    records.abandoned.add_range(*first, *count);
                }
            }
            RecordEvent::Read { client, first, count, offset, .. }
                if !partition.may_have_lost_records =>
            {
                let records = partition.records_by_client.get_mut(client);
                let offset = u64::try_from(*offset);
                if let (Some(records), Ok(offset)) = (records, offset) {
                    self.compared_count += *count;
                    let outcome = records.check_and_record_offsets(*first, *count, offset);
                    return outcome.map_err(|why| {
                        let why = why.record(&mut self.broken_rule);
                        format!("{partition_id}: the records of client {} {why}", WriterId(*client))
                    });
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn on_producer_id_assigned(&mut self, host: usize, producer: i64) -> Result<(), String> {
        if self.producer_ids.insert(producer) {
            return Ok(());
        }
        self.broken_rule = "producer_id_reused";
        Err(format!("{} assigned producer id {producer} a second time", node_name(host)))
    }
}

impl Check for IdempotentOnce {
    hears!(BrokerEvent, RecordEvent);
    ignores_broker!(batches);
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
        let outcome = match (observed.get(), observed.get()) {
            (Some(event), _) => self.on_record_event(event),
            (_, Some(BrokerEvent::ProducerBegins { producer })) => {
                self.on_producer_id_assigned(observed.host, *producer)
            }
            _ => Ok(()),
        };
        outcome.map_err(|text| Finding::on_host(observed.host, text))
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        let why =
            if self.partitions.values().all(|partition| partition.records_by_client.is_empty()) {
                "no producer with `idempotent = \"on\"` sent a record"
            } else if self.any_idempotent_acked && !self.any_idempotent_read {
                "no record of an idempotent producer was read; add a consumer or `acked_never_lost`"
            } else {
                return CheckEvidence::default();
            };
        CheckEvidence::default()
            .with_vacuity_reason(format!("`idempotent_once` checked nothing: {why}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::in_sync::tests::test_partition;

    fn sent_event(client: u64, idempotent: bool) -> RecordEvent {
        let partition_id = test_partition();
        let first = 0;
        let count = 100;
        let acks = -1;
        let since_ns = 0;
        RecordEvent::Sent { place: partition_id, client, first, count, acks, idempotent, since_ns }
    }

    fn unknown_outcome_event(first: u64, count: u64) -> RecordEvent {
        let partition_id = test_partition();
        let client = 7;
        let unknown = true;
        let code = 0;
        let attempts = 3;
        RecordEvent::Failed { place: partition_id, client, first, count, unknown, code, attempts }
    }

    fn records_read_event(client: u64, first: u64, count: u64, offset: i64) -> RecordEvent {
        let partition_id = test_partition();
        let watermark = 0;
        let back = false;
        RecordEvent::Read { place: partition_id, client, first, count, offset, watermark, back }
    }

    /// Client 7 is idempotent, client 8 is not.
    fn run_check_on_events(events: &[RecordEvent]) -> Result<(), String> {
        let mut check = IdempotentOnce::default();
        let all =
            [sent_event(7, true), sent_event(8, false)].into_iter().chain(events.iter().cloned());
        all.into_iter().try_for_each(|event| check.on_record_event(&event))
    }

    #[test]
    fn rereading_records_at_same_offsets_passes() {
        run_check_on_events(&[
            records_read_event(7, 0, 5, 10),
            records_read_event(7, 9, 3, 20),
            records_read_event(7, 0, 5, 10),
            records_read_event(7, 5, 4, 16),
        ])
        .unwrap();
        run_check_on_events(&[
            records_read_event(8, 0, 5, 10),
            records_read_event(8, 0, 5, 20),
            records_read_event(8, 7, 1, 3),
        ])
        .expect("a non-idempotent producer has no guarantee");
    }

    #[test]
    fn duplicate_record_is_a_violation() {
        let text = run_check_on_events(&[
            records_read_event(7, 0, 5, 10),
            records_read_event(7, 3, 2, 15),
        ])
        .unwrap_err();
        assert_eq!(
            text,
            "t-0: the records of client c8 contain a duplicate: record 3 is at offsets 13 and 15"
        );
    }

    #[test]
    fn reordering_is_detected_in_either_read_order() {
        let text = run_check_on_events(&[
            records_read_event(7, 5, 2, 10),
            records_read_event(7, 0, 5, 12),
        ])
        .unwrap_err();
        assert_eq!(
            text,
            "t-0: the records of client c8 are out of order: record 4 is at offset 16, record 5 \
             at offset 10"
        );
        assert!(
            run_check_on_events(&[
                records_read_event(7, 0, 5, 12),
                records_read_event(7, 5, 2, 10)
            ])
            .is_err()
        );
    }

    #[test]
    fn abandoned_batch_may_arrive_late_but_only_once() {
        run_check_on_events(&[
            records_read_event(7, 5, 2, 10),
            unknown_outcome_event(0, 5),
            records_read_event(7, 0, 5, 12),
        ])
        .unwrap();
        let late = [
            records_read_event(7, 5, 2, 10),
            unknown_outcome_event(0, 2),
            records_read_event(7, 0, 5, 12),
        ];
        assert!(run_check_on_events(&late).is_err(), "only part of the range was abandoned");
        assert!(
            run_check_on_events(&[
                unknown_outcome_event(0, 5),
                records_read_event(7, 0, 5, 12),
                records_read_event(7, 0, 5, 22)
            ])
            .is_err()
        );
    }

    #[test]
    fn producer_id_is_assigned_only_once() {
        let mut check = IdempotentOnce::default();
        check.on_producer_id_assigned(0, 5).unwrap();
        check.on_producer_id_assigned(1, 6).unwrap();
        assert_eq!(
            check.on_producer_id_assigned(2, 5).unwrap_err(),
            "n3 assigned producer id 5 a second time"
        );
    }
}
