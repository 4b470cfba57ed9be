//! Code shared by the store's workloads: client setup, the record of written values, and the
//! read-back after the final power loss.
//!
//! A value is identified by the client and operation ids that the store keeps with it. It is
//! corrupt if its bytes differ from those that the operation wrote.
//!
//! Not supported: distinguishing a value that was applied twice from one that was applied once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use generic_workloads::common::mutex::lock;
use generic_workloads::common::values::{POOL_START_OFFSET_COUNT, make_value_id};
use host::Rng;
use record::event::OpOutcome;
use seed::workload::Client;
use store::client::{Backoff, Client as Store, DuplicateSendPlan, GetResult, Outcome, RetryPolicy};

/// The value id reported for a corrupt value.
const CORRUPT_VALUE_ID: u64 = u64::MAX;

/// Samples a value: first its size, then its offset in `pool`.
pub(crate) fn sample_value(pool: &Bytes, (min, max): (u64, u64), rng: &mut Rng) -> Bytes {
    let len = rng.between(min, max) as usize;
    let start = rng.below(POOL_START_OFFSET_COUNT as u64) as usize;
    pool.slice(start..start + len)
}

/// Returns the operation numbers of one client. Operations are assigned to clients round-robin.
pub(crate) fn client_op_numbers(
    client: u64,
    clients: u64,
    count: u64,
) -> impl Iterator<Item = u64> {
    (client..count).step_by(clients as usize)
}

/// Creates a store client with the retry policy `default_policy`. Active faults can override the
/// policy. A client that a fault hurries retries without backoff.
pub(crate) fn new_store_client(client: &Client, default_policy: RetryPolicy) -> Store {
    let handle = client.clone();
    let current_policy = move || {
        let overrides = handle.read_retry_overrides();
        let backoff = if overrides.hurry.is_some() { Backoff::None } else { default_policy.pauses };
        let twice =
            overrides.repeat.map(|(after, elsewhere)| DuplicateSendPlan { after, elsewhere });
        RetryPolicy {
            each: overrides.hurry.or(default_policy.each),
            pauses: backoff,
            twice,
            once: default_policy.once,
        }
    };
    Store::new(client.host.clone(), client.members.clone(), client.number)
        .with_retry_policy(current_policy)
}

/// Builds a retry policy from the parameters `attempt` and `backoff`. An `attempt` of zero selects
/// the default timeout.
pub(crate) fn retry_policy(attempt: Duration, backoff: bool) -> RetryPolicy {
    let each = (!attempt.is_zero()).then_some(attempt);
    let pauses = if backoff { Backoff::Growing } else { Backoff::None };
    RetryPolicy { each, pauses, ..RetryPolicy::default() }
}

/// Returns the recorded outcome and version of a command. A version mismatch counts as a failure.
pub(crate) fn outcome_and_version(outcome: &Outcome) -> (OpOutcome, u64) {
    match outcome {
        Outcome::Ok { version } => (OpOutcome::Ok, *version),
        Outcome::Mismatch { .. } | Outcome::Fail(_) => (OpOutcome::Fail, 0),
        Outcome::Unknown => (OpOutcome::Unknown, 0),
    }
}

/// The keys and values that the clients of one run have used. Clones share the same state.
#[derive(Clone, Default)]
pub(crate) struct KeyTracker(Arc<Mutex<TrackedKeys>>);

#[derive(Default)]
struct TrackedKeys {
    /// Maps each key to the first client that used it. That client reads it back.
    first_client_by_key: BTreeMap<String, u64>,
    /// The written values, by value id.
    values_by_id: BTreeMap<u64, Bytes>,
}

impl KeyTracker {
    /// Records that `client` uses `key`.
    pub(crate) fn record_key_use(&self, client: u64, key: &str) {
        let keys = &mut lock(&self.0).first_client_by_key;
        if !keys.contains_key(key) {
            keys.insert(key.to_string(), client);
        }
    }

    /// Records that a client is about to write `value` with this `id`.
    pub(crate) fn record_value(&self, id: u64, value: &Bytes) {
        lock(&self.0).values_by_id.insert(id, value.clone());
    }

    /// Returns the id of a value that was read, or `CORRUPT_VALUE_ID` if its bytes differ from
    /// those written with that id.
    pub(crate) fn identify_value(&self, client: u64, op: u64, read: &Bytes) -> u64 {
        let id = make_value_id(client, op);
        let shared = |a: &Bytes, b: &Bytes| a.as_ptr() == b.as_ptr() && a.len() == b.len();
        match lock(&self.0).values_by_id.get(&id) {
            Some(written) if shared(written, read) || written == read => id,
            Some(_) => CORRUPT_VALUE_ID,
            None => id,
        }
    }

    /// Reads back the keys that `client` was the first to use, with a timeout of `within` per key.
    pub(crate) async fn read_back(&self, client: &Client, within: Duration) {
        let mut store = new_store_client(client, RetryPolicy::default());
        let all = lock(&self.0).first_client_by_key.clone();
        for (key, _) in all.iter().filter(|(_, reader)| **reader == client.number) {
            match store.get(key.as_bytes(), within).await {
                GetResult::Value { version, client: writer, op, value } => {
                    let id = self.identify_value(writer, op, &value);
                    client.record_read_back(key, Some((version, id)));
                }
                GetResult::Missing => client.record_read_back(key, None),
                GetResult::Fail(_) => client.record_failed_read_back(key),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use generic_workloads::common::values::RANDOM_POOL;

    #[test]
    fn every_operation_belongs_to_one_client() {
        let mut all: Vec<u64> =
            (0..3).flat_map(|client| client_op_numbers(client, 3, 10)).collect();
        all.sort_unstable();
        assert_eq!(all, (0..10).collect::<Vec<u64>>());
        assert_eq!(client_op_numbers(1, 3, 10).collect::<Vec<u64>>(), [1, 4, 7]);
    }

    #[test]
    fn sampled_value_is_a_slice_of_the_pool() {
        let pool = RANDOM_POOL.as_ptr() as usize..RANDOM_POOL.as_ptr() as usize + RANDOM_POOL.len();
        for seed in 0..20 {
            let value = sample_value(
                &RANDOM_POOL,
                (16_000_000, 16_000_000),
                &mut Rng::from_key([seed; 32]),
            );
            assert_eq!(value.len(), 16_000_000);
            assert!(pool.contains(&(value.as_ptr() as usize)));
        }
    }

    #[test]
    fn corrupt_value_is_detected() {
        let tracker = KeyTracker::default();
        let id = make_value_id(1, 5);
        tracker.record_value(id, &Bytes::from_static(b"noise"));
        assert_eq!(tracker.identify_value(1, 5, &Bytes::from(b"noise".to_vec())), id);
        assert_eq!(tracker.identify_value(1, 5, &Bytes::from_static(b"noisy")), CORRUPT_VALUE_ID);
        assert_eq!(
            tracker.identify_value(9, 9, &Bytes::from_static(b"noise")),
            make_value_id(9, 9)
        );
    }
}
