//! Turns the output of one run of a client's command into history events. It pairs each completion
//! with its invocation, and rejects output that would make the history wrong: a completion without
//! an invocation, two open operations of one process, or buffered lines whose timestamps are
//! meaningless.

use std::collections::BTreeMap;

use judge::Datum;
use judge::recorded::{JepsenEvent, JepsenEventType};
use programs::internal::{ServerContacts, ServerWait};
use programs::{OutputLine, Request};
use seed::internal::OpenRequest;

use super::activity::Activity;
use super::line::{PrintedOperation, parse_operation_line};
use crate::generic::reporter::{HistoryRecorder, PendingOperation};

/// The maximum number of characters quoted from a rejected line.
const QUOTED_CHARS_MAX: usize = 200;

/// Shorter waits for a server are not reported.
const REPORTED_WAIT_MIN_NS: u64 = 10_000_000;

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
                    let wait = self.contacts.take_longest_wait();
                    if let Some(wait) = wait.filter(|wait| wait.waited_ns >= REPORTED_WAIT_MIN_NS) {
                        self.recorder
                            .record_wait(format!("`{}`", request.describe()), wait.waited_ns);
                    }
                    self.activity.on_completion(&request, status, &output);
                    self.last_op_id += 1;
                    self.recorder.record_whole_operation(self.last_op_id, request, status, output);
                    Ok(true)
                }
            });
        recorded.unwrap_or_else(|why| {
            let quoted = line.text.chars().take(QUOTED_CHARS_MAX).collect();
            if line.is_terminated {
                self.reject_line(quoted, why);
            } else {
                self.invalid_last_line = Some((quoted, why));
            }
            false
        })
    }

    /// Records the command's exit. Operations that are still open may or may not have taken effect.
    pub(super) fn record_exit(&mut self, code: i32) {
        if let Some((line, why)) = self.invalid_last_line.take().filter(|_| code == 0) {
            self.reject_line(line, why);
        }
        self.activity.on_exit();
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

    fn reject_line(&mut self, line: String, why: String) {
        if !std::mem::replace(&mut self.has_rejected_line, true) {
            self.recorder.record_invalid_line(line, why);
        }
    }

    fn record_event(&mut self, entry: JepsenEvent, write: OutputWriteId) -> Result<(), String> {
        let process = entry.process.unwrap_or_default();
        if entry.kind == JepsenEventType::Invoke {
            if let Some(OpenOperation { pending, .. }) = self.open_operations.get(&process) {
                return Err(format!(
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
                    .to_string(),
            );
        };
        let request = pending.request.clone();
        self.activity.on_completion(&request, entry.kind, &entry.value);
        self.recorder.record_completion(pending, entry.kind, entry.value);
        if request.f != entry.f || (entry.key.is_some() && entry.key != request.key) {
            return Err(format!("the open operation of this process is `{}`", request.describe()));
        }
        if invoked_in == write { Err(BUFFERED_OUTPUT_HINT.to_string()) } else { Ok(()) }
    }
}
