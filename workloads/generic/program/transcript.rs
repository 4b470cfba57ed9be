//! Turns the output of one run of a client's command into history events. It pairs each completion
//! with its invocation, and rejects output that would make the history wrong: a completion without
//! an invocation, two open operations of one process, or buffered lines whose timestamps are
//! meaningless.

use std::collections::BTreeMap;

use judge::Datum;
use judge::recorded::{Entry, Kind};
use programs::{OutputLine, Request};

use super::line::{Printed, parse};
use crate::generic::reporter::{Pending, Reporter};

/// The maximum number of characters quoted from a rejected line.
const QUOTED_CHARS_MAX: usize = 200;

const BUFFERED: &str = "an invocation and its completion arrived in one write, so their times are unknown; \
    stdout is not a terminal, so flush it after each line (Python: `print(.., flush=True)`), and print the \
    invocation before the request is sent";

/// Identifies one write to stdout or stderr: whether it went to stdout, and its number.
type Write = (bool, u64);

pub(super) struct Transcript {
    reporter: Reporter,
    /// The id of the last operation.
    last_id: u64,
    /// Each process's open operation, and the write that contained its invocation.
    open: BTreeMap<String, (Pending, Write)>,
    /// An invalid last line without a newline, and its error. It is reported only if the command
    /// succeeds.
    unterminated: Option<(String, String)>,
    has_rejected: bool,
}

impl Transcript {
    /// Creates a transcript whose operations get the ids after `first_id`.
    pub(super) fn new(reporter: Reporter, first_id: u64) -> Transcript {
        let open = BTreeMap::new();
        Transcript { reporter, last_id: first_id, open, unterminated: None, has_rejected: false }
    }

    /// Processes one output line. Returns whether it was recorded as an operation.
    pub(super) fn line(&mut self, line: OutputLine<'_>) -> bool {
        let recorded = parse(line.text, line.is_stdout).and_then(|printed| match printed {
            None => Ok(false),
            Some(Printed::Event(entry)) => {
                self.event(entry, (line.is_stdout, line.write)).map(|()| true)
            }
            Some(Printed::Short { request, kind, output }) => {
                self.last_id += 1;
                self.reporter.report(self.last_id, request, kind, output);
                Ok(true)
            }
        });
        recorded.unwrap_or_else(|why| {
            let quoted = line.text.chars().take(QUOTED_CHARS_MAX).collect();
            if line.is_terminated {
                self.reject(quoted, why);
            } else {
                self.unterminated = Some((quoted, why));
            }
            false
        })
    }

    /// Records the command's exit. Operations that are still open may or may not have taken effect.
    pub(super) fn exit(&mut self, code: i32) {
        if let Some((line, why)) = self.unterminated.take().filter(|_| code == 0) {
            self.reject(line, why);
        }
        for (pending, _) in std::mem::take(&mut self.open).into_values() {
            self.reporter.complete(pending, Kind::Info, Datum::Absent);
        }
        self.reporter.exit(code);
    }

    fn reject(&mut self, line: String, why: String) {
        if !std::mem::replace(&mut self.has_rejected, true) {
            self.reporter.reject(line, why);
        }
    }

    fn event(&mut self, entry: Entry, write: Write) -> Result<(), String> {
        let process = entry.process.unwrap_or_default();
        if entry.kind == Kind::Invoke {
            if let Some((pending, _)) = self.open.get(&process) {
                return Err(format!(
                    "`{}` of the same process is still open; complete every operation with \"ok\", \
                     \"fail\" or \"info\", and give each thread its own `process`",
                    pending.request.describe()
                ));
            }
            let mut request = Request::new(&entry.f, entry.key, entry.value);
            request.process.clone_from(&process);
            self.last_id += 1;
            self.open.insert(process, (self.reporter.invoke(self.last_id, request), write));
            return Ok(());
        }
        let Some((pending, invoked_in)) = self.open.remove(&process) else {
            return Err(
                "this process has no open operation; print a line with \"type\": \"invoke\" \
                 and the same `process` before each request"
                    .to_string(),
            );
        };
        let request = pending.request.clone();
        self.reporter.complete(pending, entry.kind, entry.value);
        if request.f != entry.f || (entry.key.is_some() && entry.key != request.key) {
            return Err(format!("the open operation of this process is `{}`", request.describe()));
        }
        if invoked_in == write { Err(BUFFERED.to_string()) } else { Ok(()) }
    }
}
