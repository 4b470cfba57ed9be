//! A former leader acknowledges nothing. A broker acknowledges an acks=1 or acks=all produce
//! request only in an epoch in which it considers itself leader: it started that epoch in this boot
//! and has not stepped down. Also, records acknowledged with acks=all are within the initial log of
//! every later leader, whether the acknowledgement or the election comes first.
//!
//! A deposed leader that is unaware of its successor may still acknowledge acks=all requests: the
//! followers fetched those records before they learnt of the new epoch, so the new leader has them.
//! It may also acknowledge acks=1 requests and lose their records. After a leader that may have
//! lost committed records, only later epochs are checked. Not checked: acks=0, which gets no
//! response. Source: Kafka's NOT_LEADER_OR_FOLLOWER, KIP-101.

use std::collections::BTreeMap;

use broker::event::BrokerEvent;
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use generic_checks::common::rule::BrokenRule;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::partition::{
    FirstCheckedEpoch, PerPartition, detect_history_reset, get_or_default,
};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "only a leader acknowledges records, and every later leader starts with all records that \
     were acknowledged with acks=all",
    make_without_argument::<NoAckAfterEpochEnd>,
);

#[derive(Default)]
struct PartitionEpochs {
    first_checked_epoch: FirstCheckedEpoch,
    /// The boot and epoch of each host that considers itself leader.
    self_declared_leaders: BTreeMap<usize, (u32, i32)>,
    /// For each epoch, the leader's log end offset when it started, and the leader's host.
    log_end_at_epoch_start: BTreeMap<i32, (i64, usize)>,
    /// For each epoch, the last offset acknowledged with acks=all, and the host that acknowledged
    /// it.
    last_acked_offsets: BTreeMap<i32, (i64, usize)>,
}

impl PartitionEpochs {
    fn on_leader_begins(
        &mut self,
        host: usize,
        boot: u32,
        epoch: i32,
        end: i64,
    ) -> Result<(), BrokenRule> {
        self.self_declared_leaders.insert(host, (boot, epoch));
        if !self.first_checked_epoch.is_checked(epoch) {
            return Ok(());
        }
        self.log_end_at_epoch_start.insert(epoch, (end, host));
        let floor = self.first_checked_epoch;
        let older =
            self.last_acked_offsets.range(..epoch).filter(|(epoch, _)| floor.is_checked(**epoch));
        for (old, (last, leader)) in older {
            require!(
                *last < end,
                "leader_lacks_acked",
                "begins epoch {epoch} with a log that ends at {end}; {} acknowledged \
                 offset {last} in epoch {old}",
                node_name(*leader)
            );
        }
        Ok(())
    }

    fn on_ack(
        &mut self,
        (host, boot): (usize, u32),
        epoch: i32,
        last: i64,
        acks: i16,
    ) -> Result<(), BrokenRule> {
        require!(
            self.self_declared_leaders.get(&host) == Some(&(boot, epoch)),
            "acked_without_leading",
            "acknowledged offset {last} in epoch {epoch}, in which it is not the leader"
        );
        if acks >= 0 || !self.first_checked_epoch.is_checked(epoch) {
            return Ok(());
        }
        let acked = self.last_acked_offsets.entry(epoch).or_insert((last, host));
        *acked = (*acked).max((last, host));
        for (new, (end, leader)) in self.log_end_at_epoch_start.range(epoch + 1..) {
            require!(
                last < *end,
                "acked_after_epoch_end",
                "acknowledged offset {last} in epoch {epoch}, but a later leader lacks it; \
                 {} began epoch {new} with a log that ends at {end}",
                node_name(*leader)
            );
        }
        Ok(())
    }
}

#[derive(Default)]
struct NoAckAfterEpochEnd {
    partitions: PerPartition<PartitionEpochs>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl NoAckAfterEpochEnd {
    fn check_event(&mut self, host: usize, boot: u32, event: &BrokerEvent) -> Result<(), Finding> {
        let (place, result) = match event {
            BrokerEvent::LeaderBegins { place, epoch, end, .. } => {
                let partition = get_or_default(&mut self.partitions, place);
                (place, partition.on_leader_begins(host, boot, *epoch, *end))
            }
            BrokerEvent::LeaderEnds { place, epoch } => {
                let leaders =
                    &mut get_or_default(&mut self.partitions, place).self_declared_leaders;
                if leaders.get(&host) == Some(&(boot, *epoch)) {
                    leaders.remove(&host);
                }
                return Ok(());
            }
            BrokerEvent::Acked { place, epoch, last, acks, .. } if *acks != 0 => {
                self.compared_count += 1;
                let partition = get_or_default(&mut self.partitions, place);
                (place, partition.on_ack((host, boot), *epoch, *last, *acks))
            }
            _ => return Ok(()),
        };
        let result = result.map_err(|why| why.record(&mut self.broken_rule));
        result.map_err(|why| Finding::on_host(host, format!("{place}: {} {why}", node_name(host))))
    }
}

impl Check for NoAckAfterEpochEnd {
    hears!(BrokerEvent);
    ignores_broker!(Appended, Synced, Served, Watermark);
    compares!(|check| check.compared_count);
    violation_code!(|check| check.broken_rule);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if let Some((partition_id, epoch)) = detect_history_reset(observed, view) {
            get_or_default(&mut self.partitions, partition_id).first_checked_epoch.raise(epoch);
        }
        observed.get().map_or(Ok(()), |event| self.check_event(observed.host, observed.boot, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::in_sync::tests::{leader_begins_event, produce_acked_event, test_partition};

    fn run_check_on_events(events: &[(usize, u32, BrokerEvent)]) -> Result<(), String> {
        let mut check = NoAckAfterEpochEnd::default();
        let mut remaining = events.iter();
        remaining
            .try_for_each(|(host, boot, event)| check.check_event(*host, *boot, event))
            .map_err(|finding| finding.text)
    }

    fn leader_ends_event(epoch: i32) -> BrokerEvent {
        BrokerEvent::LeaderEnds { place: test_partition(), epoch }
    }

    #[test]
    fn leader_may_acknowledge() {
        let events = [
            (0, 1, leader_begins_event(1, 0, &[1, 2])),
            (0, 1, produce_acked_event(1, 4, -1)),
            (1, 1, leader_begins_event(2, 8, &[1, 2])),
            (0, 1, produce_acked_event(1, 7, -1)),
            (0, 1, produce_acked_event(1, 30, 1)),
            (0, 1, leader_ends_event(1)),
            (0, 1, produce_acked_event(1, 30, 0)),
            (0, 1, leader_begins_event(3, 8, &[1, 2])),
            (0, 1, produce_acked_event(3, 9, -1)),
        ];
        run_check_on_events(&events).unwrap();
    }

    #[test]
    fn former_leader_must_not_acknowledge() {
        let ended = [
            (0, 1, leader_begins_event(1, 0, &[1])),
            (0, 1, leader_ends_event(1)),
            (0, 1, produce_acked_event(1, 4, 1)),
        ];
        let text = "t-0: n1 acknowledged offset 4 in epoch 1, in which it is not the leader";
        assert_eq!(run_check_on_events(&ended).unwrap_err(), text);
        let restarted =
            [(0, 1, leader_begins_event(1, 0, &[1])), (0, 2, produce_acked_event(1, 4, 1))];
        assert!(run_check_on_events(&restarted).is_err());
        let late = [
            (0, 1, leader_begins_event(1, 0, &[1])),
            (0, 1, leader_begins_event(2, 0, &[1])),
            (0, 1, produce_acked_event(1, 4, 1)),
        ];
        assert!(run_check_on_events(&late).is_err());
        assert!(run_check_on_events(&[(0, 1, produce_acked_event(1, 4, 1))]).is_err());
    }

    #[test]
    fn later_leader_must_start_with_all_acked_records() {
        let before = [
            (0, 1, leader_begins_event(1, 0, &[1])),
            (0, 1, produce_acked_event(1, 4, -1)),
            (1, 1, leader_begins_event(3, 4, &[2])),
        ];
        assert_eq!(
            run_check_on_events(&before).unwrap_err(),
            "t-0: n2 begins epoch 3 with a log that ends at 4; n1 acknowledged offset 4 in epoch 1"
        );
        let after = [
            (0, 1, leader_begins_event(1, 0, &[1])),
            (1, 1, leader_begins_event(3, 4, &[2])),
            (0, 1, produce_acked_event(1, 4, -1)),
        ];
        assert_eq!(
            run_check_on_events(&after).unwrap_err(),
            "t-0: n1 acknowledged offset 4 in epoch 1, but a later leader lacks it; n2 began \
             epoch 3 with a log that ends at 4"
        );
    }

    #[test]
    fn epochs_before_history_reset_are_ignored() {
        let mut epochs = PartitionEpochs::default();
        epochs.on_leader_begins(0, 1, 1, 0).unwrap();
        epochs.on_ack((0, 1), 1, 4, -1).unwrap();
        epochs.first_checked_epoch.raise(3);
        epochs.on_leader_begins(1, 1, 3, 2).unwrap();
        epochs.on_ack((0, 1), 1, 9, -1).unwrap();
        epochs.on_ack((1, 1), 3, 2, -1).unwrap();
        assert!(epochs.on_leader_begins(2, 1, 4, 2).is_err());
    }
}
