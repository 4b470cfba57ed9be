//! Every replica that the controller could elect now has all records below the high watermark, and
//! none has records whose deletion was confirmed. This is why a clean election loses
//! nothing, so the check needs no election to fail.
//!
//! The electable replicas are the ISR and the eligible replicas of the committed metadata. The
//! leader, whose ISR `isr_rules` checks, may not know them yet.
//!
//! A replica that boots without a log counts as empty once it has registered. A tail that a fault has
//! destroyed still counts, because the cluster cannot know of the loss. The check starts over when
//! the last electable replica loses its log, and after a leader that may lack records. Source:
//! KIP-497, KIP-903 and KIP-966.

use std::collections::{BTreeMap, BTreeSet};

use broker::PartitionId;
use broker::audit::{MetadataAudit, MetadataChange, PartitionView, ReplicaAudit};
use broker::event::BrokerEvent;
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::rule::BrokenRule;
use seed::check::{Check, CheckView, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::metadata_log::{MetadataLog, Transition};
use crate::checks::partition::{
    FirstCheckedEpoch, PerPartition, broker_id_of_host, brokers_in, detect_history_reset,
    get_or_default, has_corrupted_disk, set_of_broker,
};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "every replica that the controller could elect has all records below the high watermark, and no \
     deleted ones",
    make_without_argument::<ElectableReplicasComplete>,
);

#[derive(Clone, Copy, Default)]
struct ReplicaRange {
    start: i64,
    durable_end: i64,
}

#[derive(Default)]
struct PartitionRanges {
    metadata: Option<PartitionView>,
    by_broker: BTreeMap<i32, ReplicaRange>,
    first_checked_epoch: FirstCheckedEpoch,
    watermark: i64,
    confirmed_start: i64,
}

impl PartitionRanges {
    fn start_over(&mut self, epoch: i32) {
        self.first_checked_epoch.raise(epoch);
        self.watermark = 0;
        self.confirmed_start = 0;
    }

    fn check(&self, place: &PartitionId, action: impl Fn() -> String) -> Result<(), BrokenRule> {
        let Some(metadata) = &self.metadata else { return Ok(()) };
        for broker in brokers_in(metadata.isr | metadata.eligible) {
            let ReplicaRange { start, durable_end } =
                self.by_broker.get(&broker).copied().unwrap_or_default();
            require!(
                durable_end >= self.watermark,
                "lacks_records",
                "{}, and now n{broker} could be elected for {place} with a log that is durable only \
                 before offset {durable_end}; the high watermark is {}",
                action(),
                self.watermark
            );
            require!(
                start >= self.confirmed_start,
                "has_deleted_records",
                "{}, and now n{broker} could be elected for {place} with a log that starts at offset \
                 {start}; the records before {} are deleted",
                action(),
                self.confirmed_start
            );
        }
        Ok(())
    }
}

#[derive(Default)]
struct ElectableReplicasComplete {
    log: MetadataLog,
    partitions: PerPartition<PartitionRanges>,
    /// The last boot in which each host opened a log.
    boots_with_logs: BTreeMap<usize, u32>,
    /// The incarnations that have found no log, and have not registered yet.
    empty_boots: BTreeSet<u128>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl ElectableReplicasComplete {
    fn check_event(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), BrokenRule> {
        if let Some((place, epoch)) = detect_history_reset(observed, view) {
            get_or_default(&mut self.partitions, place).start_over(epoch);
        }
        if let Some(event) = observed.get() {
            return self.check_broker_event(observed, event, view);
        }
        if let Some(ReplicaAudit::DeletionConfirmed { place, leader_epoch, start }) = observed.get()
        {
            let partition = get_or_default(&mut self.partitions, place);
            // A deposed leader's successor may be an unclean one, which is not waited for.
            if partition.metadata.is_some_and(|it| it.leader_epoch == *leader_epoch) {
                partition.confirmed_start = partition.confirmed_start.max(*start);
                return partition.check(place, || "responded to DeleteRecords".into());
            }
        }
        let Some(event) = observed.get() else { return Ok(()) };
        if let MetadataAudit::Registering { incarnation } = event
            && self.boots_with_logs.get(&observed.host) != Some(&observed.boot)
        {
            self.empty_boots.insert(*incarnation);
        }
        self.log.observe(event).map_or(Ok(()), |step| self.check_transition(&step))
    }

    fn check_broker_event(
        &mut self,
        observed: &ObservedEvent<'_>,
        event: &BrokerEvent,
        view: &CheckView<'_>,
    ) -> Result<(), BrokenRule> {
        let (place, start, end) = match event {
            BrokerEvent::Watermark { place, epoch, end, leads: true } => {
                let partition = get_or_default(&mut self.partitions, place);
                if !partition.first_checked_epoch.is_checked(*epoch) || *end <= partition.watermark
                {
                    return Ok(());
                }
                self.compared_count += 1;
                partition.watermark = *end;
                return partition.check(place, || "raised its high watermark".into());
            }
            BrokerEvent::LogOpened { place, start, end, .. } => {
                self.boots_with_logs.insert(observed.host, observed.boot);
                (place, *start, *end)
            }
            BrokerEvent::LogStarts { place, start } => (place, *start, *start),
            BrokerEvent::Synced { place, end, .. }
            | BrokerEvent::Unsynced { place, end }
            | BrokerEvent::Truncated { place, end, .. } => (place, 0, *end),
            _ => return Ok(()),
        };
        let partition = get_or_default(&mut self.partitions, place);
        let range = partition.by_broker.entry(broker_id_of_host(observed.host)).or_default();
        let is_truncated = matches!(event, BrokerEvent::Truncated { .. });
        range.start = range.start.max(start);
        range.durable_end = if is_truncated { end } else { range.durable_end.max(end) };
        if is_truncated && !has_corrupted_disk(view, observed.host) {
            return partition.check(place, || "truncated its log".into());
        }
        Ok(())
    }

    fn check_transition(&mut self, step: &Transition) -> Result<(), BrokenRule> {
        let emptied = match step.change {
            MetadataChange::Register { broker, incarnation, .. }
                if self.empty_boots.remove(&incarnation) =>
            {
                broker
            }
            _ => -1,
        };
        for (place, new) in &step.after.partitions {
            let partition = get_or_default(&mut self.partitions, place);
            let old = partition.metadata.replace(*new).filter(|old| old.topic_id == new.topic_id);
            let Some(old) = old else {
                partition.by_broker.clear();
                partition.start_over(new.leader_epoch);
                continue;
            };
            partition.by_broker.remove(&emptied);
            let is_unclean = new.is_unclean && new.leader_epoch > old.leader_epoch;
            if is_unclean || old.isr | old.eligible == set_of_broker(emptied) {
                partition.start_over(new.leader_epoch);
            }

            if *new != old || emptied > 0 {
                partition.check(place, || format!("applied {}", step.describe_change()))?;
            }
        }
        Ok(())
    }
}

impl Check for ElectableReplicasComplete {
    hears!(BrokerEvent, MetadataAudit, ReplicaAudit);
    ignores_broker!(Appended, Acked, Served);
    compares!(|check| check.compared_count);
    checks_rules!(|check, observed, view| check.check_event(observed, view));
}
