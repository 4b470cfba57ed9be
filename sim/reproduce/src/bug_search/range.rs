//! Searches one range of seeds, and measures the waiting time until the bug is caught.
//!
//! A range in which the bug is not caught is right-censored, as in survival analysis. Censored
//! times sort above all others, so a quantile is either an observed value or only a lower bound.

use std::ops::Range;
use std::time::{Duration, Instant};

use runner::error::Error;

/// The number of ranges into which the seeds are split.
pub(super) const SEED_RANGE_COUNT: u64 = 20;

/// A seed that caught the bug, and the check that failed.
#[derive(Clone, Debug)]
pub(super) struct BugCatch {
    pub failed_check: String,
    pub seed: u64,
    /// The index of the scenario in the default sweep.
    pub scenario_index: usize,
    /// The faults that a guided search had added to the seed.
    pub aimed: Option<sweep::search::AimedRun>,
}

/// The result of searching one range.
#[derive(Clone, Debug)]
pub(super) struct SeedRangeResult {
    /// The index of the range.
    pub range_index: u64,
    /// How many seeds were run, including the one that failed.
    pub seeds_run: u64,
    pub first_catch: Option<BugCatch>,
    /// Elapsed wall time.
    pub wall_time: Duration,
}

/// Runs seeds until one catches the bug or returns an error. Returns `None` if `stop` ended the
/// search.
pub(super) fn run_seeds_until_caught(
    range_index: u64,
    seeds: Range<u64>,
    stop: &dyn Fn() -> bool,
    run_seed: &mut dyn FnMut(u64) -> Result<Option<BugCatch>, Error>,
) -> Result<Option<SeedRangeResult>, Error> {
    let started = Instant::now();
    let mut seeds_run = 0;
    let mut first_catch = None;
    for seed in seeds {
        if stop() {
            return Ok(None);
        }
        seeds_run += 1;
        first_catch = run_seed(seed)?;
        if first_catch.is_some() {
            break;
        }
    }
    Ok(Some(SeedRangeResult { range_index, seeds_run, first_catch, wall_time: started.elapsed() }))
}

/// The number of seeds or the CPU time until a bug was caught, or a lower bound if it was not.
/// The order of the variants makes censored times sort after all others.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(super) enum TimeToCatch<T> {
    /// The bug was caught after this long.
    Caught(T),
    /// The bug was still not caught after this long: a lower bound.
    Censored(T),
}

impl<T: Copy + PartialOrd> TimeToCatch<T> {
    /// Returns what each range `spent`, in ascending order, censored if it did not catch the bug.
    pub fn sorted(ranges: &[SeedRangeResult], spent: impl Fn(&SeedRangeResult) -> T) -> Vec<Self> {
        let time = |range: &SeedRangeResult| match range.first_catch {
            Some(_) => TimeToCatch::Caught(spent(range)),
            None => TimeToCatch::Censored(spent(range)),
        };
        let mut all: Vec<Self> = ranges.iter().map(time).collect();
        all.sort_by(|a, b| a.partial_cmp(b).expect("a time is never NaN"));
        all
    }

    /// The value, unless it is censored.
    pub(crate) fn uncensored(self) -> Option<T> {
        match self {
            TimeToCatch::Caught(value) => Some(value),
            TimeToCatch::Censored(_) => None,
        }
    }

    /// Formats the value; a censored one as `> VALUE`.
    pub(crate) fn format_with(self, text: impl Fn(T) -> String) -> String {
        match self {
            TimeToCatch::Caught(value) => text(value),
            TimeToCatch::Censored(value) => format!("> {}", text(value)),
        }
    }
}

#[cfg(test)]
mod tests {
    use report::text::format_thousands;
    use runner::claims::accept::quantile;
    use seed::outcome::exit;

    use super::*;

    #[test]
    fn quantiles_use_nearest_rank() {
        let twenty: Vec<u64> = (1..=20).collect();
        assert_eq!(quantile(&twenty, 50), Some(&10));
        assert_eq!(quantile(&twenty, 95), Some(&19));
        assert_eq!(quantile(&[7], 95), Some(&7));
        assert_eq!(quantile::<u64>(&[], 50), None);
    }

    fn make_catch(seed: u64) -> BugCatch {
        BugCatch { failed_check: "read_fresh".to_string(), seed, scenario_index: 0, aimed: None }
    }

    fn make_range_results(lengths: &[(u64, bool)]) -> Vec<SeedRangeResult> {
        let to_result = |(range, (seeds, caught)): (usize, &(u64, bool))| SeedRangeResult {
            range_index: range as u64,
            seeds_run: *seeds,
            first_catch: caught.then(|| make_catch(0)),
            wall_time: Duration::from_millis(*seeds),
        };
        lengths.iter().enumerate().map(to_result).collect()
    }

    fn seeds_to_catch_quantiles(lengths: &[(u64, bool)]) -> [Option<u64>; 2] {
        let all = TimeToCatch::sorted(&make_range_results(lengths), |range| range.seeds_run);
        [50, 95].map(|percent| quantile(&all, percent).and_then(|wait| wait.uncensored()))
    }

    #[test]
    fn censored_ranges_sort_above_all_catches() {
        assert_eq!(seeds_to_catch_quantiles(&[(2, false); 20]), [None, None]);
        // A catch in a range's last seed sorts before a censored range of the same length.
        let mut all = vec![(500, true); 19];
        all.push((500, false));
        assert_eq!(seeds_to_catch_quantiles(&all), [Some(500), Some(500)]);
        all[3].1 = false;
        assert_eq!(seeds_to_catch_quantiles(&all), [Some(500), None]);
        // A short range without a catch must not count as a quick catch.
        assert_eq!(seeds_to_catch_quantiles(&[(2, false), (2, false), (7, true)]), [None, None]);
        let above = TimeToCatch::Censored(500).format_with(format_thousands);
        assert_eq!(
            (above.as_str(), TimeToCatch::Caught(7).format_with(format_thousands).as_str()),
            ("> 500", "7")
        );
    }

    #[test]
    fn unrunnable_seed_is_an_error_and_not_a_miss() {
        let never_stop = || false;
        let search = |bad: u64| {
            run_seeds_until_caught(0, 0..9, &never_stop, &mut |seed| match seed {
                n if n == bad => Err(Error::new(exit::IO, "seed: the simulator itself panicked")),
                5 => Ok(Some(make_catch(seed))),
                _ => Ok(None),
            })
        };
        let failure = search(3).unwrap_err();
        assert_eq!(failure.exit_code, exit::IO);
        assert!(
            failure.message.contains("seed: the simulator itself panicked"),
            "{}",
            failure.message
        );
        let result = search(8).unwrap().unwrap();
        assert_eq!((result.seeds_run, result.first_catch.map(|c| c.seed)), (6, Some(5)));
        assert!(run_seeds_until_caught(0, 0..9, &|| true, &mut |_| Ok(None)).unwrap().is_none());
    }
}
