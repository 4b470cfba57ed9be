//! Searches all seed ranges for all bugs on several threads, then shrinks one failing seed per bug.

use std::fs;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use report::progress::ProgressLine;
use runner::error::Error;
use runner::parallel::{ShouldStopFn, lock_ignoring_poison, parallel_for_each};
use runner::session::Session;
use sweep::search::AimedRun;

use super::range::{SEED_RANGE_COUNT, SeedRangeResult};
use super::result::{BugCatchStats, BugSearchResult, ShrunkCaseSize};
use super::target::{SkippedBugs, TargetBug, select_target_bugs};

/// Clock ticks per second in /proc/self/stat.
const CLOCK_TICKS_PER_SECOND: f64 = 100.0;

/// The configuration of a bug search.
#[derive(Debug)]
pub struct BugSearchConfig {
    /// The names of the injected bugs. If empty, all except the harmless `neutral_*` ones are
    /// selected.
    pub bug_names: Vec<String>,
    /// The seeds, which are split into 20 ranges.
    pub seed_range: Range<u64>,
    /// The time limit of the whole search.
    pub time_limit: Option<Duration>,
    /// The time limit for shrinking one failing seed per bug. Zero disables shrinking.
    pub shrink_time_limit: Duration,
    /// Whether to search as `sweep --search` does.
    pub is_guided: bool,
    /// The number of threads.
    pub jobs: usize,
}

/// A validated bug search, ready to run.
pub struct BugSearch<'a> {
    session: &'a Session,
    config: BugSearchConfig,
    target_bugs: Vec<TargetBug>,
    seeds_per_range: u64,
    partial_results: Arc<Mutex<SearchResultsSoFar>>,
}

/// The results so far.
struct SearchResultsSoFar {
    /// The results for each bug, in the order of `BugSearch::target_bugs`.
    bugs: Vec<PartialBugResults>,
    skipped_bugs: Vec<SkippedBugs>,
    seed_range: Range<u64>,
    started: Instant,
    /// `None` once the result has been taken.
    progress_line: Option<ProgressLine>,
}

struct PartialBugResults {
    bug_name: &'static str,
    range_results: Vec<SeedRangeResult>,
    shrunk_size: Option<ShrunkCaseSize>,
}

impl<'a> BugSearch<'a> {
    /// Checks the config and loads the scenarios. The time budget starts here.
    pub fn new(session: &'a Session, config: BugSearchConfig) -> Result<BugSearch<'a>, Error> {
        let Range { start, end } = config.seed_range;
        let seeds_per_range = (end - start) / SEED_RANGE_COUNT;
        if seeds_per_range == 0 {
            let text = format!(
                "cannot split seeds {start}..{end} into {SEED_RANGE_COUNT} ranges; give a larger \
                 --seeds range"
            );
            return Err(Error::usage(text));
        }
        let (target_bugs, skipped_bugs) = select_target_bugs(session, &config.bug_names)?;
        let empty = |target: &TargetBug| PartialBugResults {
            bug_name: target.name,
            range_results: Vec::new(),
            shrunk_size: None,
        };
        let state = SearchResultsSoFar {
            bugs: target_bugs.iter().map(empty).collect(),
            skipped_bugs,
            seed_range: start..end,
            started: Instant::now(),
            progress_line: Some(ProgressLine::for_slow_items(
                "plants",
                target_bugs.len() as u64 * SEED_RANGE_COUNT,
                "ranges",
            )),
        };
        Ok(BugSearch {
            session,
            config,
            target_bugs,
            seeds_per_range,
            partial_results: Arc::new(Mutex::new(state)),
        })
    }

    /// Returns a handle with which any thread can take the result, even while seeds are still
    /// running.
    pub fn result_handle(&self) -> BugSearchHandle {
        BugSearchHandle(self.partial_results.clone())
    }

    /// Searches until all ranges are finished, the budget is spent or `interrupted` returns true.
    /// Finished ranges are kept, even if an error ends the search.
    pub fn run(&self, interrupted: ShouldStopFn<'_>) -> Result<(), Error> {
        let BugSearch { session, config, target_bugs, seeds_per_range, partial_results } = self;
        let deadline =
            config.time_limit.map(|budget| lock_ignoring_poison(partial_results).started + budget);
        let first_error = Mutex::new(None);
        let stop = || {
            let is_late = deadline.is_some_and(|deadline| Instant::now() >= deadline);
            interrupted() || lock_ignoring_poison(&first_error).is_some() || is_late
        };
        let search = |index: usize| {
            let range = (index / target_bugs.len()) as u64;
            let bug = index % target_bugs.len();
            let first = config.seed_range.start + range * seeds_per_range;
            match target_bugs[bug].run_until_caught(
                session,
                range,
                first..first + seeds_per_range,
                config.is_guided,
                &stop,
            ) {
                Ok(Some(result)) => {
                    lock_ignoring_poison(partial_results).add_range_result(bug, result)
                }
                Ok(None) => {}
                Err(error) => {
                    lock_ignoring_poison(&first_error).get_or_insert(error);
                }
            }
        };
        parallel_for_each(
            target_bugs.len() * SEED_RANGE_COUNT as usize,
            config.jobs,
            &stop,
            search,
            |_, ()| (),
        );
        if !config.shrink_time_limit.is_zero() {
            self.shrink_first_catches(interrupted, &stop);
        }
        lock_ignoring_poison(&first_error).take().map_or(Ok(()), Err)
    }

    fn shrink_first_catches(&self, interrupted: ShouldStopFn<'_>, stop: ShouldStopFn<'_>) {
        for (bug, target) in self.target_bugs.iter().enumerate() {
            let first = {
                let ranges = &lock_ignoring_poison(&self.partial_results).bugs[bug].range_results;
                let first =
                    ranges.iter().filter(|r| r.first_catch.is_some()).min_by_key(|r| r.range_index);
                first.and_then(|r| r.first_catch.clone())
            };
            let Some(catch) = first else { continue };
            if stop() {
                return;
            }
            let scenario = &target.swarm_scenarios[catch.scenario_index];
            let (scenario, _) = AimedRun::prepare(catch.aimed.as_ref(), scenario, catch.seed);
            let size = explain::shrink::shrink_and_count(
                self.session,
                &scenario,
                &target.run_options(catch.seed),
                self.config.shrink_time_limit,
                self.config.jobs,
                interrupted,
            );
            lock_ignoring_poison(&self.partial_results).bugs[bug].shrunk_size =
                size.map(|(fault_count, operation_count)| ShrunkCaseSize {
                    fault_count,
                    operation_count,
                });
        }
    }
}

impl SearchResultsSoFar {
    fn range_results(&self) -> impl Iterator<Item = &SeedRangeResult> {
        self.bugs.iter().flat_map(|bug| &bug.range_results)
    }

    fn add_range_result(&mut self, bug: usize, result: SeedRangeResult) {
        self.bugs[bug].range_results.push(result);
        let finished = self.range_results().count() as u64;
        let missed = self.range_results().filter(|r| r.first_catch.is_none()).count() as u64;
        if let Some(progress) = &mut self.progress_line {
            progress.tick(finished, missed);
        }
    }
}

/// Shares the state of a [`BugSearch`] with another thread.
pub struct BugSearchHandle(Arc<Mutex<SearchResultsSoFar>>);

impl BugSearchHandle {
    /// Returns the result of the finished ranges. Later calls on any handle of the same search
    /// return `None`.
    pub fn take_result(&self) -> Option<BugSearchResult> {
        let mut state = lock_ignoring_poison(&self.0);
        state.progress_line.take()?.clear();
        let wall: f64 = state.range_results().map(|r| r.wall_time.as_secs_f64()).sum();
        let cpu_fraction = process_cpu_seconds().map_or(1.0, |cpu| (cpu / wall.max(1e-9)).min(1.0));
        let result = |bug: &PartialBugResults| {
            BugCatchStats::new(bug.bug_name, &bug.range_results, cpu_fraction, bug.shrunk_size)
        };
        Some(BugSearchResult {
            bugs: state.bugs.iter().filter_map(result).collect(),
            selected_bug_count: state.bugs.len(),
            skipped_bugs: state.skipped_bugs.clone(),
            seed_range: state.seed_range.clone(),
            elapsed: state.started.elapsed(),
            stopped_early: state
                .bugs
                .iter()
                .any(|bug| (bug.range_results.len() as u64) < SEED_RANGE_COUNT),
        })
    }
}

/// Returns the CPU time of this process in seconds, if /proc is available.
fn process_cpu_seconds() -> Option<f64> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // The `comm` field in parentheses may contain anything. utime and stime are the 12th and 13th
    // fields after it.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let ticks = |i: usize| fields.get(i)?.parse::<f64>().ok();
    Some((ticks(11)? + ticks(12)?) / CLOCK_TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_readable() {
        assert!(process_cpu_seconds().is_some_and(|s| s >= 0.0));
    }
}
