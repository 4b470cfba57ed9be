//! Lets another thread notice that madsim tasks keep a run from continuing. They run outside any
//! host task, and nothing can interrupt them. The run itself never reads this state.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

thread_local! {
    static THIS_RUN: MadsimHeartbeat = MadsimHeartbeat(Arc::default());
}

/// Zero while the simulator has control. Otherwise one more than the inspections since it had.
#[derive(Clone)]
pub struct MadsimHeartbeat(Arc<AtomicU32>);

impl MadsimHeartbeat {
    /// The heartbeat of the run on this thread.
    pub fn of_this_run() -> MadsimHeartbeat {
        THIS_RUN.with(MadsimHeartbeat::clone)
    }

    pub(crate) fn set_in_madsim(is_in_madsim: bool) {
        THIS_RUN.with(|heartbeat| heartbeat.0.store(is_in_madsim.into(), Relaxed));
    }

    /// Returns the number of calls since the simulator last had control.
    pub fn inspect(&self) -> u32 {
        self.0.try_update(Relaxed, Relaxed, |count| (count > 0).then(|| count + 1)).unwrap_or(0)
    }
}
