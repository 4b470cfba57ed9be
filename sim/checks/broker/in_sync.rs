//! Who is in sync as each leader counts, and how far each replica's log is durable: what the claims about
//! replication are held against. Both are what brokers recorded when it began to hold, so the order of
//! facts decides, and no leader's memory of its followers is asked.
//!
//! A log that is opened is as durable as it is long: whoever opens one has synced what it found. Where the
//! settings leave it to the system to sync, what is written counts. Left out: replicas that a leader has
//! asked for and does not count with yet.

use std::collections::BTreeMap;

use broker::Place;
use broker::event::BrokerEvent;

use crate::broker::partition::{Places, Since, at, host_of};

/// All partitions.
#[derive(Default)]
pub(crate) struct InSync {
    places: Places<Copies>,
}

/// One partition.
#[derive(Default)]
struct Copies {
    /// The first offset that is not durable, by host.
    durable: BTreeMap<usize, i64>,
    /// Hosts that lead, or did before they died.
    leads: BTreeMap<usize, Leads>,
    since: Since,
}

/// A leader's view.
struct Leads {
    epoch: i32,
    isr: Vec<i32>,
}

impl InSync {
    /// A leader begins that may lack what was committed before.
    pub(crate) fn anew(&mut self, place: &Place, epoch: i32) {
        at(&mut self.places, place).since.anew(epoch);
    }

    /// Takes notice of what a broker says.
    pub(crate) fn notes(&mut self, host: usize, event: &BrokerEvent) {
        match event {
            BrokerEvent::LogOpened { place, end, .. } => {
                let copies = at(&mut self.places, place);
                copies.durable.insert(host, *end);
                copies.leads.remove(&host);
            }
            BrokerEvent::Synced { place, end, .. } | BrokerEvent::Unsynced { place, end } => {
                at(&mut self.places, place).durable.insert(host, *end);
            }
            BrokerEvent::Truncated { place, end, .. } => {
                let durable = at(&mut self.places, place).durable.entry(host).or_default();
                *durable = (*durable).min(*end);
            }
            BrokerEvent::LogStarts { place, start } => {
                // One that ended before that begins anew there, and lacks nothing that is left.
                let durable = at(&mut self.places, place).durable.entry(host).or_default();
                *durable = (*durable).max(*start);
            }
            BrokerEvent::LeaderBegins { place, epoch, isr, .. }
            | BrokerEvent::IsrChanged { place, epoch, isr, .. } => {
                let leads = Leads { epoch: *epoch, isr: isr.clone() };
                at(&mut self.places, place).leads.insert(host, leads);
            }
            BrokerEvent::LeaderEnds { place, epoch } => {
                let leads = &mut at(&mut self.places, place).leads;
                if leads.get(&host).is_some_and(|leads| leads.epoch == *epoch) {
                    leads.remove(&host);
                }
            }
            _ => {}
        }
    }

    /// How far a replica's log is durable.
    pub(crate) fn durable(&self, place: &Place, broker: i32) -> i64 {
        let copies = self.places.get(place);
        copies.and_then(|c| c.durable.get(&host_of(broker))).copied().unwrap_or(0)
    }

    /// Whom a leader counts as in sync, if it leads in that epoch.
    pub(crate) fn counted(&self, place: &Place, host: usize, epoch: i32) -> Option<&[i32]> {
        let leads = self.places.get(place)?.leads.get(&host)?;
        (leads.epoch == epoch).then_some(leads.isr.as_slice())
    }

    /// A replica in sync, as the leader counts, whose log is not durable up to `end`, and up to where it
    /// is. Hosts that may have lost what they had are not asked.
    pub(crate) fn lacks(
        &self,
        (place, host, epoch): (&Place, usize, i32),
        end: i64,
        harmed: impl Fn(usize) -> bool,
    ) -> Option<(i32, i64)> {
        if !self.places.get(place)?.since.counts(epoch) {
            return None;
        }
        let isr = self.counted(place, host, epoch)?;
        let all = isr.iter().map(|broker| (*broker, self.durable(place, *broker)));
        all.filter(|(_, durable)| *durable < end).find(|(broker, _)| !harmed(host_of(*broker)))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// The place that tests of partitions use.
    pub(crate) fn place() -> Place {
        Place::new("t", 0)
    }

    /// A leader begins, and is in sync with those.
    pub(crate) fn begins(epoch: i32, end: i64, isr: &[i32]) -> BrokerEvent {
        let isr = isr.to_vec();
        BrokerEvent::LeaderBegins { place: place(), epoch, end, isr, unclean: false }
    }

    /// A leader counts with others; it knows the ends of their logs, by broker.
    pub(crate) fn changed(epoch: i32, ends: &[(i32, i64)], watermark: i64) -> BrokerEvent {
        let isr = ends.iter().map(|(broker, _)| *broker).collect();
        let ends = ends.to_vec();
        BrokerEvent::IsrChanged { place: place(), epoch, isr, ends, watermark }
    }

    /// The log is durable up to there.
    pub(crate) fn synced(end: i64) -> BrokerEvent {
        BrokerEvent::Synced { place: place(), end, batches: 1 }
    }

    /// A log is opened.
    pub(crate) fn opened(end: i64) -> BrokerEvent {
        BrokerEvent::LogOpened { place: place(), start: 0, end, torn: 0, read: 0 }
    }

    /// A log is cut.
    pub(crate) fn cut(end: i64, epoch: i32) -> BrokerEvent {
        BrokerEvent::Truncated { place: place(), end, epoch }
    }

    /// What lies before an offset is deleted.
    pub(crate) fn starts(start: i64) -> BrokerEvent {
        BrokerEvent::LogStarts { place: place(), start }
    }

    /// A batch is appended.
    pub(crate) fn appended(epoch: i32, first: i64, last: i64, crc: u32) -> BrokerEvent {
        let producer = -1;
        let producer_epoch = -1;
        let sequence = -1;
        let leads = true;
        let place = place();
        BrokerEvent::Appended {
            place,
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

    /// A leader shows so much.
    pub(crate) fn shows(epoch: i32, end: i64) -> BrokerEvent {
        BrokerEvent::Watermark { place: place(), epoch, end, leads: true }
    }

    /// A consumer is served.
    pub(crate) fn served(epoch: i32, last: i64, watermark: i64) -> BrokerEvent {
        BrokerEvent::Served { place: place(), epoch, first: 0, last, to: -1, watermark }
    }

    /// A produce request is answered.
    pub(crate) fn acked(epoch: i32, last: i64, acks: i16) -> BrokerEvent {
        let isr = 2;
        let min_isr = 2;
        let repeated = false;
        let place = place();
        BrokerEvent::Acked { place, epoch, first: last, last, acks, isr, min_isr, repeated }
    }

    fn ledger() -> InSync {
        let mut ledger = InSync::default();
        ledger.notes(0, &begins(3, 0, &[1, 2]));
        ledger.notes(0, &synced(20));
        ledger.notes(1, &synced(10));
        ledger
    }

    #[test]
    fn who_lacks_what_is_asked_of_those_in_sync() {
        let ledger = ledger();
        let t = place();
        assert_eq!(ledger.lacks((&t, 0, 3), 10, |_| false), None);
        assert_eq!(ledger.lacks((&t, 0, 3), 11, |_| false), Some((2, 10)));
        assert_eq!(ledger.lacks((&t, 0, 3), 21, |_| false), Some((1, 20)));
        assert_eq!(ledger.lacks((&t, 0, 3), 11, |host| host == 1), None, "its disk was harmed");
        assert_eq!(ledger.lacks((&t, 0, 4), 11, |_| false), None, "it does not lead in that epoch");
    }

    #[test]
    fn a_cut_and_a_restart_change_what_is_durable() {
        let mut ledger = ledger();
        let t = place();
        ledger.notes(1, &cut(15, 3));
        assert_eq!(ledger.durable(&t, 2), 10);
        ledger.notes(1, &cut(5, 3));
        assert_eq!(ledger.durable(&t, 2), 5);
        ledger.notes(0, &opened(18));
        assert_eq!((ledger.durable(&t, 1), ledger.counted(&t, 0, 3)), (18, None));
    }

    #[test]
    fn what_was_before_a_new_beginning_does_not_count() {
        let mut ledger = ledger();
        let t = place();
        ledger.anew(&t, 4);
        assert_eq!(ledger.lacks((&t, 0, 3), 11, |_| false), None);
    }
}
