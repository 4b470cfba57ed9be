//! Log start offsets of a partition's replicas. Deleted records can reappear while any replica that
//! could become leader still has them. DeleteRecords therefore waits for the minimum log start
//! offset, Kafka's low watermark.
//!
//! A replica counts if it is in the ISR, is joining it or is not fenced. While the ISR is so small
//! that the others may be eligible (KIP-966), all count. A replica that was offline learns the log
//! start offset from the leader before it can rejoin the ISR. Time- and size-based retention does
//! not wait for the low watermark.

use super::{Partition, ReplicaRole};

impl Partition {
    /// Records the log start offsets of the leader and of a follower. Returns `true` if the
    /// follower's changed.
    pub(crate) fn set_start_offsets(
        &mut self,
        local_start: i64,
        follower: i32,
        start: i64,
    ) -> bool {
        let ReplicaRole::Leader(leader_state) = &mut self.role else { return false };
        leader_state.local_start_offset = local_start;
        let known = leader_state.followers.get_mut(&follower);
        known.is_some_and(|known| std::mem::replace(&mut known.start_offset, start) != start)
    }

    /// Returns the minimum log start offset of the replicas that could lead, or `None` if this
    /// broker is not the leader. `start` is the local log start offset.
    pub(crate) fn low_watermark(&self, start: i64) -> Option<i64> {
        let ReplicaRole::Leader(leader_state) = &self.role else { return None };
        let is_joining = |id: &i32| leader_state.pending_isr.iter().flatten().any(|it| it == id);
        let may_have_eligible = self.rules.strict_min_isr && !self.has_min_isr();
        let counts = |id: &i32| {
            may_have_eligible
                || leader_state.isr.contains(id)
                || is_joining(id)
                || !leader_state.fenced_replicas.contains(id)
        };
        let others = leader_state.followers.iter().filter(|(id, _)| counts(id));
        Some(others.map(|(_, follower)| follower.start_offset).fold(start, i64::min))
    }

    /// Caps the high watermark after the log was truncated to `end`.
    pub(crate) fn on_truncate(&mut self, end: i64) {
        self.high_watermark = self.high_watermark.min(end);
    }

    /// Sets the high watermark to `base` after the log was reset to that offset. All earlier
    /// records were committed.
    pub(crate) fn on_log_reset(&mut self, base: i64) {
        self.high_watermark = base;
    }
}

#[cfg(test)]
mod tests {
    use host::Mono;

    use super::super::EndOffsets;
    use super::super::tests::{default_rules, partition_state};
    use super::*;
    use crate::place::PartitionId;
    use crate::rules::ReplicationRules;

    #[test]
    fn low_watermark_covers_every_replica_that_could_lead() {
        let mut partition = Partition::new(PartitionId::new("t", 0), default_rules(), 0);
        assert_eq!(partition.low_watermark(7), None);
        // Broker 3 is out of the ISR and fenced.
        let ends = EndOffsets { log_end: 10, durable_end: 10 };
        partition.apply_metadata((&partition_state(1, 5, 7, &[1, 2]), &[3]), ends, Mono(0));
        assert_eq!(partition.low_watermark(7), Some(-1));
        assert!(partition.set_start_offsets(0, 2, 4) && !partition.set_start_offsets(0, 2, 4));
        assert_eq!(partition.low_watermark(7), Some(4));
        assert!(partition.set_start_offsets(0, 2, 8) && partition.set_start_offsets(0, 3, 0));
        assert_eq!(partition.low_watermark(7), Some(7));
        partition.apply_metadata((&partition_state(1, 5, 7, &[1, 2]), &[]), ends, Mono(0));
        assert_eq!(partition.low_watermark(7), Some(0), "broker 3 is no longer fenced");
    }

    #[test]
    fn low_watermark_covers_fenced_replicas_that_may_be_eligible() {
        let rules = ReplicationRules { strict_min_isr: true, ..default_rules() };
        let mut partition = Partition::new(PartitionId::new("t", 0), rules, 0);
        let ends = EndOffsets { log_end: 10, durable_end: 10 };
        partition.apply_metadata((&partition_state(1, 5, 7, &[1]), &[2, 3]), ends, Mono(0));
        assert_eq!(partition.low_watermark(7), Some(-1));
        partition.set_start_offsets(7, 2, 7);
        partition.apply_metadata((&partition_state(1, 5, 8, &[1, 2]), &[3]), ends, Mono(0));
        assert_eq!(partition.low_watermark(7), Some(7), "broker 3 is no longer eligible");
    }
}
