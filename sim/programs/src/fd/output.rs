//! A program's stdout and stderr. Output is split into lines, and each line becomes an event of the host
//! unless a listener consumes it. An unterminated line is delivered when the last descriptor closes.
//!
//! Both are pipes as far as the program can tell, so C's stdio and Python buffer stdout in blocks.

use std::sync::{Arc, Mutex};

use host::Host;

use crate::bell::lock;
use crate::event::ProgramEvent;

/// A longer line is delivered in pieces.
const LINE_BYTES_MAX: usize = 16 << 20;

/// A line that a program printed.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct OutputLine<'a> {
    /// The line without trailing white space.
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
    pending: Mutex<Pending>,
    is_stdout: bool,
    host: Host,
    listener: Option<Listener>,
}

#[derive(Default)]
struct Pending {
    line: Vec<u8>,
    writes: u64,
}

impl Output {
    pub fn new(host: Host, is_stdout: bool, listener: Option<Listener>) -> Output {
        Output { pending: Mutex::default(), is_stdout, host, listener }
    }

    /// Takes the bytes of one write.
    pub fn print(&self, data: &[u8]) {
        let mut pending = lock(&self.pending);
        pending.writes += 1;
        for part in data.split_inclusive(|byte| *byte == b'\n') {
            pending.line.extend_from_slice(part);
            if part.ends_with(b"\n") || pending.line.len() >= LINE_BYTES_MAX {
                self.deliver(&mut pending);
            }
        }
    }

    fn deliver(&self, pending: &mut Pending) {
        let bytes = std::mem::take(&mut pending.line);
        let text = String::from_utf8_lossy(&bytes);
        let line = OutputLine {
            text: text.trim_end(),
            is_stdout: self.is_stdout,
            write: pending.writes,
            is_terminated: bytes.ends_with(b"\n"),
        };
        let consumed = self.listener.as_ref().is_some_and(|listener| listener(line));
        if !consumed && !line.text.is_empty() {
            self.host.emit(ProgramEvent::Printed { text: line.text.to_string() });
        }
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        let mut pending = lock(&self.pending);
        if !pending.line.is_empty() {
            self.deliver(&mut pending);
        }
    }
}
