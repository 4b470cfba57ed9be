//! A program's stdout and stderr. Output is split into lines, and each line becomes an event of the
//! host unless a listener consumes it. An unterminated line is delivered when the last descriptor
//! closes.
//!
//! Both are pipes as far as the program can tell, so C's stdio and Python buffer stdout in blocks.

use std::cell::RefCell;
use std::sync::Arc;

use events::terminal::displayed_lines;
use host::{Host, NoteKind};
use util::certificates::{certificate_hint, rejects_certificate};

use crate::abi::Pid;
use crate::debug::{Log, LogSource};
use crate::process::Thread;
use crate::{PartialLineEvent, ProgramEvent};

/// A longer line is delivered in pieces.
const LINE_BYTES_MAX: usize = 16 << 20;

/// A line that a program printed.
#[derive(Clone, Copy, Debug)]
pub struct OutputLine<'a> {
    /// The line as a terminal shows it, without trailing white space.
    pub text: &'a str,
    /// Whether it went to stdout rather than stderr.
    pub is_stdout: bool,
    /// Which write to that descriptor ended the line, from 1. Lines of one write arrived together.
    pub write: u64,
    /// Whether it ends with a newline. The last line of a killed program may be cut off anywhere.
    pub is_terminated: bool,
}

/// Receives each line of a program's output. Returns `true` to keep the line out of the timeline.
pub type Listener = Arc<dyn Fn(OutputLine<'_>) -> bool + Send + Sync>;

/// stdout or stderr.
pub struct Output {
    pending: RefCell<PendingLine>,
    source: LogSource,
    host: Host,
    log: Log,
    listener: Option<Listener>,
}

#[derive(Default)]
struct PendingLine {
    bytes: Vec<u8>,
    /// The number of writes so far.
    writes: u64,
    /// The process and thread of the last write.
    writer: (Pid, Pid),
    /// The process that began the line, if the line's start has been reported.
    began_by: Option<u64>,
}

impl Output {
    pub fn new(host: &Host, source: LogSource, listener: Option<Listener>) -> Output {
        Output {
            pending: RefCell::default(),
            source,
            host: host.clone(),
            log: Log::of(host),
            listener,
        }
    }

    pub fn is_stdout(&self) -> bool {
        self.source == LogSource::Stdout
    }

    pub fn write(&self, thread: &Thread, data: &[u8]) {
        let mut pending = self.pending.borrow_mut();
        pending.writes += 1;
        pending.writer = (thread.process.pid, thread.tid);
        // This also gives the log a time for a line that is cut off by the end of the run.
        self.log.update_time();
        for part in data.split_inclusive(|byte| *byte == b'\n') {
            pending.bytes.extend_from_slice(part);
            if part.ends_with(b"\n") || pending.bytes.len() >= LINE_BYTES_MAX {
                self.deliver(&mut pending);
            } else {
                let pid = *pending.began_by.get_or_insert(thread.process.pid as u64);
                let text = String::from_utf8_lossy(part).into_owned();
                let is_stdout = self.is_stdout();
                self.host.emit(PartialLineEvent::Extended { pid, is_stdout, text });
            }
        }
    }

    fn deliver(&self, pending: &mut PendingLine) {
        if let Some(pid) = pending.began_by.take() {
            self.host.emit(PartialLineEvent::Ended { pid, is_stdout: self.is_stdout() });
        }
        let bytes = std::mem::take(&mut pending.bytes);
        let texts = displayed_lines(&String::from_utf8_lossy(&bytes));
        for (number, text) in (1..).zip(&texts) {
            let is_terminated = number < texts.len() || bytes.ends_with(b"\n");
            let line = OutputLine {
                text,
                is_stdout: self.is_stdout(),
                write: pending.writes,
                is_terminated,
            };
            self.deliver_line(line, pending.writer);
        }
    }

    fn deliver_line(&self, line: OutputLine<'_>, writer: (Pid, Pid)) {
        let (pid, tid) = writer;
        self.log.write(self.source, pid, tid, line.text);
        if rejects_certificate(line.text) {
            self.host.note(NoteKind::Hint, &certificate_hint(self.host.clock().wall().date()));
        }
        let is_consumed = self.listener.as_ref().is_some_and(|listener| listener(line));
        if !is_consumed && !line.text.is_empty() {
            self.host.emit(ProgramEvent::Printed { text: line.text.to_string() });
        }
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        let mut pending = self.pending.take();
        if !pending.bytes.is_empty() {
            self.deliver(&mut pending);
        }
    }
}
