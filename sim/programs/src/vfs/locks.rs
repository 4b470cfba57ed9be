//! File locks between the processes of a host. A process's locks are released when it closes any
//! descriptor of the file, or exits. Locks on an open file description (`F_OFD_SETLK`, `flock`) are
//! released when that description is closed. Source: fcntl(2), flock(2).
//!
//! Not modelled: deadlock detection (`EDEADLK`).

use std::cell::RefCell;
use std::ops::Range;
use std::rc::{Rc, Weak};

use super::NodeId;
use crate::abi::{Errno, OpenFlags, Pid, SysResult};
use crate::fd::OpenFile;
use crate::process::Process;
use crate::sched::WaitQueue;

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

    pub fn pid(&self) -> Option<Pid> {
        if let Owner::Process(process) = self { Some(process.upgrade()?.pid) } else { None }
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

#[derive(Default)]
pub struct Locks {
    held: RefCell<Vec<Lock>>,
    /// Notified when a lock may have been released.
    pub changes: Rc<WaitQueue>,
}

impl Locks {
    /// A lock that keeps `request` from being granted.
    pub fn conflict(&self, request: &Lock) -> Option<Lock> {
        self.held.borrow().iter().find(|lock| lock.blocks(request)).cloned()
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
        held.extend((request.mode != LockMode::Unlocked).then(|| request.clone()));
        self.changes.notify();
        Ok(())
    }

    /// Releases the process's record locks on a file of which it has closed a descriptor.
    pub fn on_close(&self, process: &Rc<Process>, file: &OpenFile) {
        let Some(file) = file.node_id().filter(|_| !file.has_flag(OpenFlags::O_PATH)) else {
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
