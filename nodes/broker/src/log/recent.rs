//! The memory budget for the cache of recent batches, shared by all of a broker's logs. When an
//! append exceeds the budget, the log that caches the most evicts its oldest batches. A log that
//! holds less than an equal share therefore loses nothing, and an idle log yields its space to
//! others. Batches that are not yet written are never evicted, but count towards the budget.
//!
//! Lock order: a log may take the budget's lock while it holds its own. The budget's lock is never
//! held during a call into a log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use host::Mutex;

use crate::config::Own;

/// The maximum number of logs to evict from per pass. The largest caches may hold only unwritten
/// batches.
const ASKED: usize = 8;

/// A log whose cached batches can be evicted.
pub(super) trait Holder: Send + Sync {
    /// Evicts up to about `bytes` bytes of the oldest batches that can be read from disk.
    fn give_up(&self, bytes: u64);
}

#[derive(Default)]
struct State {
    next: u64,
    held: u64,
    holders: BTreeMap<u64, (u64, Weak<dyn Holder>)>,
    /// Pairs of cached bytes and log id, ordered by size.
    order: BTreeSet<(u64, u64)>,
}

/// The batch cache budget of all of a broker's logs. Clones share it.
#[derive(Clone)]
pub(crate) struct Recent {
    most: u64,
    state: Arc<Mutex<State>>,
}

/// One log's usage of the cache budget. It is released on drop.
pub(super) struct Share {
    number: u64,
    held: u64,
    of: Recent,
}

impl Recent {
    /// Creates a budget of `recent_max` bytes.
    pub(crate) fn of(own: &Own) -> Recent {
        Recent { most: own.recent_max.0, state: Arc::default() }
    }

    /// Registers a log, initially with no cached bytes.
    pub(super) fn share(&self, holder: Weak<dyn Holder>) -> Share {
        let mut state = self.state.lock();
        state.next += 1;
        let number = state.next;
        state.holders.insert(number, (0, holder));
        Share { number, held: 0, of: self.clone() }
    }

    /// Evicts the excess from the logs that cache the most. The caller must not hold any log's
    /// lock.
    pub(super) fn balance(&self) {
        let mut below = (u64::MAX, u64::MAX);
        for _ in 0..ASKED {
            let (holder, excess) = {
                let state = self.state.lock();
                let excess = state.held.saturating_sub(self.most);
                let most = state.order.range(..below).next_back().filter(|_| excess > 0);
                let Some(most) = most else { return };
                below = *most;
                (state.holders[&most.1].1.clone(), excess)
            };
            if let Some(holder) = holder.upgrade() {
                holder.give_up(excess);
            }
        }
    }
}

impl Share {
    /// The budget that this usage counts towards.
    pub(super) fn budget(&self) -> &Recent {
        &self.of
    }

    /// Sets the log's cached bytes. Returns true if the total exceeds the budget.
    pub(super) fn set(&mut self, bytes: u64) -> bool {
        let mut state = self.of.state.lock();
        state.order.remove(&(self.held, self.number));
        if bytes > 0 {
            state.order.insert((bytes, self.number));
        }
        state.held = state.held - self.held + bytes;
        self.held = bytes;
        state.held > self.of.most
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
        self.of.state.lock().holders.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A mock log that evicts on request, except for its unwritten bytes.
    struct Log {
        held: Mutex<(u64, Option<Share>)>,
        unwritten: u64,
    }

    impl Log {
        fn open(recent: &Recent, unwritten: u64) -> Arc<Log> {
            let log = Arc::new(Log { held: Mutex::default(), unwritten });
            let holder = Arc::downgrade(&log);
            log.held.lock().1 = Some(recent.share(holder));
            log
        }

        fn set(&self, held: u64) -> bool {
            let mut state = self.held.lock();
            state.0 = held;
            state.1.as_mut().unwrap().set(held)
        }

        fn push(&self, recent: &Recent, bytes: u64) {
            let held = self.held() + bytes;
            if self.set(held) {
                recent.balance();
            }
        }

        fn held(&self) -> u64 {
            self.held.lock().0
        }
    }

    impl Holder for Log {
        fn give_up(&self, bytes: u64) {
            let left = self.held().saturating_sub(bytes).max(self.unwritten);
            self.set(left.min(self.held()));
        }
    }

    #[test]
    fn budget_is_shared_among_active_logs() {
        let own = Own { recent_max: host::unit::Size(1200), ..Own::default() };
        let recent = Recent::of(&own);
        let logs: Vec<_> = (0..4).map(|_| Log::open(&recent, 0)).collect();
        let held = || logs.iter().map(|log| log.held()).collect::<Vec<_>>();
        (0..20).for_each(|_| logs[0].push(&recent, 100));
        assert_eq!(held(), [1200, 0, 0, 0], "a lone writer gets the whole budget");
        logs[1].push(&recent, 100);
        (0..20).for_each(|_| logs[2].push(&recent, 100));
        assert_eq!(held(), [600, 100, 500, 0], "a log below its fair share loses nothing");
        (0..20).for_each(|_| logs.iter().for_each(|log| log.push(&recent, 10)));
        assert!(held().iter().sum::<u64>() <= 1200 && held()[1] == 300, "{:?}", held());

        drop(logs);
        assert_eq!(recent.state.lock().held, 0);
        assert!(recent.state.lock().holders.is_empty());
        let stuck = Log::open(&recent, 5000);
        let other = Log::open(&recent, 0);
        stuck.push(&recent, 5000);
        other.push(&recent, 100);
        assert_eq!((stuck.held(), other.held()), (5000, 0), "unwritten batches are never evicted");
    }
}
