//! How far a sweep, tour or run is, on stderr: on a terminal one line that is rewritten in place, elsewhere a
//! plain line every few seconds, so that a CI log neither fills nor falls silent. Results go to stdout and
//! never mix with it; what remains is estimated from the pace so far.

use std::io::{self, IsTerminal};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use crate::terminal::{err, err_raw};
use crate::text::{grouped, seconds};

/// Whether the last line of the terminal shows progress.
static DRAWN: AtomicBool = AtomicBool::new(false);

/// Work that is over sooner is not worth a line.
const QUIET: Duration = Duration::from_secs(1);
/// How often longer work is looked at.
const BEAT: Duration = Duration::from_millis(200);

/// Does some work; if it takes long, another thread calls `tell` again and again until it is done.
pub fn meanwhile<T>(mut tell: impl FnMut() + Send, work: impl FnOnce() -> T) -> T {
    std::thread::scope(|scope| {
        let (_working, over) = channel::<()>();
        // Without a thread to spare the work is done in silence.
        let _ = std::thread::Builder::new().spawn_scoped(scope, move || {
            let mut wait = QUIET;
            while over.recv_timeout(wait) == Err(RecvTimeoutError::Timeout) {
                tell();
                wait = BEAT;
            }
        });
        work()
    })
}

/// A line of progress.
pub struct Progress {
    name: String,
    /// What is counted.
    noun: &'static str,
    total: u64,
    begun: Instant,
    last: Instant,
    pause: Duration,
    terminal: bool,
}

impl Progress {
    /// Nothing is done yet of `total` seeds.
    pub fn new(name: &str, total: u64) -> Progress {
        let terminal = io::stderr().is_terminal();
        let now = Instant::now();
        let pause = Duration::from_millis(if terminal { 100 } else { 5_000 });
        let name = name.to_string();
        let noun = "seeds";
        Progress { name, noun, total, begun: now, last: now, pause, terminal }
    }

    /// Nothing is done yet of `total` runs of a study.
    pub fn runs(name: &str, total: u64) -> Progress {
        Progress { noun: "runs", ..Progress::new(name, total) }
    }

    /// Nothing is done yet of a few long runs or pages: each is told at once on a terminal, and twice a
    /// minute elsewhere.
    pub fn of(name: &str, total: u64, noun: &'static str) -> Progress {
        let mut progress = Progress::new(name, total);
        progress.noun = noun;
        progress.pause = if progress.terminal { Duration::ZERO } else { Duration::from_secs(30) };
        progress
    }

    /// What is counted.
    pub fn counting(mut self, noun: &'static str) -> Progress {
        self.noun = noun;
        self
    }

    /// What stands first from now on.
    pub fn rename(&mut self, name: String) {
        self.name = name;
    }

    /// So many seeds are done, and so many of them failed.
    pub fn tick(&mut self, done: u64, failed: u64) {
        self.draw(|p| line(&p.name, done, (p.total, p.noun), failed, p.begun.elapsed()));
    }

    /// A run has reached this virtual time; the total is the time at which its load ends at the latest.
    pub fn reached(&mut self, at_ns: u64) {
        self.draw(|p| line_of_run(&p.name, at_ns, p.total, p.begun.elapsed()));
    }

    /// More of the total has passed, which is one of seconds; or all of it, and the work goes on.
    pub fn waits(&mut self) {
        self.draw(|p| match p.begun.elapsed().as_secs() {
            spent if spent > p.total => format!("{}  {spent} s so far", p.name),
            spent => format!("{}  {spent} of {} s", p.name, p.total),
        });
    }

    fn draw(&mut self, line: impl FnOnce(&Progress) -> String) {
        if self.last.elapsed() < self.pause {
            return;
        }
        self.last = Instant::now();
        let line = line(self);
        if self.terminal {
            err_raw(&format!("\r\x1b[2K{line}"));
            DRAWN.store(true, Ordering::SeqCst);
        } else {
            err_raw(&format!("{line}\n"));
        }
    }

    /// Takes the line away, before something else is printed.
    pub fn clear(&mut self) {
        clear();
    }
}

/// Removes the progress line from the terminal, if there is one.
pub fn clear() {
    if DRAWN.swap(false, Ordering::SeqCst) {
        err_raw("\r\x1b[2K");
    }
}

/// Writes a diagnostic to stderr, on a line of its own even while progress is shown.
pub fn note(text: &str) {
    clear();
    err(text);
}

fn line(name: &str, done: u64, (total, noun): (u64, &str), failed: u64, spent: Duration) -> String {
    let rate = done as f64 / spent.as_secs_f64().max(1e-3);
    let left = (total - done.min(total)) as f64 / rate.max(1e-9);
    let left = if done == 0 { "?".to_string() } else { format!("{left:.0} s") };
    format!(
        "{name}  {} of {} {noun}  {rate:.1}/s  {left} left  {failed} failed",
        grouped(done),
        grouped(total)
    )
}

fn line_of_run(name: &str, at_ns: u64, end_ns: u64, spent: Duration) -> String {
    let at = seconds(at_ns);
    let spent_s = spent.as_secs();
    if at_ns >= end_ns {
        return format!("{name}  {at} virtual, settling and judging  {spent_s} s so far");
    }
    format!("{name}  {at} virtual, load until {} at most  {spent_s} s so far", seconds(end_ns))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_says_where_it_is() {
        let at = |ns| line_of_run("swarm", ns, 9_000_000_000, Duration::from_secs(7));
        assert_eq!(
            at(1_500_000_000),
            "swarm  1.500 s virtual, load until 9.000 s at most  7 s so far"
        );
        assert_eq!(at(9_500_000_000), "swarm  9.500 s virtual, settling and judging  7 s so far");
    }

    #[test]
    fn long_work_is_told_of_again_and_again() {
        let (tell, told) = channel();
        assert_eq!(meanwhile(move || tell.send(()).unwrap(), || told.iter().take(2).count()), 2);
    }

    #[test]
    fn a_line_says_how_far_and_how_long() {
        let text = line("swarm", 500, (2_000, "seeds"), 1, Duration::from_secs(10));
        assert_eq!(text, "swarm  500 of 2 000 seeds  50.0/s  30 s left  1 failed");
        assert!(line("swarm", 0, (9, "runs"), 0, Duration::ZERO).contains("? left"));
    }
}
