//! Lines of the plan that strike at each occurrence of an event. Such a line waits for as long as the load
//! lasts, and each occurrence makes another line of it: with a delay of its own, hosts that are chosen then,
//! and an end of its own. So strikes overlap as any two lines do: an occurrence that comes while an earlier
//! strike still lasts strikes too, and so does one that the fault itself brought about.
//!
//! A fault whose very act is its event would strike for ever at one instant; that run ends as a livelock.
//! Left out: parameters and lengths that differ from strike to strike; a seed draws them once for the line.

use super::{Due, World};
use crate::Time;

/// So many strikes at one instant have set each other off.
const AT_ONCE: usize = 1_000;

/// How a line strikes at each occurrence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Each {
    /// How often at most.
    pub times: u64,
    /// How long after the event: at least, and at most.
    pub after: (Time, Time),
}

/// One strike of such a line.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Strike {
    /// The line.
    pub of: usize,
    /// Which occurrence, counted from 1.
    pub nth: u64,
    /// How long after it.
    pub after: Time,
    at: Time,
}

/// Lines that strike at each occurrence, what their draws are keyed by, and what they have done.
#[derive(Debug, Default)]
pub(crate) struct Strikes {
    each: Vec<(usize, u64, Each)>,
    /// In order; each is a line of its own, after those of the plan.
    pub made: Vec<Strike>,
}

impl Strikes {
    /// A line strikes from now on.
    pub fn listen(&mut self, line: usize, key: u64, each: Each) {
        self.each.push((line, key, each));
    }

    /// Whether a line has become others.
    pub fn has(&self, line: usize) -> bool {
        self.made.iter().any(|strike| strike.of == line)
    }
}

impl World {
    /// The event of a line has happened on a host, from which its delay counts.
    pub(crate) fn heard(&mut self, line: usize, there: usize, from: Time, after: Time) {
        let mut line = line;
        let mut after = after;
        if let Some((of, key, each)) = self.strikes.each.iter().find(|e| e.0 == line).copied() {
            let made = &mut self.strikes.made;
            let nth = 1 + made.iter().rev().find(|s| s.of == of).map_or(0, |s| s.nth);
            if nth > each.times {
                return;
            }
            if made.len() >= AT_ONCE && made[made.len() - AT_ONCE].at == from {
                self.livelock = Some("a fault that waits for its own act strikes for ever".into());
                return;
            }
            let mut rng = self.draws.stream("strike", key, nth);
            after = rng.between(each.after.0, each.after.1);
            made.push(Strike { of, nth, after, at: from });
            line = self.effects.len() - 1;
            self.effects.push(0);
        }
        self.schedule(from + after, Due::Fire { line, there: Some(there) });
    }
}
