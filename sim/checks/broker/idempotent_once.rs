//! Each record of an idempotent producer appears in its partition once, in the producer's order,
//! however often it was retried. Every reader, during the load phase or after the final fault,
//! finds a record at the same offset, and later records of the same producer at later offsets. Each
//! producer id is assigned only once.
//!
//! A producer that abandons a batch does not know whether it was written, and continues under a new
//! id. The abandoned batch may still arrive after later ones, so its records may appear at any
//! position, but only once. After a leader that may have lost committed records, records that were
//! already read may be written again, so the partition is no longer checked. Also not checked:
//! non-idempotent producers, and records that no client read. Source: KIP-98, KIP-360; Jepsen's
//! Kafka checker (duplicates, reordered writes).

use std::collections::{BTreeMap, BTreeSet};

use broker::event::{BrokerEvent, RecordEvent};
use seed::check::{Check, Fact, Finding, View};
use seed::evidence::Evidence;
use seed::registry::CheckWord;

use crate::broker::offsets_unique_and_gapless::place_of;
use crate::broker::partition::{Places, at, begins_anew};
use crate::broker::runs::{Numbers, Run, Runs};
use crate::common::node::node;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "each record of an idempotent producer appears in its partition once, in the producer's order",
    plain::<IdempotentOnce>,
);

/// The records of a producer in a partition.
#[derive(Default)]
struct Records {
    /// Maps record numbers to the offsets at which they were read.
    offsets: Runs<()>,
    /// The records that the producer abandoned.
    given_up: Numbers,
}

#[derive(Default)]
struct Partition {
    /// The records of each idempotent producer, by client.
    clients: BTreeMap<u64, Records>,
    /// Whether a leader may have lost committed records.
    anew: bool,
}

impl Records {
    fn are_at(&mut self, first: u64, len: u64, offset: u64) -> Result<(), String> {
        let put = self.offsets.put(Run { first, len, to: offset, tag: () });
        put.map_err(|clash| {
            let record = clash.number;
            let (_, one) = clash.was;
            let (_, other) = clash.is;
            format!("contain a duplicate: record {record} is at offsets {one} and {other}")
        })?;
        let [Some(run), before, after] = self.offsets.around(first) else { return Ok(()) };
        let pairs = [before.map(|before| (before, run)), after.map(|after| (run, after))];
        for (one, next) in pairs.into_iter().flatten() {
            // The last record of `one` must precede the first record of `next`.
            let late = self.given_up.missing(one.first, one.len).is_none();
            if one.to + one.len > next.to && !late {
                return Err(format!(
                    "are out of order: record {} is at offset {}, record {} at offset {}",
                    one.end() - 1,
                    one.to + one.len - 1,
                    next.first,
                    next.to
                ));
            }
        }
        Ok(())
    }
}

#[derive(Default)]
struct IdempotentOnce {
    places: Places<Partition>,
    ids: BTreeSet<i64>,
    /// Whether a client has read a record of an idempotent producer.
    any_read: bool,
    /// Whether a record of an idempotent producer was acknowledged.
    any_acked: bool,
}

impl IdempotentOnce {
    fn client_says(&mut self, event: &RecordEvent) -> Result<(), String> {
        let place = place_of(event);
        let partition = at(&mut self.places, place);
        let idempotent = |client| partition.clients.contains_key(client);
        match event {
            RecordEvent::Read { client, .. } => self.any_read |= idempotent(client),
            RecordEvent::Told { client, .. } => self.any_acked |= idempotent(client),
            _ => {}
        }
        match event {
            RecordEvent::Sent { client, idempotent: true, .. } => {
                partition.clients.entry(*client).or_default();
            }
            RecordEvent::Failed { client, first, count, .. } => {
                if let Some(records) = partition.clients.get_mut(client) {
                    records.given_up.add(*first, *count);
                }
            }
            RecordEvent::Read { client, first, count, offset, .. } if !partition.anew => {
                let records = partition.clients.get_mut(client);
                let offset = u64::try_from(*offset);
                if let (Some(records), Ok(offset)) = (records, offset) {
                    let judged = records.are_at(*first, *count, offset);
                    return judged
                        .map_err(|why| format!("{place}: the records of client {client} {why}"));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn gives(&mut self, host: usize, producer: i64) -> Result<(), String> {
        match self.ids.insert(producer) {
            true => Ok(()),
            false => Err(format!("{} assigned producer id {producer} a second time", node(host))),
        }
    }
}

impl Check for IdempotentOnce {
    hears!(BrokerEvent, RecordEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        if let Some((place, _)) = begins_anew(fact, view) {
            at(&mut self.places, place).anew = true;
        }
        let judged = match (fact.get(), fact.get()) {
            (Some(event), _) => self.client_says(event),
            (_, Some(BrokerEvent::ProducerBegins { producer })) => self.gives(fact.host, *producer),
            _ => Ok(()),
        };
        judged.map_err(|text| Finding::at(fact.host, text))
    }

    fn evidence(&self, _: &View<'_>) -> Evidence {
        let why = if self.places.values().all(|partition| partition.clients.is_empty()) {
            "no producer with `idempotent = \"on\"` sent a record"
        } else if self.any_acked && !self.any_read {
            "no record of an idempotent producer was read; add a consumer or `acked_never_lost`"
        } else {
            return Evidence::default();
        };
        Evidence::default().gap(format!("`idempotent_once` checked nothing: {why}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::in_sync::tests::place;

    fn sent(client: u64, idempotent: bool) -> RecordEvent {
        let place = place();
        let first = 0;
        let count = 100;
        let acks = -1;
        let since_ns = 0;
        RecordEvent::Sent { place, client, first, count, acks, idempotent, since_ns }
    }

    fn given_up(first: u64, count: u64) -> RecordEvent {
        let place = place();
        let client = 7;
        let unknown = true;
        let code = 0;
        let attempts = 3;
        RecordEvent::Failed { place, client, first, count, unknown, code, attempts }
    }

    fn read(client: u64, first: u64, count: u64, offset: i64) -> RecordEvent {
        let place = place();
        let watermark = 0;
        let back = false;
        RecordEvent::Read { place, client, first, count, offset, watermark, back }
    }

    /// Client 7 is idempotent, client 8 is not.
    fn judge(facts: &[RecordEvent]) -> Result<(), String> {
        let mut check = IdempotentOnce::default();
        let all = [sent(7, true), sent(8, false)].into_iter().chain(facts.iter().cloned());
        all.into_iter().try_for_each(|fact| check.client_says(&fact))
    }

    #[test]
    fn rereading_records_at_same_offsets_passes() {
        judge(&[read(7, 0, 5, 10), read(7, 9, 3, 20), read(7, 0, 5, 10), read(7, 5, 4, 16)])
            .unwrap();
        judge(&[read(8, 0, 5, 10), read(8, 0, 5, 20), read(8, 7, 1, 3)])
            .expect("a non-idempotent producer has no guarantee");
    }

    #[test]
    fn duplicate_record_is_a_violation() {
        let text = judge(&[read(7, 0, 5, 10), read(7, 3, 2, 15)]).unwrap_err();
        assert_eq!(
            text,
            "t-0: the records of client 7 contain a duplicate: record 3 is at offsets 13 and 15"
        );
    }

    #[test]
    fn reordering_is_detected_in_either_read_order() {
        let text = judge(&[read(7, 5, 2, 10), read(7, 0, 5, 12)]).unwrap_err();
        assert_eq!(
            text,
            "t-0: the records of client 7 are out of order: record 4 is at offset 16, record 5 \
             at offset 10"
        );
        assert!(judge(&[read(7, 0, 5, 12), read(7, 5, 2, 10)]).is_err());
    }

    #[test]
    fn abandoned_batch_may_arrive_late_but_only_once() {
        judge(&[read(7, 5, 2, 10), given_up(0, 5), read(7, 0, 5, 12)]).unwrap();
        let late = [read(7, 5, 2, 10), given_up(0, 2), read(7, 0, 5, 12)];
        assert!(judge(&late).is_err(), "only part of the range was abandoned");
        assert!(judge(&[given_up(0, 5), read(7, 0, 5, 12), read(7, 0, 5, 22)]).is_err());
    }

    #[test]
    fn producer_id_is_assigned_only_once() {
        let mut check = IdempotentOnce::default();
        check.gives(0, 5).unwrap();
        check.gives(1, 6).unwrap();
        assert_eq!(check.gives(2, 5).unwrap_err(), "n3 assigned producer id 5 a second time");
    }
}
