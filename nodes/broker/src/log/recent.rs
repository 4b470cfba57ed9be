//! The memory in which a broker keeps recent batches for who reads them soon: one budget for all of its
//! logs. Whoever puts in more than is left has the log that holds most give up its oldest, so that no log
//! loses anything that holds less than an equal share, and one that nobody writes to leaves its room to
//! others. What is not in a log's file yet stays in any case, and counts.
//!
//! Nobody holds the lock of the budget while he asks a log for anything, and a log may take it while it holds
//! its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use host::Mutex;

use crate::config::Own;

/// How many logs are asked for room at a time. Those that hold most may have nothing that is in a file.
const ASKED: usize = 8;

/// Somebody who holds recent batches.
pub(super) trait Holder: Send + Sync {
    /// Gives up old batches that can be read elsewhere, of so many bytes if there are.
    fn give_up(&self, bytes: u64);
}

#[derive(Default)]
struct State {
    next: u64,
    held: u64,
    holders: BTreeMap<u64, (u64, Weak<dyn Holder>)>,
    /// By what they hold.
    order: BTreeSet<(u64, u64)>,
}

/// The budget of all logs. Clones share it.
#[derive(Clone)]
pub(crate) struct Recent {
    most: u64,
    state: Arc<Mutex<State>>,
}

/// What one log holds; given back when it is dropped.
pub(super) struct Share {
    number: u64,
    held: u64,
    of: Recent,
}

impl Recent {
    /// As configured.
    pub(crate) fn of(own: &Own) -> Recent {
        Recent { most: own.recent_max.0, state: Arc::default() }
    }

    /// The share of another log, which holds nothing yet.
    pub(super) fn share(&self, holder: Weak<dyn Holder>) -> Share {
        let mut state = self.state.lock();
        state.next += 1;
        let number = state.next;
        state.holders.insert(number, (0, holder));
        Share { number, held: 0, of: self.clone() }
    }

    /// Has those who hold most give up what is too much. Whoever calls this holds no lock of a log.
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
    /// The budget of which it is.
    pub(super) fn budget(&self) -> &Recent {
        &self.of
    }

    /// The log holds so many bytes now. True if there may be too many in all.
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

    /// A log that gives up whatever is asked of it, but for what is not in its file yet.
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
    fn one_budget_is_shared_by_who_uses_it() {
        let own = Own { recent_max: host::unit::Size(1200), ..Own::default() };
        let recent = Recent::of(&own);
        let logs: Vec<_> = (0..4).map(|_| Log::open(&recent, 0)).collect();
        let held = || logs.iter().map(|log| log.held()).collect::<Vec<_>>();
        (0..20).for_each(|_| logs[0].push(&recent, 100));
        assert_eq!(held(), [1200, 0, 0, 0], "all of it while nobody else wants any");
        logs[1].push(&recent, 100);
        (0..20).for_each(|_| logs[2].push(&recent, 100));
        assert_eq!(held(), [600, 100, 500, 0], "who has less than a share loses nothing");
        (0..20).for_each(|_| logs.iter().for_each(|log| log.push(&recent, 10)));
        assert!(held().iter().sum::<u64>() <= 1200 && held()[1] == 300, "{:?}", held());

        drop(logs);
        assert_eq!(recent.state.lock().held, 0);
        assert!(recent.state.lock().holders.is_empty());
        let stuck = Log::open(&recent, 5000);
        let other = Log::open(&recent, 0);
        stuck.push(&recent, 5000);
        other.push(&recent, 100);
        assert_eq!((stuck.held(), other.held()), (5000, 0), "what is nowhere else stays");
    }
}
