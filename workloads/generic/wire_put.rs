//! Built-in clients for a third-party service. They write and read keys in the service's protocol,
//! and read every key back after the final fault. Each key has one writer and each value is unique.
//!
//! A request that got no response may have taken effect. It is recorded as `info` and is not
//! retried. A rejected request had no effect.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use host::settings::Text;
use host::unit::{DurationRange, Ratio};
use host::{Addr, Mono};
use judge::Datum;
use judge::recorded::JepsenEventType;
use programs::ProgramEvent;
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};

use crate::common::per_run::PerRunWorkload;
use crate::common::timing::{sample_duration, stagger_start};
use crate::generic::reporter::HistoryRecorder;
use crate::generic::wire::{ServiceConnection, ServiceRequest, ServiceResponse, WireProtocol};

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
/// The maximum number of distinct errors that a client reports.
const REPORTED_ERRORS_MAX: usize = 5;
/// The maximum length of a reported error, in characters.
const ERROR_CHARS_MAX: usize = 160;

pub fn make_workload(params: WirePutParams) -> Result<impl Workload, String> {
    let client_count = params.clients;
    let new_load = move || WirePutLoad { params: params.clone() };
    Ok(PerRunWorkload { client_count, new_load })
}

struct WirePutLoad {
    params: WirePutParams,
}

/// The outcome of sending a request.
enum SendOutcome {
    Response(ServiceResponse),
    /// The request was sent, but no response arrived.
    NoResponse,
    /// The request was never sent, because the client could not connect.
    Unsent,
}

/// One client's connection to a host, and the reporter for its operations. It reconnects after a
/// failure.
struct WireClient {
    client: Client,
    recorder: HistoryRecorder,
    server_addr: Addr,
    protocol: WireProtocol,
    timeout: Duration,
    connection: Option<ServiceConnection>,
    has_had_response: bool,
    reported_errors: BTreeSet<String>,
}

impl WireClient {
    fn new(
        client: &Client,
        recorder: HistoryRecorder,
        params: &WirePutParams,
        to: &str,
    ) -> WireClient {
        WireClient {
            client: client.clone(),
            recorder,
            server_addr: Addr(format!("{to}:{}", params.port)),
            protocol: params.protocol,
            timeout: params.within,
            connection: None,
            has_had_response: false,
            reported_errors: BTreeSet::new(),
        }
    }

    async fn put(&mut self, id: u64, key: &str, value: &str) {
        let request = programs::Request::new("write", Some(text_datum(key)), text_datum(value));
        let pending = self.recorder.record_invocation(id, request);
        let kind = match self.send(ServiceRequest::Put { key, value }).await {
            SendOutcome::Response(ServiceResponse::Done) => JepsenEventType::Ok,
            SendOutcome::NoResponse | SendOutcome::Response(ServiceResponse::Indeterminate) => {
                JepsenEventType::Info
            }
            SendOutcome::Response(_) | SendOutcome::Unsent => JepsenEventType::Fail,
        };
        self.recorder.record_completion(pending, kind, Datum::Absent);
    }

    /// Reads a key and returns whether that succeeded.
    async fn get(&mut self, id: u64, key: &str) -> bool {
        let request = programs::Request::new("read", Some(text_datum(key)), Datum::Absent);
        let pending = self.recorder.record_invocation(id, request);
        let SendOutcome::Response(ServiceResponse::Value(found)) =
            self.send(ServiceRequest::Get { key }).await
        else {
            self.recorder.record_completion(pending, JepsenEventType::Fail, Datum::Absent);
            return false;
        };
        self.recorder.record_completion(
            pending,
            JepsenEventType::Ok,
            found.map_or(Datum::Absent, Datum::Text),
        );
        true
    }

    async fn send(&mut self, request: ServiceRequest<'_>) -> SendOutcome {
        let clock = self.client.host.clock();
        let deadline = clock.now() + self.timeout;
        let Some(mut stream) = self.connect(deadline).await else {
            self.report_no_response("cannot connect to");
            return SendOutcome::Unsent;
        };
        match clock.timeout(deadline.since(clock.now()), stream.call(request)).await {
            Some(Ok(response)) => {
                match &response {
                    ServiceResponse::Rejected(why) => {
                        self.report_error(&format!("{} refuses: {why}", self.server_addr))
                    }
                    ServiceResponse::Indeterminate if !self.has_had_response => {
                        self.report_error(&format!(
                            "{} replies with a server error (5xx)",
                            self.server_addr
                        ));
                    }
                    _ => self.has_had_response = true,
                }
                self.connection = Some(stream).filter(|stream| !stream.is_closed);
                return SendOutcome::Response(response);
            }
            Some(Err(why)) if why.is_empty() => {
                self.report_no_response("the connection was closed by")
            }
            Some(Err(why)) => self.report_error(&why),
            None => self.report_no_response("no reply from"),
        }
        SendOutcome::NoResponse
    }

    async fn connect(&mut self, deadline: Mono) -> Option<ServiceConnection> {
        let clock = self.client.host.clock();
        while self.connection.is_none() && clock.now() < deadline {
            self.connection =
                ServiceConnection::connect(&self.client.host, &self.server_addr, self.protocol)
                    .await;
            if self.connection.is_none() {
                clock.sleep(RETRY_PAUSE).await;
            }
        }
        self.connection.take()
    }

    /// Reports a request that got no response. Does nothing once the service has responded, because
    /// faults are then the likelier cause.
    fn report_no_response(&mut self, what: &str) {
        if !self.has_had_response {
            self.report_error(&format!(
                "{what} {} (protocol {})",
                self.server_addr,
                self.protocol.word()
            ));
        }
    }

    /// Adds the reason why the service does not serve this client to the timeline.
    fn report_error(&mut self, why: &str) {
        let why: String =
            why.lines().next().unwrap_or_default().chars().take(ERROR_CHARS_MAX).collect();
        if self.reported_errors.len() < REPORTED_ERRORS_MAX
            && self.reported_errors.insert(why.clone())
        {
            self.client.host.emit(ProgramEvent::Unserved { why });
        }
    }
}

fn text_datum(text: &str) -> Datum {
    Datum::Text(text.to_string())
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
            let mut connection = WireClient::new(&client, reporter, params, &params.to.0);
            stagger_start(&client, Duration::from_millis(20)).await;
            for op in (client.index..params.count).step_by(params.clients as usize) {
                let mut rng = client.host.rng("load", op);
                let written = client_key_name(client.number, rng.below(params.keys));
                let pause = sample_duration(params.think, &mut rng);
                if !client.skips_op(op) {
                    connection.put(op, &written, &format!("op{op}-{}", client.host.name())).await;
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
            let from = if params.from.0.is_empty() { &params.to.0 } else { &params.from.0 };
            let mut connection =
                WireClient::new(&client, HistoryRecorder::start_run(&client, true), params, from);
            let deadline = clock.now() + self.read_back_timeout();
            for index in 0..params.keys {
                let key = client_key_name(client.number, index);
                // A service that is still starting rejects requests, or is not listening yet.
                while !connection.get(index, &key).await {
                    if clock.now() >= deadline {
                        return client.record_failed_read_back(&key);
                    }
                    clock.sleep(RETRY_PAUSE).await;
                }
            }
        })
    }

    fn read_back_timeout(&self) -> Duration {
        RECOVERY_WAIT_MIN.max(self.params.within * 3)
    }
}
