//! Lines of the plan that strike at each occurrence of an event. Such a line waits for as long as the load
//! lasts, and each occurrence makes another line of it: with a delay of its own, hosts that are chosen then,
//! and an end of its own. So strikes overlap as any two lines do: an occurrence that comes while an earlier
//! strike still lasts strikes too, and so does one that the fault itself brought about.
//!
//! A fault whose very act is its event would strike for ever at one instant; that run ends as a livelock.
//! Left out: parameters and lengths that differ from strike to strike; a seed draws them once for the line.

use crate::Time;
use crate::draw::Draws;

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
pub(super) struct Strikes {
    each: Vec<(usize, u64, Each)>,
    /// In order; each is a line of its own, after those of the plan.
    made: Vec<Strike>,
}

impl Strikes {
    /// A line strikes from now on.
    pub fn listen(&mut self, line: usize, key: u64, each: Each) {
        self.each.push((line, key, each));
    }

    pub fn made(&self) -> &[Strike] {
        &self.made
    }

    /// Whether the line strikes at each occurrence of its event.
    pub fn repeats(&self, line: usize) -> bool {
        self.each.iter().any(|(of, ..)| *of == line)
    }

    /// Adds a strike for an occurrence at `at` and returns its delay, unless the line has struck often enough.
    /// The error describes a livelock.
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
            return Err("a fault that waits for its own act strikes for ever");
        }
        let after = draws.stream("strike", key, nth).between(each.after.0, each.after.1);
        made.push(Strike { of, nth, after, at });
        Ok(Some(after))
    }
}
