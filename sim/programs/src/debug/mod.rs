//! Looking inside a run: logs, syscall traces, crash reports and gdb. The caller attaches
//! [`DebugOptions`] to the run. Nothing here changes the run or its digest.

pub mod backtrace;
pub mod blocked;
pub mod caller;
mod core_file;
pub mod crash;
mod debugger;
mod gdb;
mod log;

use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32};

pub use debugger::Debugger;
pub use events::{LogLine, LogSink, LogSource};
pub use log::Log;

/// What to record about the programs of a run. See `seed::run::Hooks::attach`.
///
/// With any options, a crash is reported with a backtrace.
#[derive(Default)]
pub struct DebugOptions {
    /// Receives the programs' output and syscalls.
    pub log: Option<Arc<dyn LogSink>>,
    /// Where core files are written.
    pub core_directory: Option<PathBuf>,
    pub gdb: Option<GdbOptions>,
    crash_count: AtomicU32,
}

/// Where to stop for gdb, and how to reach it.
pub struct GdbOptions {
    pub host: String,
    /// The pid or name of the process to debug. By default it is the one that crashes, or else the
    /// one with the most threads.
    pub process: Option<String>,
    pub stop: GdbStop,
    listener: TcpListener,
    announce: Box<dyn Fn(&GdbTarget) + Send + Sync>,
    has_stopped: AtomicBool,
}

/// When the run stops for gdb.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GdbStop {
    /// At this virtual time, in nanoseconds, or as soon after it as the host has a process.
    At(u64),
    /// When a process crashes, or a sanitizer reports an error.
    AtCrash,
    /// At a crash, or else at the end of the run, which a violation brings about.
    AtCrashOrEnd,
}

/// The process that is waiting for gdb.
#[derive(Clone, Debug)]
pub struct GdbTarget {
    /// The virtual time, unless the run has ended.
    pub at_ns: Option<u64>,
    /// Why the run stopped, as in "received SIGSEGV".
    pub reason: String,
    pub pid: u32,
    /// The executable on the real machine.
    pub executable: PathBuf,
    /// The real directories of the project's shared libraries, which gdb cannot find by itself.
    pub library_directories: Vec<PathBuf>,
    /// The pids and names of the host's other processes.
    pub other_processes: Vec<(u32, String)>,
}

impl GdbOptions {
    /// `announce` is called when the run has stopped and is about to wait on `listener`.
    pub fn new(
        host: String,
        stop: GdbStop,
        listener: TcpListener,
        announce: impl Fn(&GdbTarget) + Send + Sync + 'static,
    ) -> GdbOptions {
        GdbOptions {
            host,
            process: None,
            stop,
            listener,
            announce: Box::new(announce),
            has_stopped: AtomicBool::new(false),
        }
    }

    /// Whether the run has stopped for gdb.
    pub fn has_stopped(&self) -> bool {
        self.has_stopped.load(std::sync::atomic::Ordering::Relaxed)
    }
}
