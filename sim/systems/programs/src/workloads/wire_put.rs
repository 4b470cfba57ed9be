//! Built-in clients for a third-party service. They write and read keys in the service's protocol,
//! and read every key back, after the heal and after the final fault. Each value is unique.
//!
//! A request that got no response may have taken effect. It is recorded as `info` and is not
//! retried. A rejected request had no effect.

mod client;
mod divergence;
mod endless_loop;
mod inspection;
mod keys;
mod load;
mod mix;
mod probe;
mod read_back;
mod replicas;
mod script;
mod suspects;
mod value;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use divergence::Divergence;
use endless_loop::RenameBursts;
use generic_workloads::common::mutex::lock;
use generic_workloads::common::per_run::PerRunWorkload;
use host::settings::Text;
use host::unit::{DurationRange, Ratio, Size};
use keys::{KeyId, RecentKeys};
use load::ClientLoad;
use mix::Mix;
use probe::Probe;
use seed::service::ProbeStage;
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use suspects::Suspects;
use util::{Invalid, invalid};

use crate::workloads::wire::WireProtocol;

host::settings! {
    /// The command that writes a key for the first and only time.
    pub enum CreateCommand { Set = "set", Append = "append", Incr = "incr" }

    /// The parameters of `wire_put`.
    pub struct WirePutParams {
        /// The service's protocol. `http` uses `PUT /KEY` with the value as the body,
        /// `GET /KEY` and `DELETE /KEY`.
        protocol: WireProtocol = "redis";
        /// The service's port.
        port: u64 = "6379", "1..65535";
        /// The host that receives all writes, and the reads of the load phase.
        to: Text = "n1";
        /// The host to read from after the final fault. If empty, `to` is used. With `each`, the
        /// keys are also read from every other host that serves them.
        from: Text = "";
        /// Whether the clients use all hosts in turn, one each, instead of `to` and `from`.
        spread: bool = "off";
        /// The number of concurrent clients.
        clients: u64 = "4", "1..1000";
        /// The number of requests that each client has in flight, each on its own connection. They
        /// share the client's rate of writes.
        in_flight: u64 = "1", "1..64";
        /// The total number of puts across all clients.
        count: u64 = "400", "1..100000000";
        /// The number of successful requests, reads included, after which the load phase ends. With 0
        /// there is no limit. With `swarm`, a seed with a light load thus lasts longer, and meets more
        /// faults, than one with a heavy load. Most seeds also end it when one host has stopped serving
        /// for no visible reason, or seems to be in an endless loop, before the next fault can repair it.
        ends_after: u64 = "0", "0..100000000";
        /// The number of keys that each client overwrites. With 0, each put goes to a new key.
        keys: u64 = "10", "0..1000000";
        /// The percentage of overwrites that go to a few keys which all clients write. With `spread`,
        /// a client that one host refuses then moves to the next. The service must order all writes.
        shared: Ratio = "0%";
        /// The Redis command for keys that are written only once. `append` and `incr` show a write that
        /// is applied twice.
        create_with: CreateCommand = "set";
        /// The percentage of puts that are followed by a read of any client's key.
        reads: Ratio = "25%";
        /// The time from the start of the load phase to the first put. Faults are already active.
        delay: Duration = "0ns", "0ns..1h";
        /// The pause after each put.
        think: DurationRange = "1ms..20ms", "0ns..1h";
        /// The timeout of a request.
        within: Duration = "2s", "1ms..1h";
        /// The percentage of writes that are deletes.
        deletes: Ratio = "0%";
        /// Whether the server may refuse deletes, large values, `create_with` and more connections. A closed
        /// connection is then a refusal, and a reply such as 404 counts only if a read confirms the write.
        doubts_deletes: bool = "off";
        /// The size to which values are padded. Without padding, a value has about 6 bytes.
        value_size: Size = "0B", "0B..64MiB";
        /// With `service_recovers`: whether the hosts are replicas, which must agree after the heal. One
        /// that does not gets a warning. With `spread`, it fails the run if new writes do not repair it.
        compare: bool = "off";
        /// With `service_recovers`: whether a host fails the run if it keeps renaming files at a high rate
        /// after the heal, although no request is sent.
        finds_loops: bool = "off";
        /// Whether each seed varies the load. `keys`, `shared`, `in_flight`, `deletes`, `value_size`
        /// and `within` are then upper limits, and seeds add keys that are written only once, bursts,
        /// idle gaps, and clients that send at the same moments. With `in_flight` above 1, they also
        /// read while writes wait, and read a write through another host.
        swarm: bool = "off";
    }
}

pub const WORKLOAD_DESCRIPTION: &str = "\
    Clients write and read keys of a Redis, memcached or HTTP service, and read them back after \
    the final fault.";

/// The pause before a client connects again, or retries a read-back.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// The minimum time that a service gets to recover before a key counts as unreadable.
const RECOVERY_WAIT_MIN: Duration = Duration::from_secs(30);

pub fn make_workload(params: WirePutParams) -> Result<impl Workload, Invalid> {
    if params.create_with != CreateCommand::Set && params.protocol != WireProtocol::Redis {
        return Err(invalid!(
            "`create_with = \"{}\"` needs the protocol `redis`",
            params.create_with.word()
        ));
    }
    let client_count = params.clients;
    let new_load = move || WirePutLoad {
        params: params.clone(),
        mix: OnceLock::new(),
        clients: Mutex::default(),
        recent_keys: Mutex::default(),
        suspects: Mutex::default(),
        rename_bursts: Mutex::default(),
        success_count: AtomicU64::new(0),
        inspection_progress_ns: Mutex::default(),
        has_unreadable_key: AtomicBool::new(false),
    };
    Ok(PerRunWorkload { client_count, new_load })
}

impl WirePutParams {
    /// The host to which the client sends its writes.
    fn home_host<'a>(&'a self, client: &'a Client) -> &'a str {
        let members = &client.members.all;
        if self.spread { &members[client.index as usize % members.len()].name } else { &self.to.0 }
    }

    /// The member that comes `offset` after the client's own host, cyclically.
    fn host_after_home<'a>(&'a self, client: &'a Client, offset: usize) -> &'a str {
        let home = self.home_host(client);
        if offset == 0 {
            return home;
        }
        let members = &client.members.all;
        let start = members.iter().position(|member| member.name == home).unwrap_or_default();
        &members[(start + offset) % members.len()].name
    }

    fn recovery_wait_min(&self) -> Duration {
        RECOVERY_WAIT_MIN.max(self.within * 3)
    }

    /// How long the service may take to serve the client again.
    fn recovery_timeout(&self, client: &Client) -> Duration {
        self.recovery_wait_min().max(client.settle_timeout())
    }
}

struct WirePutLoad {
    params: WirePutParams,
    mix: OnceLock<Mix>,
    clients: Mutex<BTreeMap<u64, ClientState>>,
    recent_keys: Mutex<RecentKeys>,
    suspects: Mutex<Suspects>,
    rename_bursts: Mutex<RenameBursts>,
    /// The successful requests of the load.
    success_count: AtomicU64,
    /// The virtual time of the last successful read of the inspection, by any client.
    inspection_progress_ns: Mutex<Option<u64>>,
    /// Whether a client has given up on a key in the read-back. The run has then failed, and no
    /// further read is retried.
    has_unreadable_key: AtomicBool,
}

#[derive(Default)]
struct ClientState {
    /// The keys whose last put has had no response.
    interrupted_keys: BTreeSet<String>,
    /// The keys that it has tried to write before the final fault.
    touched_keys: BTreeSet<KeyId>,
    /// The key of its last acknowledged write, and what a read of it then returns.
    last_write: Option<(String, Option<String>)>,
    /// Whether it has begun a write, and none has failed since it began the latest.
    is_served: bool,
    /// What its inspection has found, until new writes have been tried.
    divergences: Vec<Divergence>,
}

impl WirePutLoad {
    fn with_state<T>(&self, client: &Client, act: impl FnOnce(&mut ClientState) -> T) -> T {
        act(lock(&self.clients).entry(client.number).or_default())
    }

    fn mix(&self, client: &Client) -> &Mix {
        let params = &self.params;
        self.mix.get_or_init(|| {
            if !params.swarm {
                return Mix::fixed(params);
            }
            let active = client.scenario_load_duration().saturating_sub(params.delay);
            Mix::sample(params, active, client.members.all.len(), &mut client.workload_rng("mix"))
        })
    }

    /// The names of all keys that the client may have written before the final fault.
    fn written_keys(&self, client: &Client) -> Vec<String> {
        // Most seeds of a swarm use only a few of its keys.
        let always_read = if self.params.swarm { 0 } else { self.params.keys };
        let mut keys = self.with_state(client, |state| state.touched_keys.clone());
        keys.extend((0..always_read).map(KeyId::Own));
        keys.into_iter().map(|key| key.name(client)).collect()
    }
}

impl WorkloadRun for WirePutLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move { ClientLoad::run(&self, &client).await })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move { self.read_keys_back(&client).await })
    }

    fn read_back_timeout(&self) -> Duration {
        self.params.recovery_wait_min()
    }

    /// Without reads in the load phase, the host may not serve any.
    fn has_inspection(&self) -> bool {
        self.params.reads.0 > 0
    }

    fn inspect(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move { self.inspect_replicas(&client).await })
    }

    fn probe_service(self: Arc<Self>, client: Client, stage: ProbeStage) -> ClientFuture {
        Box::pin(async move {
            let params = &self.params;
            for divergence in self.with_state(&client, |it| std::mem::take(&mut it.divergences)) {
                divergence.judge(params, &client).await;
            }
            let mut interrupted_keys = self.with_state(&client, |state| {
                let is_read_back = stage != ProbeStage::AfterReadBack;
                state
                    .touched_keys
                    .extend(is_read_back.then(|| KeyId::of_probe(params.keys, stage)));
                std::mem::take(&mut state.interrupted_keys)
            });
            interrupted_keys.retain(|_| self.has_inspection());
            let last_label = self.with_state(&client, |state| state.last_write.clone()?.1);
            let value_size = last_label.and_then(|it| value::size_of(&it)).unwrap_or(0) as u64;
            let probe = Probe::new(params, &client, stage, interrupted_keys, value_size);
            if let Some(value) = probe.run().await {
                let key = KeyId::of_probe(params.keys, stage).name(&client);
                self.with_state(&client, |state| state.last_write = Some((key, Some(value))));
            }
        })
    }
}
