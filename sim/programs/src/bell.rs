//! Readiness notifications. A `Bell` signals that a blocked operation may now succeed: data
//! arrived, buffer space was freed, or a child exited. It carries no data, so waiters check their
//! condition again.
//!
//! An `epoll` instance can stay subscribed indefinitely. A notification may fire while the
//! simulator's world is locked, so it only records the change and wakes tasks.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};

use host::{Clock, Mono};

/// Who wants to know of each ring.
pub trait Watcher: Send + Sync {
    /// The bell under which it wrote `key` has rung.
    fn rung(&self, key: u64);
}

#[derive(Default)]
struct Inner {
    rings: u64,
    /// Who waits, in the order in which they came.
    waiting: BTreeMap<u64, Waker>,
    came: u64,
    watchers: Vec<(Weak<dyn Watcher>, u64)>,
}

/// A bell.
#[derive(Default)]
pub struct Bell(Mutex<Inner>);

/// Nothing that panics under a lock leaves it half changed.
pub fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Bell {
    /// Wakes all who wait.
    pub fn ring(&self) {
        let (waiting, watchers) = {
            let mut inner = lock(&self.0);
            inner.rings += 1;
            inner.watchers.retain(|(watcher, _)| watcher.strong_count() > 0);
            (std::mem::take(&mut inner.waiting), inner.watchers.clone())
        };
        waiting.into_values().for_each(Waker::wake);
        for (watcher, key) in watchers {
            if let Some(watcher) = watcher.upgrade() {
                watcher.rung(key);
            }
        }
    }

    /// Tells a watcher of each ring until `unwatch`.
    pub fn watch(&self, watcher: Weak<dyn Watcher>, key: u64) {
        lock(&self.0).watchers.push((watcher, key));
    }

    /// No longer. Watchers number their keys each for itself.
    pub fn unwatch(&self, watcher: &Weak<dyn Watcher>, key: u64) {
        let same = |other: &Weak<dyn Watcher>| std::ptr::addr_eq(other.as_ptr(), watcher.as_ptr());
        lock(&self.0).watchers.retain(|(other, k)| *k != key || !same(other));
    }
}

/// Completes when one of the bells rings after this is first polled. Poll it right after looking.
pub struct Rung {
    bells: Vec<Arc<Bell>>,
    seen: Option<Vec<u64>>,
    /// Under which number it waits for each of them.
    numbers: Vec<u64>,
}

impl Drop for Rung {
    fn drop(&mut self) {
        for (bell, number) in self.bells.iter().zip(&self.numbers) {
            let waker = lock(&bell.0).waiting.remove(number);
            // It may be the last thing that keeps a task, so nothing is locked here.
            drop(waker);
        }
    }
}

impl Future for Rung {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let now: Vec<u64> = self.bells.iter().map(|bell| lock(&bell.0).rings).collect();
        if self.seen.get_or_insert_with(|| now.clone()) != &now {
            return Poll::Ready(());
        }
        let new = self.numbers.is_empty();
        for i in 0..self.bells.len() {
            let bell = self.bells[i].clone();
            let mut inner = lock(&bell.0);
            if new {
                inner.came += 1;
                self.numbers.push(inner.came);
            }
            inner.waiting.insert(self.numbers[i], cx.waker().clone());
        }
        Poll::Pending
    }
}

/// Waits for one of several bells.
pub fn any(bells: Vec<Arc<Bell>>) -> Rung {
    Rung { bells, seen: None, numbers: Vec::new() }
}

/// Waits for one of several bells, but not beyond `until`; whether one has rung.
pub async fn any_until(clock: &Clock, bells: Vec<Arc<Bell>>, until: Option<Mono>) -> bool {
    match until {
        None => any(bells).await,
        Some(until) => {
            let left = until.since(clock.now());
            return !left.is_zero() && clock.timeout(left, any(bells)).await.is_some();
        }
    }
    true
}
