//! Futex wait and wake, on which libraries build mutexes, condition variables, barriers and joins.
//! Waiters are woken in FIFO order. Source: futex(2).
//!
//! Not modelled: priority inheritance beyond plain locking.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use host::Mono;

use crate::bell::{Bell, any_until, lock};
use crate::call::{Call, calls};
use crate::clock::{moment, timespec};
use crate::errno::{AGAIN, Errno, INVALID, Outcome, UNKNOWN};
use crate::machine::Machine;
use crate::maps::common;
use crate::os;
use crate::process::Thread;

calls! {
    SYS_futex => futex,
    SYS_set_robust_list => set_robust_list,
    SYS_get_robust_list => get_robust_list,
}

/// A word: whose memory it is in, 0 for memory that processes share, and its address.
pub type Word = (u32, u64);

struct Waiter {
    word: Mutex<Word>,
    bits: u32,
    woken: AtomicBool,
    bell: Arc<Bell>,
}

/// Who waits for which word.
#[derive(Default)]
pub struct Futexes(Mutex<VecDeque<Arc<Waiter>>>);

impl Futexes {
    /// Wakes so many; how many there were.
    pub fn wake(&self, word: Word, bits: u32, most: usize) -> usize {
        let mut found = Vec::new();
        lock(&self.0).retain(|waiter| {
            let meant =
                found.len() < most && *lock(&waiter.word) == word && waiter.bits & bits != 0;
            if meant {
                found.push(waiter.clone());
            }
            !meant
        });
        for waiter in &found {
            waiter.woken.store(true, Relaxed);
            waiter.bell.ring();
        }
        found.len()
    }

    /// Has so many wait for another word.
    fn requeue(&self, from: Word, to: Word, most: usize) -> usize {
        let waiters = lock(&self.0);
        let meant = waiters.iter().filter(|waiter| *lock(&waiter.word) == from).take(most);
        meant.map(|waiter| *lock(&waiter.word) = to).count()
    }

    async fn wait(&self, call: &Call, word: Word, bits: u32, until: Option<Mono>) -> Outcome {
        struct Leaves<'a>(&'a Futexes, Arc<Waiter>);
        impl Drop for Leaves<'_> {
            fn drop(&mut self) {
                lock(&self.0.0).retain(|waiter| !Arc::ptr_eq(waiter, &self.1));
            }
        }
        let word = Mutex::new(word);
        let woken = AtomicBool::new(false);
        let waiter = Arc::new(Waiter { word, bits, woken, bell: Arc::default() });
        lock(&self.0).push_back(waiter.clone());
        let leaves = Leaves(self, waiter);
        let clock = call.machine.host.clock();
        loop {
            let rung = any_until(&clock, vec![leaves.1.bell.clone()], until).await;
            if leaves.1.woken.load(Relaxed) {
                return Ok(0);
            }
            if !rung {
                return Err(Errno(libc::ETIMEDOUT));
            }
        }
    }
}

async fn futex(call: Call) -> Outcome {
    let [at, operation, value, fourth, other, bits] = call.args;
    let operation = operation as i32;
    let value = value as u32;
    let word_at = |at: u64| match operation & libc::FUTEX_PRIVATE_FLAG {
        0 => common(call.process(), at).unwrap_or((0, at)),
        _ => (call.process().memory.load(Relaxed), at),
    };
    let word = word_at(at);
    let count = value as usize;
    let futexes = &call.machine.futexes;
    match operation & !(libc::FUTEX_PRIVATE_FLAG | libc::FUTEX_CLOCK_REALTIME) {
        kind @ (libc::FUTEX_WAIT | libc::FUTEX_WAIT_BITSET) => {
            if call.word(at)? != value {
                return Err(AGAIN);
            }
            let clock = match operation & libc::FUTEX_CLOCK_REALTIME {
                0 => libc::CLOCK_MONOTONIC,
                _ => libc::CLOCK_REALTIME,
            };
            let until = match (fourth, kind) {
                (0, _) => None,
                (span, libc::FUTEX_WAIT) => {
                    Some(call.machine.host.clock().now() + timespec(&call, span)?)
                }
                (until, _) => Some(moment(&call, clock, timespec(&call, until)?)?),
            };
            let bits = if kind == libc::FUTEX_WAIT { u32::MAX } else { bits as u32 };
            futexes.wait(&call, word, bits, until).await
        }
        libc::FUTEX_WAKE => Ok(futexes.wake(word, u32::MAX, count) as i64),
        libc::FUTEX_WAKE_BITSET => Ok(futexes.wake(word, bits as u32, count) as i64),
        kind @ (libc::FUTEX_REQUEUE | libc::FUTEX_CMP_REQUEUE) => {
            if kind == libc::FUTEX_CMP_REQUEUE && call.word(at)? != bits as u32 {
                return Err(AGAIN);
            }
            let woken = futexes.wake(word, u32::MAX, count);
            Ok((woken + futexes.requeue(word, word_at(other), fourth as usize)) as i64)
        }
        libc::FUTEX_WAKE_OP => {
            let holds = change(&call, other, bits as u32)?;
            let first = futexes.wake(word, u32::MAX, count);
            let second =
                if holds { futexes.wake(word_at(other), u32::MAX, fourth as usize) } else { 0 };
            Ok((first + second) as i64)
        }
        libc::FUTEX_LOCK_PI | libc::FUTEX_LOCK_PI2 => loop {
            match take(&call, at) {
                Err(AGAIN) => drop(futexes.wait(&call, word, u32::MAX, None).await?),
                other => return other,
            }
        },
        libc::FUTEX_TRYLOCK_PI => take(&call, at),
        libc::FUTEX_UNLOCK_PI => {
            call.write(at, &[0; 4])?;
            futexes.wake(word, u32::MAX, 1);
            Ok(0)
        }
        _ => Err(UNKNOWN),
    }
}

async fn set_robust_list(call: Call) -> Outcome {
    call.thread.robust.store(call.args[0], Relaxed);
    Ok(0)
}

async fn get_robust_list(call: Call) -> Outcome {
    call.write(call.args[1], &call.thread.robust.load(Relaxed).to_le_bytes())?;
    call.write(call.args[2], &24_u64.to_le_bytes())?;
    Ok(0)
}

/// A list of locks is followed so far. Source: linux/futex.h, ROBUST_LIST_LIMIT.
const ROBUST: usize = 2048;

/// A thread dies: those of its locks that can be told learn it, and one who waits for each gets it. Its
/// memory is still there. Source: the kernel's Documentation/locking/robust-futexes.
pub fn abandon(machine: &Machine, thread: &Thread) {
    let real = thread.process.real;
    let long = |at: u64| {
        let mut bytes = [0; 8];
        (os::read(real, at, &mut bytes) == 8).then(|| u64::from_le_bytes(bytes))
    };
    let give_up = |entry: u64, offset: u64| {
        let at = entry.wrapping_add(offset);
        let mut word = [0; 4];
        os::read(real, at, &mut word);
        let word = u32::from_le_bytes(word);
        if word & OWNER == thread.id {
            os::write(real, at, &(word & WAITED_FOR | OWNER_DIED).to_le_bytes());
            let shared = common(&thread.process, at).unwrap_or((0, at));
            machine.futexes.wake(shared, u32::MAX, 1);
            machine.futexes.wake((thread.process.memory.load(Relaxed), at), u32::MAX, 1);
        }
    };
    let head = thread.robust.swap(0, Relaxed);
    let (Some(offset), Some(pending)) = (long(head + 8), long(head + 16)) else { return };
    let mut next = long(head);
    for _ in 0..ROBUST {
        // The lowest bit says of which kind a lock is.
        let Some(entry) = next.map(|entry| entry & !1).filter(|e| *e != head && *e != 0) else {
            break;
        };
        next = long(entry);
        give_up(entry, offset);
    }
    if pending != 0 {
        give_up(pending & !1, offset);
    }
}

/// The bits of a futex word that hold the tid of the lock's owner.
const OWNER: u32 = 0x3fff_ffff;
/// The bit of a futex word that is set if the lock has waiters.
const WAITED_FOR: u32 = 0x8000_0000;
/// The bit of a futex word that is set if the lock's owner died.
const OWNER_DIED: u32 = 0x4000_0000;

/// The word of a lock with an owner becomes the thread's number, if it was nobody's.
fn take(call: &Call, at: u64) -> Outcome {
    let word = call.word(at)?;
    let (new, outcome) = match word & OWNER {
        0 => (call.thread.id | word & WAITED_FOR, Ok(0)),
        owner if owner == call.thread.id => return Err(Errno(libc::EDEADLK)),
        _ => (word | WAITED_FOR, Err(AGAIN)),
    };
    call.write(at, &new.to_le_bytes())?;
    outcome
}

/// `FUTEX_WAKE_OP`: changes a word, and says whether what it was compares as asked.
fn change(call: &Call, at: u64, how: u32) -> Outcome<bool> {
    let argument = |bits: u32| ((bits << 20) as i32 >> 20) as u32;
    let operand = argument(how >> 12);
    let compared = argument(how);
    let operand = if how >> 31 == 1 { 1 << (operand & 31) } else { operand };
    let old = call.word(at)?;
    let new = match how >> 28 & 7 {
        0 => operand,
        1 => old.wrapping_add(operand),
        2 => old | operand,
        3 => old & !operand,
        4 => old ^ operand,
        _ => return Err(INVALID),
    };
    call.write(at, &new.to_le_bytes())?;
    let old = old as i32;
    let compared = compared as i32;
    Ok(match how >> 24 & 15 {
        0 => old == compared,
        1 => old != compared,
        2 => old < compared,
        3 => old <= compared,
        4 => old > compared,
        5 => old >= compared,
        _ => return Err(INVALID),
    })
}
