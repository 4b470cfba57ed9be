//! Topic changes that affect a partition: a new `min.insync.replicas`, and deletion. Both can
//! arrive while this broker is the leader, and take effect immediately. The log handles its own
//! settings.

use super::{Effects, Partition, Role};

impl Partition {
    /// The minimum ISR size for acks=all, capped at the replica count.
    pub(super) fn min_isr(&self) -> usize {
        self.min_isr.min(self.replicas)
    }

    /// Sets the minimum ISR size for acks=all.
    pub(crate) fn set_min_isr(&mut self, min_isr: usize) {
        self.min_isr = min_isr;
    }

    /// Marks the topic as deleted.
    pub(crate) fn remove(&mut self) -> Effects {
        // Wake waiting fetches even if this broker was not the leader.
        let effects = Effects { leadership_lost: true, ..self.retire() };
        self.role = Role::Deleted;
        effects
    }
}
