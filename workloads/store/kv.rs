//! What the workloads of the store share: the client, the record of what was written, and the read-back after
//! the final power loss.
//!
//! A value is identified by the client and the operation that the store keeps with it. It is damaged if its
//! bytes differ from those that this operation wrote.
//!
//! Not supported: telling a value that was applied twice from one that was applied once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use host::Rng;
use seed::event::OpEnd;
use seed::workload::Client;
use store::client::{Client as Store, Found, Manners, Outcome, Pauses, Twice};

use crate::common::mutex::lock;
use crate::common::values::STARTS;

/// What a value that is not the one written is recorded as.
const DAMAGED: u64 = u64::MAX;

/// Draws a value: its size, then where it begins in the pool.
pub(crate) fn draw_value(pool: &Bytes, (least, most): (u64, u64), rng: &mut Rng) -> Bytes {
    let len = rng.between(least, most) as usize;
    let start = rng.below(STARTS as u64) as usize;
    pool.slice(start..start + len)
}

/// The operations of a client: those of all clients are dealt out in turn.
pub(crate) fn ops(client: u64, clients: u64, count: u64) -> impl Iterator<Item = u64> {
    (client..count).step_by(clients as usize)
}

/// The client library for a client, with the manners of its load. While faults urge the client to others
/// it has those; a client that is hurried makes no pauses.
pub(crate) fn dial(client: &Client, usual: Manners) -> Store {
    let urged = client.clone();
    let ways = move || {
        let urges = urged.urges();
        let pauses = if urges.hurry.is_some() { Pauses::None } else { usual.pauses };
        let twice = urges.repeat.map(|(after, elsewhere)| Twice { after, elsewhere });
        Manners { each: urges.hurry.or(usual.each), pauses, twice, once: usual.once }
    };
    Store::new(client.host.clone(), client.members.clone(), client.number).behaving(ways)
}

/// What a load's parameters `attempt` and `backoff` say; an attempt of no time has the usual one.
pub(crate) fn manners(attempt: Duration, backoff: bool) -> Manners {
    let each = (!attempt.is_zero()).then_some(attempt);
    let pauses = if backoff { Pauses::Growing } else { Pauses::None };
    Manners { each, pauses, ..Manners::default() }
}

/// How a command's outcome is recorded; one whose condition did not hold has failed.
pub(crate) fn end(outcome: &Outcome) -> (OpEnd, u64) {
    match outcome {
        Outcome::Ok { version } => (OpEnd::Ok, *version),
        Outcome::Mismatch { .. } | Outcome::Fail(_) => (OpEnd::Fail, 0),
        Outcome::Unknown => (OpEnd::Unknown, 0),
    }
}

/// The number by which a value is recognised.
pub(crate) fn value_id(client: u64, op: u64) -> u64 {
    client << 32 | op
}

/// What the clients of one run asked for. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Ledger(Arc<Mutex<Asked>>);

#[derive(Default)]
struct Asked {
    /// Keys, each with the client that will read it back: the first that asked for it.
    keys: BTreeMap<String, u64>,
    /// Values, by number.
    values: BTreeMap<u64, Bytes>,
}

impl Ledger {
    /// A client asks for something about a key.
    pub(crate) fn key(&self, client: u64, key: &str) {
        let keys = &mut lock(&self.0).keys;
        if !keys.contains_key(key) {
            keys.insert(key.to_string(), client);
        }
    }

    /// A client asks to write a value under this number.
    pub(crate) fn value(&self, id: u64, value: &Bytes) {
        lock(&self.0).values.insert(id, value.clone());
    }

    /// The number of a value that was read, if these are the bytes that were written under it.
    pub(crate) fn recognise(&self, client: u64, op: u64, read: &Bytes) -> u64 {
        let id = value_id(client, op);
        let shared = |a: &Bytes, b: &Bytes| a.as_ptr() == b.as_ptr() && a.len() == b.len();
        match lock(&self.0).values.get(&id) {
            Some(written) if shared(written, read) || written == read => id,
            Some(_) => DAMAGED,
            None => id,
        }
    }

    /// Reads back, for this client, the keys that it asked for first; each for at most `within`.
    pub(crate) async fn read_back(&self, client: &Client, within: Duration) {
        let mut store = dial(client, Manners::default());
        let all = lock(&self.0).keys.clone();
        for (key, _) in all.iter().filter(|(_, reader)| **reader == client.number) {
            match store.get(key.as_bytes(), within).await {
                Found::Value { version, client: writer, op, value } => {
                    let id = self.recognise(writer, op, &value);
                    client.read_back(key, Some((version, id)));
                }
                Found::Missing => client.read_back(key, None),
                Found::Fail(_) => client.read_back_failed(key),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::values::POOL;

    #[test]
    fn every_operation_belongs_to_one_client() {
        let mut all: Vec<u64> = (0..3).flat_map(|client| ops(client, 3, 10)).collect();
        all.sort_unstable();
        assert_eq!(all, (0..10).collect::<Vec<u64>>());
        assert_eq!(ops(1, 3, 10).collect::<Vec<u64>>(), [1, 4, 7]);
    }

    #[test]
    fn a_drawn_value_is_a_slice_of_the_pool() {
        let pool = POOL.as_ptr() as usize..POOL.as_ptr() as usize + POOL.len();
        for seed in 0..20 {
            let value = draw_value(&POOL, (16_000_000, 16_000_000), &mut Rng::from_key([seed; 32]));
            assert_eq!(value.len(), 16_000_000);
            assert!(pool.contains(&(value.as_ptr() as usize)));
        }
    }

    #[test]
    fn damage_is_told_from_what_was_written() {
        let ledger = Ledger::default();
        let id = value_id(1, 5);
        ledger.value(id, &Bytes::from_static(b"noise"));
        assert_eq!(ledger.recognise(1, 5, &Bytes::from(b"noise".to_vec())), id);
        assert_eq!(ledger.recognise(1, 5, &Bytes::from_static(b"noisy")), DAMAGED);
        assert_eq!(ledger.recognise(9, 9, &Bytes::from_static(b"noise")), value_id(9, 9));
    }
}
