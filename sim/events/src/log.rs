//! The lines that hosts stream to the caller of a run.

/// Where a line comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogSource {
    /// File descriptor 1.
    Stdout,
    /// File descriptor 2.
    Stderr,
    /// A syscall, a signal or an exit, in the format of strace.
    Syscall,
}

/// A line of a host's log.
#[derive(Clone, Copy, Debug)]
pub struct LogLine<'a> {
    /// The virtual time in nanoseconds.
    pub at_ns: u64,
    /// The host's name.
    pub host: &'a str,
    /// The process.
    pub pid: u32,
    /// The thread.
    pub tid: u32,
    /// Where the line comes from.
    pub source: LogSource,
    /// The line, without its newline.
    pub text: &'a str,
}

impl<'a> LogLine<'a> {
    pub fn new(
        at_ns: u64,
        host: &'a str,
        pid: u32,
        tid: u32,
        source: LogSource,
        text: &'a str,
    ) -> LogLine<'a> {
        LogLine { at_ns, host, pid, tid, source, text }
    }
}

/// Receives lines while the run is in progress, on the run's thread.
pub trait LogSink: Send + Sync {
    /// Whether to produce the host's lines from `source` at this time. Formatting a syscall takes
    /// longer than executing it.
    fn wants(&self, source: LogSource, host: &str, at_ns: u64) -> bool;
    /// Receives a line that the sink wants.
    fn write(&self, line: LogLine<'_>);
}
