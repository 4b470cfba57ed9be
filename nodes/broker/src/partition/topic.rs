//! Topic changes that affect a partition: a new `min.insync.replicas`, and deletion. Both can
//! arrive while this broker is the leader, and take effect immediately. The log handles its own
//! settings.

use super::{Partition, PartitionEffects, ReplicaRole};

impl Partition {
    /// The minimum ISR size for acks=all, capped at the replica count.
    pub(super) fn min_isr(&self) -> usize {
        self.min_isr.min(self.replica_count)
    }

    /// Sets the minimum ISR size for acks=all. A lower one may release the high watermark.
    pub(crate) fn set_min_isr(&mut self, min_isr: usize) -> PartitionEffects {
        self.min_isr = min_isr;
        let mut effects = PartitionEffects::default();
        self.advance_watermark(&mut effects);
        effects
    }

    /// Marks the topic as deleted.
    pub(crate) fn mark_deleted(&mut self) -> PartitionEffects {
        // Wake waiting fetches even if this broker was not the leader.
        let effects = PartitionEffects { leader_epoch_ended: true, ..self.resign_for_shutdown() };
        self.role = ReplicaRole::TopicDeleted;
        effects
    }
}
