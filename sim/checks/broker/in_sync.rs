//! Tracks each leader's ISR and each replica's durable log end, for the replication checks. Brokers
//! emit both at the moment they take effect, so the order of events is authoritative, and a
//! leader's view of its followers' progress is not used.
//!
//! A freshly opened log is durable up to its end, because the broker fsyncs what it finds. If the
//! settings leave flushing to the OS, written data counts as durable. Not tracked: replicas that a
//! leader has proposed for the ISR but does not count yet.

use std::collections::BTreeMap;

use broker::Place;
use broker::event::BrokerEvent;

use crate::broker::partition::{Places, Since, at, host_of};

/// The ISRs and durable log ends of all partitions.
#[derive(Default)]
pub(crate) struct InSync {
    places: Places<Copies>,
}

/// The replicas of one partition.
#[derive(Default)]
struct Copies {
    /// The first offset that is not durable, by host.
    durable: BTreeMap<usize, i64>,
    /// The hosts that are leaders, or were when they died.
    leads: BTreeMap<usize, Leads>,
    since: Since,
}

/// The epoch and ISR according to one leader.
struct Leads {
    epoch: i32,
    isr: Vec<i32>,
}

impl InSync {
    /// Ignores epochs before `epoch`, whose leader may lack previously committed records.
    pub(crate) fn anew(&mut self, place: &Place, epoch: i32) {
        at(&mut self.places, place).since.anew(epoch);
    }

    /// Updates the state from an event that the broker on `host` emitted.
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
                // A log that ended before `start` now restarts there, so it lacks no retained
                // record.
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

    /// Returns the first offset that is not durable in `broker`'s log.
    pub(crate) fn durable(&self, place: &Place, broker: i32) -> i64 {
        let copies = self.places.get(place);
        copies.and_then(|c| c.durable.get(&host_of(broker))).copied().unwrap_or(0)
    }

    /// Returns the ISR according to `host`, if it is the leader in `epoch`.
    pub(crate) fn counted(&self, place: &Place, host: usize, epoch: i32) -> Option<&[i32]> {
        let leads = self.places.get(place)?.leads.get(&host)?;
        (leads.epoch == epoch).then_some(leads.isr.as_slice())
    }

    /// Returns a member of the leader's ISR whose log is not durable up to `end`, with its durable
    /// log end. Hosts with corrupted disks are ignored.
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

    /// The partition that the broker checks' tests use.
    pub(crate) fn place() -> Place {
        Place::new("t", 0)
    }

    /// A broker becomes leader with log end `end` and the given ISR.
    pub(crate) fn begins(epoch: i32, end: i64, isr: &[i32]) -> BrokerEvent {
        let isr = isr.to_vec();
        BrokerEvent::LeaderBegins { place: place(), epoch, end, isr, unclean: false }
    }

    /// The leader's ISR changes to the brokers in `ends`, which holds (broker, log end) pairs.
    pub(crate) fn changed(epoch: i32, ends: &[(i32, i64)], watermark: i64) -> BrokerEvent {
        let isr = ends.iter().map(|(broker, _)| *broker).collect();
        let ends = ends.to_vec();
        BrokerEvent::IsrChanged { place: place(), epoch, isr, ends, watermark }
    }

    /// The log is durable before `end`.
    pub(crate) fn synced(end: i64) -> BrokerEvent {
        BrokerEvent::Synced { place: place(), end, batches: 1 }
    }

    /// A log that ends at `end` is opened.
    pub(crate) fn opened(end: i64) -> BrokerEvent {
        BrokerEvent::LogOpened { place: place(), start: 0, end, torn: 0, read: 0 }
    }

    /// A log is truncated to `end`.
    pub(crate) fn cut(end: i64, epoch: i32) -> BrokerEvent {
        BrokerEvent::Truncated { place: place(), end, epoch }
    }

    /// The records before `start` are deleted.
    pub(crate) fn starts(start: i64) -> BrokerEvent {
        BrokerEvent::LogStarts { place: place(), start }
    }

    /// A leader appends a batch.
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

    /// A leader exposes `end` as its high watermark.
    pub(crate) fn shows(epoch: i32, end: i64) -> BrokerEvent {
        BrokerEvent::Watermark { place: place(), epoch, end, leads: true }
    }

    /// A consumer is served records up to and including offset `last`.
    pub(crate) fn served(epoch: i32, last: i64, watermark: i64) -> BrokerEvent {
        BrokerEvent::Served { place: place(), epoch, first: 0, last, to: -1, watermark }
    }

    /// A produce request is acknowledged.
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
    fn lagging_replica_is_found_within_isr() {
        let ledger = ledger();
        let t = place();
        assert_eq!(ledger.lacks((&t, 0, 3), 10, |_| false), None);
        assert_eq!(ledger.lacks((&t, 0, 3), 11, |_| false), Some((2, 10)));
        assert_eq!(ledger.lacks((&t, 0, 3), 21, |_| false), Some((1, 20)));
        assert_eq!(ledger.lacks((&t, 0, 3), 11, |host| host == 1), None, "n2's disk is corrupted");
        assert_eq!(
            ledger.lacks((&t, 0, 4), 11, |_| false),
            None,
            "n1 is not the leader in epoch 4"
        );
    }

    #[test]
    fn truncation_and_restart_change_durable_end() {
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
    fn epochs_before_history_reset_are_ignored() {
        let mut ledger = ledger();
        let t = place();
        ledger.anew(&t, 4);
        assert_eq!(ledger.lacks((&t, 0, 3), 11, |_| false), None);
    }
}
