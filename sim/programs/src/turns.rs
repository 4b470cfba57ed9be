//! The thread scheduler. Only one of a host's threads runs at a time, until its next syscall. The
//! next thread is chosen at random among the runnable ones, so each seed gives one interleaving.
//!
//! Threads switch only at syscalls, so races between syscalls are not found. A thread that spins on
//! memory while waiting for another never finishes, which is eventually reported.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use host::Rng;

use crate::bell::lock;
use crate::call::Answering;
use crate::process::Thread;
use crate::tracee::ResumeAction;

/// One in so many calls that are answered at once ends the thread's turn.
const CHANGE_ONE_IN: u64 = 8;

/// What a thread is about.
pub enum Doing {
    /// It can go on, with this answer.
    Ready(ResumeAction),
    /// Its call is being answered.
    Asks,
    /// It waits for the outcome of its call.
    Waits(Answering),
}

struct Slot {
    thread: Arc<Thread>,
    doing: Doing,
    waker: Waker,
}

/// Notes of who was woken; a waker may run while the simulator's world is locked.
#[derive(Default)]
struct Woken {
    threads: Mutex<Vec<u32>>,
    outer: Mutex<Option<Waker>>,
}

struct Note {
    thread: u32,
    woken: Arc<Woken>,
}

impl Wake for Note {
    fn wake(self: Arc<Self>) {
        lock(&self.woken.threads).push(self.thread);
        let outer = lock(&self.woken.outer).take();
        if let Some(outer) = outer {
            outer.wake();
        }
    }
}

/// The threads of a host.
pub struct Turns {
    slots: Mutex<BTreeMap<u32, Slot>>,
    woken: Arc<Woken>,
    order: Mutex<Rng>,
    last: Mutex<u32>,
    /// Threads that compute without a call while others could go on.
    spinning: Mutex<BTreeSet<u32>>,
}

impl Turns {
    pub fn new(order: Rng) -> Turns {
        Turns {
            slots: Mutex::default(),
            woken: Arc::default(),
            order: Mutex::new(order),
            last: Mutex::new(0),
            spinning: Mutex::default(),
        }
    }

    /// A new thread.
    pub fn add(&self, thread: Arc<Thread>, doing: Doing) {
        let waker = Arc::new(Note { thread: thread.id, woken: self.woken.clone() }).into();
        lock(&self.slots).insert(thread.id, Slot { thread, doing, waker });
    }

    /// A thread is over. What it waited for is returned, to be dropped where nothing is locked.
    pub fn remove(&self, id: u32) -> Option<Doing> {
        lock(&self.slots).remove(&id).map(|slot| slot.doing)
    }

    /// Every thread, in the order of their numbers.
    pub fn threads(&self) -> Vec<Arc<Thread>> {
        lock(&self.slots).values().map(|slot| slot.thread.clone()).collect()
    }

    pub fn thread(&self, id: u32) -> Option<Arc<Thread>> {
        lock(&self.slots).get(&id).map(|slot| slot.thread.clone())
    }

    /// Whether a thread waits for the outcome of its call.
    pub fn waits(&self, id: u32) -> bool {
        matches!(lock(&self.slots).get(&id), Some(Slot { doing: Doing::Waits(_), .. }))
    }

    /// What a thread does from now on; what it did before is returned, to be dropped where nothing is locked.
    pub fn set(&self, id: u32, doing: Doing) -> Option<Doing> {
        let mut slots = lock(&self.slots);
        let slot = slots.get_mut(&id)?;
        Some(std::mem::replace(&mut slot.doing, doing))
    }

    /// Whose turn is next, with what it goes on; `None`: everybody waits.
    pub fn next(&self) -> Option<(Arc<Thread>, ResumeAction)> {
        let slots = lock(&self.slots);
        let ready: Vec<(u32, ResumeAction)> = slots
            .iter()
            .filter_map(|(id, slot)| match slot.doing {
                Doing::Ready(answer) => Some((*id, answer)),
                _ => None,
            })
            .collect();
        let spinning = lock(&self.spinning);
        let others = ready.iter().any(|(id, _)| !spinning.contains(id));
        let ready: Vec<(u32, ResumeAction)> =
            ready.into_iter().filter(|(id, _)| !others || !spinning.contains(id)).collect();
        let mut last = lock(&self.last);
        let (id, answer) = match ready.as_slice() {
            [] => return None,
            [only] => *only,
            several => {
                let mut order = lock(&self.order);
                match several.iter().find(|(id, _)| id == &*last) {
                    Some(same) if order.below(CHANGE_ONE_IN) > 0 => *same,
                    _ => several[order.below(several.len() as u64) as usize],
                }
            }
        };
        *last = id;
        Some((slots[&id].thread.clone(), answer))
    }

    /// Whether another thread could go on.
    pub fn has_others(&self, id: u32) -> bool {
        let slots = lock(&self.slots);
        slots.iter().any(|(other, slot)| *other != id && !matches!(slot.doing, Doing::Asks))
    }

    /// A thread waits for others without a call; they come first from now on.
    pub fn gives_way(&self, id: u32) {
        lock(&self.spinning).insert(id);
    }

    /// It has made a call.
    pub fn calls(&self, id: u32) {
        lock(&self.spinning).remove(&id);
    }

    /// Whether nobody can go on but those who wait so.
    pub fn only_spinning(&self) -> bool {
        let slots = lock(&self.slots);
        let spinning = lock(&self.spinning);
        let mut ready =
            slots.iter().filter(|(_, slot)| matches!(slot.doing, Doing::Ready(_))).peekable();
        ready.peek().is_some() && ready.all(|(id, _)| spinning.contains(id))
    }

    /// Looks whether the call of a thread that waits has its outcome by now.
    pub fn look(&self, id: u32) {
        if self.waits(id)
            && let Some(Doing::Waits(answering)) = self.set(id, Doing::Asks)
        {
            self.poll(id, answering);
        }
    }

    /// Looks whether a call has its outcome by now. The thread may be gone afterwards.
    pub fn poll(&self, id: u32, mut answering: Answering) {
        let waker = match lock(&self.slots).get(&id) {
            Some(slot) => slot.waker.clone(),
            None => return,
        };
        let doing = match answering.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(outcome) => Doing::Ready(ResumeAction::Value(
                outcome.unwrap_or_else(|errno| -i64::from(errno.0)),
            )),
            Poll::Pending => Doing::Waits(answering),
        };
        // A signal may have decided how the thread goes on.
        let mut slots = lock(&self.slots);
        let unused = match slots.get_mut(&id) {
            Some(slot) if matches!(slot.doing, Doing::Asks) => {
                std::mem::replace(&mut slot.doing, doing)
            }
            _ => doing,
        };
        drop(slots);
        drop(unused);
    }

    /// Something outside of the threads has changed what one of them does.
    pub fn wake(&self) {
        let outer = lock(&self.woken.outer).take();
        if let Some(outer) = outer {
            outer.wake();
        }
    }

    /// Looks after those who were woken. Completes when somebody can go on, or nobody is left.
    pub fn poll_woken(&self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            *lock(&self.woken.outer) = Some(cx.waker().clone());
            let woken = std::mem::take(&mut *lock(&self.woken.threads));
            if woken.is_empty() {
                let slots = lock(&self.slots);
                let ready = |slot: &Slot| matches!(slot.doing, Doing::Ready(_));
                return match slots.is_empty() || slots.values().any(ready) {
                    true => Poll::Ready(()),
                    false => Poll::Pending,
                };
            }
            for id in woken {
                self.look(id);
            }
        }
    }
}
