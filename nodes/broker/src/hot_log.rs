//! Logging on the way of a request, as some brokers do it: `hot_log_lines` lines for each, every one with
//! time, level, place, offset and size. They are really formatted and go to a ring that keeps the last of
//! them, behind a lock that all threads share. What a line costs is charged to the thread that writes it,
//! by the bytes of the text (Work `log_line`), so all lines of a request are one piece of work.
//!
//! Left out: where the lines go from there (a file, a terminal), which costs a system call each.

use std::collections::VecDeque;
use std::fmt::Write;
use std::sync::Arc;

use host::{Clock, Host, Mutex, Thread, Wall, Work};

use crate::place::Place;

/// Lines that are kept.
const KEPT: usize = 256;

/// What a request goes through; each line tells of one.
const STEPS: [&str; 12] = [
    "request read",
    "request decoded",
    "leader found",
    "batch checked",
    "batch queued",
    "writer woken",
    "batch written",
    "batch synced",
    "waiters told",
    "answer built",
    "answer queued",
    "answer written",
];

/// The log of one broker. Cheap to clone.
#[derive(Clone)]
pub(crate) struct HotLog {
    lines: u64,
    clock: Clock,
    ring: Arc<Mutex<VecDeque<String>>>,
}

impl HotLog {
    /// Lines for each request; 0: there is no such log.
    pub(crate) fn new(host: &Host, lines: u64) -> HotLog {
        HotLog { lines, clock: host.clock(), ring: Arc::default() }
    }

    /// The lines of one request, which took `bytes` to `place`, from `offset` on.
    pub(crate) async fn request(&self, thread: &Thread, place: &Place, offset: i64, bytes: u64) {
        if self.lines == 0 {
            return;
        }
        let wall = self.clock.wall();
        let mut written = 0;
        for step in 0..self.lines {
            written += self.write(wall, step, place, offset, bytes);
        }
        thread.run(Work { kind: "log_line", bytes: written }, || ()).await;
    }

    /// One line that somebody writes who holds a lock, if requests are logged at all: the work that it is,
    /// for him to charge.
    pub(crate) fn held(&self, place: &Place, offset: i64, bytes: u64) -> Option<Work> {
        if self.lines == 0 {
            return None;
        }
        let bytes = self.write(self.clock.wall(), 4, place, offset, bytes);
        Some(Work { kind: "log_line", bytes })
    }

    /// Formats a line into the oldest one's place; the answer is its length.
    fn write(&self, wall: Wall, step: u64, place: &Place, offset: i64, bytes: u64) -> u64 {
        let mut ring = self.ring.lock();
        let mut text = match ring.len() < KEPT {
            true => String::new(),
            false => ring.pop_front().unwrap_or_default(),
        };
        text.clear();
        line(&mut text, wall, step, place, (offset, bytes));
        let len = text.len() as u64;
        ring.push_back(text);
        len
    }
}

/// One line.
pub(crate) fn line(out: &mut String, at: Wall, step: u64, place: &Place, what: (i64, u64)) {
    let micros = at.0 / 1_000 % 1_000_000;
    let seconds = at.0 / 1_000_000_000;
    let (year, month, day) = at.date();
    let hour = seconds / 3_600 % 24;
    let minute = seconds / 60 % 60;
    let second = seconds % 60;
    let word = STEPS[(step % STEPS.len() as u64) as usize];
    let Place { topic, partition } = place;
    let (offset, bytes) = what;
    write!(
        out,
        "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{micros:06}Z  INFO \
         broker::produce: {word} step={step} topic={topic} partition={partition} offset={offset} \
         bytes={bytes}"
    )
    .expect("a string takes everything");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_tells_when_what_and_where() {
        let mut text = String::new();
        let at = Wall(951_782_400_000_000_000 + 3_723_004_005_000);
        line(&mut text, at, 4, &Place::new("bench", 2), (17, 256));
        let wanted = "2000-02-29T01:02:03.004005Z  INFO broker::produce: batch queued step=4 topic=bench \
                      partition=2 offset=17 bytes=256";
        assert_eq!(text, wanted);
    }
}
