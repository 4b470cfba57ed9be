//! Helpers shared by the partition checks. A broker's id is its host index plus 1, so violation
//! texts name brokers and nodes the same way.
//!
//! Some data loss is not a bug, and resets a partition's history to a later epoch:
//! - An unclean leader was elected because no in-sync replica was available.
//! - A leader whose disk a fault had corrupted may have had to truncate acknowledged records.
//! - A client deleted the topic.
//!
//! After a reset, no check in this crate compares earlier commits with the new leader's log, or
//! with an older leader that is still active. A follower with a corrupted disk causes no reset,
//! because it refetches the lost records from its leader.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;

use broker::PartitionId;
use broker::audit::BrokerSet;
use broker::event::BrokerEvent;
use generic_checks::common::counter::event_count_check_except;
use host::Event;
use record::event::KernelEvent;
use seed::check::{Check, CheckView, ObservedEvent};
use util::Invalid;

/// A value for each partition.
pub(crate) type PerPartition<T> = BTreeMap<PartitionId, T>;

/// Returns the value for a partition, inserting the default if there is none.
pub(crate) fn get_or_default<'a, T: Default>(
    partitions: &'a mut PerPartition<T>,
    partition_id: &PartitionId,
) -> &'a mut T {
    partitions.entry(partition_id.clone()).or_default()
}

/// Whether brokers emit this event for every record batch.
pub(crate) fn is_per_batch_event(event: &dyn Event) -> bool {
    use BrokerEvent::{Acked, Appended, Served, Synced, Watermark};
    matches!(
        (event as &dyn Any).downcast_ref(),
        Some(Appended { .. } | Synced { .. } | Served { .. } | Watermark { .. } | Acked { .. })
    )
}

/// Creates a check that counts the kernel and broker events that match `predicate`, which does not
/// receive those that are emitted for every batch.
pub(crate) fn state_change_count_check(
    argument: Option<&str>,
    predicate: impl FnMut(&ObservedEvent<'_>) -> bool + Send + 'static,
) -> Result<Box<dyn Check>, Invalid> {
    let event_types = const { &[TypeId::of::<KernelEvent>(), TypeId::of::<BrokerEvent>()] };
    event_count_check_except(argument, event_types, is_per_batch_event, predicate)
}

/// Returns the host index of a broker. An invalid broker id maps to an index that no host has.
pub(crate) fn host_of_broker(broker: i32) -> usize {
    usize::try_from(broker).map_or(usize::MAX, |b| b.wrapping_sub(1))
}

/// Returns the id of the broker on `host`.
pub(crate) fn broker_id_of_host(host: usize) -> i32 {
    i32::try_from(host + 1).unwrap_or(i32::MAX)
}

/// Formats broker ids as node names, such as `n1 n3`.
pub(crate) fn format_broker_names(brokers: &[i32]) -> String {
    brokers.iter().map(|b| format!("n{b}")).collect::<Vec<_>>().join(" ")
}

/// Returns the set that has only `broker`, or the empty set for -1.
pub(crate) fn set_of_broker(broker: i32) -> BrokerSet {
    if broker > 0 { 1 << (broker - 1) } else { 0 }
}

/// Returns the ids of the brokers in `set`.
pub(crate) fn brokers_in(set: BrokerSet) -> impl Iterator<Item = i32> {
    (1..=(BrokerSet::BITS - set.leading_zeros()) as i32)
        .filter(move |id| set & set_of_broker(*id) != 0)
}

/// Returns the partition and epoch if the event resets a partition's history: its topic is deleted,
/// or a leader starts that may lack committed records.
pub(crate) fn detect_history_reset<'a>(
    observed: &'a ObservedEvent<'_>,
    view: &CheckView<'_>,
) -> Option<(&'a PartitionId, i32)> {
    match observed.get()? {
        BrokerEvent::Deleted { place, epoch } => Some((place, *epoch)),
        BrokerEvent::LeaderBegins { place, epoch, unclean, .. }
            if *unclean || has_corrupted_disk(view, observed.host) =>
        {
            Some((place, *epoch))
        }
        _ => None,
    }
}

/// The first epoch of a partition that is still checked. Earlier epochs precede a history reset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FirstCheckedEpoch(Option<i32>);

impl FirstCheckedEpoch {
    /// Raises the floor to `epoch`, unless it is already higher.
    pub(crate) fn raise(&mut self, epoch: i32) {
        self.0 = self.0.max(Some(epoch));
    }

    /// Whether events of `epoch` are still checked.
    pub(crate) fn is_checked(self, epoch: i32) -> bool {
        self.0.is_none_or(|floor| epoch >= floor)
    }
}

/// Whether the host may have lost durable data.
pub(crate) fn has_corrupted_disk(view: &CheckView<'_>, host: usize) -> bool {
    view.has_disk_damage(host) || view.has_silent_data_loss(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epoch_floor_never_decreases() {
        let mut floor = FirstCheckedEpoch::default();
        assert!(floor.is_checked(0));
        floor.raise(4);
        floor.raise(2);
        assert!(floor.is_checked(4) && floor.is_checked(7) && !floor.is_checked(3));
    }

    #[test]
    fn broker_ids_start_at_one() {
        assert_eq!((host_of_broker(1), host_of_broker(5)), (0, 4));
        assert_eq!(host_of_broker(broker_id_of_host(3)), 3);
        assert!(host_of_broker(0) > 1000 && host_of_broker(-1) > 1000);
        assert_eq!(format_broker_names(&[1, 3]), "n1 n3");
    }
}
