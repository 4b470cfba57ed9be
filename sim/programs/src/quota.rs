//! Keeps programs from exhausting the real machine, and reports where its own limits reach them.

use std::cell::Cell;

use host::unit::{Size, show_size};
use host::{Host, NoteKind};

use crate::process::Process;
use crate::tracer::real_memory;

/// The most processes on a host, including zombies.
pub const PROCESSES_MAX: usize = 1024;
/// The most threads on a host.
pub const THREADS_MAX: u64 = 8192;
/// The largest allocation. Linux refuses one that is far beyond its memory, as after a corrupt length.
pub const COMMITTED_BYTES_MAX: u64 = 256 << 30;
/// The most that a program and its descendants may print.
const OUTPUT_BYTES_MAX: u64 = 2 << 30;
const OUTPUT_LINES_MAX: u64 = 20_000_000;
/// About what a process can fill by itself in a tick of the watchdog.
const INPUT_BYTES_PER_TICK: usize = 4 << 20;

/// The limits of one boot. Exceeding one ends the run with the class `memory`.
pub struct Quota {
    host: Host,
    output_bytes: Cell<u64>,
    output_lines: Cell<u64>,
    unmeasured_input_bytes: Cell<usize>,
    is_exceeded: Cell<bool>,
}

impl Quota {
    pub fn new(host: &Host) -> Quota {
        Quota {
            host: host.clone(),
            output_bytes: Cell::new(0),
            output_lines: Cell::new(0),
            unmeasured_input_bytes: Cell::new(0),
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
        self.check_memory_after(1, program);
    }

    /// Counts the data that the simulator writes to a program's memory, on its own CPU time.
    pub fn count_input(&self, process: &Process, len: usize) {
        let bytes = self.unmeasured_input_bytes.get() + len;
        self.unmeasured_input_bytes.set(bytes % INPUT_BYTES_PER_TICK);
        if bytes >= INPUT_BYTES_PER_TICK {
            self.check_memory_after(bytes / INPUT_BYTES_PER_TICK, process.image().name());
        }
    }

    fn check_memory_after(&self, ticks: usize, program: &str) {
        let of_run =
            (self.host.raw_backend().run_memory_bytes_max().unwrap_or(u64::MAX), "limits.memory");
        let (bytes_max, setting) = of_run.min((real_memory::worker_bytes_max(), "--memory"));
        if real_memory::is_over_limit_after(ticks, bytes_max) {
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
