//! Tracks each leader's ISR and each replica's durable log end, for the replication checks. Brokers
//! emit both at the moment they take effect, so the order of events is authoritative, and a
//! leader's view of its followers' progress is not used.
//!
//! A freshly opened log is durable up to its end, because the broker fsyncs what it finds. If the
//! settings leave flushing to the OS, written data counts as durable. Not tracked: replicas that a
//! leader has proposed for the ISR but does not count yet.

use std::collections::BTreeMap;

use broker::PartitionId;
use broker::event::BrokerEvent;

use crate::checks::partition::{FirstCheckedEpoch, PerPartition, get_or_default, host_of_broker};

/// The ISRs and durable log ends of all partitions.
#[derive(Default)]
pub(crate) struct IsrTracker {
    partitions: PerPartition<PartitionReplicas>,
}

/// The replicas of one partition.
#[derive(Default)]
struct PartitionReplicas {
    /// The first offset that is not durable, by host.
    durable_end_by_host: BTreeMap<usize, i64>,
    /// The hosts that are leaders, or were when they died.
    isr_views_by_leader: BTreeMap<usize, LeaderIsrView>,
    first_checked_epoch: FirstCheckedEpoch,
}

/// The epoch and ISR according to one leader.
struct LeaderIsrView {
    epoch: i32,
    isr: Vec<i32>,
}

impl IsrTracker {
    /// Ignores epochs before `epoch`, whose leader may lack previously committed records.
    pub(crate) fn forget_epochs_before(&mut self, partition_id: &PartitionId, epoch: i32) {
        get_or_default(&mut self.partitions, partition_id).first_checked_epoch.raise(epoch);
    }

    /// Updates the state from an event that the broker on `host` emitted.
    pub(crate) fn observe(&mut self, host: usize, event: &BrokerEvent) {
        match event {
            BrokerEvent::LogOpened { place, end, .. } => {
                let replicas = get_or_default(&mut self.partitions, place);
                replicas.durable_end_by_host.insert(host, *end);
                replicas.isr_views_by_leader.remove(&host);
            }
            BrokerEvent::Synced { place, end, .. } | BrokerEvent::Unsynced { place, end } => {
                get_or_default(&mut self.partitions, place).durable_end_by_host.insert(host, *end);
            }
            BrokerEvent::Truncated { place, end, .. } => {
                let durable = self.durable_end_mut(place, host);
                *durable = (*durable).min(*end);
            }
            BrokerEvent::LogStarts { place, start } => {
                // A log that ended before `start` now restarts there, so it lacks no retained
                // record.
                let durable = self.durable_end_mut(place, host);
                *durable = (*durable).max(*start);
            }
            BrokerEvent::LeaderBegins { place, epoch, isr, .. }
            | BrokerEvent::IsrChanged { place, epoch, isr, .. } => {
                let leads = LeaderIsrView { epoch: *epoch, isr: isr.clone() };
                get_or_default(&mut self.partitions, place).isr_views_by_leader.insert(host, leads);
            }
            BrokerEvent::LeaderEnds { place, epoch } => {
                let leads = &mut get_or_default(&mut self.partitions, place).isr_views_by_leader;
                if leads.get(&host).is_some_and(|leads| leads.epoch == *epoch) {
                    leads.remove(&host);
                }
            }
            _ => {}
        }
    }

    fn durable_end_mut(&mut self, partition_id: &PartitionId, host: usize) -> &mut i64 {
        let replicas = get_or_default(&mut self.partitions, partition_id);
        replicas.durable_end_by_host.entry(host).or_default()
    }

    /// Returns the first offset that is not durable in `broker`'s log.
    pub(crate) fn durable_end(&self, partition_id: &PartitionId, broker: i32) -> i64 {
        let replicas = self.partitions.get(partition_id);
        replicas
            .and_then(|c| c.durable_end_by_host.get(&host_of_broker(broker)))
            .copied()
            .unwrap_or(0)
    }

    /// Returns the ISR according to `host`, if it is the leader in `epoch`.
    pub(crate) fn leader_isr(
        &self,
        partition_id: &PartitionId,
        host: usize,
        epoch: i32,
    ) -> Option<&[i32]> {
        let leader = self.partitions.get(partition_id)?.isr_views_by_leader.get(&host)?;
        (leader.epoch == epoch).then_some(leader.isr.as_slice())
    }

    /// Returns a member of the leader's ISR whose log is not durable up to `end`, with its durable
    /// log end. Hosts with corrupted disks are ignored.
    pub(crate) fn isr_member_not_durable_to(
        &self,
        (partition_id, host, epoch): (&PartitionId, usize, i32),
        end: i64,
        is_corrupted: impl Fn(usize) -> bool,
    ) -> Option<(i32, i64)> {
        if !self.partitions.get(partition_id)?.first_checked_epoch.is_checked(epoch) {
            return None;
        }
        let isr = self.leader_isr(partition_id, host, epoch)?;
        let durable_ends =
            isr.iter().map(|broker| (*broker, self.durable_end(partition_id, *broker)));
        durable_ends
            .filter(|(_, durable)| *durable < end)
            .find(|(broker, _)| !is_corrupted(host_of_broker(*broker)))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// The partition that the broker checks' tests use.
    pub(crate) fn test_partition() -> PartitionId {
        PartitionId::new("t", 0)
    }

    /// A broker becomes leader with log end `end` and the given ISR.
    pub(crate) fn leader_begins_event(epoch: i32, end: i64, isr: &[i32]) -> BrokerEvent {
        let isr = isr.to_vec();
        BrokerEvent::LeaderBegins { place: test_partition(), epoch, end, isr, unclean: false }
    }

    /// The leader's ISR changes to the brokers in `ends`, which holds (broker, log end) pairs.
    pub(crate) fn isr_changed_event(
        epoch: i32,
        ends: &[(i32, i64)],
        watermark: i64,
    ) -> BrokerEvent {
        let isr = ends.iter().map(|(broker, _)| *broker).collect();
        let ends = ends.to_vec();
        BrokerEvent::IsrChanged { place: test_partition(), epoch, isr, ends, watermark }
    }

    /// The log is durable before `end`.
    pub(crate) fn log_synced_event(end: i64) -> BrokerEvent {
        BrokerEvent::Synced { place: test_partition(), end, batches: 1 }
    }

    /// A log that ends at `end` is opened.
    pub(crate) fn log_opened_event(end: i64) -> BrokerEvent {
        BrokerEvent::LogOpened { place: test_partition(), start: 0, end, torn: 0, read: 0 }
    }

    /// A log is truncated to `end`.
    pub(crate) fn log_truncated_event(end: i64, epoch: i32) -> BrokerEvent {
        BrokerEvent::Truncated { place: test_partition(), end, epoch }
    }

    /// The records before `start` are deleted.
    pub(crate) fn log_start_moved_event(start: i64) -> BrokerEvent {
        BrokerEvent::LogStarts { place: test_partition(), start }
    }

    /// A leader appends a batch.
    pub(crate) fn appended_event(epoch: i32, first: i64, last: i64, crc: u32) -> BrokerEvent {
        let producer = -1;
        let producer_epoch = -1;
        let sequence = -1;
        let leads = true;
        let partition_id = test_partition();
        BrokerEvent::Appended {
            place: partition_id,
            epoch,
            first,
            last,
            crc,
            producer,
            producer_epoch,
            sequence,
            leads,
        }
    }

    /// A leader exposes `end` as its high watermark.
    pub(crate) fn watermark_event(epoch: i32, end: i64) -> BrokerEvent {
        BrokerEvent::Watermark { place: test_partition(), epoch, end, leads: true }
    }

    /// A consumer is served records up to and including offset `last`.
    pub(crate) fn fetch_served_event(epoch: i32, last: i64, watermark: i64) -> BrokerEvent {
        BrokerEvent::Served { place: test_partition(), epoch, first: 0, last, to: -1, watermark }
    }

    /// A produce request is acknowledged.
    pub(crate) fn produce_acked_event(epoch: i32, last: i64, acks: i16) -> BrokerEvent {
        let isr = 2;
        let min_isr = 2;
        let repeated = false;
        let partition_id = test_partition();
        BrokerEvent::Acked {
            place: partition_id,
            epoch,
            first: last,
            last,
            acks,
            isr,
            min_isr,
            repeated,
        }
    }

    fn tracker_with_two_replicas() -> IsrTracker {
        let mut tracker = IsrTracker::default();
        tracker.observe(0, &leader_begins_event(3, 0, &[1, 2]));
        tracker.observe(0, &log_synced_event(20));
        tracker.observe(1, &log_synced_event(10));
        tracker
    }

    #[test]
    fn lagging_replica_is_found_within_isr() {
        let tracker = tracker_with_two_replicas();
        let t = test_partition();
        assert_eq!(tracker.isr_member_not_durable_to((&t, 0, 3), 10, |_| false), None);
        assert_eq!(tracker.isr_member_not_durable_to((&t, 0, 3), 11, |_| false), Some((2, 10)));
        assert_eq!(tracker.isr_member_not_durable_to((&t, 0, 3), 21, |_| false), Some((1, 20)));
        assert_eq!(
            tracker.isr_member_not_durable_to((&t, 0, 3), 11, |host| host == 1),
            None,
            "n2's disk is corrupted"
        );
        assert_eq!(
            tracker.isr_member_not_durable_to((&t, 0, 4), 11, |_| false),
            None,
            "n1 is not the leader in epoch 4"
        );
    }

    #[test]
    fn truncation_and_restart_change_durable_end() {
        let mut tracker = tracker_with_two_replicas();
        let t = test_partition();
        tracker.observe(1, &log_truncated_event(15, 3));
        assert_eq!(tracker.durable_end(&t, 2), 10);
        tracker.observe(1, &log_truncated_event(5, 3));
        assert_eq!(tracker.durable_end(&t, 2), 5);
        tracker.observe(0, &log_opened_event(18));
        assert_eq!((tracker.durable_end(&t, 1), tracker.leader_isr(&t, 0, 3)), (18, None));
    }

    #[test]
    fn epochs_before_history_reset_are_ignored() {
        let mut tracker = tracker_with_two_replicas();
        let t = test_partition();
        tracker.forget_epochs_before(&t, 4);
        assert_eq!(tracker.isr_member_not_durable_to((&t, 0, 3), 11, |_| false), None);
    }
}
