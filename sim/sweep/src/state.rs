//! The state of a running sweep. Results are stored as soon as they finish, in any order, but are
//! counted and reported in seed order.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use explain::result::SeedResult;
use record::evidence::TestMistakeKind;
use runner::error::Error;
use runner::json;
use runner::origin::RunProvenance;
use runner::result_store::{LinesBySeed, ResultFile};
use seed::outcome::{Verdict, exit};

use super::announcements::Announcements;
use super::budget;
use super::directory::parse_seed_result;
use super::outcome::SweepResult;
use super::tally::SweepTally;

/// A notification from a running sweep to its caller.
#[derive(Clone, Copy, Debug)]
pub enum SweepEvent<'a> {
    /// The result of the next seed in order. It may have been stored by an earlier invocation.
    NextSeedResult {
        /// The result.
        result: &'a SeedResult,
        /// The result as it is stored, without the checksum.
        json: &'a str,
    },
    /// A seed has just finished.
    Progress {
        /// The number of seeds that this invocation has finished.
        finished: u64,
        /// The number of seeds that have failed so far.
        failed: u64,
    },
    /// A run has just failed in a way that no other has. Its second run may still make it `flaky`.
    FirstOfKind(Announcement<'a>),
}

/// The result of a sweep of only the failed run.
#[derive(Clone, Copy)]
pub struct Announcement<'a>(pub &'a SweepResult);

impl std::fmt::Debug for Announcement<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.tally.listed_failures.fmt(formatter)
    }
}

pub type SweepObserver = Box<dyn FnMut(SweepEvent<'_>) + Send>;

pub struct SweepState {
    /// The result so far. Its tally covers the seeds below `next_seed_to_tally`.
    result: SweepResult,
    /// The build and scenario version with which the seeds of a seed list originally failed.
    seed_list_provenance: Option<RunProvenance>,
    results_file: ResultFile,
    /// Finished seeds that are waiting for an earlier seed. They are kept as JSON lines, which take
    /// much less memory than parsed results.
    out_of_order_results: LinesBySeed,
    next_seed_to_tally: u64,
    last_tallied_seed: Option<u64>,
    finished_count: u64,
    /// The failed seeds among `out_of_order_results`, which the tally does not have yet.
    untallied_failures: BTreeSet<u64>,
    started_at: Instant,
    /// Whether the first result showed a setup mistake, where no client succeeds. If so, no other
    /// seed is run.
    is_misconfigured: bool,
    /// Whether the sweep ran to completion.
    is_complete: bool,
    /// Whether the result has been taken. Later seeds are dropped.
    is_closed: bool,
    observer: SweepObserver,
    announcements: Announcements,
}

impl SweepState {
    pub fn new(
        result: SweepResult,
        seed_list_provenance: Option<RunProvenance>,
        results_file: ResultFile,
        stored: LinesBySeed,
    ) -> SweepState {
        SweepState {
            next_seed_to_tally: result.requested_seeds.range.start,
            announcements: Announcements::new(result.clone()),
            result,
            seed_list_provenance,
            results_file,
            out_of_order_results: stored,
            last_tallied_seed: None,
            finished_count: 0,
            untallied_failures: BTreeSet::new(),
            started_at: Instant::now(),
            is_misconfigured: false,
            is_complete: false,
            is_closed: false,
            observer: Box::new(|_| {}),
        }
    }

    pub(crate) fn set_observer(&mut self, observer: SweepObserver) {
        self.observer = observer;
    }

    /// Whether further results would be dropped.
    pub(crate) fn rejects_results(&self) -> bool {
        self.is_misconfigured || self.result.has_ended_without_faults || self.is_closed
    }

    /// Tells the observer of a failure that is the first of its kind, after calling `prepare`.
    pub fn announce(&mut self, run: &SeedResult, prepare: impl FnOnce()) {
        if !self.rejects_results()
            && let Some(result) = self.announcements.take_if_new(run)
        {
            prepare();
            (self.observer)(SweepEvent::FirstOfKind(Announcement(&result)));
        }
    }

    /// Ends the sweep with its first seed, which also fails without faults. The results of other seeds
    /// are dropped, because which of them have finished depends on the workers.
    pub(crate) fn end_without_faults(&mut self, first: &SeedResult) -> Result<(), Error> {
        if self.rejects_results() {
            return Ok(());
        }
        self.results_file.clear()?;
        self.out_of_order_results.clear();
        self.untallied_failures.clear();
        self.record_result(first)?;
        self.result.has_ended_without_faults = true;
        Ok(())
    }

    /// Records the result of a seed that has just finished.
    pub fn record_result(&mut self, result: &SeedResult) -> Result<(), Error> {
        if self.rejects_results() {
            return Ok(());
        }
        let line = json::to_json_string(result);
        let is_first = self.result.tally.seed_count == 0 && self.out_of_order_results.is_empty();
        if is_first
            && result.test_mistake().is_some_and(|mistake| mistake.kind == TestMistakeKind::Setup)
        {
            // Do not store this result. Fixing a client's script does not change the scenario, so a
            // resumed sweep would report the mistake again.
            self.is_misconfigured = true;
            self.out_of_order_results.insert(result.seed, line);
            return Ok(());
        }
        self.results_file.append(&line)?;
        self.untallied_failures.extend((result.verdict == Verdict::Fail).then_some(result.seed));
        self.out_of_order_results.insert(result.seed, line);
        while let Some(next) = self
            .result
            .requested_seeds
            .first_at_or_after(self.next_seed_to_tally)
            .filter(|s| self.out_of_order_results.contains_key(s))
        {
            self.tally_seeds_below(next.saturating_add(1))?;
        }
        self.finished_count += 1;
        (self.observer)(SweepEvent::Progress {
            finished: self.finished_count,
            failed: self.result.tally.failed_count + self.untallied_failures.len() as u64,
        });
        Ok(())
    }

    /// Counts and reports the finished seeds below `end`, in order.
    fn tally_seeds_below(&mut self, end: u64) -> Result<(), Error> {
        let later = self.out_of_order_results.split_off(&end);
        self.untallied_failures = self.untallied_failures.split_off(&end);
        self.next_seed_to_tally = end;
        for (seed, line) in std::mem::replace(&mut self.out_of_order_results, later) {
            let result = parse_seed_result(seed, &line)?;
            Arc::make_mut(&mut self.result.tally).add(&result);
            self.last_tallied_seed = Some(seed);
            (self.observer)(SweepEvent::NextSeedResult { result: &result, json: &line });
        }
        Ok(())
    }

    /// The number of further seeds that the verdict needs, although the time budget is spent.
    pub(crate) fn extra_seed_count(&self) -> Result<u64, Error> {
        let SweepResult { scenario, requested_seeds, tally, .. } = &self.result;
        // A search can stop with gaps, which further runs would fill. Count on a copy, so that the
        // results are still reported in order.
        let mut tally = SweepTally::clone(tally);
        for (seed, line) in &self.out_of_order_results {
            tally.add(&parse_seed_result(*seed, line)?);
        }
        if !tally.needs_more_seeds(scenario) {
            return Ok(0);
        }
        Ok(budget::extra_seed_count(tally.seed_count, scenario.ci.seeds, requested_seeds.count()))
    }

    /// Counts the remaining results after the last seed has run, and sorts the results file.
    pub(crate) fn finalize_results(&mut self) -> Result<(), Error> {
        if self.is_closed {
            return Ok(());
        }
        self.tally_seeds_below(u64::MAX)?;
        let tally = Arc::make_mut(&mut self.result.tally);
        let has_ended_early = self.is_misconfigured || self.result.has_ended_without_faults;
        tally.ran_out_of_time =
            !has_ended_early && tally.seed_count < self.result.requested_seeds.count();
        tally.is_biased_sample |= has_ended_early;
        self.results_file.compact()?;
        self.is_complete = true;
        Ok(())
    }

    /// The totals, if the sweep has run to its end with a valid test.
    pub(crate) fn final_tally(&self) -> Option<Arc<SweepTally>> {
        let is_final = self.is_complete && !self.rejects_results();
        is_final.then(|| self.result.tally.clone())
    }

    /// Adds the causes of some failures. Without all that were asked for, the sweep has no verdict.
    pub(crate) fn add_examined(&mut self, runs: &[SeedResult], is_interrupted: bool) {
        let tally = Arc::make_mut(&mut self.result.tally);
        runs.iter().for_each(|run| tally.add_examined(run));
        self.is_complete &= !is_interrupted;
    }

    /// Stops accepting results, and returns the result so far. `aborted` is the exit code of the
    /// error or interrupt that ended the sweep early.
    pub fn close(&mut self, aborted: Option<i32>) -> SweepResult {
        self.is_closed = true;
        let unreadable = self.tally_seeds_below(u64::MAX).err().map(|error| error.exit_code);
        let unfinished = (!self.is_complete).then_some(exit::INTERRUPTED);
        // The stored results of another build say nothing about this one.
        let untested = self.result.build_mismatch.as_ref().map(|_| exit::VACUOUS);
        let aborted =
            aborted.filter(|code| *code != exit::OK).or(unreadable).or(unfinished).or(untested);
        if !self.is_complete {
            // The sample is biased: failing seeds wait for their second run, while most others are
            // counted immediately.
            Arc::make_mut(&mut self.result.tally).is_biased_sample = true;
        }
        if self.result.tally.has_time_budget {
            // The requested end was only a limit. Reports name the range that repeats this sweep.
            let range = &mut self.result.requested_seeds.range;
            range.end = self.last_tallied_seed.map_or(range.start, |seed| seed + 1);
        }
        let SweepResult { build_origin, scenario, results_path, .. } = &mut self.result;
        *build_origin =
            build_origin.take().map(|it| it.with_files_of_sweep(scenario, results_path));
        let passed = self.result.tally.passed_count();
        let provenances = self
            .seed_list_provenance
            .as_ref()
            .zip(self.result.build_origin.as_ref())
            .filter(|_| passed > 0);
        let not_reproduced_warning = provenances.map(|(recorded, here)| {
            recorded.not_reproduced_warning(
                &format!("the failure of {passed} of the listed seeds"),
                here,
            )
        });
        let elapsed = self.started_at.elapsed();
        SweepResult {
            not_reproduced_warning,
            abort_exit_code: aborted,
            elapsed,
            ..self.result.clone()
        }
    }
}
