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
const MAX_EVICTION_ATTEMPTS: usize = 8;

/// A log whose cached batches can be evicted.
pub(super) trait Evictable: Send + Sync {
    /// Evicts up to about `bytes` bytes of the oldest batches that can be read from disk.
    fn evict(&self, bytes: u64);
}

#[derive(Default)]
struct BudgetState {
    last_id: u64,
    held: u64,
    holders: BTreeMap<u64, (u64, Weak<dyn Evictable>)>,
    /// Pairs of cached bytes and log id, ordered by size.
    by_size: BTreeSet<(u64, u64)>,
}

/// The batch cache budget of all of a broker's logs. Clones share it.
#[derive(Clone)]
pub(crate) struct CacheBudget {
    max_bytes: u64,
    state: Arc<Mutex<BudgetState>>,
}

/// One log's usage of the cache budget. It is released on drop.
pub(super) struct CacheUsage {
    id: u64,
    held: u64,
    budget: CacheBudget,
}

impl CacheBudget {
    /// Creates a budget of `recent_max` bytes.
    pub(crate) fn of(own: &Own) -> CacheBudget {
        CacheBudget { max_bytes: own.recent_max.0, state: Arc::default() }
    }

    /// Registers a log, initially with no cached bytes.
    pub(super) fn register(&self, holder: Weak<dyn Evictable>) -> CacheUsage {
        let mut state = self.state.lock();
        state.last_id += 1;
        let id = state.last_id;
        state.holders.insert(id, (0, holder));
        CacheUsage { id, held: 0, budget: self.clone() }
    }

    /// Evicts the excess from the logs that cache the most. The caller must not hold any log's
    /// lock.
    pub(super) fn evict_excess(&self) {
        let mut below = (u64::MAX, u64::MAX);
        for _ in 0..MAX_EVICTION_ATTEMPTS {
            let (holder, excess) = {
                let state = self.state.lock();
                let excess = state.held.saturating_sub(self.max_bytes);
                let largest = state.by_size.range(..below).next_back().filter(|_| excess > 0);
                let Some(largest) = largest else { return };
                below = *largest;
                (state.holders[&largest.1].1.clone(), excess)
            };
            if let Some(holder) = holder.upgrade() {
                holder.evict(excess);
            }
        }
    }
}

impl CacheUsage {
    /// The budget that this usage counts towards.
    pub(super) fn budget(&self) -> &CacheBudget {
        &self.budget
    }

    /// Sets the log's cached bytes. Returns true if the total exceeds the budget.
    pub(super) fn set(&mut self, bytes: u64) -> bool {
        let mut state = self.budget.state.lock();
        state.by_size.remove(&(self.held, self.id));
        if bytes > 0 {
            state.by_size.insert((bytes, self.id));
        }
        state.held = state.held - self.held + bytes;
        self.held = bytes;
        state.held > self.budget.max_bytes
    }
}

impl Drop for CacheUsage {
    fn drop(&mut self) {
        self.set(0);
        self.budget.state.lock().holders.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A mock log that evicts on request, except for its unwritten bytes.
    struct Log {
        held: Mutex<(u64, Option<CacheUsage>)>,
        unwritten: u64,
    }

    impl Log {
        fn open(recent: &CacheBudget, unwritten: u64) -> Arc<Log> {
            let log = Arc::new(Log { held: Mutex::default(), unwritten });
            let holder = Arc::downgrade(&log);
            log.held.lock().1 = Some(recent.register(holder));
            log
        }

        fn set(&self, held: u64) -> bool {
            let mut state = self.held.lock();
            state.0 = held;
            state.1.as_mut().unwrap().set(held)
        }

        fn push(&self, recent: &CacheBudget, bytes: u64) {
            let held = self.held() + bytes;
            if self.set(held) {
                recent.evict_excess();
            }
        }

        fn held(&self) -> u64 {
            self.held.lock().0
        }
    }

    impl Evictable for Log {
        fn evict(&self, bytes: u64) {
            let left = self.held().saturating_sub(bytes).max(self.unwritten);
            self.set(left.min(self.held()));
        }
    }

    #[test]
    fn budget_is_shared_among_active_logs() {
        let own = Own { recent_max: host::unit::Size(1200), ..Own::default() };
        let recent = CacheBudget::of(&own);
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
