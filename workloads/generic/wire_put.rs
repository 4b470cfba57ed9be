//! Built-in clients for a third-party service. They write and read keys in the service's protocol,
//! and read every key back after the final fault. Each key has one writer and each value is unique.
//!
//! A request that got no response may have taken effect. It is recorded as `info` and is not
//! retried. A rejected request had no effect.

mod client;
mod probe;
mod read_back;
mod replicas;
mod script;
mod value;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use host::settings::Text;
use host::unit::{DurationRange, Ratio, Size};
use seed::internal::ProbeStage;
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};

use crate::common::mutex::lock;
use crate::common::per_run::PerRunWorkload;
use crate::common::timing::stagger_start;
use crate::generic::reporter::HistoryRecorder;
use crate::generic::wire::WireProtocol;
use client::{SendOutcome, WireClient};
use probe::{KeyUse, Probe, probe_key_index};
use script::{Mix, Script, Step, client_key_name};

host::settings! {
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
        /// The number of concurrent clients. Each puts one value at a time.
        clients: u64 = "4", "1..1000";
        /// The total number of puts across all clients.
        count: u64 = "400", "1..100000000";
        /// The number of keys that each client overwrites. With 0, each put goes to a new key.
        keys: u64 = "10", "0..1000000";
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
        /// The size to which values are padded. Without padding, a value has about 6 bytes.
        value_size: Size = "0B", "0B..64MiB";
        /// Whether each seed varies the load. `keys`, `deletes`, `value_size` and `within` are then
        /// upper limits, and seeds add keys that are written only once, bursts, idle gaps, and
        /// clients that send at the same moments.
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

/// In a renewed load, a client waits long enough to tell a slow reply from none.
const RENEWED_LOAD_TIMEOUT: Duration = Duration::from_secs(11);

pub fn make_workload(params: WirePutParams) -> Result<impl Workload, String> {
    let client_count = params.clients;
    let new_load = move || WirePutLoad {
        params: params.clone(),
        mix: OnceLock::new(),
        clients: Mutex::default(),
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
    /// Whether a client has given up on a key in the read-back. The run has then failed, and no
    /// further read is retried.
    has_unreadable_key: AtomicBool,
}

#[derive(Default)]
struct ClientState {
    /// The keys whose last put has had no response.
    interrupted_keys: BTreeSet<String>,
    /// The indices of the keys that it has tried to write.
    touched_keys: BTreeSet<u64>,
    /// Whether the client was restarted before the final fault, and so has one more key.
    has_probed: bool,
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
            Mix::sample(params, active, &mut client.workload_rng("mix"))
        })
    }

    /// The names of all keys that the client may have written before the final fault.
    fn written_keys(&self, client: &Client) -> Vec<String> {
        // Most seeds of a swarm use only a few of its keys.
        let always_read = if self.params.swarm { 0 } else { self.params.keys };
        self.with_state(client, |state| {
            let probe_key =
                state.has_probed.then(|| probe_key_index(&self.params, ProbeStage::AfterHeal));
            let others = state.touched_keys.range(always_read..).copied();
            let indices = (0..always_read).chain(probe_key).chain(others);
            indices.map(|index| client_key_name(client.number, index)).collect()
        })
    }

    async fn write(&self, client: &Client, connection: &mut WireClient, op: u64, step: &Step) {
        let key = client_key_name(client.number, step.key);
        self.with_state(client, |state| {
            state.interrupted_keys.insert(key.clone());
            state.touched_keys.insert(step.key);
        });
        let outcome = match step.value_size {
            Some(size) => {
                let label = value::label(format!("op{op}-{}", client.host.name()), size);
                connection.put(op, &key, &label).await
            }
            None => connection.delete(op, &key).await,
        };
        if !matches!(outcome, SendOutcome::NoResponse) {
            self.with_state(client, |state| state.interrupted_keys.remove(&key));
        }
    }
}

impl WorkloadRun for WirePutLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let params = &self.params;
            let mix = self.mix(&client);
            let clock = client.host.clock();
            if !params.delay.is_zero() {
                clock.sleep(params.delay).await;
            }
            let started_at = clock.now();
            let reporter = HistoryRecorder::start_run(&client, false);
            let mut connection =
                WireClient::new(&client, reporter, params, params.home_host(&client));
            if client.is_load_renewed() {
                connection.timeout = params.within.max(RENEWED_LOAD_TIMEOUT);
            } else if params.swarm {
                connection = connection.with_adaptive_timeout(mix.timeout_min);
            }
            stagger_start(&client, Duration::from_millis(20)).await;
            let mut script = Script::default();
            let soak_mix = mix.for_soak(params);
            for op in (client.index..params.count).step_by(params.clients as usize) {
                let mut rng = client.host.rng("load", op);
                let mix = if client.is_soaking() { &soak_mix } else { mix };
                let step = script.next(mix, clock.now().since(started_at), &mut rng);
                if !client.skips_op(op) {
                    self.write(&client, &mut connection, op, &step).await;
                    if rng.chance(mix.reads.0) {
                        let writer = client.number - client.index + rng.below(params.clients);
                        let key = client_key_name(writer, rng.below(mix.keys.max(1)));
                        connection.get(params.count + op, &key).await;
                    }
                }
                clock.sleep(mix.align_pause(step.pause, clock.now().since(started_at))).await;
            }
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move { self.read_keys_back(&client).await })
    }

    fn read_back_timeout(&self) -> Duration {
        self.params.recovery_wait_min()
    }

    fn probe_service(self: Arc<Self>, client: Client, stage: ProbeStage) -> ClientFuture {
        Box::pin(async move {
            let params = &self.params;
            let mut interrupted_keys = self.with_state(&client, |state| {
                state.has_probed = true;
                std::mem::take(&mut state.interrupted_keys)
            });
            // Without reads in the load phase, the host may not serve any.
            interrupted_keys.retain(|_| params.reads.0 > 0);
            Probe {
                params,
                client: &client,
                stage,
                interrupted_keys,
                acknowledged_value: None,
                next_use: KeyUse::ReadFresh,
            }
            .run()
            .await;
        })
    }
}
