//! Eligible leader replicas (KIP-966), used when a broker's log is distrusted after an unclean
//! shutdown. The high watermark does not advance while the ISR is smaller than acks=all requires. A
//! replica whose removal leaves the ISR below that size therefore still has every committed record,
//! and may become leader if the last ISR member loses its log.
//!
//! A cluster that does not enable this has no eligible replicas, and its metadata is unaffected.
//! Not supported: electing the eligible replica with the longest log.

use super::image::{MetadataImage, PartitionState, TopicImage};
use super::settings::TOPIC_SETTINGS;

impl MetadataImage {
    /// Returns the minimum ISR size for the topic's high watermark to advance, or 0 if eligible
    /// replicas are not tracked.
    pub(super) fn strict_min_isr_of(&self, topic: &TopicImage) -> usize {
        let topic_override = TOPIC_SETTINGS.iter().find(|spec| spec.name == "min.insync.replicas");
        let topic_override = topic_override.and_then(|spec| spec.override_in(&topic.settings));
        match self.strict_min_isr {
            0 => 0,
            default => topic_override
                .and_then(|topic_override| usize::try_from(topic_override).ok())
                .unwrap_or(default.into()),
        }
    }
}

impl PartitionState {
    /// Sets the ISR. If it is smaller than `min_isr`, the replicas that left it become eligible.
    pub(super) fn set_isr(&mut self, isr: Vec<i32>, min_isr: usize) {
        if isr.len() < min_isr {
            let removed = self.isr.iter().filter(|replica| !isr.contains(replica));
            self.eligible_replicas.extend(removed);
            self.eligible_replicas.retain(|replica| !isr.contains(replica));
            self.eligible_replicas.sort_unstable();
            self.eligible_replicas.dedup();
        } else {
            self.eligible_replicas.clear();
        }
        self.isr = isr;
    }

    /// Removes a replica that may have lost records from the ISR and the eligible replicas. The
    /// last ISR member stays, unless eligible replicas can replace it.
    pub(super) fn remove_from_isr_and_elr(&mut self, replica: i32) {
        self.eligible_replicas.retain(|other| *other != replica);
        if self.isr.len() > 1 {
            self.isr.retain(|other| *other != replica);
        } else if self.isr == [replica] && !self.eligible_replicas.is_empty() {
            self.isr = std::mem::take(&mut self.eligible_replicas);
        }
    }

    /// Whether `replica` has every record below the high watermark.
    pub(super) fn has_all_committed(&self, replica: i32) -> bool {
        self.isr.contains(&replica) || self.eligible_replicas.contains(&replica)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition_with_full_isr() -> PartitionState {
        PartitionState { replicas: vec![1, 2, 3], isr: vec![1, 2, 3], ..PartitionState::default() }
    }

    #[test]
    fn eligible_replica_replaces_distrusted_last_isr_member() {
        let mut state = partition_with_full_isr();
        state.set_isr(vec![2, 3], 2);
        assert!(state.eligible_replicas.is_empty(), "the ISR is large enough to commit without n1");
        state.set_isr(vec![3], 2);
        assert_eq!(state.eligible_replicas, [2]);
        state.remove_from_isr_and_elr(3);
        assert_eq!((state.isr, state.eligible_replicas), (vec![2], vec![]));
    }

    #[test]
    fn distrusted_replica_is_no_longer_eligible() {
        let mut state = partition_with_full_isr();
        state.set_isr(vec![3], 2);
        state.remove_from_isr_and_elr(2);
        assert_eq!(state.eligible_replicas, [1]);
        state.remove_from_isr_and_elr(1);
        state.remove_from_isr_and_elr(3);
        assert_eq!(state.isr, [3], "no eligible replica is left");
        let mut state = partition_with_full_isr();
        state.set_isr(vec![3], 0);
        assert!(state.eligible_replicas.is_empty(), "eligible replicas are not tracked");
        state.remove_from_isr_and_elr(3);
        assert_eq!(state.isr, [3]);
    }
}
