//! Turns the output of one run of a client's command into history events. It pairs each completion
//! with its invocation, and rejects output that would make the history wrong: a completion without
//! an invocation, two open operations of one process, or buffered lines whose timestamps are
//! meaningless.

use std::collections::BTreeMap;

use judge::Datum;
use judge::recorded::{JepsenEvent, JepsenEventType};
use programs::{OutputLine, Request};

use super::line::{PrintedOperation, parse_operation_line};
use crate::generic::reporter::{HistoryRecorder, PendingOperation};

/// The maximum number of characters quoted from a rejected line.
const QUOTED_CHARS_MAX: usize = 200;

const BUFFERED_OUTPUT_HINT: &str = "\
    an invocation and its completion arrived in one write, so their times are unknown; stdout is \
    not a terminal, so flush it after each line (Python: `print(.., flush=True)`), and print the \
    invocation before the request is sent";

/// Identifies one write to stdout or stderr: whether it went to stdout, and its number.
type OutputWriteId = (bool, u64);

pub(super) struct ClientOutputRecorder {
    recorder: HistoryRecorder,
    /// The id of the last operation.
    last_op_id: u64,
    /// Each process's open operation, and the write that contained its invocation.
    open_operations: BTreeMap<String, (PendingOperation, OutputWriteId)>,
    /// An invalid last line without a newline, and its error. It is reported only if the command
    /// succeeds.
    invalid_last_line: Option<(String, String)>,
    has_rejected_line: bool,
}

impl ClientOutputRecorder {
    /// Creates a transcript whose operations get the ids after `first_id`.
    pub(super) fn new(recorder: HistoryRecorder, first_id: u64) -> ClientOutputRecorder {
        let open_operations = BTreeMap::new();
        ClientOutputRecorder {
            recorder,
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
                None => Ok(false),
                Some(PrintedOperation::Event(entry)) => {
                    self.record_event(entry, (line.is_stdout, line.write)).map(|()| true)
                }
                Some(PrintedOperation::ShortForm { request, status, output }) => {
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
        for (pending, _) in std::mem::take(&mut self.open_operations).into_values() {
            self.recorder.record_completion(pending, JepsenEventType::Info, Datum::Absent);
        }
        self.recorder.record_exit(code);
    }

    fn reject_line(&mut self, line: String, why: String) {
        if !std::mem::replace(&mut self.has_rejected_line, true) {
            self.recorder.record_invalid_line(line, why);
        }
    }

    fn record_event(&mut self, entry: JepsenEvent, write: OutputWriteId) -> Result<(), String> {
        let process = entry.process.unwrap_or_default();
        if entry.kind == JepsenEventType::Invoke {
            if let Some((pending, _)) = self.open_operations.get(&process) {
                return Err(format!(
                    "`{}` of the same process is still open; complete every operation with \"ok\", \
                     \"fail\" or \"info\", and give each thread its own `process`",
                    pending.request.describe()
                ));
            }
            let mut request = Request::new(&entry.f, entry.key, entry.value);
            request.process.clone_from(&process);
            self.last_op_id += 1;
            self.open_operations.insert(
                process,
                (self.recorder.record_invocation(self.last_op_id, request), write),
            );
            return Ok(());
        }
        let Some((pending, invoked_in)) = self.open_operations.remove(&process) else {
            return Err(
                "this process has no open operation; print a line with \"type\": \"invoke\" \
                 and the same `process` before each request"
                    .to_string(),
            );
        };
        let request = pending.request.clone();
        self.recorder.record_completion(pending, entry.kind, entry.value);
        if request.f != entry.f || (entry.key.is_some() && entry.key != request.key) {
            return Err(format!("the open operation of this process is `{}`", request.describe()));
        }
        if invoked_in == write { Err(BUFFERED_OUTPUT_HINT.to_string()) } else { Ok(()) }
    }
}
