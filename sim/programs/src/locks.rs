//! File locks between the processes of a host. A process's locks are released when it closes any fd
//! for the file, or exits. Locks on an open file description (`F_OFD_SETLK`, `flock`) are released
//! when that description is closed. Source: fcntl(2), flock(2).

use std::sync::{Arc, Mutex, Weak};

use crate::bell::{Bell, any, lock};
use crate::call::{Call, Fields, calls, long};
use crate::descriptor::{Descriptor, Object};
use crate::errno::{AGAIN, INVALID, Outcome};
use crate::process::Process;

calls! {
    SYS_flock => flock,
}

/// Whose a lock is.
#[derive(Clone)]
enum Owner {
    Process(Weak<Process>),
    Open(Weak<Descriptor>),
}

impl Owner {
    fn same(&self, other: &Owner) -> bool {
        match (self, other) {
            (Owner::Process(a), Owner::Process(b)) => a.ptr_eq(b),
            (Owner::Open(a), Owner::Open(b)) => a.ptr_eq(b),
            _ => false,
        }
    }

    fn lives(&self) -> bool {
        match self {
            Owner::Process(process) => {
                process.upgrade().is_some_and(|process| !process.has_ended())
            }
            Owner::Open(open) => open.strong_count() > 0,
        }
    }
}

struct Held {
    file: u64,
    owner: Owner,
    from: u64,
    to: u64,
    alone: bool,
}

impl Held {
    /// Whether it keeps somebody from having a part of a file, `alone` or with others.
    fn bars(&self, file: u64, owner: &Owner, (from, to): (u64, u64), alone: bool) -> bool {
        self.meets(file, (from, to)) && !self.owner.same(owner) && (self.alone || alone)
    }

    fn meets(&self, file: u64, (from, to): (u64, u64)) -> bool {
        self.file == file && self.from < to && from < self.to
    }
}

/// In the number of a file: the locks that `flock` takes.
const FLOCK: u64 = 1 << 63;

/// The locks of a host.
#[derive(Default)]
pub struct Locks {
    held: Mutex<Vec<Held>>,
    pub bell: Arc<Bell>,
}

impl Locks {
    /// Takes a lock, or with `None` gives it up. `AGAIN`: somebody has it.
    fn change(
        &self,
        file: u64,
        owner: &Owner,
        (from, to): (u64, u64),
        alone: Option<bool>,
    ) -> Outcome<()> {
        {
            let mut held = lock(&self.held);
            held.retain(|lock| lock.owner.lives());
            let bars = |alone| held.iter().any(|lock| lock.bars(file, owner, (from, to), alone));
            if alone.is_some_and(bars) {
                return Err(AGAIN);
            }
            // What the owner had in this range gives way; what sticks out stays.
            let (old, rest): (Vec<Held>, Vec<Held>) = held
                .drain(..)
                .partition(|lock| lock.meets(file, (from, to)) && lock.owner.same(owner));
            *held = rest;
            for lock in old {
                for (from, to) in [(lock.from, lock.to.min(from)), (lock.from.max(to), lock.to)] {
                    if from < to {
                        held.push(Held { from, to, owner: lock.owner.clone(), ..lock });
                    }
                }
            }
            if let Some(alone) = alone {
                held.push(Held { file, owner: owner.clone(), from, to, alone });
            }
        }
        self.bell.ring();
        Ok(())
    }

    fn barred(&self, file: u64, owner: &Owner, range: (u64, u64), alone: bool) -> bool {
        let held = lock(&self.held);
        held.iter().any(|lock| lock.owner.lives() && lock.bars(file, owner, range, alone))
    }

    /// A process has closed a file.
    pub fn closed(&self, process: &Arc<Process>, open: &Descriptor) {
        if let Object::File(file) = &open.object {
            let owner = Owner::Process(Arc::downgrade(process));
            let _ = self.change(file.node.number, &owner, (0, u64::MAX), None);
        }
    }
}

async fn take(
    call: &Call,
    open: &Descriptor,
    owner: &Owner,
    range: (u64, u64),
    (alone, waits): (Option<bool>, bool),
    kind: u64,
) -> Outcome {
    let Some(node) = open.node() else { return Ok(0) };
    let locks = &call.machine.locks;
    loop {
        match locks.change(node.number | kind, owner, range, alone) {
            Err(AGAIN) if waits => any(vec![locks.bell.clone()]).await,
            other => return other.map(|()| 0),
        }
    }
}

async fn flock(call: Call) -> Outcome {
    let open = call.open(0)?;
    let alone = match call.int(1) & !libc::LOCK_NB {
        libc::LOCK_SH => Some(false),
        libc::LOCK_EX => Some(true),
        libc::LOCK_UN => None,
        _ => return Err(INVALID),
    };
    let owner = Owner::Open(Arc::downgrade(&open));
    let waits = call.int(1) & libc::LOCK_NB == 0;
    // These know nothing of the others. Source: flock(2).
    take(&call, &open, &owner, (0, u64::MAX), (alone, waits), FLOCK).await
}

/// `fcntl` with a `struct flock`.
pub async fn fcntl(call: &Call, open: &Arc<Descriptor>) -> Outcome {
    let bytes = call.read(call.args[2], 32)?;
    let short = |at: usize| i32::from(i16::from_le_bytes([bytes[at], bytes[at + 1]]));
    let signed = |at: usize| long(&bytes[at..at + 8]) as i64;
    let Object::File(file) = &open.object else { return Ok(0) };
    let base = match short(2) {
        libc::SEEK_CUR => open.position.load(std::sync::atomic::Ordering::Relaxed) as i64,
        libc::SEEK_END => file.file.len().await? as i64,
        _ => 0,
    };
    let start = base.checked_add(signed(8)).ok_or(INVALID)?;
    let len = signed(16);
    let (from, to) = match len {
        0 => (start, i64::MAX),
        len if len > 0 => (start, start.saturating_add(len)),
        len => (start.saturating_add(len), start),
    };
    let range = (u64::try_from(from).map_err(|_| INVALID)?, to as u64);
    let alone = match short(0) {
        libc::F_RDLCK => Some(false),
        libc::F_WRLCK => Some(true),
        libc::F_UNLCK => None,
        _ => return Err(INVALID),
    };
    let of_file = matches!(call.int(1), libc::F_OFD_SETLK | libc::F_OFD_SETLKW);
    let owner = match of_file {
        true => Owner::Open(Arc::downgrade(open)),
        false => Owner::Process(Arc::downgrade(call.process())),
    };
    if call.int(1) == libc::F_GETLK {
        let barred = alone
            .is_some_and(|alone| call.machine.locks.barred(file.node.number, &owner, range, alone));
        let kind = if barred { libc::F_WRLCK } else { libc::F_UNLCK };
        return call.write(call.args[2], &Fields::default().short(kind as u16).0).map(|()| 0);
    }
    let waits = matches!(call.int(1), libc::F_SETLKW | libc::F_OFD_SETLKW);
    take(call, open, &owner, range, (alone, waits), 0).await
}
