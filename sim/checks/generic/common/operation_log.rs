//! Turns the events of any kind of client into finished operations, each with how it ended.
//!
//! Clients of programs and of `Sim` report a history, and their connections say why an operation did not
//! succeed. Other clients report only whether it did.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use events::{HistoryEvent, ReplyEvent, Request, ServerProblem};
use judge::recorded::JepsenEventType;
use performance::series::OperationClass;
use record::event::{ClientEvent, OpOutcome};
use seed::Time;
use seed::check::ObservedEvent;

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ending {
    /// It succeeded, or failed as it may in a healthy service: a lost compare-and-set, a busy lock.
    Answered,
    /// A server declined it, or nothing shows why it did not succeed.
    Declined,
    /// The client gave up waiting.
    TimedOut,
    /// The server closed a connection that had worked. The request may have crossed the close.
    Closed,
    /// A server error, a malformed reply, a dropped request, or a failed test command.
    Error,
}

/// A client that has waited this long has not just met a slow server.
const DROPPED_AFTER_NS: Time = 10_000_000_000;

#[derive(Clone, Debug)]
pub struct FinishedOperation {
    pub host: usize,
    /// `Other` includes a run of a command that prints no operations.
    pub class: OperationClass,
    /// See `Request::connection`.
    pub connection: u64,
    /// Equal to `ended_ns` if the client reports only completions.
    pub invoked_ns: Time,
    pub ended_ns: Time,
    pub ending: Ending,
    /// What went wrong, as a clause. Empty if nothing is known.
    pub cause: String,
    /// A hash of the key, if the operation replaces its value.
    pub replaced_key: Option<u64>,
}

#[derive(Clone, Copy)]
struct OpenOperation {
    class: OperationClass,
    connection: u64,
    invoked_ns: Time,
    replaced_key: Option<u64>,
}

/// A client that reports a history.
#[derive(Default)]
struct HistoryClient {
    run_started_ns: Time,
    /// When it last printed the end of an operation, or else started its run.
    last_ended_ns: Time,
    prints_operations: bool,
    has_printed_failure: bool,
    /// The server and the problem that explain its next event.
    problem: Option<(String, ServerProblem)>,
}

#[derive(Default)]
pub struct OperationLog {
    /// By host and operation.
    open: BTreeMap<(usize, u64), OpenOperation>,
    history_clients: BTreeMap<usize, HistoryClient>,
}

/// `DefaultHasher::new` has fixed keys.
fn hash_of(key: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}

fn replaces_value(function: &str) -> bool {
    matches!(function, "put" | "write" | "cas" | "delete")
}

/// Whether a healthy service has no reason to fail the request, or to keep it waiting.
fn is_unconditional(request: &Request) -> bool {
    matches!(
        &*request.f,
        "read" | "get" | "write" | "put" | "delete" | "add" | "append" | "enqueue" | "send"
    )
}

impl OpenOperation {
    fn of_request(request: &Request, invoked_ns: Time) -> OpenOperation {
        let class = if request.is_read() { OperationClass::Read } else { OperationClass::Write };
        let key = request.key.as_ref().filter(|_| replaces_value(&request.f));
        OpenOperation {
            class,
            connection: request.connection,
            invoked_ns,
            replaced_key: key.map(|key| hash_of(key.to_string())),
        }
    }

    fn finish(
        self,
        observed: &ObservedEvent<'_>,
        ending: Ending,
        cause: String,
    ) -> FinishedOperation {
        let OpenOperation { class, connection, invoked_ns, replaced_key } = self;
        FinishedOperation {
            host: observed.host,
            class,
            connection,
            invoked_ns,
            ended_ns: observed.at,
            ending,
            cause,
            replaced_key,
        }
    }
}

impl HistoryClient {
    /// How the server's problem, if there was one, ends an operation that did not succeed.
    /// It has taken at most `length_ns`.
    fn take_ending(&mut self, length_ns: Time) -> Option<(Ending, String)> {
        let (server, problem) = self.problem.take()?;
        let ending = match problem {
            // That is an earlier message, which may need no reply.
            ServerProblem::Silence(waited_ns) if waited_ns > length_ns => return None,
            ServerProblem::ClosedAfterUse => Ending::Closed,
            ServerProblem::Error(_) | ServerProblem::Silence(DROPPED_AFTER_NS..) => Ending::Error,
            ServerProblem::Silence(_) => Ending::TimedOut,
            ServerProblem::Refusal(_) => Ending::Declined,
        };
        Some((ending, format!("{server} {problem}")))
    }

    fn complete(
        &mut self,
        request: &Request,
        kind: JepsenEventType,
        period: Range<Time>,
    ) -> (Ending, String) {
        self.last_ended_ns = period.end;
        self.prints_operations = true;
        self.has_printed_failure |= kind != JepsenEventType::Ok;
        let is_silence = matches!(self.problem, Some((_, ServerProblem::Silence(_))));
        let (ending, cause) = self
            .take_ending(period.end - period.start)
            .unwrap_or((Ending::Declined, String::new()));
        // A lock or an empty queue may keep a client waiting.
        let may_wait = matches!(&*request.f, "acquire" | "dequeue" | "drain" | "poll");
        let is_definite = kind == JepsenEventType::Fail && !is_unconditional(request);
        if kind == JepsenEventType::Ok || is_definite || may_wait {
            return (Ending::Answered, String::new());
        }
        // A read may be a long poll.
        (if is_silence && request.is_read() { ending.min(Ending::TimedOut) } else { ending }, cause)
    }

    /// A run is an operation if its client prints none, or if it fails without printing why.
    fn exit(&mut self, code: i32, now: Time) -> Option<(Ending, String)> {
        let known = self.take_ending(now - self.last_ended_ns);
        match code {
            0 => (!self.prints_operations).then(|| (Ending::Answered, String::new())),
            _ if self.has_printed_failure => None,
            // It may have met a refusal in a protocol that we do not know.
            _ if self.prints_operations => known.or(Some((Ending::Declined, String::new()))),
            _ => known
                .or_else(|| Some((Ending::Error, format!("the test command fails with {code}")))),
        }
    }
}

impl OperationLog {
    /// Call it for every `ClientEvent`, `HistoryEvent` and `ReplyEvent`.
    pub fn observe(&mut self, observed: &ObservedEvent<'_>) -> Option<FinishedOperation> {
        if let Some(event) = observed.get() {
            let reports_history = self.history_clients.contains_key(&observed.host);
            return if reports_history { None } else { self.on_client_event(observed, event) };
        }
        if let Some(ReplyEvent::Unserved { server, problem }) = observed.get() {
            self.history_clients.get_mut(&observed.host)?.problem =
                Some((server.clone(), problem.clone()));
        }
        self.on_history_event(observed, observed.get()?)
    }

    /// Whether any client reports a history.
    pub fn has_history(&self) -> bool {
        !self.history_clients.is_empty()
    }

    /// Whether the client is waiting for a write that replaces a key's value.
    pub fn has_open_write(&self, host: usize) -> bool {
        self.open.range((host, 0)..=(host, u64::MAX)).any(|(_, open)| open.replaced_key.is_some())
    }

    fn on_client_event(
        &mut self,
        observed: &ObservedEvent<'_>,
        event: &ClientEvent,
    ) -> Option<FinishedOperation> {
        match event {
            ClientEvent::Invoked { op, kind, key, .. } => {
                let replaced_key = replaces_value(kind).then(|| hash_of(key));
                let open = OpenOperation {
                    class: OperationClass::of(kind),
                    connection: 0,
                    invoked_ns: observed.at,
                    replaced_key,
                };
                self.open.insert((observed.host, *op), open);
                None
            }
            ClientEvent::Returned { op, end, .. } => {
                let ending = match end {
                    OpOutcome::Ok => Ending::Answered,
                    OpOutcome::Fail => Ending::Declined,
                    OpOutcome::Unknown => Ending::TimedOut,
                };
                Some(self.open.remove(&(observed.host, *op))?.finish(
                    observed,
                    ending,
                    String::new(),
                ))
            }
            _ => None,
        }
    }

    fn on_history_event(
        &mut self,
        observed: &ObservedEvent<'_>,
        event: &HistoryEvent,
    ) -> Option<FinishedOperation> {
        let host = observed.host;
        let client = self.history_clients.entry(host).or_default();
        let (open, (ending, cause)) = match event {
            HistoryEvent::RunStarted { .. } | HistoryEvent::ProbeStarted { .. } => {
                let prints_operations = client.prints_operations;
                *client = HistoryClient {
                    run_started_ns: observed.at,
                    last_ended_ns: observed.at,
                    prints_operations,
                    ..Default::default()
                };
                // A killed run leaves its operations open.
                self.open.retain(|(owner, _), _| *owner != host);
                return None;
            }
            HistoryEvent::Invoked { id, request } => {
                client.prints_operations = true;
                client.problem = None;
                self.open.insert((host, *id), OpenOperation::of_request(request, observed.at));
                return None;
            }
            HistoryEvent::Completed { id, request, kind, .. } => {
                let open = self.open.remove(&(host, *id))?;
                (open, client.complete(request, *kind, open.invoked_ns..observed.at))
            }
            HistoryEvent::Reported { request, kind, .. } => {
                let period = client.last_ended_ns..observed.at;
                (
                    OpenOperation::of_request(request, observed.at),
                    client.complete(request, *kind, period),
                )
            }
            HistoryEvent::RunExited { code } => {
                let run = OpenOperation {
                    class: OperationClass::Other,
                    connection: 0,
                    invoked_ns: client.run_started_ns,
                    replaced_key: None,
                };
                (run, client.exit(*code, observed.at)?)
            }
            _ => return None,
        };
        Some(open.finish(observed, ending, cause))
    }
}
