//! Measures how much of the load phase passed without progress. A seed tests nothing in that time.

use serde::{Deserialize, Serialize};

use crate::Time;

/// A longer gap between two acknowledged operations is idle time.
pub const IDLE_GAP_NS: Time = 250_000_000;

/// The part of the load phase from the first operation on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadActivity {
    /// Its length.
    pub load_ns: Time,
    /// The time in gaps of over 250 ms without an acknowledged operation.
    pub idle_ns: Time,
}

#[derive(Default)]
pub(crate) struct IdleMeter {
    first_invoked_at: Option<Time>,
    last_progress_at: Time,
    idle_ns: Time,
}

impl IdleMeter {
    #[inline]
    pub fn on_invocation(&mut self, now: Time) {
        if self.first_invoked_at.is_none() {
            self.first_invoked_at = Some(now);
            self.last_progress_at = now;
        }
    }

    #[inline]
    pub(crate) fn on_acknowledgement(&mut self, now: Time) {
        self.idle_ns += self.idle_until(now);
        self.last_progress_at = now;
    }

    fn idle_until(&self, now: Time) -> Time {
        let gap_ns = now.saturating_sub(self.last_progress_at);
        if gap_ns > IDLE_GAP_NS && self.first_invoked_at.is_some() { gap_ns } else { 0 }
    }

    /// `None` if no client invoked an operation in the load phase.
    pub fn finish(&self, load_ended_at: Time) -> Option<LoadActivity> {
        let load_ns = load_ended_at.saturating_sub(self.first_invoked_at?);
        Some(LoadActivity { load_ns, idle_ns: self.idle_ns + self.idle_until(load_ended_at) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Time = 1_000_000;

    #[test]
    fn only_long_gaps_after_the_first_invocation_are_idle() {
        let mut meter = IdleMeter::default();
        assert_eq!(meter.finish(1_000 * MS), None);
        meter.on_invocation(1_000 * MS);
        for at_ms in [1_250, 1_300, 2_300] {
            meter.on_invocation(at_ms * MS - 1);
            meter.on_acknowledgement(at_ms * MS);
        }
        let expected = LoadActivity { load_ns: 2_000 * MS, idle_ns: 1_700 * MS };
        assert_eq!(meter.finish(3_000 * MS), Some(expected));
    }
}
