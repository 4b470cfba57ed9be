//! Planned faults that fire at each occurrence of an event.
//!
//! Such a fault stays armed for the whole load phase. Each occurrence creates a new plan entry (a
//! firing) with a separate delay, choice of hosts and end time. Firings therefore overlap like any
//! two faults. An occurrence fires even while an earlier firing is active, and even if the fault
//! itself caused the occurrence.
//!
//! A fault that immediately emits its own trigger event would fire endlessly at one instant. Such a
//! run ends as a livelock.
//!
//! Not supported: parameters and durations that differ between firings. A seed samples them once
//! per fault.

use crate::Time;
use crate::draw::Draws;

/// This many firings at one instant are treated as a livelock.
const AT_ONCE: usize = 1_000;

/// The settings of a fault that fires at each occurrence of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Each {
    /// The maximum number of firings.
    pub times: u64,
    /// The minimum and maximum delay after the event.
    pub after: (Time, Time),
}

/// One firing of a repeating fault.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Strike {
    /// The plan entry of the repeating fault.
    pub of: usize,
    /// Which occurrence of the event caused this firing (1 = first).
    pub nth: u64,
    /// The delay after the event.
    pub after: Time,
    at: Time,
}

/// The repeating faults, each with the key of its random streams, and their firings.
#[derive(Debug, Default)]
pub(super) struct Strikes {
    each: Vec<(usize, u64, Each)>,
    /// All firings in order. Each has its own plan entry index, after the plan's entries.
    made: Vec<Strike>,
}

impl Strikes {
    /// Registers a repeating fault.
    pub fn listen(&mut self, line: usize, key: u64, each: Each) {
        self.each.push((line, key, each));
    }

    pub fn made(&self) -> &[Strike] {
        &self.made
    }

    /// Whether the fault fires at each occurrence of its event.
    pub fn repeats(&self, line: usize) -> bool {
        self.each.iter().any(|(of, ..)| *of == line)
    }

    /// Adds a firing for an occurrence at `at` and returns its delay. Returns `None` if the fault
    /// has reached its maximum number of firings. The error describes a livelock.
    pub fn strike(
        &mut self,
        draws: &Draws,
        line: usize,
        at: Time,
    ) -> Result<Option<Time>, &'static str> {
        let Some(&(of, key, each)) = self.each.iter().find(|(of, ..)| *of == line) else {
            return Ok(None);
        };
        let made = &mut self.made;
        let nth = 1 + made.iter().rev().find(|s| s.of == of).map_or(0, |s| s.nth);
        if nth > each.times {
            return Ok(None);
        }
        if made.len() >= AT_ONCE && made[made.len() - AT_ONCE].at == at {
            return Err("a fault triggers itself and fires in an endless loop");
        }
        let after = draws.stream("strike", key, nth).between(each.after.0, each.after.1);
        made.push(Strike { of, nth, after, at });
        Ok(Some(after))
    }
}
