//! Checks each step of the cluster metadata against the controller's rules, when it is committed:
//!
//! - A leader is unfenced and in the ISR. It is elected from the ISR or the eligible replicas, as
//!   soon as one of them is unfenced, and is replaced only if it is fenced or restarts.
//! - Each election or restart of a leader raises the leader epoch, and each change the partition
//!   epoch. A recreated topic starts above the epochs of the deleted one.
//! - Only its leader adds a replica to the ISR, and never a fenced one. A broker leaves the ISR when
//!   it is fenced or has lost its logs, unless no other replica has the records.
//! - Each boot gets a higher broker epoch, and each block of producer ids follows the previous one.
//!
//! The image that a broker replays or restores must equal the first one at that index.
//! `stale_requests_fenced` checks the commands with stale epochs. Source: KIP-497, KIP-631, KIP-841,
//! KIP-903 and KIP-966.

use broker::PartitionId;
use broker::audit::{BrokerSet, MetadataAudit, MetadataChange, PartitionView};
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::rule::BrokenRule;
use seed::check::{Check, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::metadata_log::{
    MetadataLog, Transition, describe_difference, describe_partition,
};
use crate::checks::partition::{PerPartition, set_of_broker};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "every committed change of leaders, ISRs, epochs and producer ids follows the controller's \
     rules, and every broker restores the same metadata",
    make_without_argument::<MetadataRules>,
);

/// What a command may do to one partition.
#[derive(Default)]
struct Cause {
    fenced: BrokerSet,
    restarted: BrokerSet,
    lost_logs: BrokerSet,
    requested_isr: Option<BrokerSet>,
    allows_unclean: bool,
    changes_topics: bool,
}

impl Cause {
    fn of(step: &Transition, place: &PartitionId, state: &PartitionView) -> Cause {
        let mut cause = Cause::default();
        let has_changed =
            |broker| step.before.brokers.get(&broker) != step.after.brokers.get(&broker);
        match step.change {
            MetadataChange::Register { broker, has_lost_logs, allows_unclean, .. }
                if has_changed(broker) =>
            {
                cause.restarted = set_of_broker(broker) & state.replicas;
                cause.lost_logs = if has_lost_logs { cause.restarted } else { 0 };
                cause.allows_unclean = allows_unclean;
            }
            MetadataChange::SetFenced { broker, is_fenced, allows_unclean, .. }
                if has_changed(broker) =>
            {
                cause.fenced = if is_fenced { set_of_broker(broker) } else { 0 };
                cause.allows_unclean = allows_unclean;
            }
            MetadataChange::AlterIsr { topic_id, partition, isr, .. }
                if (topic_id, partition) == (state.topic_id, place.partition) =>
            {
                cause.requested_isr = Some(isr).filter(|isr| *isr != state.isr);
            }
            MetadataChange::ChangeTopics => cause.changes_topics = true,
            _ => {}
        }
        cause
    }
}

fn check_state(state: &PartitionView, alive: BrokerSet) -> Result<(), BrokenRule> {
    let electable = state.isr | state.eligible;
    require!(
        state.isr != 0 && electable & !state.replicas == 0 && state.isr & state.eligible == 0,
        "invalid_isr",
        "the ISR must be a non-empty set of replicas that are not also eligible"
    );
    require!(
        state.eligible == 0 || state.isr.count_ones() < state.strict_min_isr,
        "stale_eligible",
        "no replica stays eligible while the high watermark can advance"
    );
    require!(
        state.leader < 0 || set_of_broker(state.leader) & state.isr & alive != 0,
        "invalid_leader",
        "a leader must be unfenced and in the ISR"
    );
    require!(
        state.leader >= 0 || electable & alive == 0,
        "no_leader",
        "an unfenced replica with all records must be elected"
    );
    Ok(())
}

fn check_election(
    old: &PartitionView,
    new: &PartitionView,
    cause: &Cause,
) -> Result<(), BrokenRule> {
    let is_deposed = set_of_broker(old.leader) & (cause.fenced | cause.restarted) != 0;
    if is_deposed || new.leader != old.leader {
        require!(is_deposed || old.leader < 0, "leader_replaced", "a healthy leader must stay");
        require!(
            new.leader_epoch > old.leader_epoch,
            "leader_epoch_kept",
            "a new or restarted leader needs a higher leader epoch"
        );
        let is_clean = set_of_broker(new.leader) & !(old.isr | old.eligible) == 0;
        require!(
            if new.is_unclean { cause.allows_unclean } else { is_clean },
            "unclean_election",
            "only a replica with all records may be elected"
        );
    } else {
        require!(
            new.leader_epoch == old.leader_epoch,
            "leader_epoch_changed",
            "only an election changes the leader epoch"
        );
    }
    // A pending request may rely on the lost log, and a rejected one may have a duplicate in flight.
    let fences_requests = (new.leader_epoch, new.isr) != (old.leader_epoch, old.isr)
        || cause.lost_logs != 0
        || cause.requested_isr.is_some();
    require!(
        new.partition_epoch >= old.partition_epoch + i32::from(fences_requests),
        "partition_epoch_kept",
        "the partition epoch must rise, to fence earlier ISR changes"
    );
    Ok(())
}

fn check_isr(
    old: &PartitionView,
    new: &PartitionView,
    cause: &Cause,
    alive: BrokerSet,
) -> Result<(), BrokenRule> {
    let old_electable = old.isr | old.eligible;
    let electable = new.isr | new.eligible;
    if new.is_unclean && new.leader_epoch > old.leader_epoch {
        require!(
            electable == set_of_broker(new.leader),
            "isr_after_unclean",
            "only an unclean leader has its records"
        );
        return Ok(());
    }
    if let Some(requested) = cause.requested_isr {
        require!(
            new.isr == if requested & !alive == 0 { requested } else { old.isr },
            "isr_not_as_requested",
            "the leader's ISR must be adopted, unless it has a fenced broker"
        );
    } else {
        require!(
            electable & !old_electable == 0,
            "joined_unasked",
            "only the leader adds replicas"
        );
        // The election of an eligible replica makes the old ISR eligible.
        require!(
            old.isr & !(electable | cause.fenced | cause.lost_logs) == 0,
            "left_unasked",
            "only the leader removes healthy replicas"
        );
    }
    require!(
        new.isr & cause.fenced == 0 || old.isr == cause.fenced,
        "fenced_in_isr",
        "a fenced broker must leave the ISR"
    );
    require!(
        electable & cause.lost_logs == 0 || old_electable == cause.lost_logs,
        "empty_replica_electable",
        "a broker without its log must not stay electable"
    );
    let is_watermark_held = new.isr.count_ones() < new.strict_min_isr;
    require!(
        !is_watermark_held
            || cause.changes_topics
            || old_electable & !(electable | cause.lost_logs) == 0,
        "eligible_forgotten",
        "replicas stay eligible while the ISR is too small"
    );
    Ok(())
}

fn check_brokers(step: &Transition) -> Result<(), BrokenRule> {
    let Transition { before, after, .. } = step;
    let mut new_ids = 0;
    match step.change {
        MetadataChange::Register { broker, incarnation, .. } => {
            let old = before.brokers.get(&broker);
            let is_valid = after.brokers.get(&broker).is_some_and(|new| match old {
                Some(old) if old.incarnation == incarnation => new == old,
                _ => new.incarnation == incarnation && old.is_none_or(|old| new.epoch > old.epoch),
            });
            require!(is_valid, "broker_epoch", "each boot must get one higher broker epoch");
        }
        MetadataChange::SetFenced { broker, is_fenced, .. } => {
            let is_set = after.brokers.get(&broker).is_some_and(|it| it.is_fenced == is_fenced);
            require!(is_set && step.is_accepted, "fencing_ignored", "it must take effect");
        }
        MetadataChange::AllocateProducerIds { count, .. } => new_ids = i64::from(count),
        _ => {}
    }
    let expected = before.next_producer_id + new_ids;
    require!(
        after.next_producer_id == expected,
        "producer_ids",
        "the next producer id is {} instead of {expected}",
        after.next_producer_id
    );
    Ok(())
}

#[derive(Default)]
struct MetadataRules {
    log: MetadataLog,
    /// The last leader epoch of each partition, even of a deleted topic.
    leader_epochs: PerPartition<i32>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl MetadataRules {
    fn check_event(&mut self, observed: &ObservedEvent<'_>) -> Result<(), BrokenRule> {
        let Some(
            event @ (MetadataAudit::Applied { index, image, .. }
            | MetadataAudit::Restored { index, image }),
        ) = observed.get()
        else {
            return Ok(());
        };
        self.compared_count += 1;
        if let Some(step) = self.log.observe(event).filter(|step| step.stale_epoch().is_none()) {
            return self.check_transition(&step).map_err(|rule| {
                let text = format!(
                    "applied {} (entry {index}), but {}",
                    step.describe_change(),
                    rule.text
                );
                BrokenRule { text, ..rule }
            });
        }
        let expected = self.log.image_at(*index);
        require!(
            *image == expected,
            "different_image",
            "has other metadata after entry {index} than the log gives: {}",
            describe_difference(image, &expected)
        );
        Ok(())
    }

    fn check_transition(&mut self, step: &Transition) -> Result<(), BrokenRule> {
        check_brokers(step)?;
        for (place, old) in &step.before.partitions {
            let is_kept =
                step.after.partitions.get(place).is_some_and(|it| it.replicas == old.replicas);
            require!(
                is_kept || step.change == MetadataChange::ChangeTopics,
                "replicas_changed",
                "it must not change the replicas of {place}"
            );
        }
        let alive = step.after.brokers.iter().filter(|(_, it)| !it.is_fenced);
        let alive = alive.fold(0, |set, (id, _)| set | set_of_broker(*id));
        for (place, new) in &step.after.partitions {
            let old = step.before.partitions.get(place);
            let last_epoch = self.leader_epochs.insert(place.clone(), new.leader_epoch);
            let result = check_state(new, alive).and_then(|()| {
                let Some(old) = old else {
                    require!(
                        Some(new.leader_epoch) > last_epoch,
                        "epoch_reused",
                        "a recreated topic needs unused leader epochs"
                    );
                    return Ok(());
                };
                let cause = Cause::of(step, place, old);
                check_election(old, new, &cause)?;
                check_isr(old, new, &cause, alive)
            });
            result.map_err(|rule| {
                let old = old.map_or("absent".into(), describe_partition);
                let text = format!(
                    "{}: {place} went from {old} to {}",
                    rule.text,
                    describe_partition(new)
                );
                BrokenRule { text, ..rule }
            })?;
        }
        Ok(())
    }
}

impl Check for MetadataRules {
    hears!(MetadataAudit);
    compares!(|check| check.compared_count);
    checks_rules!(|check, observed, _| check.check_event(observed));
}
