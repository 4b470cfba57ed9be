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

use crate::config::BrokerSettings;

/// The maximum number of logs to evict from per pass. The largest caches may hold only unwritten
/// batches.
const MAX_LOGS_PER_EVICTION: usize = 8;

/// A log whose cached batches can be evicted.
pub(super) trait Evictable: Send + Sync {
    /// Evicts up to about `bytes` bytes of the oldest batches that can be read from disk.
    fn evict(&self, bytes: u64);
}

#[derive(Default)]
struct CacheBudgetState {
    last_log_id: u64,
    cached_bytes: u64,
    logs_by_id: BTreeMap<u64, Weak<dyn Evictable>>,
    /// Pairs of cached bytes and log id, ordered by size.
    logs_by_size: BTreeSet<(u64, u64)>,
}

/// The batch cache budget of all of a broker's logs. Clones share it.
#[derive(Clone)]
pub(crate) struct CacheBudget {
    max_bytes: u64,
    state: Arc<Mutex<CacheBudgetState>>,
}

/// One log's usage of the cache budget. It is released on drop.
pub(super) struct LogCacheUsage {
    log_id: u64,
    cached_bytes: u64,
    budget: CacheBudget,
}

impl CacheBudget {
    /// Creates a budget of `recent_max` bytes.
    pub(crate) fn from_settings(own: &BrokerSettings) -> CacheBudget {
        CacheBudget { max_bytes: own.recent_max.0, state: Arc::default() }
    }

    /// Registers a log, initially with no cached bytes.
    pub(super) fn register_log(&self, holder: Weak<dyn Evictable>) -> LogCacheUsage {
        let mut state = self.state.lock();
        state.last_log_id += 1;
        let log_id = state.last_log_id;
        state.logs_by_id.insert(log_id, holder);
        LogCacheUsage { log_id, cached_bytes: 0, budget: self.clone() }
    }

    /// Evicts the excess from the logs that cache the most. The caller must not hold any log's
    /// lock.
    pub(super) fn evict_excess(&self) {
        let mut below = (u64::MAX, u64::MAX);
        for _ in 0..MAX_LOGS_PER_EVICTION {
            let (holder, excess) = {
                let state = self.state.lock();
                let excess = state.cached_bytes.saturating_sub(self.max_bytes);
                let largest = state.logs_by_size.range(..below).next_back().filter(|_| excess > 0);
                let Some(largest) = largest else { return };
                below = *largest;
                (state.logs_by_id[&largest.1].clone(), excess)
            };
            if let Some(holder) = holder.upgrade() {
                holder.evict(excess);
            }
        }
    }
}

impl LogCacheUsage {
    /// The budget that this usage counts towards.
    pub(super) fn budget(&self) -> &CacheBudget {
        &self.budget
    }

    /// Sets the log's cached bytes. Returns true if the total exceeds the budget.
    pub(super) fn set_cached_bytes(&mut self, bytes: u64) -> bool {
        let mut state = self.budget.state.lock();
        state.logs_by_size.remove(&(self.cached_bytes, self.log_id));
        if bytes > 0 {
            state.logs_by_size.insert((bytes, self.log_id));
        }
        state.cached_bytes = state.cached_bytes - self.cached_bytes + bytes;
        self.cached_bytes = bytes;
        state.cached_bytes > self.budget.max_bytes
    }
}

impl Drop for LogCacheUsage {
    fn drop(&mut self) {
        self.set_cached_bytes(0);
        self.budget.state.lock().logs_by_id.remove(&self.log_id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A mock log that evicts on request, except for its unwritten bytes.
    struct MockCachingLog {
        bytes_and_usage: Mutex<(u64, Option<LogCacheUsage>)>,
        unwritten_bytes: u64,
    }

    impl MockCachingLog {
        fn open(budget: &CacheBudget, unwritten_bytes: u64) -> Arc<MockCachingLog> {
            let log =
                Arc::new(MockCachingLog { bytes_and_usage: Mutex::default(), unwritten_bytes });
            let holder = Arc::downgrade(&log);
            log.bytes_and_usage.lock().1 = Some(budget.register_log(holder));
            log
        }

        fn set_cached_bytes(&self, held: u64) -> bool {
            let mut state = self.bytes_and_usage.lock();
            state.0 = held;
            state.1.as_mut().unwrap().set_cached_bytes(held)
        }

        fn append_and_evict(&self, budget: &CacheBudget, bytes: u64) {
            let held = self.cached_bytes() + bytes;
            if self.set_cached_bytes(held) {
                budget.evict_excess();
            }
        }

        fn cached_bytes(&self) -> u64 {
            self.bytes_and_usage.lock().0
        }
    }

    impl Evictable for MockCachingLog {
        fn evict(&self, bytes: u64) {
            let left = self.cached_bytes().saturating_sub(bytes).max(self.unwritten_bytes);
            self.set_cached_bytes(left.min(self.cached_bytes()));
        }
    }

    #[test]
    fn budget_is_shared_among_active_logs() {
        let own =
            BrokerSettings { recent_max: host::unit::Size(1200), ..BrokerSettings::default() };
        let budget = CacheBudget::from_settings(&own);
        let logs: Vec<_> = (0..4).map(|_| MockCachingLog::open(&budget, 0)).collect();
        let held = || logs.iter().map(|log| log.cached_bytes()).collect::<Vec<_>>();
        (0..20).for_each(|_| logs[0].append_and_evict(&budget, 100));
        assert_eq!(held(), [1200, 0, 0, 0], "a lone writer gets the whole budget");
        logs[1].append_and_evict(&budget, 100);
        (0..20).for_each(|_| logs[2].append_and_evict(&budget, 100));
        assert_eq!(held(), [600, 100, 500, 0], "a log below its fair share loses nothing");
        (0..20).for_each(|_| logs.iter().for_each(|log| log.append_and_evict(&budget, 10)));
        assert!(held().iter().sum::<u64>() <= 1200 && held()[1] == 300, "{:?}", held());

        drop(logs);
        assert_eq!(budget.state.lock().cached_bytes, 0);
        assert!(budget.state.lock().logs_by_id.is_empty());
        let stuck = MockCachingLog::open(&budget, 5000);
        let other = MockCachingLog::open(&budget, 0);
        stuck.append_and_evict(&budget, 5000);
        other.append_and_evict(&budget, 100);
        assert_eq!(
            (stuck.cached_bytes(), other.cached_bytes()),
            (5000, 0),
            "unwritten batches are never evicted"
        );
    }
}
