//! Processes and threads as a program sees them. The real kernel creates them, and the simulated
//! kernel gives them pids and tids that are the same in every run.

mod address_space;
mod auxiliary_vector;
pub mod credentials;
pub mod exec;
pub mod exit;
pub mod forced_signal;
mod futex_release;
mod limits;
mod loader;
mod sanitizer;
pub mod signal;
pub mod spawn;
mod thread;
pub mod timers;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::{Rc, Weak};
use std::time::Duration;

use host::Rng;

pub use address_space::AddressSpace;
pub use limits::Limits;
pub use sanitizer::SanitizerOutput;
pub use thread::{NAME_BYTES_MAX, SyscallInProgress, Thread};

use crate::abi::structs::ucred;
use crate::abi::{Fd, OpenFlags, Pid, PrctlOption, SigInfo, Signal, SysResult, WaitStatus};
use crate::assertions::AssertionOutput;
use crate::computation::ProcessComputation;
use crate::fd::{FdTable, FileKind, OpenFile};
use crate::machine::Machine;
use crate::sched::WaitQueue;
use crate::tracer::real_files::OpenRealFiles;
use crate::tracer::{HostPid, Memory, maps};
use crate::vfs::Location;
use credentials::Credentials;
use signal::SignalState;
use timers::Timers;

/// The pid of the first process of an image.
pub const INIT_PID: Pid = 1;

/// The program that a process is running. Paths are those that programs see.
#[derive(Default)]
pub struct Image {
    /// The path that was passed to `execve`.
    pub path: String,
    /// The ELF file, after symbolic links and `#!`.
    pub executable: String,
    /// Where a debugger finds that file on the real machine.
    pub real_executable: PathBuf,
    pub args: Vec<Vec<u8>>,
    pub env: Vec<Vec<u8>>,
}

impl Image {
    pub fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }
}

pub struct Process {
    pub pid: Pid,
    pub host_pid: HostPid,
    /// The real process group, which all processes of a boot share.
    pub host_group: HostPid,
    parent: RefCell<Weak<Process>>,
    /// What the parent gets when the process exits.
    exit_signal: Signal,
    /// Whether it adopts its orphaned descendants.
    pub is_subreaper: Cell<bool>,
    /// The children, until they have been waited for.
    pub children: RefCell<Vec<Rc<Process>>>,
    pub threads: RefCell<BTreeMap<Pid, Rc<Thread>>>,
    pub group: Cell<Pid>,
    pub session: Cell<Pid>,

    image: RefCell<Rc<Image>>,
    address_space: RefCell<Rc<AddressSpace>>,
    files: RefCell<Rc<FdTable>>,
    pub open_real_files: OpenRealFiles,
    pub working_directory: RefCell<Rc<Location>>,
    pub umask: Cell<u32>,
    pub credentials: RefCell<Credentials>,
    pub limits: RefCell<Limits>,
    pub signals: SignalState,
    /// The signal of `PR_SET_PDEATHSIG`.
    pub parent_death_signal: Cell<Signal>,
    /// The values of `prctl` that have no effect.
    pub stored_options: RefCell<BTreeMap<PrctlOption, u64>>,
    pub timers: Timers,
    /// The id of the real timer that `sched::watchdog` has created.
    pub watchdog_timer: Cell<i32>,
    /// The uptime at which the process was created.
    pub start_time: Duration,
    pub cpu_time: Cell<Duration>,
    pub computation: ProcessComputation,
    /// The CPU time of the children that have been waited for.
    pub children_cpu_time: Cell<Duration>,
    pub sanitizer_output: RefCell<SanitizerOutput>,
    pub assertion_output: RefCell<AssertionOutput>,
    rng: RefCell<Rng>,

    pub exit_status: Cell<Option<WaitStatus>>,
    /// The backtrace of the thread that received the fatal signal, if one was taken.
    pub crash_frames: RefCell<Vec<host::program::StackFrame>>,
    /// Whether a signal has stopped the process.
    pub is_stopped: Cell<bool>,
    /// How often it has been stopped.
    pub stop_count: Cell<u64>,
    /// A stop or continuation that the parent has not waited for.
    pub unreported_change: Cell<Option<WaitStatus>>,
    /// Notified when a child changes its state.
    pub child_changes: Rc<WaitQueue>,
    /// Notified when the process calls `execve` or exits, which ends its parent's `vfork`.
    pub exec_or_exit: Rc<WaitQueue>,
}

impl Process {
    /// Creates a process without a parent or threads.
    fn new(
        pid: Pid,
        host_pid: HostPid,
        address_space: Rc<AddressSpace>,
        files: Rc<FdTable>,
        working_directory: Rc<Location>,
        machine: &Machine,
    ) -> Process {
        Process {
            pid,
            host_pid,
            host_group: host_pid,
            parent: RefCell::default(),
            exit_signal: Signal::SIGCHLD,
            is_subreaper: Cell::new(pid == INIT_PID),
            children: RefCell::default(),
            threads: RefCell::default(),
            group: Cell::new(pid),
            session: Cell::new(pid),
            image: RefCell::default(),
            address_space: RefCell::new(address_space),
            files: RefCell::new(files),
            open_real_files: OpenRealFiles::default(),
            working_directory: RefCell::new(working_directory),
            umask: Cell::new(0o022),
            credentials: RefCell::new(
                machine.vfs.container.as_ref().map(|it| it.user.clone()).unwrap_or_default(),
            ),
            limits: RefCell::default(),
            signals: SignalState::default(),
            parent_death_signal: Cell::new(Signal::NONE),
            stored_options: RefCell::default(),
            timers: Timers::default(),
            watchdog_timer: Cell::new(0),
            cpu_time: Cell::default(),
            computation: ProcessComputation::default(),
            children_cpu_time: Cell::default(),
            sanitizer_output: RefCell::default(),
            assertion_output: RefCell::default(),
            rng: RefCell::new(machine.next_process_rng()),
            start_time: machine.clocks.uptime(),
            exit_status: Cell::new(None),
            crash_frames: RefCell::default(),
            is_stopped: Cell::new(false),
            stop_count: Cell::new(0),
            unreported_change: Cell::new(None),
            child_changes: Rc::default(),
            exec_or_exit: Rc::default(),
        }
    }

    pub fn memory(&self) -> Memory {
        Memory(self.host_pid)
    }

    pub fn image(&self) -> Rc<Image> {
        self.image.borrow().clone()
    }

    pub fn address_space(&self) -> Rc<AddressSpace> {
        self.address_space.borrow().clone()
    }

    /// The name of a mapping, but with the original's path for a copy or a file of an image.
    pub fn name_of_mapping(&self, mapping: &maps::Mapping) -> String {
        if mapping.name == maps::executable_of(self.host_pid) {
            return self.image().executable.clone();
        }
        self.address_space()
            .name_of_file(mapping.name.as_ref())
            .unwrap_or_else(|| mapping.name.clone())
    }

    pub fn files(&self) -> Rc<FdTable> {
        self.files.borrow().clone()
    }

    /// Stops sharing the descriptor table with other processes.
    pub fn unshare_files(&self) {
        Rc::make_mut(&mut self.files.borrow_mut());
    }

    /// The threads in order of tid.
    pub fn threads(&self) -> Vec<Rc<Thread>> {
        self.threads.borrow().values().cloned().collect()
    }

    /// The parent, unless it has exited.
    pub fn live_parent(&self) -> Option<Rc<Process>> {
        self.parent.borrow().upgrade().filter(|parent| !parent.has_exited())
    }

    /// The parent's pid, or 1 if the process is orphaned.
    pub fn parent_pid(&self) -> Pid {
        self.live_parent()
            .map_or(if self.pid == INIT_PID { 0 } else { INIT_PID }, |parent| parent.pid)
    }

    /// What `SO_PEERCRED` reports of the process.
    pub fn ucred(&self) -> ucred {
        let Credentials { user, group, .. } = *self.credentials.borrow();
        ucred { pid: self.pid, uid: user.effective, gid: group.effective }
    }

    /// Describes a signal that the process sends.
    pub fn signal_info(&self, signal: Signal, code: i32) -> SigInfo {
        let mut info = SigInfo::from_process(signal, code, self.pid);
        info.si_uid = self.credentials.borrow().user.real;
        info
    }

    /// Waits until the process has exited.
    pub async fn exited(&self) {
        while !self.has_exited() {
            self.exec_or_exit.notified().await;
        }
    }

    pub fn has_exited(&self) -> bool {
        self.exit_status.get().is_some()
    }

    /// Gives an open file description the lowest free descriptor from `lowest` on.
    pub fn add_fd(&self, file: Rc<OpenFile>, cloexec: bool, lowest: Fd) -> SysResult<Fd> {
        let fd = self.lowest_free_fd(lowest)?;
        self.files().replace(fd, file, cloexec);
        Ok(fd)
    }

    pub fn lowest_free_fd(&self, lowest: Fd) -> SysResult<Fd> {
        self.files().lowest_free(lowest..self.limits.borrow().fd_limit())
    }

    /// Opens `kind`, with the status flags and `O_CLOEXEC` from `flags`.
    pub fn open(&self, kind: FileKind, flags: OpenFlags) -> SysResult<Fd> {
        self.add_fd(OpenFile::new(kind, flags), flags.contains(OpenFlags::O_CLOEXEC), Fd(0))
    }

    pub fn random_bytes(&self, len: usize) -> Vec<u8> {
        let mut bytes = vec![0; len];
        self.rng.borrow_mut().fill(&mut bytes);
        bytes
    }

    pub fn random_u64(&self) -> u64 {
        self.rng.borrow_mut().bits()
    }
}
