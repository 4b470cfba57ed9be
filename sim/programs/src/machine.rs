//! The state of the simulated kernel, which the processes of a host share for one boot.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use host::{Host, LinePattern, Mono, Rng};

use crate::Program;
use crate::abi::{Pid, Signal};
use crate::computation::HostComputation;
use crate::controller::ControlDevice;
use crate::debug::Debugger;
use crate::launch::Launch;
use crate::net::Network;
use crate::process::Process;
use crate::quota::Quota;
use crate::sched::futex::Futexes;
use crate::sched::{Clocks, Scheduler, Tasks, Watchdog};
use crate::tracer::SharedPages;
use crate::usage::UsageReporter;
use crate::variation::{Installation, PID_AFTER_WRAP, PID_MAX, PowerCycle};
use crate::vfs::Vfs;

/// The memory that programs see.
pub const MEMORY_BYTES: u64 = 8 << 30;
pub const KERNEL_RELEASE: &str = "6.1.0";

pub struct Machine {
    pub host: Host,
    pub program: Program,
    pub hostname: String,
    pub clocks: Rc<Clocks>,
    pub shared_pages: SharedPages,
    pub tasks: Rc<Tasks>,
    pub scheduler: Scheduler,
    pub watchdog: Watchdog,
    pub computation: HostComputation,
    pub quota: Quota,
    pub usage: UsageReporter,
    /// Chooses the instruction at which a thread is held.
    pub hold_rng: RefCell<Rng>,
    pub futexes: Futexes,
    pub vfs: Vfs,
    pub network: Rc<Network>,
    pub debugger: Debugger,
    pub control: Option<ControlDevice>,
    /// Matches the messages of the assertions that are not reported.
    pub ignored_assertions: LinePattern,
    pub installation: Installation,
    power_cycle: PowerCycle,
    /// Set when a program reads the machine id or the boot id.
    pub has_read_identity: Arc<AtomicBool>,
    /// The number of turns so far, and of syscalls on the fast path. No thread has run while it
    /// stays the same.
    pub turns: Cell<u64>,
    /// Whether the current turn has changed the disk.
    pub has_changed_disk: Cell<bool>,
    /// When a signal that reports a bug last killed a process, and which one.
    pub last_crash: Cell<Option<(Mono, Signal)>>,
    /// Whether a fault has asked the host to stop.
    pub is_stopping: Cell<bool>,
    /// The unsupported syscalls that have been reported.
    pub unsupported_syscalls: RefCell<Vec<u64>>,
    /// A process that has exited stays here until its parent has waited for it.
    processes: RefCell<BTreeMap<Pid, Weak<Process>>>,
    next_id: Cell<Pid>,
    /// The number of processes that have been created.
    spawn_count: Cell<u64>,
}

impl Machine {
    pub fn new(
        host: Host,
        launch: &Launch,
        clocks: Rc<Clocks>,
        tasks: Rc<Tasks>,
        vfs: Vfs,
        network: Rc<Network>,
        power_cycle: PowerCycle,
    ) -> io::Result<Machine> {
        let program = launch.with_simulated_paths(launch.program.clone());
        let installation = Installation::of(&host);
        Ok(Machine {
            shared_pages: SharedPages::new(host.rng("clock reads", program.run))?,
            computation: HostComputation::new(&host, launch),
            scheduler: Scheduler::new(tasks.clone(), host.rng("turns", program.run)),
            watchdog: Watchdog::new(host.rng("spin", program.run)),
            hold_rng: RefCell::new(host.rng("hold steps", program.run)),
            quota: Quota::new(&host),
            usage: UsageReporter::default(),
            debugger: Debugger::new(&host),
            control: launch.controller.clone().map(ControlDevice::new),
            ignored_assertions: launch.ignored_assertions.clone(),
            futexes: Futexes::new(vfs.kernel.futex_waiters.clone()),
            turns: Cell::new(0),
            has_changed_disk: Cell::new(false),
            unsupported_syscalls: RefCell::default(),
            processes: RefCell::default(),
            next_id: Cell::new(
                vfs.container
                    .as_ref()
                    .map(|it| it.first_pid)
                    .or(installation.fixed_first_pid)
                    .unwrap_or(power_cycle.next_pid),
            ),
            spawn_count: Cell::new(0),
            has_read_identity: launch.has_read_identity.clone(),
            hostname: launch.hostname.clone().unwrap_or_else(|| host.name().into()),
            last_crash: Cell::new(None),
            is_stopping: Cell::new(false),
            host,
            program,
            clocks,
            tasks,
            vfs,
            network,
            installation,
            power_cycle,
        })
    }

    /// Allocates a pid or tid.
    pub fn allocate_id(&self) -> Pid {
        loop {
            let id = self.next_id.get();
            self.next_id.set(if id + 1 < PID_MAX { id + 1 } else { PID_AFTER_WRAP });
            if self.process(id).is_none() && self.scheduler.thread(id).is_none() {
                return id;
            }
        }
    }

    /// The kernel's state as the next program finds it, unless the power fails.
    pub fn power_cycle(&self) -> PowerCycle {
        PowerCycle { next_pid: self.next_id.get(), ..self.power_cycle }
    }

    pub fn add_process(&self, process: &Rc<Process>) {
        let mut processes = self.processes.borrow_mut();
        processes.retain(|_, process| process.strong_count() > 0);
        processes.insert(process.pid, Rc::downgrade(process));
    }

    pub fn process(&self, pid: Pid) -> Option<Rc<Process>> {
        self.processes.borrow().get(&pid)?.upgrade()
    }

    /// All processes in order of pid, including zombies.
    pub fn processes(&self) -> Vec<Rc<Process>> {
        self.processes.borrow().values().filter_map(Weak::upgrade).collect()
    }

    pub fn live_processes(&self) -> Vec<Rc<Process>> {
        self.processes().into_iter().filter(|process| !process.has_exited()).collect()
    }

    /// The stream from which a new process gets `getrandom`, `/dev/urandom` and `rdrand`.
    pub fn next_process_rng(&self) -> Rng {
        self.spawn_count.update(|count| count + 1);
        self.host.rng("process", self.program.run ^ self.spawn_count.get().reverse_bits())
    }
}
