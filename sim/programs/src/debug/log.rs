//! Streams the programs' output and syscalls to the caller of the run.

use std::cell::Cell;
use std::sync::Arc;

use events::{LogLine, LogSink, LogSource};
use host::Host;

use super::DebugOptions;
use crate::abi::{Pid, SigInfo, WaitStatus};
use crate::context::Context;

/// A host's connection to the sink, if the run has one.
pub struct Log {
    sink: Option<(Arc<dyn LogSink>, Host)>,
    /// The last known virtual time. Processes are cleaned up after the run has ended.
    time_ns: Cell<u64>,
}

impl Log {
    pub fn of(host: &Host) -> Log {
        let sink = host.attachment::<DebugOptions>().and_then(|options| options.log.clone());
        Log { sink: sink.map(|sink| (sink, host.clone())), time_ns: Cell::new(0) }
    }

    pub fn update_time(&self) {
        if let Some(now) = self.sink.as_ref().and_then(|(_, host)| host.virtual_time_ns()) {
            self.time_ns.set(now);
        }
    }

    pub fn is_enabled(&self, source: LogSource) -> bool {
        self.update_time();
        self.sink
            .as_ref()
            .is_some_and(|(sink, host)| sink.wants(source, host.name(), self.time_ns.get()))
    }

    pub fn write(&self, source: LogSource, pid: Pid, tid: Pid, text: &str) {
        if let Some((sink, host)) = self.sink.as_ref().filter(|_| self.is_enabled(source)) {
            sink.write(LogLine::new(self.time_ns.get(), host.name(), pid, tid, source, text));
        }
    }

    /// Traces the delivery of a signal.
    pub fn signal(&self, ctx: &Context, info: &SigInfo) {
        if !self.is_enabled(LogSource::Syscall) {
            return;
        }
        let signal = info.signal();
        let origin = if info.is_fault() {
            format!("si_addr={:#x}", info.fault_address())
        } else {
            format!("si_pid={}", info.si_pid)
        };
        let text =
            format!("--- {signal} {{si_signo={signal}, si_code={}, {origin}}} ---", info.si_code);
        self.write(LogSource::Syscall, ctx.process().pid, ctx.thread.tid, &text);
    }

    /// Traces the end of a process, unless it is only cleaned up after the run.
    pub fn exit(&self, pid: Pid, status: WaitStatus) {
        if self.sink.as_ref().is_some_and(|(_, host)| host.virtual_time_ns().is_some()) {
            let text = match status {
                WaitStatus::Killed(signal) => format!("+++ killed by {signal} +++"),
                _ => format!("+++ exited with {} +++", status.shell_code()),
            };
            self.write(LogSource::Syscall, pid, pid, &text);
        }
    }
}
