//! Detects madsim tasks that never stop running, such as a loop around `yield_now`. Each of their
//! polls advances the clock by only 50 to 100 ns, so a run with one would take hours.
//!
//! madsim does not count polls, but a timer can tell whether madsim was idle. When madsim jumps to
//! a timer, it fires the timer first and sets the clock afterwards. When it is busy, the clock has
//! already passed the deadline.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Wake, Waker};

use madsim::runtime::Handle;

use crate::Time;
use crate::madsim_clock::MadsimClock;

/// About 10 ms, and prime so that probes do not stay in step with a node's own timers.
const PROBE_INTERVAL_NS: Time = 9_999_991;
/// The number of consecutive busy probes that counts as a livelock. That is over a million polls,
/// the same limit as for a host task.
const LIVELOCK_PROBE_COUNT: u32 = 10;
/// The number of probes between two cleanups of madsim's task list.
const PROBES_PER_TASK_CLEANUP: Time = 100;

/// Sets a timer every [`PROBE_INTERVAL_NS`], and counts those that find madsim busy.
pub(super) struct LivelockDetector {
    clock: MadsimClock,
    /// The deadline of the pending probe.
    probe_deadline: Time,
    consecutive_busy_probes: Arc<AtomicU32>,
}

struct LivelockProbe {
    clock: MadsimClock,
    deadline: Time,
    consecutive_busy_probes: Arc<AtomicU32>,
    waker: Waker,
}

impl Wake for LivelockProbe {
    fn wake(self: Arc<LivelockProbe>) {
        if self.clock.now() < self.deadline {
            self.consecutive_busy_probes.store(0, Ordering::Relaxed);
        } else {
            self.consecutive_busy_probes.fetch_add(1, Ordering::Relaxed);
        }
        self.waker.wake_by_ref();
    }
}

impl LivelockDetector {
    pub fn new(clock: MadsimClock) -> LivelockDetector {
        LivelockDetector { clock, probe_deadline: 0, consecutive_busy_probes: Arc::default() }
    }

    /// If the pending probe has fired, sets the next one, which wakes `waker`. Returns the
    /// description of a livelock if there is one.
    pub(crate) fn check_and_rearm(
        &mut self,
        now: Time,
        waker: &Waker,
        handle: &Handle,
    ) -> Option<String> {
        if now < self.probe_deadline {
            return None;
        }
        let number = now / PROBE_INTERVAL_NS + 1;
        if number.is_multiple_of(PROBES_PER_TASK_CLEANUP) {
            // madsim remembers every finished task until the tasks are counted.
            handle.metrics().num_tasks();
        }
        self.probe_deadline = number * PROBE_INTERVAL_NS;
        let probe = LivelockProbe {
            clock: self.clock.clone(),
            deadline: self.probe_deadline,
            consecutive_busy_probes: self.consecutive_busy_probes.clone(),
            waker: waker.clone(),
        };
        self.clock.wake_at(self.probe_deadline, &Waker::from(Arc::new(probe)));
        (self.consecutive_busy_probes.load(Ordering::Relaxed) >= LIVELOCK_PROBE_COUNT).then(|| {
            "madsim tasks ran for 100 ms of virtual time without ever waiting; look for a loop around \
             `yield_now`, or tasks that keep waking each other"
                .to_string()
        })
    }
}
