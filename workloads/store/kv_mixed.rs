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
use host::Rng;
use host::unit::{Ratio, Size, Span};
use seed::event::OpEnd;
use seed::workload::{Client, ClientFuture, Load, Workload};
use store::client::{Client as Store, GetResult, Item, Listing, Outcome, RetryPolicy};

use crate::common::per_run::PerRun;
use crate::common::progress::Progress;
use crate::common::timing;
use crate::common::values;
use crate::store::kv::{self, KeyTracker, value_id};

host::settings! {
    /// The parameters of `kv_mixed`.
    pub struct Params {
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
        think: Span = "0ns", "0ns..1h";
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

pub const ABOUT: &str = "Clients run put, delete, compare-and-set, get and range operations on shared keys, and read \
     every key back after the final power loss.";

pub fn make(params: Params) -> Result<impl Workload, String> {
    let sizes = values::sizes(params.value, params.value_max)?;
    let all: u32 = params.fractions().iter().map(|(_, fraction)| fraction.0).sum();
    if all > 1_000_000 {
        let all = f64::from(all) / 10_000.0;
        return Err(format!(
            "`gets`, `deletes`, `cas`, `ranges` and `transfers` add up to {all}%; the sum must \
             not exceed 100%"
        ));
    }
    Ok(PerRun { clients: params.clients, start: move || load(&params, sizes) })
}

fn load(params: &Params, sizes: (u64, u64)) -> MixedLoad {
    MixedLoad {
        params: params.clone(),
        sizes,
        tracker: KeyTracker::default(),
        progress: Progress::default(),
    }
}

/// The kind of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Put,
    Get,
    Delete,
    CompareAndSet,
    Range,
    Transfer,
}

/// The maximum number of keys that one range operation reads.
const MAX_RANGE_KEYS: u64 = 16;

impl Params {
    fn retry_policy(&self) -> RetryPolicy {
        kv::retry_policy(self.attempt, self.backoff)
    }

    fn fractions(&self) -> [(Kind, Ratio); 5] {
        [
            (Kind::Get, self.gets),
            (Kind::Delete, self.deletes),
            (Kind::CompareAndSet, self.cas),
            (Kind::Range, self.ranges),
            (Kind::Transfer, self.transfers),
        ]
    }

    fn kind(&self, mut roll: u32) -> Kind {
        for (kind, fraction) in self.fractions() {
            match roll.checked_sub(fraction.0) {
                Some(rest) => roll = rest,
                None => return kind,
            }
        }
        Kind::Put
    }

    /// Returns the name of a key. Names are zero-padded, so they sort in numeric order.
    fn name(&self, key: u64) -> String {
        let width = (self.key_space - 1).to_string().len();
        format!("k{key:0width$}")
    }

    /// Returns the names of up to `keys` consecutive keys, starting at `first`.
    fn slice(&self, first: u64, keys: u64) -> Vec<String> {
        (first..self.key_space.min(first + keys)).map(|key| self.name(key)).collect()
    }
}

/// One sampled operation. All fields are sampled for every kind, so changing the percentages
/// changes only the kinds.
#[derive(Clone, Debug, PartialEq, Eq)]
struct SampledOp {
    op: u64,
    kind: Kind,
    key: u64,
    value: Bytes,
    /// The number of keys to read, for a range.
    keys: u64,
    /// The index of the target member, for a leadership transfer.
    member: usize,
    pause: Duration,
}

/// The per-run state of the workload.
struct MixedLoad {
    params: Params,
    sizes: (u64, u64),
    tracker: KeyTracker,
    progress: Progress,
}

/// The state of one running client.
struct Worker<'a> {
    load: &'a MixedLoad,
    client: &'a Client,
    store: Store,
    /// The version of each key when this client last saw it; 0 if it was missing.
    seen: BTreeMap<String, u64>,
}

impl MixedLoad {
    fn sample(&self, members: usize, op: u64, rng: &mut Rng) -> SampledOp {
        let kind = self.params.kind(rng.below(1_000_000) as u32);
        SampledOp {
            op,
            kind,
            key: rng.below(self.params.key_space),
            value: kv::sample_value(&values::POOL, self.sizes, rng),
            keys: rng.between(1, MAX_RANGE_KEYS),
            member: rng.below(members as u64) as usize,
            pause: timing::sample_span(self.params.think, rng),
        }
    }
}

impl Worker<'_> {
    async fn execute(&mut self, sampled: &SampledOp) {
        let key = self.load.params.name(sampled.key);
        if !matches!(sampled.kind, Kind::Range | Kind::Transfer) {
            self.load.tracker.record_key(self.client.number, &key);
        }
        match sampled.kind {
            Kind::Put | Kind::CompareAndSet | Kind::Delete => self.command(sampled, key).await,
            Kind::Get => self.get(sampled, key).await,
            Kind::Range => self.range(sampled).await,
            Kind::Transfer => self.transfer(sampled).await,
        }
    }

    async fn command(&mut self, sampled: &SampledOp, key: String) {
        let op = sampled.op;
        let within = self.load.params.within;
        let (id, value) = match sampled.kind {
            Kind::Delete => (0, Bytes::new()),
            _ => (value_id(self.client.number, op), sampled.value.clone()),
        };
        if id > 0 {
            self.load.tracker.record_value(id, &value);
        }
        let store = &mut self.store;
        let outcome = match sampled.kind {
            Kind::Delete => {
                self.client.invoked(op, "delete", &key, id);
                store.delete(key.as_bytes(), op, within).await
            }
            Kind::CompareAndSet => {
                self.client.invoked(op, "cas", &key, id);
                let expected = self.seen.get(&key).copied().unwrap_or(0);
                self.client.expects(op, expected);
                store.compare_and_set(key.as_bytes(), op, expected, value, within).await
            }
            _ => {
                self.client.invoked(op, "put", &key, id);
                store.put(key.as_bytes(), op, value, within).await
            }
        };
        let (end, version) = kv::op_end(&outcome);
        self.load.progress.note(end == OpEnd::Ok);
        self.client.returned(op, end, version, id);
        match outcome {
            Outcome::Ok { .. } if sampled.kind == Kind::Delete => self.seen.insert(key, 0),
            Outcome::Ok { version } | Outcome::Mismatch { version } => {
                self.seen.insert(key, version)
            }
            Outcome::Fail(_) | Outcome::Unknown => None,
        };
    }

    async fn get(&mut self, sampled: &SampledOp, key: String) {
        self.client.invoked(sampled.op, "get", &key, 0);
        let found = match self.store.get(key.as_bytes(), self.load.params.within).await {
            GetResult::Value { version, client, op, value } => {
                Some((version, self.load.tracker.identify(client, op, &value)))
            }
            GetResult::Missing => None,
            GetResult::Fail(_) => return self.client.returned(sampled.op, OpEnd::Fail, 0, 0),
        };
        self.load.progress.note(true);
        self.client.read(sampled.op, &key, found);
        let (version, id) = found.unwrap_or((0, 0));
        self.client.returned(sampled.op, OpEnd::Ok, version, id);
        self.seen.insert(key, version);
    }

    async fn range(&mut self, sampled: &SampledOp) {
        let keys = self.load.params.slice(sampled.key, sampled.keys);
        let first = &keys[0];
        let last = &keys[keys.len() - 1];
        self.client.invoked(sampled.op, "range", &format!("{first}..{last}"), 0);
        // The smallest key after `last`, as the exclusive end of the range.
        let range_end = format!("{last}\0");
        let from = first.as_bytes();
        let to = range_end.as_bytes();
        let limit = keys.len() as u32;
        match self.store.range(from, to, limit, self.load.params.within).await {
            Listing::Items { items, more } => {
                self.load.progress.note(true);
                let covered = covered_keys(&keys, &items, more);
                for key in keys.into_iter().take(covered) {
                    let item = items.iter().find(|item| item.key == key.as_bytes());
                    let found = item.map(|item| {
                        let id = self.load.tracker.identify(item.client, item.op, &item.value);
                        (item.version, id)
                    });
                    self.client.read(sampled.op, &key, found);
                    self.seen.insert(key, found.map_or(0, |(version, _)| version));
                }
                self.client.returned(sampled.op, OpEnd::Ok, 0, 0);
            }
            Listing::Fail(_) => self.client.returned(sampled.op, OpEnd::Fail, 0, 0),
        }
    }

    async fn transfer(&mut self, sampled: &SampledOp) {
        let member = &self.client.members.all[sampled.member];
        self.client.invoked(sampled.op, "transfer", &member.name, 0);
        let outcome = self.store.transfer(member.id, self.load.params.within).await;
        let (end, version) = kv::op_end(&outcome);
        self.load.progress.note(end == OpEnd::Ok);
        self.client.returned(sampled.op, end, version, 0);
    }
}

/// Returns how many of `keys` a possibly truncated range response covers.
fn covered_keys(keys: &[String], items: &[Item], more: bool) -> usize {
    match (more, items.last()) {
        (false, _) => keys.len(),
        (true, None) => 0,
        (true, Some(last)) => keys.iter().take_while(|key| key.as_bytes() <= &last.key[..]).count(),
    }
}

impl Load for MixedLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            self.progress.start(&client);
            let store = kv::connect(&client, self.params.retry_policy());
            let mut worker = Worker { load: &self, client: &client, store, seen: BTreeMap::new() };
            timing::stagger_start(&client, self.params.stagger).await;
            let ops = kv::ops(client.index, self.params.clients, self.params.count);
            for op in ops {
                let members = client.members.all.len();
                let sampled = self.sample(members, op, &mut client.host.rng("load", op));
                // An operation that the plan skips still pauses, so later operations keep roughly
                // their timing.
                if !client.skips(op) {
                    worker.execute(&sampled).await;
                }
                client.host.clock().sleep(sampled.pause).await;
            }
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move { self.tracker.read_back(&client, self.read_back_timeout()).await })
    }

    fn read_back_timeout(&self) -> Duration {
        self.params.within * 3
    }

    fn untested(&self) -> Option<String> {
        self.progress.is_stuck().then(|| "no operation of `kv_mixed` succeeded".to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use seed::registry::{Params as Written, workload};

    fn with(settings: &[(&str, &str)]) -> MixedLoad {
        let mut params = Params::default();
        for (key, text) in settings {
            host::settings::Settings::set(&mut params, key, text).expect("the setting is valid");
        }
        load(&params, values::sizes(params.value, params.value_max).expect("the sizes are valid"))
    }

    fn sample(load: &MixedLoad, op: u64) -> SampledOp {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&op.to_le_bytes());
        load.sample(3, op, &mut Rng::from_key(key))
    }

    #[test]
    fn kinds_follow_the_configured_percentages() {
        let load =
            with(&[("gets", "20%"), ("deletes", "10%"), ("cas", "30%"), ("transfers", "1%")]);
        let mut kinds = BTreeMap::new();
        for op in 0..2_000 {
            *kinds.entry(sample(&load, op).kind).or_insert(0_i32) += 1;
        }
        let near =
            |kind, want: i32| assert!((kinds[&kind] - want).abs() < 100, "{kind:?}: {kinds:?}");
        near(Kind::Get, 400);
        near(Kind::Delete, 200);
        near(Kind::CompareAndSet, 600);
        near(Kind::Range, 100);
        near(Kind::Put, 680);
        assert!((1..60).contains(&kinds[&Kind::Transfer]), "{kinds:?}");
    }

    #[test]
    fn changing_percentages_changes_only_kinds() {
        let some = with(&[]);
        let none = with(&[("gets", "0%"), ("ranges", "0%"), ("cas", "0%")]);
        for op in 0..50 {
            let a = sample(&some, op);
            let b = sample(&none, op);
            assert_eq!(SampledOp { kind: Kind::Put, ..a }, SampledOp { kind: Kind::Put, ..b });
        }
    }

    #[test]
    fn key_names_sort_in_numeric_order() {
        let load = with(&[("key_space", "1000")]);
        let names: Vec<String> = (0..1000).map(|key| load.params.name(key)).collect();
        assert!(names.is_sorted());
        assert_eq!(names[7], "k007");
        assert_eq!(load.params.slice(998, 16), ["k998", "k999"]);
        assert_eq!(load.params.slice(0, 2), ["k000", "k001"]);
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
        assert_eq!(covered_keys(&keys, &[], false), 4);
        assert_eq!(covered_keys(&keys, &[], true), 0);
        assert_eq!(covered_keys(&keys, &[item("k2")], true), 2);
        assert_eq!(covered_keys(&keys, &[item("k1"), item("k4")], true), 4);
    }

    #[test]
    fn percentages_above_100_are_rejected() {
        let written = |pairs: &[(&str, &str)]| -> Written {
            pairs.iter().map(|(key, text)| (key.to_string(), text.to_string())).collect()
        };
        let at_limit = written(&[("gets", "75%"), ("transfers", "0%")]);
        let word = workload("kv_mixed", ABOUT, make);
        assert!(word.make(&at_limit).is_ok());
        let (_, why) =
            word.make(&written(&[("gets", "76%")])).err().expect("the parameters are rejected");
        assert!(why.contains("add up to 101%"), "{why}");
    }
}
