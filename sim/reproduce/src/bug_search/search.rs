//! Searches all seed ranges for all bugs on several threads, then shrinks one failing seed per bug.

use std::fs;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use kernel::error::Error;
use kernel::parallel::{Stop, for_each, locked};
use kernel::session::Session;
use report::progress::Progress;

use super::range::{RANGES, RangeResult};
use super::result::{BugResult, SearchResult, ShrunkSize};
use super::target::{Skipped, Target, select};

/// Clock ticks per second in /proc/self/stat.
const TICKS_PER_SECOND: f64 = 100.0;

/// The configuration of a bug search.
#[derive(Debug)]
pub struct Config {
    /// The names of the injected bugs. If empty, all except the harmless `neutral_*` ones are
    /// selected.
    pub bugs: Vec<String>,
    /// The seeds, which are split into 20 ranges.
    pub seeds: Range<u64>,
    /// The time limit of the whole search.
    pub budget: Option<Duration>,
    /// The time limit for shrinking one failing seed per bug. Zero disables shrinking.
    pub shrink_budget: Duration,
    /// Branch from seeds that reach new coverage.
    pub guided: bool,
    /// The number of threads.
    pub jobs: usize,
}

/// A validated bug search, ready to run.
pub struct Search<'a> {
    session: &'a Session,
    config: Config,
    targets: Vec<Target>,
    range_length: u64,
    state: Arc<Mutex<State>>,
}

/// The results so far.
struct State {
    /// The results for each bug, in the order of `Search::targets`.
    bugs: Vec<BugState>,
    skipped: Vec<Skipped>,
    seeds: Range<u64>,
    started: Instant,
    /// `None` once the result has been taken.
    progress: Option<Progress>,
}

struct BugState {
    name: &'static str,
    ranges: Vec<RangeResult>,
    shrunk: Option<ShrunkSize>,
}

impl<'a> Search<'a> {
    /// Checks the config and loads the scenarios. The time budget starts here.
    pub fn new(session: &'a Session, config: Config) -> Result<Search<'a>, Error> {
        let Range { start, end } = config.seeds;
        let range_length = (end - start) / RANGES;
        if range_length == 0 {
            let text = format!(
                "cannot split seeds {start}..{end} into {RANGES} ranges; give a larger \
                 --seeds range"
            );
            return Err(Error::usage(text));
        }
        let (targets, skipped) = select(session, &config.bugs)?;
        let empty =
            |target: &Target| BugState { name: target.name, ranges: Vec::new(), shrunk: None };
        let state = State {
            bugs: targets.iter().map(empty).collect(),
            skipped,
            seeds: start..end,
            started: Instant::now(),
            progress: Some(Progress::of("plants", targets.len() as u64 * RANGES, "ranges")),
        };
        Ok(Search { session, config, targets, range_length, state: Arc::new(Mutex::new(state)) })
    }

    /// Returns a handle with which any thread can take the result, even while seeds are still
    /// running.
    pub fn handle(&self) -> SearchHandle {
        SearchHandle(self.state.clone())
    }

    /// Searches until all ranges are finished, the budget is spent or `interrupted` returns true. Finished ranges are
    /// kept, even if an error ends the search.
    pub fn run(&self, interrupted: Stop<'_>) -> Result<(), Error> {
        let Search { session, config, targets, range_length, state } = self;
        let deadline = config.budget.map(|budget| locked(state).started + budget);
        let first_error = Mutex::new(None);
        let stop = || {
            let is_late = deadline.is_some_and(|deadline| Instant::now() >= deadline);
            interrupted() || locked(&first_error).is_some() || is_late
        };
        let search = |index: usize| {
            let range = (index / targets.len()) as u64;
            let bug = index % targets.len();
            let first = config.seeds.start + range * range_length;
            match targets[bug].search(
                session,
                range,
                first..first + range_length,
                config.guided,
                &stop,
            ) {
                Ok(Some(result)) => locked(state).add(bug, result),
                Ok(None) => {}
                Err(error) => {
                    locked(&first_error).get_or_insert(error);
                }
            }
        };
        for_each(targets.len() * RANGES as usize, config.jobs, &stop, search, |_, ()| ());
        // Guided searches are not shrunk: if a branch caught the bug, its seed alone does not fail.
        if !config.shrink_budget.is_zero() && !config.guided {
            self.shrink_first_catches(interrupted, &stop);
        }
        locked(&first_error).take().map_or(Ok(()), Err)
    }

    fn shrink_first_catches(&self, interrupted: Stop<'_>, stop: Stop<'_>) {
        for (bug, target) in self.targets.iter().enumerate() {
            let first = {
                let ranges = &locked(&self.state).bugs[bug].ranges;
                let first = ranges.iter().filter(|r| r.caught.is_some()).min_by_key(|r| r.range);
                first.and_then(|r| r.caught.clone())
            };
            let Some(catch) = first else { continue };
            if stop() {
                return;
            }
            let size = kernel::shrink::size(
                self.session,
                &target.swarms[catch.scenario],
                &target.options(catch.seed),
                self.config.shrink_budget,
                self.config.jobs,
                interrupted,
            );
            locked(&self.state).bugs[bug].shrunk =
                size.map(|(faults, operations)| ShrunkSize { faults, operations });
        }
    }
}

impl State {
    fn ranges(&self) -> impl Iterator<Item = &RangeResult> {
        self.bugs.iter().flat_map(|bug| &bug.ranges)
    }

    fn add(&mut self, bug: usize, result: RangeResult) {
        self.bugs[bug].ranges.push(result);
        let finished = self.ranges().count() as u64;
        let missed = self.ranges().filter(|r| r.caught.is_none()).count() as u64;
        if let Some(progress) = &mut self.progress {
            progress.tick(finished, missed);
        }
    }
}

/// Shares the state of a [`Search`] with another thread.
pub struct SearchHandle(Arc<Mutex<State>>);

impl SearchHandle {
    /// Returns the result of the finished ranges. Later calls on any handle of the same search
    /// return `None`.
    pub fn finish(&self) -> Option<SearchResult> {
        let mut state = locked(&self.0);
        state.progress.take()?.clear();
        let wall: f64 = state.ranges().map(|r| r.wall.as_secs_f64()).sum();
        let cpu_fraction = cpu_seconds().map_or(1.0, |cpu| (cpu / wall.max(1e-9)).min(1.0));
        let result =
            |bug: &BugState| BugResult::new(bug.name, &bug.ranges, cpu_fraction, bug.shrunk);
        Some(SearchResult {
            bugs: state.bugs.iter().filter_map(result).collect(),
            targets: state.bugs.len(),
            skipped: state.skipped.clone(),
            seeds: state.seeds.clone(),
            elapsed: state.started.elapsed(),
            cut_short: state.bugs.iter().any(|bug| (bug.ranges.len() as u64) < RANGES),
        })
    }
}

/// Returns the CPU time of this process in seconds, if /proc is available.
fn cpu_seconds() -> Option<f64> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // The `comm` field in parentheses may contain anything. utime and stime are the 12th and 13th
    // fields after it.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let ticks = |i: usize| fields.get(i)?.parse::<f64>().ok();
    Some((ticks(11)? + ticks(12)?) / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_readable() {
        assert!(cpu_seconds().is_some_and(|s| s >= 0.0));
    }
}
