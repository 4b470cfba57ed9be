//! Follows whether the servers answer one run of a client's command. When the command fails, this
//! tells a server that is down from one that answers without the data.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use events::{ReplyEvent, ReplyMonitor, ServerProblem};
use host::{Host, Mutex};
use util::failure_counts::FailureCounts;

use super::hosts::format_endpoint;

/// A request is unanswered if its connection is closed this long after it. Protocols end with
/// messages that get no reply, such as PostgreSQL's `Terminate`, but then close immediately.
const REPLY_WAIT_MIN_NS: u64 = 200_000_000;

/// A client that closes a new connection sooner after its request has not waited for a reply.
const TIMEOUT_MIN_NS: u64 = 20_000_000;

/// A status is within this many bytes from the start of a reply.
const STATUS_BYTES_MAX: usize = 64;

/// How a server responded last.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Response {
    NoConnection,
    NoReply,
    /// It replied with this status that it is not available.
    Unavailable(String),
    /// It replied that it failed. It may have lost data.
    Error,
    Reply,
}

impl Response {
    /// Describes a request that `server` did not serve.
    fn describe_unanswered(&self, server: SocketAddr) -> Option<String> {
        let problem = match self {
            Response::NoConnection => "accepts no connection".to_string(),
            Response::NoReply => "does not reply".to_string(),
            Response::Unavailable(status) => return Some(describe_status(server, status)),
            Response::Reply | Response::Error => return None,
        };
        Some(format!("{} {problem}", format_endpoint(server)))
    }
}

fn describe_status(server: SocketAddr, status: &str) -> String {
    format!("{} replies `{status}`", format_endpoint(server))
}

struct Connection {
    server: SocketAddr,
    is_established: bool,
    /// When the client sent the last data, or the SYN, if the server has not responded since.
    waiting_since_ns: Option<u64>,
    has_had_reply: bool,
    monitor: ReplyMonitor,
}

#[derive(Default)]
struct Contacts {
    last_responses: BTreeMap<SocketAddr, Response>,
    connections: BTreeMap<u64, Connection>,
    next_connection_id: u64,
    has_queried_dns: bool,
    has_reached_host: bool,
    may_have_saved_reply: bool,
    longest_wait: Option<ServerWait>,
    /// The times of the first and the last request since `take_request_times`.
    request_times_ns: Option<(u64, u64)>,
    /// From the first to the last exchange that failed or stalled, since `take_unserved_times`.
    unserved_times_ns: Option<(u64, u64)>,
    /// Whether the last exchange failed, so that the client may be backing off.
    is_backing_off: bool,
    /// The last reply that reported a failure of the server, with the server.
    last_error: Option<(SocketAddr, String)>,
    failures: FailureCounts,
    /// How the last exchange since `take_problem` went wrong, if it did.
    problem: Option<(SocketAddr, ServerProblem)>,
}

impl Contacts {
    fn on_unserved(&mut self, began_ns: u64, ended_ns: u64) {
        let first_ns = self.unserved_times_ns.map_or(began_ns, |(it, _)| it.min(began_ns));
        self.unserved_times_ns = Some((first_ns, ended_ns));
    }

    fn end_backoff(&mut self, now_ns: u64) {
        if std::mem::take(&mut self.is_backing_off) {
            self.on_unserved(now_ns, now_ns);
        }
    }

    fn on_request(&mut self, now_ns: Option<u64>) {
        let Some(now_ns) = now_ns else { return };
        self.end_backoff(now_ns);
        self.request_times_ns.get_or_insert((now_ns, now_ns)).1 = now_ns;
    }
}

/// A time in which a client waited for a server.
#[derive(Clone, Debug)]
pub struct ServerWait {
    /// The server's host and port.
    pub server: String,
    /// The length of the wait so far.
    pub waited_ns: u64,
}

/// The exchanges of one run of a client's command with other hosts.
#[derive(Clone, Default)]
pub struct ServerContacts(Arc<Mutex<Contacts>>);

impl ServerContacts {
    /// Whether the command has not tried to resolve or reach any other host.
    pub fn is_empty(&self) -> bool {
        let contacts = self.0.lock();
        contacts.last_responses.is_empty() && !contacts.has_queried_dns
    }

    /// Whether the command has had a connection to another host, or has sent it a datagram.
    pub fn has_reached_host(&self) -> bool {
        self.0.lock().has_reached_host
    }

    /// Describes what most failed requests got, if a server did not serve the last request to it.
    pub fn unanswered(&self) -> Option<String> {
        let contacts = self.0.lock();
        let mut responses = contacts.last_responses.iter();
        let last = responses.find_map(|(server, it)| it.describe_unanswered(*server))?;
        Some(contacts.failures.summary_ending_with(last))
    }

    /// Describes what most failed requests got, if a server has reported its own failure.
    pub fn server_error(&self) -> Option<String> {
        let contacts = self.0.lock();
        let (server, status) = contacts.last_error.as_ref()?;
        Some(contacts.failures.summary_ending_with(describe_status(*server, status)))
    }

    /// Whether a server refused the command's last request to it, as opposed to keeping it waiting.
    pub fn is_any_refusing(&self) -> bool {
        let is_refusal = |it: &Response| !matches!(it, Response::Reply | Response::NoReply);
        self.0.lock().last_responses.values().any(is_refusal)
    }

    /// Whether any server answered the command's last request to it.
    pub fn is_any_answering(&self) -> bool {
        self.0.lock().last_responses.values().any(|response| *response == Response::Reply)
    }

    /// Whether the command has changed a file since it first tried to reach a server.
    pub fn may_have_saved_reply(&self) -> bool {
        self.0.lock().may_have_saved_reply
    }

    /// The oldest request that has no reply at `now_ns`.
    pub fn current_wait(&self, now_ns: u64) -> Option<ServerWait> {
        let contacts = self.0.lock();
        let waits = contacts.connections.values();
        let waits = waits.filter_map(|it| Some((it.waiting_since_ns?, it.server)));
        let (since_ns, server) = waits.min()?;
        Some(ServerWait { server: format_endpoint(server), waited_ns: now_ns - since_ns })
    }

    /// The longest wait that has ended since the last call.
    pub fn take_longest_wait(&self) -> Option<ServerWait> {
        self.0.lock().longest_wait.take()
    }

    /// When the client first and last sent a SYN, data or a datagram since the last call.
    pub fn take_request_times(&self) -> Option<(u64, u64)> {
        self.0.lock().request_times_ns.take()
    }

    /// When the first exchange that failed or stalled since the last call began, and when the last ended.
    /// That includes the pause after a failure, and with `is_cut_off` the wait of the latest request.
    pub fn take_unserved_times(&self, now_ns: u64, is_cut_off: bool) -> Option<(u64, u64)> {
        let mut contacts = self.0.lock();
        contacts.end_backoff(now_ns);
        // An earlier request that waits, such as a subscription, has not held the client up.
        let latest_ns = contacts.request_times_ns.map(|(_, last_ns)| last_ns);
        let is_waiting = contacts.connections.values().any(|it| it.waiting_since_ns == latest_ns);
        if let Some(since_ns) = latest_ns.filter(|_| is_cut_off && is_waiting) {
            contacts.on_unserved(since_ns, now_ns);
        }
        contacts.unserved_times_ns.take()
    }

    /// Why an operation that ends at `now_ns` may not have succeeded. Call it for each operation, so that
    /// none inherits the problem of an earlier one.
    pub fn take_problem(&self, now_ns: u64) -> Option<ReplyEvent> {
        let mut contacts = self.0.lock();
        let (server, problem) = contacts.problem.take().or_else(|| {
            contacts
                .connections
                .values()
                .find_map(|it| Some((it.server, it.monitor.silence(now_ns)?)))
        })?;
        Some(ReplyEvent::Unserved { server: format_endpoint(server), problem })
    }

    /// Records that the client sends a SYN.
    pub(super) fn connect(&self, host: &Host, server: SocketAddr) -> Contact {
        let mut contacts = self.0.lock();
        let id = contacts.next_connection_id;
        contacts.next_connection_id += 1;
        let waiting_since_ns = host.virtual_time_ns();
        contacts.on_request(waiting_since_ns);
        let connection = Connection {
            server,
            is_established: false,
            waiting_since_ns,
            has_had_reply: false,
            monitor: ReplyMonitor::default(),
        };
        contacts.connections.insert(id, connection);
        contacts.last_responses.insert(server, Response::NoConnection);
        Contact { contacts: self.clone(), host: host.clone(), id, server }
    }

    pub(crate) fn on_file_change(&self) {
        let mut contacts = self.0.lock();
        contacts.may_have_saved_reply |= !contacts.last_responses.is_empty();
    }

    pub(super) fn on_dns_query(&self) {
        self.0.lock().has_queried_dns = true;
    }

    pub(super) fn on_datagram_sent(&self, host: &Host, server: SocketAddr) {
        let mut contacts = self.0.lock();
        contacts.on_request(host.virtual_time_ns());
        contacts.last_responses.insert(server, Response::NoReply);
        contacts.has_reached_host = true;
    }

    pub(super) fn on_datagram_received(&self, server: SocketAddr) {
        self.0.lock().last_responses.insert(server, Response::Reply);
    }
}

/// One connection, from its SYN until it is dropped.
pub(super) struct Contact {
    contacts: ServerContacts,
    host: Host,
    id: u64,
    server: SocketAddr,
}

impl Contact {
    /// Ends the connection's wait, and returns its length if there was one.
    fn end_wait(&self, contacts: &mut Contacts) -> Option<u64> {
        let since_ns = contacts.connections.get_mut(&self.id)?.waiting_since_ns.take()?;
        let waited_ns = self.host.virtual_time_ns()? - since_ns;
        if waited_ns >= REPLY_WAIT_MIN_NS {
            self.record_unserved(contacts, waited_ns);
        }
        if contacts.longest_wait.as_ref().is_none_or(|longest| longest.waited_ns < waited_ns) {
            let server = format_endpoint(self.server);
            contacts.longest_wait = Some(ServerWait { server, waited_ns });
        }
        Some(waited_ns)
    }

    fn record_unserved(&self, contacts: &mut Contacts, waited_ns: u64) {
        if let Some(now_ns) = self.host.virtual_time_ns() {
            contacts.on_unserved(now_ns - waited_ns, now_ns);
        }
    }

    pub fn on_established(&self) {
        let mut contacts = self.contacts.0.lock();
        self.end_wait(&mut contacts);
        contacts.has_reached_host = true;
        if let Some(connection) = contacts.connections.get_mut(&self.id) {
            connection.is_established = true;
        }
        // The kernel accepts connections even for a process that hangs.
        contacts.last_responses.insert(self.server, Response::NoReply);
    }

    pub fn on_request(&self, data: &[u8]) {
        let (mut contacts, now_ns) = (self.contacts.0.lock(), self.host.virtual_time_ns());
        contacts.on_request(now_ns);
        // The client has coped with it.
        contacts.problem.take_if(|(_, problem)| matches!(problem, ServerProblem::Refusal(_)));
        if let Some(connection) = contacts.connections.get_mut(&self.id) {
            connection.waiting_since_ns = now_ns;
            connection.monitor.on_request(now_ns.unwrap_or_default(), data);
        }
    }

    /// Records the problem that `observe` finds on this connection, if any.
    fn monitor(&self, observe: impl FnOnce(&mut ReplyMonitor, u64) -> Option<ServerProblem>) {
        let mut contacts = self.contacts.0.lock();
        let connection = contacts.connections.get_mut(&self.id).zip(self.host.virtual_time_ns());
        if let Some(problem) = connection.and_then(|(it, now_ns)| observe(&mut it.monitor, now_ns))
        {
            contacts.problem = Some((self.server, problem));
        }
    }

    /// The server has sent a FIN, or the connection has failed.
    pub fn on_close(&self) {
        self.monitor(ReplyMonitor::on_close);
    }

    pub fn on_reply(&self, data: &[u8]) {
        self.monitor(|monitor, now_ns| monitor.on_reply(now_ns, data));
        let mut contacts = self.contacts.0.lock();
        let was_waiting = self.end_wait(&mut contacts).is_some();
        let Some(connection) = contacts.connections.get_mut(&self.id) else { return };
        let is_first = !std::mem::replace(&mut connection.has_had_reply, true);
        // Only the start of a reply has its status.
        if was_waiting || is_first {
            let response = match (unavailable_status(data), error_status(data)) {
                (Some(status), _) => {
                    contacts.failures.add(describe_status(self.server, &status));
                    Response::Unavailable(status)
                }
                (None, Some(status)) => {
                    contacts.failures.add(describe_status(self.server, &status));
                    contacts.last_error = Some((self.server, status));
                    Response::Error
                }
                (None, None) => Response::Reply,
            };
            contacts.is_backing_off = response != Response::Reply;
            if contacts.is_backing_off {
                self.record_unserved(&mut contacts, 0);
            }
            contacts.last_responses.insert(self.server, response);
        }
    }
}

impl Drop for Contact {
    fn drop(&mut self) {
        self.monitor(|monitor, now_ns| monitor.silence(now_ns));
        let mut contacts = self.contacts.0.lock();
        let waited_ns = self.end_wait(&mut contacts).unwrap_or(0);
        let has_given_up = waited_ns >= REPLY_WAIT_MIN_NS;
        let Some(connection) = contacts.connections.remove(&self.id) else { return };
        if has_given_up && connection.has_had_reply {
            contacts.last_responses.insert(self.server, Response::NoReply);
        }
        let has_timed_out = !connection.has_had_reply && waited_ns >= TIMEOUT_MIN_NS;
        if has_given_up || has_timed_out || !connection.is_established {
            contacts.is_backing_off = true;
            self.record_unserved(&mut contacts, waited_ns);
        }
        if has_given_up || !connection.has_had_reply {
            let response =
                if connection.is_established { Response::NoReply } else { Response::NoConnection };
            response
                .describe_unanswered(self.server)
                .into_iter()
                .for_each(|it| contacts.failures.add(it));
        }
    }
}

/// Returns the status if `reply` starts with the standard way of HTTP, Redis or PostgreSQL to say
/// that the service is not available.
fn unavailable_status(reply: &[u8]) -> Option<String> {
    let start = String::from_utf8_lossy(&reply[..reply.len().min(STATUS_BYTES_MAX)]);
    let mut words = start.split_whitespace();
    match (words.next()?, words.next()) {
        ("HTTP/1.0" | "HTTP/1.1", Some(code @ ("429" | "502" | "503" | "504"))) => {
            Some(format!("HTTP {code}"))
        }
        (error @ ("-LOADING" | "-MASTERDOWN" | "-CLUSTERDOWN" | "-BUSY"), _) => Some(error.into()),
        _ if start.starts_with('E') && start.contains("\0C57P03\0") => {
            Some("57P03 cannot_connect_now".into())
        }
        _ => None,
    }
}

/// Returns the status if `reply` starts with the standard way of HTTP or Redis to say that the
/// server failed, rather than that the request was wrong.
fn error_status(reply: &[u8]) -> Option<String> {
    let start = String::from_utf8_lossy(&reply[..reply.len().min(STATUS_BYTES_MAX)]);
    let mut words = start.split_whitespace();
    match (words.next()?, words.next()) {
        ("HTTP/1.0" | "HTTP/1.1", Some(code)) if code.starts_with('5') || code == "429" => {
            Some(format!("HTTP {code}"))
        }
        (error @ ("-MISCONF" | "-OOM" | "-NOREPLICAS"), _) => Some(error.into()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_a_status_of_unavailability_is_recognised() {
        let status = |reply: &[u8]| unavailable_status(reply).unwrap_or_default();
        assert_eq!(status(b"HTTP/1.1 503 Service Unavailable\r\n"), "HTTP 503");
        assert_eq!(status(b"HTTP/1.1 429 Too Many Requests\r\n"), "HTTP 429");
        assert_eq!(status(b"-LOADING Redis is loading the dataset\r\n"), "-LOADING");
        assert_eq!(status(b"E\0\0\0\x5fSFATAL\0VFATAL\0C57P03\0M"), "57P03 cannot_connect_now");
        for answer in ["HTTP/1.1 500 no such table", "HTTP/1.1 200 503", "$8\r\n-LOADING", ""] {
            assert_eq!(status(answer.as_bytes()), "", "{answer}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_replies_are_answers(reply in prop::collection::vec(any::<u8>(), 0..100)) {
            prop_assert_eq!(unavailable_status(&reply).or(error_status(&reply)), None);
        }
    }
}
