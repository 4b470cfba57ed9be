//! Runs unmodified Linux programs on simulated hosts. Each program is a real process that ptrace
//! stops at each syscall, and the simulated host handles the syscall. redis-server, a shell script
//! or a multi-threaded tokio service therefore runs against the simulated disks, links, clocks and
//! crashes, with no changes and no source code. The seed determines the run.
//!
//! | module | job |
//! | --- | --- |
//! | `launch` | turns a command line into a program, as the user's shell would |
//! | `node` | the node that runs a scenario's command; its settings, files and log patterns |
//! | `boot`, `companions`, `machine` | run one boot of a host with its sidecars, and hold the simulated kernel's state |
//! | `controller` | connects a program to the test harness that has started it |
//! | `variation` | samples what differs between real hosts |
//! | `assertions`, `test_commands`, `stop_faults` | read the output of the Antithesis SDKs, run the commands of test templates, and let them stop the faults |
//! | `tracer` | controls the real processes |
//! | `quota` | limits their memory, number and output |
//! | `sched` | chooses the next thread; wait queues, futexes, clocks and timers |
//! | `computation` | charges the CPU time of threads, or warns that it is ignored |
//! | `syscall` | the table of syscalls, and their handlers |
//! | `process`, `fd`, `vfs`, `net` | processes and signals, descriptors, files, sockets |
//! | `aio` | the contexts and rings of Linux AIO |
//! | `abi` | Linux's numbers and structs as types |
//! | `debug` | logs, traces, crash reports and gdb |
//!
//! Threads switch only at or near syscalls, so most races in a computation are not found. Only Linux on
//! x86-64 is supported.
//!
//! # Example
//!
//! This scenario cuts the power to redis between two fsyncs, and checks for lost writes:
//!
//! ```toml
//! title = "redis fsyncs its log once a second, and the power fails between two fsyncs"
//! profile = "ssd_lan"
//!
//! [cluster]
//! program = ["redis-server", "--protected-mode", "no", "--appendonly", "yes"]
//! hosts = 1
//!
//! [[workload]]
//! kind = "wire_put"
//! count = 2000
//!
//! [[fault]]
//! kind = "power_loss"
//! when = "1s..3s"
//! lasts = "500ms"
//!
//! [check]
//! always = ["acked_durable"]
//! ```

mod abi;
mod aio;
mod assertions;
mod boot;
mod companions;
mod computation;
mod context;
mod controller;
mod debug;
mod fd;
mod files_read;
pub mod inspect;
mod launch;
mod machine;
mod net;
pub mod node;
mod process;
mod quota;
mod sched;
mod stop_faults;
mod syscall;
mod test_commands;
mod tracer;
mod usage;
mod variation;
mod vfs;

use std::collections::BTreeMap;

use host::Members;

pub use boot::run_program;
pub use controller::Controller;
pub use debug::{DebugOptions, GdbOptions, GdbStop, GdbTarget, LogLine, LogSink, LogSource};
pub use events::{
    Assertion, AssertionEvent, AssertionKind, HistoryEvent, PartialLineEvent, ProgramEvent,
    Request, RoleEvent, SanitizerEvent,
};
pub use events::{ReplyEvent, ReplyMonitor, ServerProblem, reports_corruption};
pub use fd::{Listener, OutputLine};
pub use files_read::file_accesses_after;
pub use images::{Image, ImageConfig, NodeKind};
pub use inspect::{Gap, Report, inspect, replay_risks};
pub use launch::search_path::find_user_command;
pub use launch::{ClientSettings, ImageSettings, escape_option, is_omitted};
pub use launch::{Launch, ProjectSettings, find, find_in};
pub use net::contacts::{ServerContacts, ServerWait};
pub use node::node_with_controller;
pub use node::{
    Config, FileSystemSettings, Journal, NodeSettings, Readiness, RoleSettings, ServiceSettings,
    initial_file_contents, node, validate_node_settings,
};
pub use syscall::table::markdown as syscall_table;
pub use test_commands::{CommandEnd, TEMPLATES_DIRECTORY, TestCommand, template_files};
pub use tracer::affinity::declare_only_builtin_code;
pub use tracer::instructions::cpu_name;
pub use tracer::preflight::check_machine;
pub use tracer::real_memory::limit_memory_of_programs;

/// A program to run on a simulated host, with its arguments and environment.
#[derive(Clone)]
pub struct Program {
    /// The executable's path on the real machine.
    pub path: String,
    /// The arguments, starting with the program's name (`argv[0]`).
    pub args: Vec<String>,
    /// The environment variables, each as `NAME=value`.
    pub env: Vec<String>,
    /// The initial working directory, on the simulated disk.
    pub folder: String,
    /// Files that are on the simulated disk at the first start, by path.
    pub files: BTreeMap<String, Vec<u8>>,
    /// Directories of the real machine that stay visible even under paths reserved for the
    /// simulated disk, such as `/home` and `/tmp`.
    pub shown: Vec<String>,
    /// The hosts whose names the program can resolve.
    pub members: Members,
    /// What an fsync guarantees about directory entries.
    pub journal: Journal,
    /// The number of CPUs that the program sees.
    pub cores: u64,
    /// Whether the program's peers are Wavetank nodes, which exchange length-prefixed messages.
    pub framed: bool,
    /// Whether all processes are killed when the first one exits, as for a client command rather
    /// than a service.
    pub ends_with_first: bool,
    /// Distinguishes program runs on the same host, so that each has its own random streams.
    pub run: u64,
}
