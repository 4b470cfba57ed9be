//! Built-in clients for a third-party service. They write and read keys in the service's protocol,
//! and read every key back after the final fault. Each key has one writer and each value is unique.
//!
//! A request that got no response may have taken effect. It is recorded as `info` and is not
//! retried. A rejected request had no effect.

mod client;
mod probe;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::settings::Text;
use host::unit::{DurationRange, Ratio};
use seed::internal::{ProbeStage, ServiceEvent};
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};

use crate::common::mutex::lock;
use crate::common::per_run::PerRunWorkload;
use crate::common::timing::{sample_duration, stagger_start};
use crate::generic::reporter::HistoryRecorder;
use crate::generic::wire::WireProtocol;
use client::{SendOutcome, WireClient};
use probe::{Probe, probe_key_index};

host::settings! {
    /// The parameters of `wire_put`.
    pub struct WirePutParams {
        /// The service's protocol. `http` uses `PUT /KEY` with the value as the body, and
        /// `GET /KEY`.
        protocol: WireProtocol = "redis";
        /// The service's port.
        port: u64 = "6379", "1..65535";
        /// The host that receives all writes, and the reads of the load phase.
        to: Text = "n1";
        /// The host to read from after the final fault. If empty, `to` is used.
        from: Text = "";
        /// Whether the clients use all hosts in turn, one each, instead of `to` and `from`.
        spread: bool = "off";
        /// The number of concurrent clients. Each puts one value at a time.
        clients: u64 = "4", "1..1000";
        /// The total number of puts across all clients.
        count: u64 = "400", "1..100000000";
        /// The number of keys per client.
        keys: u64 = "10", "1..1000000";
        /// The percentage of puts that are followed by a read of any client's key.
        reads: Ratio = "25%";
        /// The time from the start of the load phase to the first put. Faults are already active.
        delay: Duration = "0ns", "0ns..1h";
        /// The pause after each put.
        think: DurationRange = "1ms..20ms", "0ns..1h";
        /// The timeout of a request.
        within: Duration = "2s", "1ms..1h";
    }
}

pub const WORKLOAD_DESCRIPTION: &str = "\
    Clients write and read keys of a Redis, memcached or HTTP service, and read them back after \
    the final fault.";

/// The pause before a client connects again, or retries a read-back.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// The minimum time that a service gets to recover before a key counts as unreadable.
const RECOVERY_WAIT_MIN: Duration = Duration::from_secs(30);

pub fn make_workload(params: WirePutParams) -> Result<impl Workload, String> {
    let client_count = params.clients;
    let new_load = move || WirePutLoad { params: params.clone(), clients: Mutex::default() };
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
    clients: Mutex<BTreeMap<u64, ClientState>>,
}

#[derive(Default)]
struct ClientState {
    /// The keys whose last put has had no response.
    interrupted_keys: BTreeSet<String>,
    /// Whether the client was restarted before the final fault, and so has one more key.
    has_probed: bool,
}

impl WirePutLoad {
    fn with_state<T>(&self, client: &Client, act: impl FnOnce(&mut ClientState) -> T) -> T {
        act(lock(&self.clients).entry(client.number).or_default())
    }

    /// The hosts to read back from. The client moves to the next when one redirects it.
    fn read_back_hosts<'a>(&'a self, client: &'a Client) -> Vec<&'a str> {
        let params = &self.params;
        if !params.spread {
            return vec![if params.from.0.is_empty() { &params.to.0 } else { &params.from.0 }];
        }
        let mut hosts: Vec<&str> = client.members.all.iter().map(|it| it.name.as_str()).collect();
        let home = client.index as usize % hosts.len();
        hosts.rotate_left(home);
        hosts
    }
}

/// Returns the name of key number `index` of a client. `client` is 0-based.
fn client_key_name(client: u64, index: u64) -> String {
    format!("c{}-{index}", client + 1)
}

impl WorkloadRun for WirePutLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let params = &self.params;
            let clock = client.host.clock();
            if !params.delay.is_zero() {
                clock.sleep(params.delay).await;
            }
            let reporter = HistoryRecorder::start_run(&client, false);
            let mut connection =
                WireClient::new(&client, reporter, params, params.home_host(&client));
            stagger_start(&client, Duration::from_millis(20)).await;
            for op in (client.index..params.count).step_by(params.clients as usize) {
                let mut rng = client.host.rng("load", op);
                let written = client_key_name(client.number, rng.below(params.keys));
                let pause = sample_duration(params.think, &mut rng);
                if !client.skips_op(op) {
                    self.with_state(&client, |it| it.interrupted_keys.insert(written.clone()));
                    let value = format!("op{op}-{}", client.host.name());
                    if !matches!(
                        connection.put(op, &written, &value).await,
                        SendOutcome::NoResponse
                    ) {
                        self.with_state(&client, |it| it.interrupted_keys.remove(&written));
                    }
                    if rng.chance(params.reads.0) {
                        let writer = client.number - client.index + rng.below(params.clients);
                        connection
                            .get(
                                params.count + op,
                                &client_key_name(writer, rng.below(params.keys)),
                            )
                            .await;
                    }
                }
                clock.sleep(pause).await;
            }
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let params = &self.params;
            let clock = client.host.clock();
            let recorder = HistoryRecorder::start_run(&client, true);
            let hosts = self.read_back_hosts(&client);
            let connect = |n: usize| {
                WireClient::new(&client, recorder.clone(), params, hosts[n % hosts.len()])
            };
            let mut redirects = 0;
            let mut connection = connect(redirects);
            let deadline = clock.now() + params.recovery_timeout(&client);
            let has_probed = self.with_state(&client, |state| state.has_probed);
            let probe_key = has_probed.then(|| probe_key_index(params, ProbeStage::AfterHeal));
            for index in (0..params.keys).chain(probe_key) {
                let key = client_key_name(client.number, index);
                // A service that is still starting rejects requests, or is not listening yet.
                let outcome = loop {
                    let outcome = connection.get(index, &key).await;
                    if outcome.is_success() || clock.now() >= deadline {
                        break outcome;
                    }
                    if outcome.may_be_from_replica() && hosts.len() > 1 {
                        redirects += 1;
                        connection = connect(redirects);
                    }
                    clock.sleep(RETRY_PAUSE).await;
                };
                if outcome.is_success() {
                    continue;
                }
                client.record_blocked_threads();
                if !outcome.has_response() {
                    client
                        .host
                        .emit(ServiceEvent::Unanswered { why: connection.describe(&outcome) });
                    return client.record_failed_read_back(&key);
                }
                // The other keys show whether the service is down, or has lost this one.
                client.record_failed_read_back(&key);
            }
        })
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
            Probe { params, client: &client, stage, interrupted_keys, acknowledged_value: None }
                .run()
                .await;
        })
    }
}
