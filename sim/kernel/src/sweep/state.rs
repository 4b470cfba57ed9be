//! The state of a running sweep. Results are stored as soon as they finish, in any order, but are
//! counted and reported in seed order.

use std::sync::Arc;
use std::time::Instant;

use seed::evidence::MistakeKind;
use seed::outcome::exit;

use super::directory::parse_result;
use super::outcome::SweepResult;
use crate::error::Error;
use crate::json;
use crate::origin::Origin;
use crate::result::SeedResult;
use crate::result_store::{Lines, ResultFile};

/// A notification from a running sweep to its caller.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Event<'a> {
    /// The result of the next seed in order. It may have been stored by an earlier invocation.
    Seed {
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
}

pub type Observer = Box<dyn FnMut(Event<'_>) + Send>;

pub struct State {
    /// The result so far. Its tally covers the seeds below `next`.
    result: SweepResult,
    /// The build and scenario version with which the seeds of a seed list originally failed.
    recorded_origin: Option<Origin>,
    results_file: ResultFile,
    /// Finished seeds that are waiting for an earlier seed. They are kept as JSON lines, which take
    /// much less memory than parsed results.
    waiting: Lines,
    next: u64,
    finished: u64,
    started: Instant,
    /// Whether the first result showed a setup mistake, where no client succeeds. If so, no other
    /// seed is run.
    is_misconfigured: bool,
    /// Whether the sweep ran to completion.
    is_complete: bool,
    /// Whether the result has been taken. Later seeds are dropped.
    is_closed: bool,
    observer: Observer,
}

impl State {
    pub fn new(
        result: SweepResult,
        recorded_origin: Option<Origin>,
        results_file: ResultFile,
        stored: Lines,
    ) -> State {
        State {
            next: result.seeds.range.start,
            result,
            recorded_origin,
            results_file,
            waiting: stored,
            finished: 0,
            started: Instant::now(),
            is_misconfigured: false,
            is_complete: false,
            is_closed: false,
            observer: Box::new(|_| {}),
        }
    }

    pub fn observe(&mut self, observer: Observer) {
        self.observer = observer;
    }

    /// Whether further results would be dropped.
    pub fn is_over(&self) -> bool {
        self.is_misconfigured || self.is_closed
    }

    /// Records the result of a seed that has just finished.
    pub fn add(&mut self, result: &SeedResult) -> Result<(), Error> {
        if self.is_over() {
            return Ok(());
        }
        let line = json::to_string(result);
        let is_first = self.result.tally.seeds == 0 && self.waiting.is_empty();
        if is_first && result.mistake().is_some_and(|mistake| mistake.kind == MistakeKind::Setup) {
            // Do not store this result. Fixing a client's script does not change the scenario, so a
            // resumed sweep would report the mistake again.
            self.is_misconfigured = true;
            self.waiting.insert(result.seed, line);
            return Ok(());
        }
        self.results_file.append(&line)?;
        self.waiting.insert(result.seed, line);
        while let Some(next) =
            self.result.seeds.next(self.next).filter(|s| self.waiting.contains_key(s))
        {
            self.count_below(next.saturating_add(1))?;
        }
        self.finished += 1;
        (self.observer)(Event::Progress {
            finished: self.finished,
            failed: self.result.tally.failed,
        });
        Ok(())
    }

    /// Counts and reports the finished seeds below `end`, in order.
    fn count_below(&mut self, end: u64) -> Result<(), Error> {
        let later = self.waiting.split_off(&end);
        self.next = end;
        for (seed, line) in std::mem::replace(&mut self.waiting, later) {
            let result = parse_result(seed, &line)?;
            Arc::make_mut(&mut self.result.tally).add(&result);
            (self.observer)(Event::Seed { result: &result, json: &line });
        }
        Ok(())
    }

    /// Counts the remaining results after the last seed has run, and sorts the results file.
    pub fn complete(&mut self) -> Result<(), Error> {
        if self.is_closed {
            return Ok(());
        }
        self.count_below(u64::MAX)?;
        let tally = Arc::make_mut(&mut self.result.tally);
        tally.cut_short = !self.is_misconfigured && tally.seeds < self.result.seeds.count();
        tally.partial |= self.is_misconfigured;
        self.results_file.compact()?;
        self.is_complete = true;
        Ok(())
    }

    /// Stops accepting results, and returns the result so far. `aborted` is the exit code of the
    /// error or interrupt that ended the sweep early.
    pub fn close(&mut self, aborted: Option<i32>) -> SweepResult {
        self.is_closed = true;
        let unreadable = self.count_below(u64::MAX).err().map(|error| error.code);
        let unfinished = (!self.is_complete).then_some(exit::INTERRUPTED);
        let aborted = aborted.filter(|code| *code != exit::OK).or(unreadable).or(unfinished);
        if !self.is_complete {
            // The sample is biased: failing seeds wait for their second run, while most others are
            // counted immediately.
            Arc::make_mut(&mut self.result.tally).partial = true;
        }
        let passed = self.result.tally.passed();
        let origins =
            self.recorded_origin.as_ref().zip(self.result.origin.as_ref()).filter(|_| passed > 0);
        let warning = origins.map(|(recorded, here)| {
            recorded.not_reproduced(&format!("the failure of {passed} of the listed seeds"), here)
        });
        let elapsed = self.started.elapsed();
        SweepResult { warning, aborted, elapsed, ..self.result.clone() }
    }
}
