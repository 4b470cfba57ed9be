//! Clients that put values of a given size into the replicated store, one operation at a time.
//! After the final power loss they read back every key that they may have written.
//!
//! Operations are numbered across all clients: client i runs i, i + clients, and so on. Each is
//! recorded once. Until an operation times out, the client library retries it with the same session
//! sequence number, so it is applied only once whichever attempt arrives. After the timeout, an
//! unknown outcome is recorded as such and the operation is not reissued.
//!
//! Random choices (start time, size, slice, pauses) are keyed by client and operation. Not
//! modelled: reads during the load phase, deletes (see `kv_mixed`), and non-uniform key
//! distributions. Source: the workload of the report `confman_insights`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use generic_workloads::common::per_run::PerRunWorkload;
use generic_workloads::common::progress::AnySuccessTracker;
use generic_workloads::common::timing;
use generic_workloads::common::values::{self, ValueContent, make_value_id};
use host::Rng;
use host::unit::{DurationRange, Ratio, Size};
use record::event::OpOutcome;
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use store::client::{Client as Store, RetryPolicy};
use util::Invalid;

use crate::workloads::kv::{self, KeyTracker};

host::settings! {
    /// Whether each operation has its own key or uses a shared one.
    pub enum KeySharing { PerOperation = "own", Shared = "shared" }

    /// The parameters of `kv_write`.
    pub struct KvWriteParams {
        /// The number of concurrent clients. Each runs one operation at a time.
        clients: u64 = "10", "1..10000";
        /// The total number of operations across all clients.
        count: u64 = "500", "1..100000000";
        /// The size of a value, or the minimum size if `value_max` is set.
        value: Size = "1MB", "1B..16MB";
        /// The maximum size of a value. Sizes are sampled uniformly from `value` to `value_max`.
        /// With 0, all values have size `value`.
        value_max: Size = "0B", "0B..16MB";
        /// Whether every operation has its own key, or all clients share `key_space` keys.
        keys: KeySharing = "own";
        /// The number of keys when `keys` is `shared`.
        key_space: u64 = "100", "1..1000000000";
        /// The pause after each operation.
        think: DurationRange = "0ns", "0ns..1h";
        /// Whether `think` is measured from the request instead of the response. A client then
        /// keeps a steady rate while latency is below `think`. It does not catch up after a delay.
        paced: bool = "off";
        /// Whether a client finds the leader and opens its session in advance. If off, it does so
        /// during its first operation.
        connects_first: bool = "off";
        /// Each client starts after a random delay of at most this duration.
        stagger: Duration = "20ms", "0ns..1h";
        /// The timeout of an operation, including all retries.
        within: Duration = "10s", "1ms..1h";
        /// The timeout of each attempt. 0 means a quarter of `within`, but at least 500 ms.
        attempt: Duration = "0ns", "0ns..1h";
        /// Whether retries use an increasing backoff. If off, they are immediate.
        backoff: bool = "on";
        /// Whether an operation is retried until `within` elapses. If off, a timeout or any error
        /// other than a redirect ends it, and it counts as failed or unknown.
        repeats: bool = "on";
        /// The content of values: random bytes, or a short repeating pattern mixed with some random
        /// bytes.
        content: ValueContent = "random", "random|pattern";
        /// The percentage of random bytes in a pattern. This determines how well values compress.
        random_share: Ratio = "0%", "0%..100%";
    }
}

impl KvWriteParams {
    fn retry_policy(&self) -> RetryPolicy {
        let once = !self.repeats;
        RetryPolicy { once, ..kv::retry_policy(self.attempt, self.backoff) }
    }
}

pub const WORKLOAD_DESCRIPTION: &str = "\
    Clients put values into the store, one at a time, and read them back after the final power \
    loss.";

pub fn make_workload(params: KvWriteParams) -> Result<impl Workload, Invalid> {
    let sizes = values::value_size_range(params.value, params.value_max)?;
    if params.random_share.0 > 0 && params.content == ValueContent::Random {
        return Err(
            "`random_share` has no effect with `content = \"random\"`; remove it or set `content \
             = \"pattern\"`"
                .into(),
        );
    }
    Ok(PerRunWorkload {
        client_count: params.clients,
        new_load: move || new_write_load(&params, sizes),
    })
}

fn new_write_load(params: &KvWriteParams, value_size_range: (u64, u64)) -> KvWriteLoad {
    let value_pool = values::value_pool(params.content, params.random_share);
    KvWriteLoad {
        params: params.clone(),
        value_size_range,
        value_pool,
        key_tracker: KeyTracker::default(),
        success_tracker: AnySuccessTracker::default(),
    }
}

/// One sampled put operation.
struct SampledPut {
    op_number: u64,
    key: String,
    value: Bytes,
    think_time: Duration,
}

/// The per-run state of the workload.
struct KvWriteLoad {
    params: KvWriteParams,
    value_size_range: (u64, u64),
    /// The pool from which values are sliced.
    value_pool: Bytes,
    key_tracker: KeyTracker,
    success_tracker: AnySuccessTracker,
}

impl KvWriteLoad {
    /// Samples an operation for the client called `name`.
    fn sample_put(&self, name: &str, op: u64, rng: &mut Rng) -> SampledPut {
        let value = kv::sample_value(&self.value_pool, self.value_size_range, rng);
        let shared = rng.below(self.params.key_space);
        let key = match self.params.keys {
            KeySharing::PerOperation => format!("{name}-{op}"),
            KeySharing::Shared => format!("k{shared}"),
        };
        SampledPut {
            op_number: op,
            key,
            value,
            think_time: timing::sample_duration(self.params.think, rng),
        }
    }

    async fn execute_put(&self, client: &Client, store: &mut Store, put: &SampledPut) {
        let id = make_value_id(client.number, put.op_number);
        self.key_tracker.record_key_use(client.number, &put.key);
        self.key_tracker.record_value(id, &put.value);
        client.record_invocation(put.op_number, "put", &put.key, id);
        let within = self.params.within;
        let outcome = store.put(put.key.as_bytes(), put.op_number, put.value.clone(), within).await;
        let (op_outcome, version) = kv::outcome_and_version(&outcome);
        self.success_tracker.record_outcome(op_outcome == OpOutcome::Ok);
        client.record_return(put.op_number, op_outcome, version, id);
    }
}

impl WorkloadRun for KvWriteLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            self.success_tracker.record_client_start(&client);
            let host = client.host.clone();
            let mut store = kv::new_store_client(&client, self.params.retry_policy());
            if self.params.connects_first {
                store.connect(self.params.within).await;
            }
            timing::stagger_start(&client, self.params.stagger).await;
            let ops = kv::client_op_numbers(client.index, self.params.clients, self.params.count);
            for op in ops {
                let put = self.sample_put(host.name(), op, &mut host.rng("load", op));
                let started = self.params.paced.then(|| host.now());
                // An operation that the plan skips still pauses, so later operations keep roughly
                // their timing.
                if !client.skips_op(op) {
                    self.execute_put(&client, &mut store, &put).await;
                }
                match started {
                    Some(started) => host.clock().sleep_until(started + put.think_time).await,
                    None => host.clock().sleep(put.think_time).await,
                }
            }
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move { self.key_tracker.read_back(&client, self.read_back_timeout()).await })
    }

    fn read_back_timeout(&self) -> Duration {
        self.params.within * 3
    }

    fn untested(&self) -> Option<String> {
        self.success_tracker
            .is_stuck_without_faults()
            .then(|| "no operation of `kv_write` succeeded".to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use seed::registry::{Params as Written, define_workload};
    use std::collections::BTreeSet;

    fn workload_with_settings(settings: &[(&str, &str)]) -> KvWriteLoad {
        let mut params = KvWriteParams::default();
        for (key, text) in settings {
            host::settings::Settings::set(&mut params, key, text).expect("the setting is valid");
        }
        new_write_load(
            &params,
            values::value_size_range(params.value, params.value_max).expect("the sizes are valid"),
        )
    }

    fn sample_seeded_put(load: &KvWriteLoad, op: u64) -> SampledPut {
        load.sample_put("c3", op, &mut Rng::from_key([op as u8; 32]))
    }

    #[test]
    fn value_size_and_key_follow_the_parameters() {
        let fixed = sample_seeded_put(&workload_with_settings(&[("value", "16MB")]), 7);
        assert_eq!((fixed.key.as_str(), fixed.value.len()), ("c3-7", 16_000_000));
        let varied =
            workload_with_settings(&[("value", "1KB"), ("value_max", "2MB"), ("keys", "shared")]);
        let sizes: BTreeSet<usize> =
            (0..20).map(|op| sample_seeded_put(&varied, op).value.len()).collect();
        assert!(sizes.len() > 10 && sizes.iter().all(|s| (1_000..=2_000_000).contains(s)));
        assert!(sample_seeded_put(&varied, 1).key.starts_with('k'));
    }

    #[test]
    fn content_affects_only_the_bytes() {
        let noise = sample_seeded_put(&workload_with_settings(&[("value", "10KB")]), 7);
        let settings = [("value", "10KB"), ("content", "pattern"), ("random_share", "1%")];
        let pattern = sample_seeded_put(&workload_with_settings(&settings), 7);
        assert_eq!((noise.key, noise.think_time), (pattern.key, pattern.think_time));
        assert_eq!(noise.value.len(), pattern.value.len());
        let letters = |value: &Bytes| value.iter().filter(|b| b.is_ascii_uppercase()).count();
        assert!(letters(&pattern.value) > 9_800 && letters(&noise.value) < 2_000);
    }

    #[test]
    fn contradictory_parameters_are_rejected() {
        let written = Written::from([
            ("value".to_string(), "2MB".to_string()),
            ("value_max".to_string(), "1MB".to_string()),
        ]);
        let word = define_workload("kv_write", WORKLOAD_DESCRIPTION, make_workload);
        let (key, why) = word.make(&written).err().expect("the parameters are rejected");
        assert_eq!(key, "");
        assert!(why.contains("value_max is smaller"), "{why}");
        assert!(word.make(&Written::new()).is_ok());
        let written = Written::from([("random_share".to_string(), "1%".to_string())]);
        assert!(
            word.make(&written)
                .err()
                .expect("the parameters are rejected")
                .1
                .contains("random_share")
        );
    }
}
