//! After the heal, and before any new write or restart can repair a replica, each client reads its keys
//! through every host and compares the results.
//!
//! Reads of the hosts that the load has used are part of the history, so a check that forbids stale
//! reads sees them. Otherwise a replica may lag, and `divergence` judges one that still differs when its
//! time is up.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering;
use std::time::Duration;

use generic_workloads::common::mutex::lock;
use host::Mono;
use host::unit::show_duration;
use seed::service::{ProbeStage, ServiceEvent};
use seed::workload::Client;
use util::failure_counts::FailureCounts;

use super::client::{SendOutcome, WireClient};
use super::divergence::Divergence;
use super::{RETRY_PAUSE, WirePutLoad, value};
use crate::workloads::reporter::HistoryRecorder;
use crate::workloads::wire::{ServiceRequest, ServiceResponse};

const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// A host, and what one client has read there.
struct Replica {
    name: String,
    connection: WireClient,
    /// Whether the load has used the host, so that its reads are recorded and waited for.
    is_used: bool,
    values: BTreeMap<String, Option<String>>,
    unread_keys: VecDeque<String>,
    /// Why the last read did not succeed.
    failure: Option<SendOutcome>,
    failures: FailureCounts,
}

struct Inspection<'a> {
    load: &'a WirePutLoad,
    client: &'a Client,
    /// The client's own host comes first.
    replicas: Vec<Replica>,
}

fn next_pause(pause: Duration) -> Duration {
    (2 * pause).clamp(RETRY_PAUSE, RETRY_PAUSE_MAX)
}

impl Replica {
    /// Reads until a read fails. Its key goes last, so that it does not keep the others unread.
    async fn read(&mut self, on_progress: impl Fn()) {
        self.failure = None;
        while let Some(key) = self.unread_keys.pop_front() {
            let outcome = if self.is_used {
                self.connection.get(self.values.len() as u64, &key).await
            } else {
                self.connection.send(ServiceRequest::Get { key: &key }).await
            };
            let SendOutcome::Response(ServiceResponse::Value(found)) = outcome else {
                self.unread_keys.push_back(key);
                self.failures.add(self.connection.describe(&outcome));
                self.failure = Some(outcome);
                break;
            };
            self.values.insert(key, found.as_deref().map(value::abbreviate));
            on_progress();
        }
        // A server may serve only one connection at a time.
        self.connection.disconnect();
    }

    /// A host that the load has not used may be a shard or another service.
    fn is_comparable(&self) -> bool {
        self.is_used || self.values.values().any(Option::is_some)
    }
}

impl WirePutLoad {
    pub(super) async fn inspect_replicas(&self, client: &Client) {
        // A service that has never worked has nothing to show, and the new clients report it.
        if self.success_count.load(Ordering::Relaxed) == 0 {
            return;
        }
        let params = &self.params;
        let keys = self.written_keys(client);
        let recorder = HistoryRecorder::start_probe(client, ProbeStage::AfterHeal);
        let host_count = if params.spread || params.compare { client.members.all.len() } else { 1 };
        let replica = |offset| {
            let name = params.host_after_home(client, offset);
            Replica {
                name: name.to_string(),
                connection: WireClient::new(client, recorder.clone(), params, name),
                is_used: params.spread || offset == 0,
                values: BTreeMap::new(),
                unread_keys: keys.iter().cloned().collect(),
                failure: None,
                failures: FailureCounts::default(),
            }
        };
        let replicas = (0..host_count).map(replica).collect();
        let mut inspection = Inspection { load: self, client, replicas };
        inspection.read_everywhere().await;
        if inspection.report_missing_service() || !params.compare {
            return;
        }
        let divergences = inspection.await_agreement().await;
        self.with_state(client, |state| state.divergences = divergences);
    }
}

impl Inspection<'_> {
    fn now(&self) -> Mono {
        self.client.host.clock().now()
    }

    fn timeout(&self) -> Duration {
        self.load.params.recovery_timeout(self.client)
    }

    /// A rate-limited service may serve the other clients first, so their progress counts too.
    async fn read(&mut self, index: usize) {
        let Inspection { load, client, .. } = *self;
        // Even a read may go through the log, and cause the snapshot that ends an endless loop.
        load.await_end_of_burst(client).await;
        let on_progress = || *lock(&load.inspection_progress_ns) = client.host.virtual_time_ns();
        self.replicas[index].read(on_progress).await;
    }

    /// How long a host gets after the last successful read.
    fn patience(&self, replica: &Replica, failure: &SendOutcome) -> Duration {
        let is_any_serving = self.replicas.iter().any(|it| !it.values.is_empty());
        let short = self.load.params.within;
        match failure {
            _ if failure.is_redirect() && is_any_serving => Duration::ZERO,
            _ if !replica.is_used && is_any_serving => Duration::ZERO,
            // A follower that serves no reads cannot be told from one that knows no leader yet.
            _ if failure.may_be_from_replica() && is_any_serving => short,
            _ => self.timeout(),
        }
    }

    async fn read_everywhere(&mut self) {
        let virtual_ns = |client: &Client| client.host.virtual_time_ns().unwrap_or_default();
        let started_ns = virtual_ns(self.client);
        let mut pending: Vec<usize> = (0..self.replicas.len()).collect();
        let mut pause = Duration::ZERO;
        loop {
            for index in &pending {
                self.read(*index).await;
            }
            let progress_ns = lock(&self.load.inspection_progress_ns).unwrap_or(started_ns);
            let idle = Duration::from_nanos(virtual_ns(self.client) - progress_ns);
            pending.retain(|index| {
                let replica = &self.replicas[*index];
                replica.failure.as_ref().is_some_and(|it| idle < self.patience(replica, it))
            });
            if pending.is_empty() {
                break;
            }
            pause = next_pause(pause.min(idle));
            self.client.host.clock().sleep(pause).await;
        }
        // A slow read is service too.
        if matches!(self.replicas[0].failure, Some(SendOutcome::NoResponse)) {
            let connection = &mut self.replicas[0].connection;
            connection.timeout = connection.timeout.max(self.client.settle_timeout());
            self.read(0).await;
        }
    }

    /// Reports that the client's own host serves no reads, unless it may leave them to another.
    fn report_missing_service(&self) -> bool {
        let home = &self.replicas[0];
        let Some(failure) = &home.failure else { return false };
        let is_any_serving = self.replicas.iter().any(|it| !it.values.is_empty());
        let is_follower = failure.is_redirect() || failure.may_be_from_replica() && is_any_serving;
        // An error for one key is for the read-back to judge, and may only mean that it is missing.
        let has_data = self.load.with_state(self.client, |state| state.last_write.is_some());
        if is_follower || failure.has_response() && (!home.values.is_empty() || !has_data) {
            return false;
        }
        self.client.record_blocked_threads();
        let why = format!(
            "could not read within {}, before any new write: {}",
            show_duration(self.timeout()),
            home.failures.summary_ending_with(home.connection.describe(failure))
        );
        self.client.host.emit(ServiceEvent::Unserved { why, may_be_idle: false, failure: None });
        true
    }

    /// The keys for which the hosts have returned different values, each with two such hosts.
    fn differences(&self) -> Vec<(String, [usize; 2])> {
        let mut first_readers: BTreeMap<&String, usize> = BTreeMap::new();
        let mut differences = BTreeMap::new();
        for (index, replica) in self.replicas.iter().enumerate().filter(|it| it.1.is_comparable()) {
            for (key, value) in &replica.values {
                let first = *first_readers.entry(key).or_insert(index);
                if self.replicas[first].values[key] != *value {
                    differences.insert(key.clone(), [first, index]);
                }
            }
        }
        differences.into_iter().collect()
    }

    /// Reads the differing keys again until the hosts agree. A write whose outcome was unknown may
    /// have taken effect in between, and a replica may be catching up.
    async fn await_agreement(&mut self) -> Vec<Divergence> {
        let mut deadline = self.now() + self.timeout();
        let mut pause = Duration::ZERO;
        let mut fewest = usize::MAX;
        loop {
            let differences = self.differences();
            if differences.is_empty() {
                return Vec::new();
            } else if differences.len() < fewest {
                fewest = differences.len();
                deadline = self.now() + self.timeout();
            } else if self.now() >= deadline {
                // One replica may only be behind, while another is wrong for good.
                let pairs = (1..self.replicas.len()).flat_map(|b| (0..b).map(move |a| [a, b]));
                return pairs.filter_map(|hosts| self.divergence(hosts)).collect();
            }
            // One key shows whether it is worth reading the others.
            let is_catching_up = pause.is_zero();
            let count = if is_catching_up { differences.len() } else { 1 };
            for index in 0..self.replicas.len() {
                let replica = &mut self.replicas[index];
                let keys = differences[..count].iter().map(|(key, _)| key.clone());
                replica.unread_keys = keys.filter(|it| replica.values.contains_key(it)).collect();
                self.read(index).await;
                let replica = &mut self.replicas[index];
                // A host that has become a follower, and serves no reads, has nothing to differ in.
                if replica.failure.as_ref().is_some_and(SendOutcome::may_be_from_replica) {
                    replica.values.clear();
                }
            }
            let has_changed = self.differences().len() < differences.len();
            pause = if has_changed { Duration::ZERO } else { next_pause(pause) };
            self.client.host.clock().sleep(pause).await;
        }
    }

    fn divergence(&self, hosts: [usize; 2]) -> Option<Divergence> {
        let replicas = hosts.map(|index| &self.replicas[index]);
        let differing = replicas[0].values.iter().filter(|(key, value)| {
            replicas[1].values.get(*key).is_some_and(|other| other != *value)
        });
        let keys: Vec<String> = differing.map(|(key, _)| key.clone()).collect();
        let key = keys.first().filter(|_| replicas.iter().all(|it| it.is_comparable()))?;
        let [first, second] = replicas.map(|replica| match &replica.values[key] {
            Some(value) => format!("{} returns {value:?}", replica.name),
            None => format!("{} returns null", replica.name),
        });
        let example = format!(
            "{} after the heal, they differ in {}: for {key:?}, {first} and {second}",
            show_duration(self.timeout()),
            host::human::count_with_noun(keys.len(), "keys")
        );
        Some(Divergence { hosts: replicas.map(|replica| replica.name.clone()), keys, example })
    }
}
