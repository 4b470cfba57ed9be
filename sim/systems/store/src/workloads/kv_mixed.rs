//! Clients that run put, delete, compare-and-set, get and range operations on a few shared keys,
//! and occasionally request a leadership transfer. After the final power loss, each key that was
//! used is read back by one client.
//!
//! Each operation's kind is sampled with the configured percentages. The remainder are puts. A
//! compare-and-set expects the version that its client last saw, so by design it often fails when
//! other clients write. A read's results are recorded per key, including missing keys, before its
//! outcome. A truncated range records nothing for the keys after the last one returned. A read
//! without a response is recorded as failed, because it has no effect.
//!
//! Random choices are keyed by client and operation. Only the expected version of a compare-and-set
//! depends on the course of the run. Not modelled: hot keys. Source: etcd's robustness tests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use generic_workloads::common::per_run::PerRunWorkload;
use generic_workloads::common::progress::AnySuccessTracker;
use generic_workloads::common::timing;
use generic_workloads::common::values::{self, make_value_id};
use host::Rng;
use host::unit::{DurationRange, Ratio, Size};
use record::event::OpOutcome;
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use store::client::{Client as Store, GetResult, Item, Outcome, RangeResult, RetryPolicy};
use util::{Invalid, invalid};

use crate::workloads::kv::{self, KeyTracker};

host::settings! {
    /// The parameters of `kv_mixed`.
    pub struct KvMixedParams {
        /// The number of concurrent clients. Each runs one operation at a time.
        clients: u64 = "5", "1..10000";
        /// The total number of operations across all clients.
        count: u64 = "500", "1..100000000";
        /// The size of a value, or the minimum size if `value_max` is set.
        value: Size = "1KB", "1B..16MB";
        /// The maximum size of a value. Sizes are sampled uniformly from `value` to `value_max`.
        /// With 0, all values have size `value`.
        value_max: Size = "0B", "0B..16MB";
        /// The number of keys, which all clients share.
        key_space: u64 = "20", "1..1000000000";
        /// The pause after each operation.
        think: DurationRange = "0ns", "0ns..1h";
        /// Each client starts after a random delay of at most this duration.
        stagger: Duration = "20ms", "0ns..1h";
        /// The timeout of an operation, including all retries.
        within: Duration = "10s", "1ms..1h";
        /// The timeout of each attempt. 0 means a quarter of `within`, but at least 500 ms.
        attempt: Duration = "0ns", "0ns..1h";
        /// Whether retries use an increasing backoff. If off, they are immediate.
        backoff: bool = "on";
        /// The percentage of operations that read a key.
        gets: Ratio = "30%", "0%..100%";
        /// The percentage of operations that delete a key.
        deletes: Ratio = "5%", "0%..100%";
        /// The percentage of operations that put a value only if the key has the version that the
        /// client last saw.
        cas: Ratio = "15%", "0%..100%";
        /// The percentage of operations that read up to 16 consecutive keys.
        ranges: Ratio = "5%", "0%..100%";
        /// The percentage of operations that request a leadership transfer to a random member.
        transfers: Ratio = "0%", "0%..100%";
    }
}

pub const WORKLOAD_DESCRIPTION: &str = "\
    Clients run put, delete, compare-and-set, get and range operations on shared keys, and read \
    every key back after the final power loss.";

pub fn make_workload(params: KvMixedParams) -> Result<impl Workload, Invalid> {
    let sizes = values::value_size_range(params.value, params.value_max)?;
    let all: u32 = params.op_fractions().iter().map(|(_, fraction)| fraction.0).sum();
    if all > 1_000_000 {
        let all = f64::from(all) / 10_000.0;
        return Err(invalid!(
            "`gets`, `deletes`, `cas`, `ranges` and `transfers` add up to {all}%; the sum must \
             not exceed 100%"
        ));
    }
    Ok(PerRunWorkload {
        client_count: params.clients,
        new_load: move || new_mixed_load(&params, sizes),
    })
}

fn new_mixed_load(params: &KvMixedParams, value_size_range: (u64, u64)) -> KvMixedLoad {
    KvMixedLoad {
        params: params.clone(),
        value_size_range,
        key_tracker: KeyTracker::default(),
        success_tracker: AnySuccessTracker::default(),
    }
}

/// The kind of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum KvOpKind {
    Put,
    Get,
    Delete,
    CompareAndSet,
    Range,
    TransferLeadership,
}

/// The maximum number of keys that one range operation reads.
const MAX_RANGE_KEYS: u64 = 16;

impl KvMixedParams {
    fn retry_policy(&self) -> RetryPolicy {
        kv::retry_policy(self.attempt, self.backoff)
    }

    fn op_fractions(&self) -> [(KvOpKind, Ratio); 5] {
        [
            (KvOpKind::Get, self.gets),
            (KvOpKind::Delete, self.deletes),
            (KvOpKind::CompareAndSet, self.cas),
            (KvOpKind::Range, self.ranges),
            (KvOpKind::TransferLeadership, self.transfers),
        ]
    }

    fn op_kind_for_roll(&self, mut roll: u32) -> KvOpKind {
        for (kind, fraction) in self.op_fractions() {
            match roll.checked_sub(fraction.0) {
                Some(rest) => roll = rest,
                None => return kind,
            }
        }
        KvOpKind::Put
    }

    /// Returns the name of a key. Names are zero-padded, so they sort in numeric order.
    fn key_name(&self, key: u64) -> String {
        let width = (self.key_space - 1).max(1).ilog10() as usize + 1;
        format!("k{key:0width$}")
    }

    /// Returns the names of up to `keys` consecutive keys, starting at `first`.
    fn key_names_from(&self, first: u64, keys: u64) -> Vec<String> {
        (first..self.key_space.min(first + keys)).map(|key| self.key_name(key)).collect()
    }
}

/// One sampled operation. All fields are sampled for every kind, so changing the percentages
/// changes only the kinds.
#[derive(Clone, Debug, PartialEq, Eq)]
struct SampledOp {
    op_number: u64,
    kind: KvOpKind,
    key_index: u64,
    value: Bytes,
    /// The number of keys to read, for a range.
    range_key_count: u64,
    /// The index of the target member, for a leadership transfer.
    transfer_target: usize,
    pause: Duration,
}

/// The per-run state of the workload.
struct KvMixedLoad {
    params: KvMixedParams,
    value_size_range: (u64, u64),
    key_tracker: KeyTracker,
    success_tracker: AnySuccessTracker,
}

/// The state of one running client.
struct KvMixedWorker<'a> {
    load: &'a KvMixedLoad,
    client: &'a Client,
    store_client: Store,
    /// The version of each key when this client last saw it; 0 if it was missing.
    last_seen_versions: BTreeMap<String, u64>,
}

impl KvMixedLoad {
    fn sample_op(&self, members: usize, op_number: u64, rng: &mut Rng) -> SampledOp {
        let kind = self.params.op_kind_for_roll(rng.below(1_000_000) as u32);
        SampledOp {
            op_number,
            kind,
            key_index: rng.below(self.params.key_space),
            value: kv::sample_value(
                values::random_pool_for(self.value_size_range.1),
                self.value_size_range,
                rng,
            ),
            range_key_count: rng.between(1, MAX_RANGE_KEYS),
            transfer_target: rng.below(members as u64) as usize,
            pause: timing::sample_duration(self.params.think, rng),
        }
    }
}

impl KvMixedWorker<'_> {
    async fn execute(&mut self, sampled: &SampledOp) {
        let key = self.load.params.key_name(sampled.key_index);
        if !matches!(sampled.kind, KvOpKind::Range | KvOpKind::TransferLeadership) {
            self.load.key_tracker.record_key_use(self.client.number, &key);
        }
        match sampled.kind {
            KvOpKind::Put | KvOpKind::CompareAndSet | KvOpKind::Delete => {
                self.execute_write(sampled, key).await
            }
            KvOpKind::Get => self.execute_get(sampled, key).await,
            KvOpKind::Range => self.execute_range(sampled).await,
            KvOpKind::TransferLeadership => self.execute_transfer(sampled).await,
        }
    }

    async fn execute_write(&mut self, sampled: &SampledOp, key: String) {
        let op = sampled.op_number;
        let within = self.load.params.within;
        let (id, value) = match sampled.kind {
            KvOpKind::Delete => (0, Bytes::new()),
            _ => (make_value_id(self.client.number, op), sampled.value.clone()),
        };
        if id > 0 {
            self.load.key_tracker.record_value(id, &value);
        }
        let store = &mut self.store_client;
        let outcome = match sampled.kind {
            KvOpKind::Delete => {
                self.client.record_invocation(op, "delete", &key, id);
                store.delete(key.as_bytes(), op, within).await
            }
            KvOpKind::CompareAndSet => {
                self.client.record_invocation(op, "cas", &key, id);
                let expected = self.last_seen_versions.get(&key).copied().unwrap_or(0);
                self.client.record_expected_version(op, expected);
                store.compare_and_set(key.as_bytes(), op, expected, value, within).await
            }
            _ => {
                self.client.record_invocation(op, "put", &key, id);
                store.put(key.as_bytes(), op, value, within).await
            }
        };
        let (op_outcome, version) = kv::outcome_and_version(&outcome);
        self.load.success_tracker.record_outcome(op_outcome == OpOutcome::Ok);
        self.client.record_return(op, op_outcome, version, id);
        match outcome {
            Outcome::Ok { .. } if sampled.kind == KvOpKind::Delete => {
                self.last_seen_versions.insert(key, 0)
            }
            Outcome::Ok { version } | Outcome::Mismatch { version } => {
                self.last_seen_versions.insert(key, version)
            }
            Outcome::Fail(_) | Outcome::Unknown => None,
        };
    }

    async fn execute_get(&mut self, sampled: &SampledOp, key: String) {
        self.client.record_invocation(sampled.op_number, "get", &key, 0);
        let found = match self.store_client.get(key.as_bytes(), self.load.params.within).await {
            GetResult::Value { version, client, op, value } => {
                Some((version, self.load.key_tracker.identify_value(client, op, &value)))
            }
            GetResult::Missing => None,
            GetResult::Fail(_) => {
                return self.client.record_return(sampled.op_number, OpOutcome::Fail, 0, 0);
            }
        };
        self.load.success_tracker.record_outcome(true);
        self.client.record_read(sampled.op_number, &key, found);
        let (version, id) = found.unwrap_or((0, 0));
        self.client.record_return(sampled.op_number, OpOutcome::Ok, version, id);
        self.last_seen_versions.insert(key, version);
    }

    async fn execute_range(&mut self, sampled: &SampledOp) {
        let keys = self.load.params.key_names_from(sampled.key_index, sampled.range_key_count);
        let first = &keys[0];
        let last = &keys[keys.len() - 1];
        self.client.record_invocation(sampled.op_number, "range", &format!("{first}..{last}"), 0);
        // The smallest key after `last`, as the exclusive end of the range.
        let range_end = format!("{last}\0");
        let from = first.as_bytes();
        let to = range_end.as_bytes();
        let limit = keys.len() as u32;
        match self.store_client.range(from, to, limit, self.load.params.within).await {
            RangeResult::Items { items, more } => {
                self.load.success_tracker.record_outcome(true);
                let covered = count_covered_keys(&keys, &items, more);
                for key in keys.into_iter().take(covered) {
                    let item = items.iter().find(|item| item.key == key.as_bytes());
                    let found = item.map(|item| {
                        let id =
                            self.load.key_tracker.identify_value(item.client, item.op, &item.value);
                        (item.version, id)
                    });
                    self.client.record_read(sampled.op_number, &key, found);
                    self.last_seen_versions.insert(key, found.map_or(0, |(version, _)| version));
                }
                self.client.record_return(sampled.op_number, OpOutcome::Ok, 0, 0);
            }
            RangeResult::Fail(_) => {
                self.client.record_return(sampled.op_number, OpOutcome::Fail, 0, 0)
            }
        }
    }

    async fn execute_transfer(&mut self, sampled: &SampledOp) {
        let member = &self.client.members.all[sampled.transfer_target];
        self.client.record_invocation(sampled.op_number, "transfer", &member.name, 0);
        let outcome =
            self.store_client.transfer_leadership(member.id, self.load.params.within).await;
        let (op_outcome, version) = kv::outcome_and_version(&outcome);
        self.load.success_tracker.record_outcome(op_outcome == OpOutcome::Ok);
        self.client.record_return(sampled.op_number, op_outcome, version, 0);
    }
}

/// Returns how many of `keys` a possibly truncated range response covers.
fn count_covered_keys(keys: &[String], items: &[Item], more: bool) -> usize {
    match (more, items.last()) {
        (false, _) => keys.len(),
        (true, None) => 0,
        (true, Some(last)) => keys.iter().take_while(|key| key.as_bytes() <= &last.key[..]).count(),
    }
}

impl WorkloadRun for KvMixedLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            self.success_tracker.record_client_start(&client);
            let store_client = kv::new_store_client(&client, self.params.retry_policy());
            let mut worker = KvMixedWorker {
                load: &self,
                client: &client,
                store_client,
                last_seen_versions: BTreeMap::new(),
            };
            timing::stagger_start(&client, self.params.stagger).await;
            let ops = kv::client_op_numbers(client.index, self.params.clients, self.params.count);
            for op in ops {
                let members = client.members.all.len();
                let sampled = self.sample_op(members, op, &mut client.host.rng("load", op));
                // An operation that the plan skips still pauses, so later operations keep roughly
                // their timing.
                if !client.skips_op(op) {
                    worker.execute(&sampled).await;
                }
                client.host.clock().sleep(sampled.pause).await;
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
            .then(|| "no operation of `kv_mixed` succeeded".to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use seed::registry::{Params as Written, define_workload};

    fn load_with_settings(settings: &[(&str, &str)]) -> KvMixedLoad {
        let mut params = KvMixedParams::default();
        for (key, text) in settings {
            host::settings::Settings::set(&mut params, key, text).expect("the setting is valid");
        }
        new_mixed_load(
            &params,
            values::value_size_range(params.value, params.value_max).expect("the sizes are valid"),
        )
    }

    fn sample_op_by_number(load: &KvMixedLoad, op: u64) -> SampledOp {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&op.to_le_bytes());
        load.sample_op(3, op, &mut Rng::from_key(key))
    }

    #[test]
    fn kinds_follow_the_configured_percentages() {
        let load = load_with_settings(&[
            ("gets", "20%"),
            ("deletes", "10%"),
            ("cas", "30%"),
            ("transfers", "1%"),
        ]);
        let mut kinds = BTreeMap::new();
        for op in 0..2_000 {
            *kinds.entry(sample_op_by_number(&load, op).kind).or_insert(0_i32) += 1;
        }
        let near =
            |kind, want: i32| assert!((kinds[&kind] - want).abs() < 100, "{kind:?}: {kinds:?}");
        near(KvOpKind::Get, 400);
        near(KvOpKind::Delete, 200);
        near(KvOpKind::CompareAndSet, 600);
        near(KvOpKind::Range, 100);
        near(KvOpKind::Put, 680);
        assert!((1..60).contains(&kinds[&KvOpKind::TransferLeadership]), "{kinds:?}");
    }

    #[test]
    fn changing_percentages_changes_only_kinds() {
        let some = load_with_settings(&[]);
        let none = load_with_settings(&[("gets", "0%"), ("ranges", "0%"), ("cas", "0%")]);
        for op in 0..50 {
            let a = sample_op_by_number(&some, op);
            let b = sample_op_by_number(&none, op);
            assert_eq!(
                SampledOp { kind: KvOpKind::Put, ..a },
                SampledOp { kind: KvOpKind::Put, ..b }
            );
        }
    }

    #[test]
    fn key_names_sort_in_numeric_order() {
        let load = load_with_settings(&[("key_space", "1000")]);
        let names: Vec<String> = (0..1000).map(|key| load.params.key_name(key)).collect();
        assert!(names.is_sorted());
        assert_eq!(names[7], "k007");
        assert_eq!(load.params.key_names_from(998, 16), ["k998", "k999"]);
        assert_eq!(load.params.key_names_from(0, 2), ["k000", "k001"]);
    }

    #[test]
    fn truncated_range_does_not_cover_later_keys() {
        let keys = ["k1", "k2", "k3", "k4"].map(String::from);
        let item = |key: &str| Item {
            key: Bytes::copy_from_slice(key.as_bytes()),
            version: 1,
            client: 1,
            op: 1,
            value: Bytes::new(),
        };
        assert_eq!(count_covered_keys(&keys, &[], false), 4);
        assert_eq!(count_covered_keys(&keys, &[], true), 0);
        assert_eq!(count_covered_keys(&keys, &[item("k2")], true), 2);
        assert_eq!(count_covered_keys(&keys, &[item("k1"), item("k4")], true), 4);
    }

    #[test]
    fn percentages_above_100_are_rejected() {
        let written = |pairs: &[(&str, &str)]| -> Written {
            pairs.iter().map(|(key, text)| (key.to_string(), text.to_string())).collect()
        };
        let at_limit = written(&[("gets", "75%"), ("transfers", "0%")]);
        let word = define_workload("kv_mixed", WORKLOAD_DESCRIPTION, make_workload);
        assert!(word.make(&at_limit).is_ok());
        let (_, why) =
            word.make(&written(&[("gets", "76%")])).err().expect("the parameters are rejected");
        assert!(why.contains("add up to 101%"), "{why}");
    }
}
