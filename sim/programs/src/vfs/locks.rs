//! File locks between the processes on a kernel. A process's locks are released when it closes any
//! descriptor of the file, or exits. Locks on an open file description (`F_OFD_SETLK`, `flock`) are
//! released when that description is closed. Source: fcntl(2), flock(2).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::{Deref, Range};
use std::rc::{Rc, Weak};

use super::real::inode_number;
use super::{GENERATED_DEVICE, NodeId, REAL_DEVICE, ReadOnlyFile};
use crate::abi::{Errno, OpenFlags, SysResult};
use crate::context::Context;
use crate::fd::{FileKind, OpenFile};
use crate::process::Process;
use crate::sched::WaitQueue;

/// The longest chain of waiting processes that is followed. `MAX_DEADLK_ITERATIONS` in fs/locks.c.
const DEADLOCK_STEPS_MAX: usize = 10;
pub const WHOLE_FILE: Range<u64> = 0..i64::MAX as u64;

#[derive(Clone)]
pub enum Owner {
    Process(Weak<Process>),
    Description(Weak<OpenFile>),
}

impl Owner {
    fn is(&self, other: &Owner) -> bool {
        match (self, other) {
            (Owner::Process(a), Owner::Process(b)) => a.ptr_eq(b),
            (Owner::Description(a), Owner::Description(b)) => a.ptr_eq(b),
            _ => false,
        }
    }

    fn is_alive(&self) -> bool {
        match self {
            Owner::Process(process) => {
                process.upgrade().is_some_and(|process| !process.has_exited())
            }
            Owner::Description(file) => file.strong_count() > 0,
        }
    }

    pub fn process(&self) -> Option<Rc<Process>> {
        if let Owner::Process(process) = self { process.upgrade() } else { None }
    }
}

/// The two kinds of lock do not affect each other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LockFamily {
    Flock,
    Record,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LockMode {
    Shared,
    Exclusive,
    Unlocked,
}

/// A lock, or a request to change one.
#[derive(Clone)]
pub struct Lock {
    pub family: LockFamily,
    pub file: NodeId,
    pub owner: Owner,
    pub range: Range<u64>,
    pub mode: LockMode,
}

impl Lock {
    fn overlaps(&self, other: &Lock) -> bool {
        (self.family, self.file) == (other.family, other.file)
            && self.range.start < other.range.end
            && other.range.start < self.range.end
    }

    fn blocks(&self, request: &Lock) -> bool {
        let is_exclusive = [self.mode, request.mode].contains(&LockMode::Exclusive);
        let is_foreign = self.owner.is_alive() && !self.owner.is(&request.owner);
        request.mode != LockMode::Unlocked && is_exclusive && is_foreign && self.overlaps(request)
    }
}

/// The locks on a kernel.
#[derive(Default)]
pub struct LockTable {
    held: RefCell<Vec<Lock>>,
    waiting: RefCell<Vec<Weak<Lock>>>,
    /// Notified when a lock may have been released.
    pub changes: Rc<WaitQueue>,
}

/// The locks, as one machine sees them.
pub struct Locks {
    table: Rc<LockTable>,
    /// Sets the ids of this machine's files that are on no mount apart from those of other machines.
    namespace: u64,
    /// The real file of each copy on the simulated disk. To a program, they are one file.
    originals: RefCell<BTreeMap<NodeId, NodeId>>,
}

impl Deref for Locks {
    type Target = LockTable;

    fn deref(&self) -> &LockTable {
        &self.table
    }
}

impl Locks {
    /// No other machine on the kernel has the device number `unique_device`.
    pub(super) fn new(table: Rc<LockTable>, unique_device: u64) -> Locks {
        Locks { table, namespace: unique_device << 32, originals: RefCell::default() }
    }

    fn id_of_path(&self, path: &str) -> NodeId {
        (self.namespace | REAL_DEVICE, inode_number(path))
    }

    /// Identifies the file of a lock. `None` for an anonymous file that has no inode number yet.
    fn id_of(&self, file: &OpenFile) -> Option<NodeId> {
        if let Some(id) = file.node_id() {
            return Some(self.originals.borrow().get(&id).copied().unwrap_or(id));
        }
        Some(match &file.kind {
            FileKind::ReadOnly(ReadOnlyFile::Real(_, real)) => match &real.lower {
                Some(lower) => (lower.mount.id, lower.number),
                None => self.id_of_path(&real.path),
            },
            FileKind::Directory(directory) => {
                self.id_of_path(&directory.location.first_path.to_string_lossy())
            }
            FileKind::Device(device) => self.id_of_path(device.path()),
            _ => (self.namespace | GENERATED_DEVICE, *file.anonymous_inode_number().get()?),
        })
    }

    pub fn id_to_lock(&self, ctx: &Context, file: &OpenFile) -> NodeId {
        self.id_of(file).unwrap_or_else(|| {
            (self.namespace | GENERATED_DEVICE, ctx.machine.vfs.anonymous_inode_number(file))
        })
    }

    /// Records that `copy` now stands for the real file at `path`.
    pub(super) fn on_copy_up(&self, path: &str, copy: NodeId) {
        self.originals.borrow_mut().insert(copy, self.id_of_path(path));
    }

    /// The first lock that keeps `request` from being granted.
    pub fn conflict(&self, request: &Lock) -> Option<Lock> {
        let held = self.held.borrow();
        held.iter().filter(|lock| lock.blocks(request)).min_by_key(|lock| lock.range.start).cloned()
    }

    /// Counts the owner as waiting for `request`, until the result is dropped.
    pub fn add_waiter(&self, request: Lock) -> Rc<Lock> {
        let request = Rc::new(request);
        let mut waiting = self.waiting.borrow_mut();
        waiting.retain(|other| other.strong_count() > 0);
        waiting.push(Rc::downgrade(&request));
        request
    }

    /// Whether the process would wait for itself, through other processes.
    pub fn would_deadlock(&self, request: &Lock) -> bool {
        let waiting = self.waiting.borrow();
        let next = |blocker: &Lock| {
            blocker.owner.process()?;
            let awaited =
                waiting.iter().filter_map(Weak::upgrade).find(|it| it.owner.is(&blocker.owner))?;
            self.conflict(&awaited)
        };
        let mut blockers =
            std::iter::successors(self.conflict(request), next).take(DEADLOCK_STEPS_MAX);
        request.owner.process().is_some()
            && blockers.any(|blocker| blocker.owner.is(&request.owner))
    }

    /// Takes, converts or releases a lock. Fails with `EAGAIN` if another owner blocks it.
    pub fn apply(&self, request: &Lock) -> SysResult {
        if self.conflict(request).is_some() {
            return Err(Errno::EAGAIN);
        }
        let mut held = self.held.borrow_mut();
        held.retain(|lock| lock.owner.is_alive());
        let replaced: Vec<Lock> = held
            .extract_if(.., |lock| lock.overlaps(request) && lock.owner.is(&request.owner))
            .collect();
        for old in replaced {
            let remainders =
                [old.range.start..request.range.start, request.range.end..old.range.end];
            held.extend(
                remainders
                    .into_iter()
                    .filter(|range| !range.is_empty())
                    .map(|range| Lock { range, ..old.clone() }),
            );
        }
        let Range { start, end } = request.range;
        let widened = Lock { range: start.saturating_sub(1)..end + 1, ..request.clone() };
        let adjoins = |lock: &mut Lock| {
            lock.mode == request.mode && lock.overlaps(&widened) && lock.owner.is(&request.owner)
        };
        let range = held.extract_if(.., adjoins).fold(start..end, |all, lock| {
            all.start.min(lock.range.start)..all.end.max(lock.range.end)
        });
        held.extend(
            (request.mode != LockMode::Unlocked).then(|| Lock { range, ..request.clone() }),
        );
        self.changes.notify();
        Ok(())
    }

    /// Releases the process's record locks on a file of which it has closed a descriptor.
    pub fn on_close(&self, process: &Rc<Process>, file: &OpenFile) {
        if self.held.borrow().is_empty() || file.has_flag(OpenFlags::O_PATH) {
            return;
        }
        let Some(file) = self.id_of(file) else {
            return;
        };
        let owner = Owner::Process(Rc::downgrade(process));
        let release = Lock {
            family: LockFamily::Record,
            file,
            owner,
            range: WHOLE_FILE,
            mode: LockMode::Unlocked,
        };
        self.apply(&release).expect("nothing blocks a release");
    }
}
