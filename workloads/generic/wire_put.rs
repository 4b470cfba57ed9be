//! Built-in clients for a third-party service. They write and read keys in the service's protocol,
//! and read every key back after the final fault. Each key has one writer and each value is unique.
//!
//! A request that got no response may have taken effect. It is recorded as `info` and is not
//! retried. A rejected request had no effect.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use host::settings::Text;
use host::unit::{Ratio, Span};
use host::{Addr, Mono};
use judge::Datum;
use judge::recorded::Kind;
use programs::ProgramEvent;
use seed::workload::{Client, ClientFuture, Load, Workload};

use crate::common::per_run::PerRun;
use crate::common::timing::{sample_span, stagger_start};
use crate::generic::reporter::Reporter;
use crate::generic::wire::{Protocol, Request, ServiceConnection, ServiceResponse};

host::settings! {
    /// The parameters of `wire_put`.
    pub struct Params {
        /// The service's protocol. `http` uses `PUT /KEY` with the value as the body, and
        /// `GET /KEY`.
        protocol: Protocol = "redis";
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
        think: Span = "1ms..20ms", "0ns..1h";
        /// The timeout of a request.
        within: Duration = "2s", "1ms..1h";
    }
}

pub const ABOUT: &str = "Clients write and read keys of a Redis, memcached or HTTP service, and read them back after \
     the final fault.";

/// The pause before a client connects again, or retries a read-back.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// The minimum time that a service gets to recover before a key counts as unreadable.
const RECOVERY_MIN: Duration = Duration::from_secs(30);
/// A client reports at most `REASONS_MAX` distinct errors, of at most `REASON_CHARS_MAX` characters.
const REASONS_MAX: usize = 5;
const REASON_CHARS_MAX: usize = 160;

pub fn make(params: Params) -> Result<impl Workload, String> {
    let clients = params.clients;
    let start = move || WirePut { params: params.clone() };
    Ok(PerRun { clients, start })
}

struct WirePut {
    params: Params,
}

/// The outcome of sending a request.
enum SendOutcome {
    Response(ServiceResponse),
    /// The request was sent, but no response arrived.
    Lost,
    /// The request was never sent, because the client could not connect.
    Unsent,
}

/// One client's connection to a host, and the reporter for its operations. It reconnects after a
/// failure.
struct Connection {
    client: Client,
    reporter: Reporter,
    to: Addr,
    protocol: Protocol,
    timeout: Duration,
    stream: Option<ServiceConnection>,
    has_had_response: bool,
    reasons: BTreeSet<String>,
}

impl Connection {
    fn new(client: &Client, reporter: Reporter, params: &Params, to: &str) -> Connection {
        Connection {
            client: client.clone(),
            reporter,
            to: Addr(format!("{to}:{}", params.port)),
            protocol: params.protocol,
            timeout: params.within,
            stream: None,
            has_had_response: false,
            reasons: BTreeSet::new(),
        }
    }

    async fn put(&mut self, id: u64, key: &str, value: &str) {
        let request = programs::Request::new("write", Some(text(key)), text(value));
        let pending = self.reporter.invoke(id, request);
        let kind = match self.send(Request::Put { key, value }).await {
            SendOutcome::Response(ServiceResponse::Done) => Kind::Ok,
            SendOutcome::Lost | SendOutcome::Response(ServiceResponse::Indeterminate) => Kind::Info,
            SendOutcome::Response(_) | SendOutcome::Unsent => Kind::Fail,
        };
        self.reporter.complete(pending, kind, Datum::Absent);
    }

    /// Reads a key and returns whether that succeeded.
    async fn get(&mut self, id: u64, key: &str) -> bool {
        let request = programs::Request::new("read", Some(text(key)), Datum::Absent);
        let pending = self.reporter.invoke(id, request);
        let SendOutcome::Response(ServiceResponse::Value(found)) =
            self.send(Request::Get { key }).await
        else {
            self.reporter.complete(pending, Kind::Fail, Datum::Absent);
            return false;
        };
        self.reporter.complete(pending, Kind::Ok, found.map_or(Datum::Absent, Datum::Text));
        true
    }

    async fn send(&mut self, request: Request<'_>) -> SendOutcome {
        let clock = self.client.host.clock();
        let deadline = clock.now() + self.timeout;
        let Some(mut stream) = self.connect(deadline).await else {
            self.report_no_response("cannot connect to");
            return SendOutcome::Unsent;
        };
        match clock.within(deadline.since(clock.now()), stream.call(request)).await {
            Some(Ok(response)) => {
                match &response {
                    ServiceResponse::Rejected(why) => {
                        self.report_error(&format!("{} refuses: {why}", self.to))
                    }
                    ServiceResponse::Indeterminate if !self.has_had_response => {
                        self.report_error(&format!(
                            "{} replies with a server error (5xx)",
                            self.to
                        ));
                    }
                    _ => self.has_had_response = true,
                }
                self.stream = Some(stream).filter(|stream| !stream.is_closed);
                return SendOutcome::Response(response);
            }
            Some(Err(why)) if why.is_empty() => {
                self.report_no_response("the connection was closed by")
            }
            Some(Err(why)) => self.report_error(&why),
            None => self.report_no_response("no reply from"),
        }
        SendOutcome::Lost
    }

    async fn connect(&mut self, deadline: Mono) -> Option<ServiceConnection> {
        let clock = self.client.host.clock();
        while self.stream.is_none() && clock.now() < deadline {
            self.stream =
                ServiceConnection::connect(&self.client.host, &self.to, self.protocol).await;
            if self.stream.is_none() {
                clock.sleep(RETRY_PAUSE).await;
            }
        }
        self.stream.take()
    }

    /// Reports a request that got no response. Does nothing once the service has responded, because
    /// faults are then the likelier cause.
    fn report_no_response(&mut self, what: &str) {
        if !self.has_had_response {
            self.report_error(&format!("{what} {} (protocol {})", self.to, self.protocol.word()));
        }
    }

    /// Adds the reason why the service does not serve this client to the timeline.
    fn report_error(&mut self, why: &str) {
        let why: String =
            why.lines().next().unwrap_or_default().chars().take(REASON_CHARS_MAX).collect();
        if self.reasons.len() < REASONS_MAX && self.reasons.insert(why.clone()) {
            self.client.host.emit(ProgramEvent::Unserved { why });
        }
    }
}

fn text(text: &str) -> Datum {
    Datum::Text(text.to_string())
}

/// Returns the name of key number `index` of a client. `client` is 0-based.
fn key(client: u64, index: u64) -> String {
    format!("c{}-{index}", client + 1)
}

impl Load for WirePut {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let params = &self.params;
            let clock = client.host.clock();
            if !params.delay.is_zero() {
                clock.sleep(params.delay).await;
            }
            let reporter = Reporter::start(&client, false);
            let mut connection = Connection::new(&client, reporter, params, &params.to.0);
            stagger_start(&client, Duration::from_millis(20)).await;
            for op in (client.index..params.count).step_by(params.clients as usize) {
                let mut rng = client.host.rng("load", op);
                let written = key(client.number, rng.below(params.keys));
                let pause = sample_span(params.think, &mut rng);
                if !client.skips(op) {
                    connection.put(op, &written, &format!("op{op}-{}", client.host.name())).await;
                    if rng.chance(params.reads.0) {
                        let writer = client.number - client.index + rng.below(params.clients);
                        connection
                            .get(params.count + op, &key(writer, rng.below(params.keys)))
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
                Connection::new(&client, Reporter::start(&client, true), params, from);
            let deadline = clock.now() + self.read_back_timeout();
            for index in 0..params.keys {
                let key = key(client.number, index);
                // A service that is still starting rejects requests, or is not listening yet.
                while !connection.get(index, &key).await {
                    if clock.now() >= deadline {
                        return client.read_back_failed(&key);
                    }
                    clock.sleep(RETRY_PAUSE).await;
                }
            }
        })
    }

    fn read_back_timeout(&self) -> Duration {
        RECOVERY_MIN.max(self.params.within * 3)
    }
}
