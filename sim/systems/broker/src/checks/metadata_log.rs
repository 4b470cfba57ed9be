//! Tracks the committed metadata: the image after each command, as the first broker to apply that
//! command reported it. `metadata_rules` checks these images.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::audit::{MetadataAudit, MetadataChange, MetadataView, PartitionView};

use crate::checks::partition::{brokers_in, format_broker_names};

#[derive(Default)]
pub(crate) struct MetadataLog {
    images: BTreeMap<u64, Arc<MetadataView>>,
    newest: Arc<MetadataView>,
}

/// A command that has just been applied for the first time.
pub(crate) struct Transition {
    pub change: MetadataChange,
    pub is_accepted: bool,
    pub before: Arc<MetadataView>,
    pub after: Arc<MetadataView>,
}

impl MetadataLog {
    pub(crate) fn observe(&mut self, event: &MetadataAudit) -> Option<Transition> {
        let MetadataAudit::Applied { index, change, is_accepted, image } = event else {
            return None;
        };
        if self.images.range(index..).next().is_some() {
            return None;
        }
        self.images.insert(*index, image.clone());
        let before = std::mem::replace(&mut self.newest, image.clone());
        Some(Transition {
            change: *change,
            is_accepted: *is_accepted,
            before,
            after: image.clone(),
        })
    }

    pub(crate) fn newest(&self) -> &Arc<MetadataView> {
        &self.newest
    }

    pub(crate) fn image_at(&self, index: u64) -> Arc<MetadataView> {
        self.images.range(..=index).next_back().map(|(_, image)| image.clone()).unwrap_or_default()
    }
}

impl Transition {
    /// Names the epoch in the command that is no longer current, if there is one.
    pub(crate) fn stale_epoch(&self) -> Option<&'static str> {
        let (MetadataChange::SetFenced { broker, broker_epoch, .. }
        | MetadataChange::AlterIsr { broker, broker_epoch, .. }
        | MetadataChange::AllocateProducerIds { broker, broker_epoch, .. }) = self.change
        else {
            return None;
        };
        if self.before.brokers.get(&broker).is_none_or(|it| it.epoch != broker_epoch) {
            return Some("broker epoch");
        }
        let MetadataChange::AlterIsr { topic_id, partition, leader_epoch, partition_epoch, .. } =
            self.change
        else {
            return None;
        };
        let mut partitions = self.before.partitions.iter();
        match partitions.find(|(id, it)| it.topic_id == topic_id && id.partition == partition) {
            None => Some("topic id"),
            Some((_, it)) if it.leader != broker || it.leader_epoch != leader_epoch => {
                Some("leader epoch")
            }
            Some((_, it)) => (it.partition_epoch != partition_epoch).then_some("partition epoch"),
        }
    }

    /// Whether the current leader requests the ISR that is in effect, as a retry does.
    pub(crate) fn is_repeated_isr_change(&self) -> bool {
        let MetadataChange::AlterIsr { topic_id, partition, leader_epoch, isr, .. } = self.change
        else {
            return false;
        };
        let mut partitions = self.before.partitions.iter();
        partitions.any(|(id, it)| {
            (it.topic_id, id.partition, it.leader_epoch, it.isr)
                == (topic_id, partition, leader_epoch, isr)
        })
    }

    pub(crate) fn describe_change(&self) -> String {
        match self.change {
            MetadataChange::Register { broker, .. } => format!("the registration of n{broker}"),
            MetadataChange::SetFenced { broker, is_fenced: true, .. } => {
                format!("the fencing of n{broker}")
            }
            MetadataChange::SetFenced { broker, .. } => format!("the unfencing of n{broker}"),
            MetadataChange::AlterIsr { broker, .. } => format!("an ISR change from n{broker}"),
            MetadataChange::AllocateProducerIds { broker, .. } => {
                format!("a request of n{broker} for producer ids")
            }
            MetadataChange::ChangeTopics => "a change of topics".into(),
        }
    }
}

pub(crate) fn describe_partition(state: &PartitionView) -> String {
    let names = |set| format_broker_names(&brokers_in(set).collect::<Vec<_>>());
    let leader =
        if state.leader < 0 { "no leader".into() } else { format!("leader n{}", state.leader) };
    let eligible = if state.eligible == 0 {
        String::new()
    } else {
        format!(", eligible {}", names(state.eligible))
    };
    format!(
        "({leader}, ISR {}{eligible}, leader epoch {}, partition epoch {})",
        names(state.isr),
        state.leader_epoch,
        state.partition_epoch
    )
}

/// Describes the first difference between two images.
pub(crate) fn describe_difference(actual: &MetadataView, expected: &MetadataView) -> String {
    let mut places = actual.partitions.keys().chain(expected.partitions.keys());
    if let Some(place) = places.find(|it| actual.partitions.get(it) != expected.partitions.get(it))
    {
        let show = |image: &MetadataView| {
            image.partitions.get(place).map_or("absent".into(), describe_partition)
        };
        return format!("{place} is {} instead of {}", show(actual), show(expected));
    }
    let mut ids = actual.brokers.keys().chain(expected.brokers.keys());
    match ids.find(|id| actual.brokers.get(id) != expected.brokers.get(id)) {
        Some(id) => format!(
            "n{id} is {:?} instead of {:?}",
            actual.brokers.get(id),
            expected.brokers.get(id)
        ),
        None => format!(
            "the next producer id is {} instead of {}",
            actual.next_producer_id, expected.next_producer_id
        ),
    }
}
