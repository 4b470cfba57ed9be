//! Keeps programs from exhausting the real machine, and reports where its own limits reach them.

use std::cell::Cell;

use host::unit::{Size, show_size};
use host::{Host, NoteKind};

use crate::tracer::real_memory;

/// The most processes on a host, including zombies.
pub const PROCESSES_MAX: usize = 1024;
/// The most threads on a host, which is the hard `RLIMIT_NPROC`.
pub const THREADS_MAX: u64 = 8192;
/// The most that a program and its descendants may print.
const OUTPUT_BYTES_MAX: u64 = 2 << 30;
const OUTPUT_LINES_MAX: u64 = 20_000_000;

/// The limits of one boot. Exceeding one ends the run with the class `memory`.
pub struct Quota {
    host: Host,
    output_bytes: Cell<u64>,
    output_lines: Cell<u64>,
    is_exceeded: Cell<bool>,
}

impl Quota {
    pub fn new(host: &Host) -> Quota {
        Quota {
            host: host.clone(),
            output_bytes: Cell::new(0),
            output_lines: Cell::new(0),
            is_exceeded: Cell::new(false),
        }
    }

    /// Whether no thread may run any more.
    pub fn is_exceeded(&self) -> bool {
        self.is_exceeded.get()
    }

    pub fn count_output(&self, program: &str, data: &[u8]) {
        self.output_bytes.update(|bytes| bytes + data.len() as u64);
        self.output_lines.update(|lines| lines + memchr::memchr_iter(b'\n', data).count() as u64);
        if self.output_bytes.get() > OUTPUT_BYTES_MAX || self.output_lines.get() > OUTPUT_LINES_MAX
        {
            self.abort_run(&format!(
                "{program} on {} has printed more than the limit of {} or {OUTPUT_LINES_MAX} lines",
                self.host.name(),
                show_size(Size(OUTPUT_BYTES_MAX))
            ));
        }
    }

    /// Called whenever `program` has computed for a tick, or created a process.
    pub fn check_memory(&self, program: &str) {
        let of_run =
            (self.host.raw_backend().run_memory_bytes_max().unwrap_or(u64::MAX), "limits.memory");
        let (bytes_max, setting) = of_run.min((real_memory::worker_bytes_max(), "--memory"));
        if real_memory::is_over_limit_at_tick(bytes_max) {
            self.abort_run(&format!("the programs use more real memory than the {} that `{setting}` allows; {program} on \
                 {} was running", show_size(Size(bytes_max)), self.host.name()));
        }
    }

    fn abort_run(&self, why: &str) {
        self.is_exceeded.set(true);
        self.host.raw_backend().abort_run_for_memory(why);
    }

    /// Warns that a limit or setting of the real machine may change the run.
    pub fn note_real_limit(&self, name: &str) {
        let text = format!(
            "the real machine's {name} applies to programs, so the seed may differ elsewhere"
        );
        self.host.note(NoteKind::ReplayRisk, &text);
    }
}
