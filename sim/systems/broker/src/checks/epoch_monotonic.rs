//! Leader epochs only increase:
//! - Each epoch of a partition is started once, by one broker in one boot.
//! - A broker becomes leader only in a later epoch than any in which it led before, even if it lost
//!   data in between.
//! - While a broker stays up, the epoch in which it leads or follows never decreases.
//! - A leader appends only in its own epoch, and epochs never decrease along a log.
//!
//! Two logs with the same epoch at the same offset are therefore identical up to that offset, which
//! replicas rely on when they truncate. Not checked: the epoch in which a broker follows after a
//! restart, because its metadata may be stale then. Source: KIP-101, KIP-279, KIP-320.

use std::collections::BTreeMap;

use broker::PartitionId;
use broker::event::BrokerEvent;
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use generic_checks::common::rule::BrokenRule;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::partition::{PerPartition, get_or_default};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "each leader epoch of a partition is started by one broker in one boot, epochs never \
     decrease, and a leader appends only in its own epoch",
    make_without_argument::<EpochMonotonic>,
);

#[derive(Default)]
struct EpochMonotonic {
    partitions: PerPartition<PartitionEpochs>,
    broken_rule: &'static str,
}

/// The epochs of a partition.
#[derive(Default)]
struct PartitionEpochs {
    /// The host that started each epoch.
    leader_by_epoch: BTreeMap<i32, usize>,
    replicas: BTreeMap<usize, ReplicaEpochState>,
}

/// The epoch state of one replica.
#[derive(Default)]
struct ReplicaEpochState {
    /// The boot to which `is_leader` and `current_epoch` apply.
    boot_number: u32,
    /// The last epoch in which the replica was leader, in any boot.
    last_led_epoch: Option<i32>,
    /// Whether the replica is still the leader in `last_led_epoch`.
    is_leader: bool,
    /// The latest epoch that the replica has seen in this boot.
    current_epoch: Option<i32>,
    /// The first offset of each epoch in the replica's log.
    epoch_start_offsets: BTreeMap<i32, i64>,
}

impl ReplicaEpochState {
    /// Moves the replica to `epoch`. Fails if it has seen a later epoch in this boot.
    fn enter_epoch(&mut self, boot: u32, epoch: i32) -> Result<(), BrokenRule> {
        if self.boot_number != boot {
            (self.boot_number, self.current_epoch, self.is_leader) = (boot, None, false);
        }
        match self.current_epoch.replace(epoch) {
            Some(known) if known > epoch => {
                Err(broken_rule!("epoch_went_back", "it had already seen epoch {known}"))
            }
            _ => Ok(()),
        }
    }

    /// Records a batch of `epoch` at offset `first`. Fails if the log contains a later epoch.
    fn on_batch_appended(&mut self, epoch: i32, first: i64) -> Result<(), BrokenRule> {
        if let Some((last, _)) = self.epoch_start_offsets.last_key_value()
            && *last > epoch
        {
            return Err(broken_rule!(
                "log_epoch_went_back",
                "its log already contains epoch {last}"
            ));
        }
        self.epoch_start_offsets.entry(epoch).or_insert(first);
        Ok(())
    }
}

impl PartitionEpochs {
    fn on_leader_begins(&mut self, host: usize, boot: u32, epoch: i32) -> Result<(), BrokenRule> {
        if let Some(previous) = self.leader_by_epoch.insert(epoch, host) {
            return Err(broken_rule!(
                "epoch_started_twice",
                "{} had already started that epoch",
                node_name(previous)
            ));
        }
        let replica = self.replicas.entry(host).or_default();
        replica.enter_epoch(boot, epoch)?;
        replica.is_leader = true;
        match replica.last_led_epoch.replace(epoch) {
            Some(led) if led > epoch => {
                Err(broken_rule!("led_older_epoch", "it had already been leader in epoch {led}"))
            }
            _ => Ok(()),
        }
    }

    /// Applies an event. On a violation, returns the event's epoch and the reason.
    fn check_event(
        &mut self,
        host: usize,
        boot: u32,
        event: &BrokerEvent,
    ) -> Result<(), (i32, BrokenRule)> {
        match event {
            BrokerEvent::LeaderBegins { epoch, .. } => {
                self.on_leader_begins(host, boot, *epoch).map_err(|why| (*epoch, why))
            }
            BrokerEvent::LeaderEnds { epoch, .. } => {
                let replica = self.replicas.entry(host).or_default();
                replica.is_leader &= replica.last_led_epoch != Some(*epoch);
                Ok(())
            }
            BrokerEvent::FollowerBegins { epoch, .. } => {
                let replica = self.replicas.entry(host).or_default();
                replica.enter_epoch(boot, *epoch).map_err(|why| (*epoch, why))
            }
            BrokerEvent::LogOpened { end, .. } | BrokerEvent::Truncated { end, .. } => {
                let log = &mut self.replicas.entry(host).or_default().epoch_start_offsets;
                log.retain(|_, first| *first < *end);
                Ok(())
            }
            BrokerEvent::Appended { epoch, first, leads, .. } => {
                let replica = self.replicas.entry(host).or_default();
                let own = replica.is_leader
                    && replica.boot_number == boot
                    && replica.last_led_epoch == Some(*epoch);
                if *leads && !own {
                    return Err((
                        *epoch,
                        broken_rule!("appended_without_leading", "it does not lead in that epoch"),
                    ));
                }
                replica.on_batch_appended(*epoch, *first).map_err(|why| (*epoch, why))
            }
            _ => Ok(()),
        }
    }
}

/// Returns the event's partition and the verb that describes the event in a violation text.
fn partition_and_verb(event: &BrokerEvent) -> Option<(&PartitionId, &'static str)> {
    match event {
        BrokerEvent::LeaderBegins { place, .. } => Some((place, "leads")),
        BrokerEvent::FollowerBegins { place, .. } => Some((place, "is a follower of")),
        BrokerEvent::Appended { place, .. } => Some((place, "appends to")),
        BrokerEvent::LeaderEnds { place, .. } => Some((place, "stops leading")),
        BrokerEvent::LogOpened { place, .. } => Some((place, "opens")),
        BrokerEvent::Truncated { place, .. } => Some((place, "truncates")),
        _ => None,
    }
}

impl EpochMonotonic {
    fn check_event(&mut self, host: usize, boot: u32, event: &BrokerEvent) -> Result<(), Finding> {
        let Some((partition_id, verb)) = partition_and_verb(event) else { return Ok(()) };
        let result =
            get_or_default(&mut self.partitions, partition_id).check_event(host, boot, event);
        result.map_err(|(epoch, why)| {
            let why = why.record(&mut self.broken_rule);
            let text =
                format!("{} {verb} {partition_id} in epoch {epoch}, but {why}", node_name(host));
            Finding::on_host(host, text)
        })
    }
}

impl Check for EpochMonotonic {
    hears!(BrokerEvent);
    ignores_broker!(Synced, Served, Watermark, Acked);
    compares!(|check| check.partitions.values().map(|it| it.leader_by_epoch.len() as u64).sum());
    violation_code!(|check| check.broken_rule);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        observed.get().map_or(Ok(()), |event| self.check_event(observed.host, observed.boot, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::in_sync::tests::{
        appended_event, leader_begins_event, log_opened_event, log_truncated_event, test_partition,
    };

    fn run_check_on_events(events: &[(usize, u32, BrokerEvent)]) -> Result<(), String> {
        let mut check = EpochMonotonic::default();
        let mut remaining = events.iter();
        remaining
            .try_for_each(|(host, boot, event)| check.check_event(*host, *boot, event))
            .map_err(|finding| finding.text)
    }

    fn follower_begins_event(epoch: i32) -> BrokerEvent {
        BrokerEvent::FollowerBegins { place: test_partition(), epoch, leader: 1 }
    }

    fn leader_ends_event(epoch: i32) -> BrokerEvent {
        BrokerEvent::LeaderEnds { place: test_partition(), epoch }
    }

    #[test]
    fn leader_changes_with_increasing_epochs_pass() {
        let events = [
            (0, 1, leader_begins_event(1, 0, &[1])),
            (0, 1, appended_event(1, 0, 4, 7)),
            (1, 1, leader_begins_event(2, 5, &[2])),
            (0, 1, appended_event(1, 5, 6, 7)),
            (0, 1, follower_begins_event(2)),
            (0, 1, log_truncated_event(5, 2)),
            (0, 2, log_opened_event(3)),
            (0, 2, leader_begins_event(4, 3, &[1])),
            (0, 2, appended_event(4, 3, 3, 7)),
        ];
        run_check_on_events(&events).unwrap();
        run_check_on_events(&[(0, 1, follower_begins_event(5)), (0, 2, follower_begins_event(4))])
            .expect("metadata may be stale after a restart");
    }

    #[test]
    fn epoch_is_started_only_once() {
        let two = run_check_on_events(&[
            (0, 1, leader_begins_event(1, 0, &[1])),
            (1, 1, leader_begins_event(1, 0, &[2])),
        ])
        .unwrap_err();
        assert_eq!(two, "n2 leads t-0 in epoch 1, but n1 had already started that epoch");
        let again = run_check_on_events(&[
            (0, 1, leader_begins_event(1, 0, &[1])),
            (0, 2, leader_begins_event(1, 0, &[1])),
        ]);
        assert!(again.is_err(), "not even by the same broker");
    }

    #[test]
    fn epoch_must_not_decrease() {
        let led = run_check_on_events(&[
            (0, 1, leader_begins_event(3, 0, &[1])),
            (0, 2, leader_begins_event(2, 0, &[1])),
        ])
        .unwrap_err();
        assert!(led.ends_with("it had already been leader in epoch 3"), "{led}");
        let followed = run_check_on_events(&[
            (0, 1, follower_begins_event(3)),
            (0, 1, leader_begins_event(2, 0, &[1])),
        ])
        .unwrap_err();
        assert!(followed.ends_with("it had already seen epoch 3"), "{followed}");
    }

    #[test]
    fn leader_appends_only_in_own_epoch_and_in_epoch_order() {
        let lead = leader_begins_event(1, 0, &[1]);
        assert!(
            run_check_on_events(&[(0, 1, lead.clone()), (0, 1, appended_event(2, 0, 0, 7))])
                .is_err()
        );
        assert!(
            run_check_on_events(&[
                (0, 1, lead.clone()),
                (0, 1, leader_ends_event(1)),
                (0, 1, appended_event(1, 0, 0, 7))
            ])
            .is_err()
        );
        assert!(
            run_check_on_events(&[(0, 1, lead.clone()), (0, 2, appended_event(1, 0, 0, 7))])
                .is_err()
        );
        let events =
            [(0, 1, lead), (0, 1, appended_event(1, 0, 0, 7)), (0, 1, leader_ends_event(1))];
        run_check_on_events(&events).unwrap();
        let mut log = ReplicaEpochState::default();
        log.on_batch_appended(4, 10).unwrap();
        assert_eq!(
            log.on_batch_appended(3, 11).unwrap_err().text,
            "its log already contains epoch 4"
        );
    }
}
