//! One built-in client's requests to one host.

use std::collections::BTreeSet;
use std::time::Duration;

use host::{Addr, Mono};
use judge::Datum;
use judge::recorded::JepsenEventType;
use programs::{ProgramEvent, ReplyEvent, ServerProblem, reports_corruption};
use seed::workload::Client;

use super::{RETRY_PAUSE, WirePutParams, value};
use crate::workloads::reporter::HistoryRecorder;
use crate::workloads::wire::{ServiceConnection, ServiceRequest, ServiceResponse, WireProtocol};

/// The maximum number of distinct errors that a client reports.
const REPORTED_ERRORS_MAX: usize = 5;
/// The maximum length of a reported error, in characters.
const ERROR_CHARS_MAX: usize = 160;

/// A client waits this many times as long as its slowest recent response took.
const TIMEOUT_PER_LATENCY: u32 = 8;

/// The adaptive timeout of the first request.
const FIRST_TIMEOUT: Duration = Duration::from_millis(400);

/// The outcome of sending a request.
pub(super) enum SendOutcome {
    Response(ServiceResponse),
    /// The request was sent, but no response arrived.
    NoResponse,
    /// The request was never sent, because the client could not connect.
    Unsent,
}

impl SendOutcome {
    pub fn is_success(&self) -> bool {
        matches!(
            self,
            SendOutcome::Response(
                ServiceResponse::Done | ServiceResponse::Vague | ServiceResponse::Value(_)
            )
        )
    }

    pub fn has_response(&self) -> bool {
        matches!(self, SendOutcome::Response(_))
    }

    /// Whether a write certainly did not take effect, going by the server's words.
    pub fn had_no_effect(&self) -> bool {
        match self {
            SendOutcome::Unsent | SendOutcome::Response(ServiceResponse::Value(_)) => true,
            SendOutcome::Response(ServiceResponse::Rejected(why)) => !admits_doubt(why),
            SendOutcome::Response(_) | SendOutcome::NoResponse => false,
        }
    }

    /// Whether the host refers the client to another, or says that it is not the leader.
    pub fn is_redirect(&self) -> bool {
        let SendOutcome::Response(ServiceResponse::Rejected(why)) = self else { return false };
        let letters = why.to_lowercase().replace(" the ", "").replace([' ', '_', '-'], "");
        self.is_rejected_with(&["30", "421", "MOVED", "ASK"])
            || ["notleader", "notmaster", "notprimary"].iter().any(|it| letters.contains(it))
    }

    /// Whether the host says that it takes no writes at all.
    pub fn is_read_only(&self) -> bool {
        self.is_rejected_with(&["READONLY", "403", "405"])
    }

    /// Whether a working host may have rejected a write because it is not the primary.
    pub fn may_be_from_replica(&self) -> bool {
        const FAILURES: [&str; 9] = [
            "LOADING",
            "MASTERDOWN",
            "CLUSTERDOWN",
            "BUSY",
            "MISCONF",
            "OOM",
            "SERVER_ERROR",
            "408",
            "429",
        ];
        self.is_rejected_with(&[""]) && !self.is_rejected_with(&FAILURES) && !self.reports_timeout()
    }

    fn reports_timeout(&self) -> bool {
        matches!(self, SendOutcome::Response(ServiceResponse::Rejected(why)) if reports_timeout(why))
    }

    fn is_rejected_with(&self, prefixes: &[&str]) -> bool {
        let SendOutcome::Response(ServiceResponse::Rejected(why)) = self else { return false };
        prefixes.iter().any(|prefix| why.starts_with(prefix))
    }
}

/// One client's connection to a host, and the reporter for its operations. It reconnects after a
/// failure.
pub(super) struct WireClient {
    client: Client,
    recorder: HistoryRecorder,
    pub host: String,
    server_addr: Addr,
    protocol: WireProtocol,
    /// Distinguishes the connections of one client, and so its concurrent requests in the history.
    pub number: u64,
    /// Whether an error that follows an injected one leaves the outcome of a write open.
    doubts_disk_errors: bool,
    doubts_deletes: bool,
    /// Whether its client has further connections.
    has_siblings: bool,
    pub timeout: Duration,
    /// The bounds within which `timeout` follows the server's latency, if it does.
    timeout_bounds: Option<(Duration, Duration)>,
    connection: Option<ServiceConnection>,
    has_had_response: bool,
    /// How the server did not serve the last request.
    problem: Option<ServerProblem>,
    reported_errors: BTreeSet<String>,
}

impl WireClient {
    pub fn new(
        client: &Client,
        recorder: HistoryRecorder,
        params: &WirePutParams,
        to: &str,
    ) -> WireClient {
        WireClient {
            client: client.clone(),
            recorder,
            host: to.to_string(),
            server_addr: Addr(format!("{to}:{}", params.port)),
            protocol: params.protocol,
            number: 0,
            doubts_disk_errors: params.swarm,
            doubts_deletes: params.doubts_deletes,
            has_siblings: params.in_flight > 1,
            timeout: params.within,
            timeout_bounds: None,
            connection: None,
            has_had_response: false,
            problem: None,
            reported_errors: BTreeSet::new(),
        }
    }

    /// Lets the timeout fall to `min` while the server is fast. A client that waits long for a host
    /// that has lost power tests nothing meanwhile.
    pub fn with_adaptive_timeout(self, min: Duration) -> WireClient {
        let timeout = FIRST_TIMEOUT.max(min).min(self.timeout);
        WireClient { timeout, timeout_bounds: Some((min, self.timeout)), ..self }
    }

    pub fn disconnect(&mut self) {
        self.connection = None;
    }

    fn request(&self, function: &str, key: &str, input: Datum) -> programs::Request {
        let mut request = programs::Request::new(function, Some(text_datum(key)), input);
        request.connection = self.number;
        if self.number > 0 {
            request.process = self.number.to_string();
        }
        request
    }

    /// Writes the value that `label` stands for.
    pub async fn put(&mut self, id: u64, key: &str, label: &str) -> SendOutcome {
        let recorded = self.request("write", key, text_datum(label));
        self.write(id, recorded, ServiceRequest::Put { key, value: &value::expand(label) }).await
    }

    /// The only append to a key is a write of it. If it is applied twice, the key has a value that was
    /// never written, which every check of the history rejects without a search.
    pub async fn append(&mut self, id: u64, key: &str, label: &str) -> SendOutcome {
        let recorded = self.request("write", key, text_datum(label));
        let words = ["APPEND", key, &value::expand(label)];
        self.write(id, recorded, ServiceRequest::RedisWrite(&words)).await
    }

    /// Likewise, the only increment of a key is a write of 1.
    pub async fn increment(&mut self, id: u64, key: &str) -> SendOutcome {
        let recorded = self.request("write", key, text_datum("1"));
        self.write(id, recorded, ServiceRequest::RedisWrite(&["INCR", key])).await
    }

    pub async fn delete(&mut self, id: u64, key: &str) -> SendOutcome {
        let recorded = self.request("delete", key, Datum::Absent);
        self.write(id, recorded, ServiceRequest::Delete { key }).await
    }

    async fn write(
        &mut self,
        id: u64,
        recorded: programs::Request,
        request: ServiceRequest<'_>,
    ) -> SendOutcome {
        let pending = self.recorder.record_invocation(id, recorded);
        let outcome = self.send(request).await;
        let is_doubted = self.doubts_deletes
            && matches!(outcome, SendOutcome::Response(ServiceResponse::Vague))
            && !self.has_taken_effect(request).await;
        // A server that has met a full disk in the middle of a write seldom says that it is in doubt.
        let follows_disk_error = || {
            self.doubts_disk_errors
                && outcome.has_response()
                && self.client.has_recent_injected_error()
        };
        let kind = match outcome {
            _ if is_doubted => JepsenEventType::Info,
            SendOutcome::Response(ServiceResponse::Done | ServiceResponse::Vague) => {
                JepsenEventType::Ok
            }
            _ if outcome.had_no_effect() && !follows_disk_error() => JepsenEventType::Fail,
            _ => JepsenEventType::Info,
        };
        self.recorder.record_completion(pending, kind, Datum::Absent);
        outcome
    }

    /// Whether a read shows that a delete has removed its key, or that another command has created it.
    async fn has_taken_effect(&mut self, request: ServiceRequest<'_>) -> bool {
        let (key, must_exist) = match request {
            ServiceRequest::Delete { key } => (key, false),
            ServiceRequest::RedisWrite(words) => (words[1], true),
            _ => unreachable!("the reply to a put or a get is never vague"),
        };
        let read = self.send(ServiceRequest::Get { key }).await;
        matches!(read, SendOutcome::Response(ServiceResponse::Value(found)) if found.is_some() == must_exist)
    }

    pub async fn get(&mut self, id: u64, key: &str) -> SendOutcome {
        let pending = self.recorder.record_invocation(id, self.request("read", key, Datum::Absent));
        let outcome = self.send(ServiceRequest::Get { key }).await;
        let (kind, output) = match &outcome {
            SendOutcome::Response(ServiceResponse::Value(found)) => (
                JepsenEventType::Ok,
                found.as_deref().map(value::abbreviate).map_or(Datum::Absent, Datum::Text),
            ),
            _ => (JepsenEventType::Fail, Datum::Absent),
        };
        self.recorder.record_completion(pending, kind, output);
        outcome
    }

    /// Describes the outcome of the last request, which did not succeed.
    pub fn describe(&self, outcome: &SendOutcome) -> String {
        let what = match outcome {
            SendOutcome::Unsent => "accepts no connection".to_string(),
            SendOutcome::NoResponse => "does not reply".to_string(),
            SendOutcome::Response(ServiceResponse::Rejected(why)) => {
                format!("refuses: {}", first_line(why))
            }
            SendOutcome::Response(ServiceResponse::Indeterminate(body)) => {
                let status = self.problem.as_ref().map(ServerProblem::to_string);
                let status = status.unwrap_or_else(|| "replies with a server error (5xx)".into());
                format!("{status} {}", first_line(body)).trim_end().into()
            }
            SendOutcome::Response(_) => "sends an unexpected reply".to_string(),
        };
        format!("{} {what}", self.server_addr)
    }

    /// Sends a request without recording it.
    pub async fn send(&mut self, request: ServiceRequest<'_>) -> SendOutcome {
        let clock = self.client.host.clock();
        let started_at = clock.now();
        let outcome = self.send_until(started_at + self.timeout, request).await;
        if let Some((min, max)) = self.timeout_bounds {
            let latency = clock.now().since(started_at);
            let wanted = match outcome {
                SendOutcome::NoResponse if latency >= self.timeout => self.timeout * 2,
                _ if outcome.is_success() => {
                    (latency * TIMEOUT_PER_LATENCY).max(self.timeout * 3 / 4)
                }
                _ => self.timeout,
            };
            self.timeout = wanted.clamp(min, max);
        }
        outcome
    }

    async fn send_until(&mut self, deadline: Mono, request: ServiceRequest<'_>) -> SendOutcome {
        let clock = self.client.host.clock();
        let Some(mut stream) = self.connect(deadline).await else {
            self.report_no_response("cannot connect to");
            return SendOutcome::Unsent;
        };
        let result = clock.timeout(deadline.since(clock.now()), stream.call(request)).await;
        let is_served = matches!(
            result,
            Some(Ok(ServiceResponse::Done | ServiceResponse::Vague | ServiceResponse::Value(_)))
        );
        let may_be_refusal = self.doubts_deletes
            && match &result {
                // A server that does not want a request may close before the client has read its error.
                Some(reply) => reply.as_ref().is_err_and(|why| why.is_empty()),
                // One with a limit of connections may leave the others in its backlog.
                None => self.has_siblings && !self.has_had_response,
            };
        self.problem = stream.take_problem().filter(|_| !is_served && !may_be_refusal);
        if let Some(problem) = self.problem.clone() {
            self.recorder.record_problem(ReplyEvent::Unserved {
                server: self.server_addr.to_string(),
                problem,
            });
        }
        match result {
            Some(Ok(response)) => {
                match &response {
                    ServiceResponse::Rejected(why) => {
                        self.report_error(&format!("{} refuses: {why}", self.server_addr))
                    }
                    ServiceResponse::Indeterminate(body)
                        if reports_corruption(first_line(body).as_str()) =>
                    {
                        self.report_error(&format!("{} fails: {body}", self.server_addr));
                    }
                    ServiceResponse::Indeterminate(_) if !self.has_had_response => {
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
        let timeout = self.timeout_bounds.map_or(Duration::MAX, |_| self.timeout);
        while self.connection.is_none() && clock.now() < deadline {
            self.connection = ServiceConnection::connect(
                &self.client.host,
                &self.server_addr,
                self.protocol,
                timeout,
            )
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
        let why = first_line(why);
        if (self.reported_errors.len() < REPORTED_ERRORS_MAX || reports_corruption(&why))
            && self.reported_errors.insert(why.clone())
        {
            self.client.host.emit(ProgramEvent::Unserved { why });
        }
    }
}

/// A server that has given up waiting, as for a quorum, does not know whether the write takes effect.
fn reports_timeout(error: &str) -> bool {
    let error = error.to_lowercase();
    error.contains("timeout") || error.contains("timed out")
}

/// Whether an error says that the write may take effect nevertheless.
fn admits_doubt(error: &str) -> bool {
    const PHRASES: [&str; 7] = [
        "leadership lost",
        "lost leadership",
        "outcome",
        "ambiguous",
        "indeterminate",
        "uncertain",
        "may have",
    ];
    reports_timeout(error) || PHRASES.iter().any(|phrase| error.to_lowercase().contains(phrase))
}

fn text_datum(text: &str) -> Datum {
    Datum::Text(text.to_string())
}

fn first_line(text: &str) -> String {
    text.lines().next().unwrap_or_default().trim_end().chars().take(ERROR_CHARS_MAX).collect()
}
