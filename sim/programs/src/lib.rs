//! Programs as they are, on simulated hosts. A program runs as a process of the operating system that
//! stands still at each of its system calls; the simulated host answers them. So redis-server, a shell
//! script or a tokio service with all its threads needs no change and no source, and meets the disks,
//! links, clocks and crashes of the model. One seed is one run.
//!
//! `os` is the only file with unsafe code, `filter` says which calls the kernel answers itself, `turns`
//! whose turn it is, `machine` runs a boot. Every other module answers the calls of one subject, and lists
//! them in `CALLS`.
//!
//! What it can't show: races between two calls, for threads take turns at calls only. Linux on x86-64 only.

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

/// Who hears each line that a program prints; `true`: it needs no telling any more.
pub type Hears = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// What runs on a host.
#[derive(Clone)]
pub struct Program {
    /// Where it lies on the real machine.
    pub path: String,
    /// Its arguments, the first of which is its own name.
    pub args: Vec<String>,
    /// `NAME=value`.
    pub env: Vec<String>,
    /// Where it starts; a folder of its host's disk.
    pub folder: String,
    /// Files that lie on the disk at its first start.
    pub files: BTreeMap<String, Vec<u8>>,
    /// Folders of the real machine that it sees although such folders are the host's own.
    pub shown: Vec<String>,
    pub members: Members,
    pub journal: Journal,
    pub cores: u64,
    /// Whether its peers are nodes that speak in frames.
    pub framed: bool,
    /// Whether all is over when the first process ends: a client's command, not a service.
    pub ends_with_first: bool,
    pub hears: Option<Hears>,
    /// Tells the runs on one host apart, whose chance differs.
    pub run: u64,
}
