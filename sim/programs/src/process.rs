//! Processes and threads as a program sees them, with simulated pids and tids that are the same in
//! every run. Holds the per-process state: fds, working directory, signal dispositions and
//! children.
//!
//! Not modelled: users and groups (a program runs as uid 1000 with full access to its disk),
//! process groups beyond their id, and job control.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI32, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use host::Rng;

use crate::bell::{Bell, lock};
use crate::descriptor::Table;
use crate::folders::Listing;
use crate::maps::Mapped;
use crate::os::Real;
use crate::timers::Ticker;
use crate::told::PendingSigInfo;
use crate::tracee::Tracee;

/// What a process does about a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Ignore,
    /// It has a handler; afterwards calls that were waiting begin again, or fail.
    Handle {
        restart: bool,
        /// The kernel forgets the handler when it runs.
        once: bool,
    },
}

/// How a process ended, as `wait` tells it.
pub type Ending = i32;

/// A process.
#[derive(Default)]
pub struct Process {
    pub id: u32,
    pub real: Real,
    pub parent: Weak<Process>,
    /// Names its memory: a child of `vfork` has its parent's until it becomes another program.
    pub memory: AtomicU32,
    /// What it will be told of signals that were sent to it.
    pub told: PendingSigInfo,
    pub table: Mutex<Arc<Table>>,
    pub folder: Mutex<Arc<Listing>>,
    /// Where its program lies.
    pub program: Mutex<String>,
    pub args: Mutex<Vec<String>>,
    /// Signals for which it does not do the usual.
    pub actions: Mutex<BTreeMap<i32, Action>>,
    pub children: Mutex<Vec<Arc<Process>>>,
    pub ended: Mutex<Option<Ending>>,
    /// A child has ended, or a signal waits to be fetched.
    pub bell: Arc<Bell>,
    /// It no longer uses its parent's memory.
    pub released: Arc<Bell>,
    pub group: AtomicU32,
    /// The signal that it asked for when its parent ends; 0: none.
    pub orphaned: AtomicI32,
    pub mask: AtomicU32,
    /// Files that it has mapped so that others see what it writes.
    pub shares: Mutex<Vec<Mapped>>,
    /// Where the kernel's page that tells time lies, until it has been replaced.
    pub clock_page: Mutex<Option<u64>>,
    /// Which time it was last shown.
    pub shown: AtomicU64,
    pub timers: Mutex<BTreeMap<i32, Ticker>>,
    chance: Mutex<Option<Rng>>,
}

impl Process {
    /// The first process of a host.
    pub fn first(id: u32, real: Real, table: Table, chance: Rng) -> Process {
        Process {
            id,
            real,
            memory: AtomicU32::new(id),
            table: Mutex::new(Arc::new(table)),
            group: AtomicU32::new(id),
            mask: AtomicU32::new(0o022),
            chance: Mutex::new(Some(chance)),
            ..Process::default()
        }
    }

    /// A child, as `clone` makes it.
    pub fn child(
        self: &Arc<Process>,
        id: u32,
        real: Real,
        memory: u32,
        shares_files: bool,
        chance: Rng,
    ) -> Process {
        let table = lock(&self.table).clone();
        Process {
            parent: Arc::downgrade(self),
            memory: AtomicU32::new(memory),
            table: Mutex::new(if shares_files { table } else { Arc::new(table.copy()) }),
            folder: Mutex::new(lock(&self.folder).clone()),
            program: Mutex::new(lock(&self.program).clone()),
            args: Mutex::new(lock(&self.args).clone()),
            actions: Mutex::new(lock(&self.actions).clone()),
            shares: Mutex::new(lock(&self.shares).clone()),
            group: AtomicU32::new(self.group.load(Ordering::Relaxed)),
            mask: AtomicU32::new(self.mask.load(Ordering::Relaxed)),
            ..Process::first(id, real, Table::default(), chance)
        }
    }

    /// Who gave it life, or the host's first process where that is gone.
    pub fn parent_id(&self) -> u32 {
        self.parent.upgrade().filter(|parent| !parent.has_ended()).map_or(1, |parent| parent.id)
    }

    /// Its descriptors.
    pub fn table(&self) -> Arc<Table> {
        lock(&self.table).clone()
    }

    /// Random bytes.
    pub fn random(&self, len: usize) -> Vec<u8> {
        let mut bytes = vec![0; len];
        lock(&self.chance).as_mut().expect("every process has its own").fill(&mut bytes);
        bytes
    }

    /// Whether it is over.
    pub fn has_ended(&self) -> bool {
        lock(&self.ended).is_some()
    }
}

/// A thread.
pub struct Thread {
    pub id: u32,
    pub process: Arc<Process>,
    pub tracee: Mutex<Tracee>,
    /// A word that becomes zero when the thread ends; 0: none.
    pub clear: AtomicU64,
    /// The list of locks that learn when it dies; 0: none.
    pub robust: AtomicU64,
    /// Bytes that its call has moved so far: what it returns if a signal cuts it short.
    pub progress: AtomicU64,
    /// How often in a row it has looked for something without waiting, and found nothing.
    pub vain: AtomicU64,
    real: Real,
}

impl Thread {
    pub fn new(id: u32, process: Arc<Process>, tracee: Tracee) -> Thread {
        Thread {
            id,
            process,
            real: tracee.real,
            tracee: Mutex::new(tracee),
            clear: AtomicU64::new(0),
            robust: AtomicU64::new(0),
            vain: AtomicU64::new(0),
            progress: AtomicU64::new(0),
        }
    }

    /// Its number in the operating system.
    pub fn real(&self) -> Real {
        self.real
    }

    /// Whether its end is not the operating system's to tell before that of its whole process.
    pub fn leads(&self) -> bool {
        self.real == self.process.real
    }
}
