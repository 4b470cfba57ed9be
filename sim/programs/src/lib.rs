//! Runs unmodified Linux programs on simulated hosts. Each program is a real process that ptrace
//! stops at each syscall, and the simulated host handles the syscall. redis-server, a shell script
//! or a multi-threaded tokio service therefore runs against the simulated disks, links, clocks and
//! crashes, with no changes and no source code. The seed determines the run.
//!
//! `os` is the only module with unsafe code. `filter` selects the syscalls that the real kernel
//! handles, `turns` schedules threads, and `machine` runs one boot of a host. Each other module
//! handles one group of syscalls and lists them in `CALLS`.
//!
//! Threads switch only at syscalls, so races between two syscalls are not found. Only Linux on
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

mod address;
mod alarm;
mod bell;
mod call;
mod clock;
mod command;
mod connect;
mod datagram;
mod descriptor;
mod disk;
mod epoll;
mod errno;
mod event;
mod fifos;
mod files;
mod filter;
mod folders;
mod futex;
mod history;
mod inet;
mod inspect;
mod interfaces;
mod io;
mod life;
mod local;
mod locks;
mod machine;
mod maps;
mod messages;
mod names;
mod node;
mod objects;
mod os;
mod output;
mod page;
mod path;
mod poll;
mod proc;
mod process;
mod queue;
mod segments;
mod signals;
mod socket;
mod stat;
mod system;
mod timers;
mod told;
mod tracee;
mod turns;
mod watch;

use std::collections::BTreeMap;
use std::sync::Arc;

use host::Members;

pub use command::check as find;
pub use event::ProgramEvent;
pub use history::{HistoryEvent, Request};
pub use inspect::{Gap, Report, inspect};
pub use machine::{run, run_with_listener};
pub use node::{Config, Journal, node};
pub use output::{Listener, OutputLine};

/// A callback for each line that a program prints. Returns `true` to keep the line out of the
/// timeline.
pub type Hears = Arc<dyn Fn(&str) -> bool + Send + Sync>;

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
    pub members: Members,
    pub journal: Journal,
    pub cores: u64,
    /// Whether the program's peers are Wavetank nodes, which exchange length-prefixed messages.
    pub framed: bool,
    /// Whether all processes are killed when the first one exits, as for a client command rather
    /// than a service.
    pub ends_with_first: bool,
    pub hears: Option<Hears>,
    /// Distinguishes program runs on the same host, so that each has its own random streams.
    pub run: u64,
}
