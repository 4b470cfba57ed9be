//! Turns the output of one run of a client's command into history events. It pairs each completion
//! with its invocation, and rejects output that would make the history wrong: a completion without
//! an invocation, two open operations of one process, or buffered lines whose timestamps are
//! meaningless.

use std::collections::BTreeMap;

use judge::Datum;
use judge::recorded::{JepsenEvent, JepsenEventType};
use programs::{OutputLine, Request, ServerContacts, ServerWait};
use seed::service::{ObservedAttempt, OpenRequest};
use util::{Invalid, invalid};

use super::activity::Activity;
use super::line::{PrintedOperation, parse_operation_line};
use crate::workloads::reporter::{HistoryRecorder, PendingOperation};

/// The maximum number of characters quoted from a rejected line.
const QUOTED_CHARS_MAX: usize = 200;

/// Shorter waits for a server are not reported.
const REPORTED_WAIT_MIN_NS: u64 = 10_000_000;

/// At the end of the load, some request is nearly always in flight. A shorter one is not a stall.
const UNPRINTED_ATTEMPT_MIN_NS: u64 = 100_000_000;

const BUFFERED_OUTPUT_HINT: &str = "\
    an invocation and its completion arrived in one write, so their times are unknown; stdout is \
    not a terminal, so flush it after each line (Python: `print(.., flush=True)`), and print the \
    invocation before the request is sent";

/// Identifies one write to stdout or stderr: whether it went to stdout, and its number.
type OutputWriteId = (bool, u64);

/// An operation whose invocation has been printed.
struct OpenOperation {
    pending: PendingOperation,
    invoked_in: OutputWriteId,
    invoked_at_ns: u64,
}

pub(super) struct ClientOutputRecorder {
    recorder: HistoryRecorder,
    pub activity: Activity,
    pub contacts: ServerContacts,
    /// The last line that was not an operation.
    pub last_line: String,
    /// The id of the last operation.
    last_op_id: u64,
    /// Each process's open operation.
    open_operations: BTreeMap<String, OpenOperation>,
    /// An invalid last line without a newline, and its error. It is reported only if the command
    /// succeeds.
    invalid_last_line: Option<(String, String)>,
    has_rejected_line: bool,
    /// The attempt behind the last operation in the short form, and the write that printed it.
    last_attempt: Option<(OutputWriteId, ObservedAttempt)>,
}

impl ClientOutputRecorder {
    /// Whether the run has neither contacted another host nor printed an operation.
    pub(super) fn has_done_nothing(&self) -> bool {
        self.contacts.is_empty() && !self.activity.prints_operations
    }

    /// Creates a transcript whose operations get the ids after `first_id`.
    pub(super) fn new(recorder: HistoryRecorder, first_id: u64) -> ClientOutputRecorder {
        let open_operations = BTreeMap::new();
        ClientOutputRecorder {
            recorder,
            activity: Activity::default(),
            contacts: ServerContacts::default(),
            last_line: String::new(),
            last_op_id: first_id,
            open_operations,
            invalid_last_line: None,
            has_rejected_line: false,
            last_attempt: None,
        }
    }

    /// Processes one output line. Returns whether it was recorded as an operation.
    pub(super) fn process_line(&mut self, line: OutputLine<'_>) -> bool {
        let recorded =
            parse_operation_line(line.text, line.is_stdout).and_then(|printed| match printed {
                None => {
                    if !line.text.is_empty() {
                        self.last_line = line.text.chars().take(QUOTED_CHARS_MAX).collect();
                    }
                    Ok(false)
                }
                Some(PrintedOperation::Event(entry)) => {
                    self.record_event(entry, (line.is_stdout, line.write)).map(|()| true)
                }
                Some(PrintedOperation::ShortForm { request, status, output }) => {
                    self.record_times_of(&request, (line.is_stdout, line.write));
                    self.explain(status == JepsenEventType::Ok);
                    self.activity.on_completion(&request, status, &output);
                    self.last_op_id += 1;
                    self.recorder.record_whole_operation(self.last_op_id, request, status, output);
                    Ok(true)
                }
            });
        recorded.unwrap_or_else(|why| {
            let quoted = line.text.chars().take(QUOTED_CHARS_MAX).collect();
            if line.is_terminated {
                self.reject_line(quoted, why.into());
            } else {
                self.invalid_last_line = Some((quoted, why.into()));
            }
            false
        })
    }

    /// Records the command's exit. Operations that are still open may or may not have taken effect.
    pub(super) fn record_exit(&mut self, code: i32) {
        if let Some((line, why)) = self.invalid_last_line.take().filter(|_| code == 0) {
            self.reject_line(line, why);
        }
        // After its last operation, a command that succeeds may only be closing its session.
        let now_ns = self.recorder.now_ns();
        if self.activity.prints_invocations {
            self.record_unprinted_stall(code != 0);
        } else if let Some(attempt) = self.take_unfinished_attempt(Some(now_ns), code != 0)
            && (attempt.has_failed_silently || !self.activity.prints_operations)
        {
            self.recorder.record_attempt(attempt, false);
        }
        self.activity.on_exit();
        self.explain(code == 0 && self.open_operations.is_empty());
        for OpenOperation { pending, .. } in std::mem::take(&mut self.open_operations).into_values()
        {
            self.activity.on_completion(&pending.request, JepsenEventType::Info, &Datum::Absent);
            self.recorder.record_completion(pending, JepsenEventType::Info, Datum::Absent);
        }
        self.recorder.record_exit(code);
    }

    /// The oldest open operation. If the client prints no invocations, the oldest request that it
    /// has sent without a reply.
    pub(super) fn open_request(&self, now_ns: u64) -> Option<OpenRequest> {
        let request = if self.activity.prints_invocations {
            let oldest = self.open_operations.values().min_by_key(|it| it.invoked_at_ns)?;
            let text = format!("`{}`", oldest.pending.request.describe());
            OpenRequest { text, waited_ns: now_ns - oldest.invoked_at_ns }
        } else {
            let ServerWait { server, waited_ns } = self.contacts.current_wait(now_ns)?;
            OpenRequest { text: format!("a request to {server}"), waited_ns }
        };
        Some(request).filter(|request| request.waited_ns >= REPORTED_WAIT_MIN_NS)
    }

    /// The stalled requests that the end of the load interrupts, unless an invocation shows them.
    pub(super) fn take_unprinted_attempt(&self, now_ns: u64) -> Option<ObservedAttempt> {
        if self.activity.prints_invocations {
            return self.take_unprinted_stall(now_ns, true, false);
        }
        // A client that is not waiting is between two retries, or has nothing left to do.
        let ended_ns = self.contacts.current_wait(now_ns).map(|_| now_ns);
        let attempt = self.take_unfinished_attempt(ended_ns, false)?;
        (attempt.ended_ns - attempt.began_ns >= UNPRINTED_ATTEMPT_MIN_NS).then_some(attempt)
    }

    /// The requests that were not served between two printed operations, as when a client reconnects.
    fn take_unprinted_stall(
        &self,
        now_ns: u64,
        is_cut_off: bool,
        has_command_failed: bool,
    ) -> Option<ObservedAttempt> {
        let times = self.contacts.take_unserved_times(now_ns, is_cut_off);
        let (began_ns, ended_ns) = times.filter(|_| self.open_operations.is_empty())?;
        let waited_ns = ended_ns - began_ns;
        let attempt = ObservedAttempt {
            began_ns,
            ended_ns,
            waited_ns,
            has_failed_silently: has_command_failed,
        };
        (has_command_failed || waited_ns >= UNPRINTED_ATTEMPT_MIN_NS).then_some(attempt)
    }

    fn record_unprinted_stall(&self, has_command_failed: bool) {
        if let Some(attempt) =
            self.take_unprinted_stall(self.recorder.now_ns(), false, has_command_failed)
        {
            self.recorder.record_attempt(attempt, false);
        }
    }

    /// The requests since the last operation. Without `ended_ns`, they end with the last one.
    fn take_unfinished_attempt(
        &self,
        ended_ns: Option<u64>,
        has_command_failed: bool,
    ) -> Option<ObservedAttempt> {
        let (began_ns, last_request_ns) = self.contacts.take_request_times()?;
        let ended_ns = ended_ns.unwrap_or(last_request_ns);
        // An open wait proves nothing, since some messages get no reply.
        let has_failed_silently = has_command_failed
            || (self.contacts.unanswered().is_some() && !self.contacts.is_any_answering());
        let waited_ns = if has_failed_silently { ended_ns - began_ns } else { 0 };
        Some(ObservedAttempt { began_ns, ended_ns, waited_ns, has_failed_silently })
    }

    /// Records what the client's connections show of an operation that it prints in the short form.
    fn record_times_of(&mut self, request: &Request, write: OutputWriteId) {
        let wait_ns = self.contacts.take_longest_wait().map_or(0, |wait| wait.waited_ns);
        if wait_ns >= REPORTED_WAIT_MIN_NS {
            self.recorder.record_wait(format!("`{}`", request.describe()), wait_ns);
        }
        // If output is buffered, any line of the write may be the one that took the time.
        let shared = self.last_attempt.filter(|(last_write, _)| *last_write == write);
        let attempt = shared.map_or_else(|| self.take_printed_attempt(wait_ns), |(_, it)| it);
        self.last_attempt = Some((write, attempt));
        self.recorder.record_attempt(attempt, true);
    }

    fn take_printed_attempt(&self, wait_ns: u64) -> ObservedAttempt {
        let ended_ns = self.recorder.now_ns();
        let first_request_ns = self.contacts.take_request_times().map_or(ended_ns, |it| it.0);
        // A wait from before the previous line may be that of another thread, or of a subscription.
        let waited_ns = wait_ns.min(ended_ns - first_request_ns);
        let began_ns = first_request_ns.min(ended_ns - wait_ns);
        ObservedAttempt { began_ns, ended_ns, waited_ns, has_failed_silently: false }
    }

    /// Records what the connections show of an operation or a run that is about to end.
    fn explain(&self, is_success: bool) {
        if let Some(problem) =
            self.contacts.take_problem(self.recorder.now_ns()).filter(|_| !is_success)
        {
            self.recorder.record_problem(problem);
        }
    }

    fn reject_line(&mut self, line: String, why: String) {
        if !std::mem::replace(&mut self.has_rejected_line, true) {
            self.recorder.record_invalid_line(line, why);
        }
    }

    fn record_event(&mut self, entry: JepsenEvent, write: OutputWriteId) -> Result<(), Invalid> {
        let process = entry.process.unwrap_or_default();
        self.record_unprinted_stall(false);
        if entry.kind == JepsenEventType::Invoke {
            if let Some(OpenOperation { pending, .. }) = self.open_operations.get(&process) {
                return Err(invalid!(
                    "`{}` of the same process is still open; complete every operation with \"ok\", \
                     \"fail\" or \"info\", and give each thread its own `process`",
                    pending.request.describe()
                ));
            }
            let mut request = Request::new(&entry.f, entry.key, entry.value);
            request.process.clone_from(&process);
            request.seeks_to_beginning = entry.seeks_to_beginning;
            self.last_op_id += 1;
            self.activity.on_invocation(&request);
            let pending = self.recorder.record_invocation(self.last_op_id, request);
            let invoked_at_ns = self.recorder.now_ns();
            self.open_operations
                .insert(process, OpenOperation { pending, invoked_in: write, invoked_at_ns });
            return Ok(());
        }
        let Some(OpenOperation { pending, invoked_in, .. }) = self.open_operations.remove(&process)
        else {
            return Err(
                "this process has no open operation; print a line with \"type\": \"invoke\" \
                 and the same `process` before each request"
                    .into(),
            );
        };
        let request = pending.request.clone();
        self.explain(entry.kind == JepsenEventType::Ok);
        self.activity.on_completion(&request, entry.kind, &entry.value);
        self.recorder.record_completion(pending, entry.kind, entry.value);
        if request.f != entry.f || (entry.key.is_some() && entry.key != request.key) {
            return Err(invalid!("the open operation of this process is `{}`", request.describe()));
        }
        if invoked_in == write { Err(BUFFERED_OUTPUT_HINT.to_string().into()) } else { Ok(()) }
    }
}
