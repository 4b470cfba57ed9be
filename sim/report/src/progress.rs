//! Progress of a sweep, tour or run, on stderr. On a terminal, one line is updated in place.
//! Otherwise a new line is printed every few seconds, which keeps a CI log alive without flooding
//! it. The remaining time is estimated from the average rate so far.

use std::io::{self, IsTerminal};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use host::human::format_seconds;

use crate::terminal::{print_stderr, print_stderr_unescaped};
use crate::text::{count_with_noun, format_thousands};

/// Whether a progress line is currently on the terminal.
static IS_PROGRESS_VISIBLE: AtomicBool = AtomicBool::new(false);

/// Work that finishes within this time shows no progress.
const FIRST_UPDATE_DELAY: Duration = Duration::from_secs(1);
/// The interval between progress updates after the initial delay.
const UPDATE_INTERVAL: Duration = Duration::from_millis(200);

/// Runs `work`. If it takes longer than a second, another thread calls `update` periodically until
/// it finishes.
pub fn run_with_progress_updates<T>(
    mut update: impl FnMut() + Send,
    work: impl FnOnce() -> T,
) -> T {
    std::thread::scope(|scope| {
        let (_working, finished) = channel::<()>();
        // If the thread cannot be spawned, the work runs without progress updates.
        let _ = std::thread::Builder::new().spawn_scoped(scope, move || {
            let mut wait = FIRST_UPDATE_DELAY;
            while finished.recv_timeout(wait) == Err(RecvTimeoutError::Timeout) {
                update();
                wait = UPDATE_INTERVAL;
            }
        });
        work()
    })
}

/// A rate-limited progress line on stderr.
pub struct ProgressLine {
    label: String,
    /// The plural name of the counted items, such as "seeds".
    item_noun: &'static str,
    total: u64,
    pub started_at: Instant,
    last_drawn: Instant,
    min_interval: Duration,
    is_terminal: bool,
}

impl ProgressLine {
    /// Creates a progress line for `total` seeds.
    pub fn new(name: &str, total: u64) -> ProgressLine {
        let terminal = io::stderr().is_terminal();
        let now = Instant::now();
        let pause = Duration::from_millis(if terminal { 100 } else { 5_000 });
        let label = name.to_string();
        let item_noun = "seeds";
        ProgressLine {
            label,
            item_noun,
            total,
            started_at: now,
            last_drawn: now,
            min_interval: pause,
            is_terminal: terminal,
        }
    }

    /// Creates a progress line for a few slow items. A terminal shows every update; other outputs
    /// get one every 30 s at most.
    pub fn for_slow_items(name: &str, total: u64, noun: &'static str) -> ProgressLine {
        let mut progress = ProgressLine::new(name, total);
        progress.item_noun = noun;
        progress.min_interval =
            if progress.is_terminal { Duration::ZERO } else { Duration::from_secs(30) };
        progress
    }

    /// Sets the plural name of the counted items.
    pub fn with_item_noun(mut self, noun: &'static str) -> ProgressLine {
        self.item_noun = noun;
        self
    }

    /// Replaces the name at the start of the line.
    pub fn set_label(&mut self, name: String) {
        self.label = name;
    }

    /// Reports that `done` items have finished, of which `failed` have failed.
    pub fn tick(&mut self, done: u64, failed: u64) {
        self.draw(|p| {
            format_count_progress(
                &p.label,
                done,
                (p.total, p.item_noun),
                failed,
                p.started_at.elapsed(),
            )
        });
    }

    /// Like [`ProgressLine::tick`], for work that ends at `deadline` and not after a total.
    pub fn tick_until(&mut self, deadline: Instant, done: u64, failed: u64) {
        self.draw(|p| {
            let left = deadline.saturating_duration_since(Instant::now()).as_secs();
            let done = count_with_noun(done, p.item_noun);
            format!("{}  {done}  {left} s left  {failed} failed", p.label)
        });
    }

    /// Reports the virtual time that a run has reached. The total must be the latest virtual time
    /// at which the load can end.
    pub fn tick_virtual_time(&mut self, at_ns: u64) {
        self.draw(|p| format_run_progress(&p.label, at_ns, p.total, p.started_at.elapsed()));
    }

    /// Reports the elapsed wall-clock time. The total must be the expected number of seconds; it is
    /// omitted once exceeded.
    pub fn tick_elapsed(&mut self) {
        self.draw(|p| match p.started_at.elapsed().as_secs() {
            elapsed if elapsed > p.total => format!("{}  {elapsed} s elapsed", p.label),
            elapsed => format!("{}  {elapsed} of {} s", p.label, p.total),
        });
    }

    /// Reports the current `step` of work whose total is unknown, and how many items are `done`.
    pub fn tick_step(&mut self, step: &str, done: u64) {
        self.draw(|p| {
            let done = count_with_noun(done, p.item_noun);
            format!("{}  {step}  {done}  {} s", p.label, p.started_at.elapsed().as_secs())
        });
    }

    fn draw(&mut self, line: impl FnOnce(&ProgressLine) -> String) {
        if self.last_drawn.elapsed() < self.min_interval {
            return;
        }
        self.last_drawn = Instant::now();
        let line = line(self);
        if self.is_terminal {
            print_stderr_unescaped(&format!("\r\x1b[2K{line}"));
            IS_PROGRESS_VISIBLE.store(true, Ordering::SeqCst);
        } else {
            print_stderr_unescaped(&format!("{line}\n"));
        }
    }

    /// Removes the progress line, so that other output can be printed.
    pub fn clear(&mut self) {
        clear_progress_line();
    }
}

/// Removes the progress line from the terminal, if there is one.
pub fn clear_progress_line() {
    if IS_PROGRESS_VISIBLE.swap(false, Ordering::SeqCst) {
        print_stderr_unescaped("\r\x1b[2K");
    }
}

/// Writes a diagnostic to stderr, after removing any progress line.
pub fn print_diagnostic(text: &str) {
    clear_progress_line();
    print_stderr(text);
}

fn format_count_progress(
    name: &str,
    done: u64,
    (total, noun): (u64, &str),
    failed: u64,
    elapsed: Duration,
) -> String {
    let rate = done as f64 / elapsed.as_secs_f64().max(1e-3);
    let left = (total - done.min(total)) as f64 / rate.max(1e-9);
    let left = if done == 0 { "?".to_string() } else { format!("{left:.0} s") };
    format!(
        "{name}  {} of {} {noun}  {rate:.1}/s  {left} left  {failed} failed",
        format_thousands(done),
        format_thousands(total)
    )
}

fn format_run_progress(name: &str, at_ns: u64, end_ns: u64, elapsed: Duration) -> String {
    let at = format_seconds(at_ns);
    let elapsed_s = elapsed.as_secs();
    if at_ns >= end_ns {
        return format!(
            "{name}  virtual time {at}, settling and running checks  {elapsed_s} s elapsed"
        );
    }
    format!(
        "{name}  virtual time {at}, load ends by {}  {elapsed_s} s elapsed",
        format_seconds(end_ns)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_line_shows_virtual_time_and_phase() {
        let at = |ns| format_run_progress("swarm", ns, 9_000_000_000, Duration::from_secs(7));
        assert_eq!(
            at(1_500_000_000),
            "swarm  virtual time 1.500 s, load ends by 9.000 s  7 s elapsed"
        );
        assert_eq!(
            at(9_500_000_000),
            "swarm  virtual time 9.500 s, settling and running checks  7 s elapsed"
        );
    }

    #[test]
    fn long_work_gets_repeated_updates() {
        let (sender, updates) = channel();
        assert_eq!(
            run_with_progress_updates(
                move || sender.send(()).unwrap(),
                || updates.iter().take(2).count()
            ),
            2
        );
    }

    #[test]
    fn line_shows_count_rate_and_remaining_time() {
        let text =
            format_count_progress("swarm", 500, (2_000, "seeds"), 1, Duration::from_secs(10));
        assert_eq!(text, "swarm  500 of 2,000 seeds  50.0/s  30 s left  1 failed");
        assert!(
            format_count_progress("swarm", 0, (9, "runs"), 0, Duration::ZERO).contains("? left")
        );
    }
}
