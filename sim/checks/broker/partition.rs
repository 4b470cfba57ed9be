//! What the checks of partitions share. A broker's number is that of its host, counted from 1, so texts
//! name brokers as they name nodes.
//!
//! Some losses are nobody's fault, and then a partition's history counts from a later epoch only: an
//! unclean leader was elected because no replica in sync was there, a leader whose disk a fault had harmed
//! may have had to cut from its log what it had promised, or somebody had the topic deleted. No check of this
//! crate holds what was committed before against what such a leader has, nor against an older leader that
//! still acts. Left out: a replica whose disk was harmed and that follows; its leader gives it back what it
//! lost.

use std::collections::BTreeMap;

use broker::Place;
use broker::event::BrokerEvent;
use seed::check::{Fact, View};

/// Something for each partition.
pub(crate) type Places<T> = BTreeMap<Place, T>;

/// What there is for a partition; made if nothing is.
pub(crate) fn at<'a, T: Default>(places: &'a mut Places<T>, place: &Place) -> &'a mut T {
    if !places.contains_key(place) {
        places.insert(place.clone(), T::default());
    }
    places.get_mut(place).expect("it was made")
}

/// The host of a broker. A number that no broker has is no host.
pub(crate) fn host_of(broker: i32) -> usize {
    usize::try_from(broker).map_or(usize::MAX, |b| b.wrapping_sub(1))
}

/// The broker on a host.
pub(crate) fn broker_on(host: usize) -> i32 {
    i32::try_from(host + 1).unwrap_or(i32::MAX)
}

/// Brokers as texts name them.
pub(crate) fn list(brokers: &[i32]) -> String {
    brokers.iter().map(|b| format!("n{b}")).collect::<Vec<_>>().join(" ")
}

/// Whether the host may have lost what was durable.
pub(crate) fn harmed(view: &View<'_>, host: usize) -> bool {
    view.damaged(host) || view.forgot(host)
}

/// The epoch with which a leader begins that may lack what was committed before, or before which all was
/// deleted, if the fact says so.
pub(crate) fn begins_anew<'a>(fact: &'a Fact<'_>, view: &View<'_>) -> Option<(&'a Place, i32)> {
    match fact.get()? {
        BrokerEvent::Deleted { place, epoch } => Some((place, *epoch)),
        BrokerEvent::LeaderBegins { place, epoch, unclean, .. }
            if *unclean || harmed(view, fact.host) =>
        {
            Some((place, *epoch))
        }
        _ => None,
    }
}

/// The epoch from which a partition's history counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Since(Option<i32>);

impl Since {
    /// From that epoch on, if not from a later one already.
    pub(crate) fn anew(&mut self, epoch: i32) {
        self.0 = self.0.max(Some(epoch));
    }

    /// Whether what is said in the epoch counts.
    pub(crate) fn counts(self, epoch: i32) -> bool {
        self.0.is_none_or(|since| epoch >= since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_counts_from_the_latest_beginning() {
        let mut since = Since::default();
        assert!(since.counts(0));
        since.anew(4);
        since.anew(2);
        assert!(since.counts(4) && since.counts(7) && !since.counts(3));
    }

    #[test]
    fn brokers_are_counted_from_one() {
        assert_eq!((host_of(1), host_of(5)), (0, 4));
        assert_eq!(host_of(broker_on(3)), 3);
        assert!(host_of(0) > 1000 && host_of(-1) > 1000);
        assert_eq!(list(&[1, 3]), "n1 n3");
    }
}
