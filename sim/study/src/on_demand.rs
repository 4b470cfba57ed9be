//! Runs cells as a search asks for them, with the workers and the results directory of a study.
//!
//! The workers outlive each request, because a search makes hundreds of small ones. Every run is
//! stored, so a search that is started again takes the same steps without running anything, until
//! it gets to where it was interrupted.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use host::unit::Size;
use runner::error::Error;
use runner::external_programs::{check_machine_for, support};
use runner::parallel::ShouldStopFn;
use runner::result_store::OnResultsMismatch;
use runner::session::Session;
use runner::worker::{WorkerMessage, WorkerPool};
use seed::scenario::Scenario;

use super::cell::Cell;
use super::directory::StudyStore;
use super::row::StudyRunRow;
use super::tasks::{CellSeedRange, CellSeedRangeQueue};
use super::worker;

/// How often the stop flag is checked while waiting for a run.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The options of a [`CellRunner`].
#[derive(Clone, Debug)]
pub struct CellRunnerConfig {
    /// Where runs are stored. Those of another build are discarded.
    pub results_dir: PathBuf,
    /// Whether to discard all stored runs.
    pub discard_stored_results: bool,
    /// The number of worker processes.
    pub jobs: usize,
    /// The memory limit of a worker process.
    pub worker_memory_limit: Size,
    /// The wall time limit of a seed.
    pub seed_timeout: Duration,
}

/// Why a [`CellRunner`] has no result.
#[derive(Debug)]
pub enum RunnerError {
    /// The caller's stop function returned true.
    Stopped,
    /// An error occurred.
    Failed(Error),
}

impl From<Error> for RunnerError {
    fn from(error: Error) -> RunnerError {
        RunnerError::Failed(error)
    }
}

/// The hash of a cell, and a seed.
type RunKey = (String, u64);

/// Worker processes and a locked results directory.
pub struct CellRunner<'a> {
    session: &'a Session,
    should_stop: ShouldStopFn<'a>,
    jobs: usize,
    store: StudyStore,
    tasks: Sender<CellSeedRange>,
    messages: Receiver<WorkerMessage<StudyRunRow>>,
    in_flight: BTreeSet<RunKey>,
    /// The runs that these workers have finished, as opposed to those of an earlier command.
    finished: BTreeSet<RunKey>,
}

impl CellRunner<'_> {
    /// Calls `work` with a runner for variants of `scenario`, and then ends the workers.
    pub fn scope<T>(
        session: &Session,
        scenario: &Scenario,
        config: &CellRunnerConfig,
        should_stop: ShouldStopFn<'_>,
        work: impl FnOnce(&mut CellRunner<'_>) -> T,
    ) -> Result<T, Error> {
        check_machine_for(scenario)?;
        // The cells are not known yet, so the scenario stands for them.
        let programs =
            support().images_and_executables_hash(scenario).map(|it| (scenario.name.clone(), it));
        let opened = StudyStore::open(
            &config.results_dir,
            OnResultsMismatch::DiscardResults,
            programs.into_iter().collect(),
        )?;
        let mut store = opened.report_dropped_runs(session);
        if config.discard_stored_results {
            store.clear()?;
        }
        let launch_config = worker::launch_config(
            session,
            &scenario.name,
            config.worker_memory_limit,
            config.seed_timeout,
        );
        let jobs = config.jobs.max(1);
        let is_done = AtomicBool::new(false);
        let pool = WorkerPool {
            launch_config,
            jobs,
            should_stop: &|| should_stop() || is_done.load(Ordering::SeqCst),
        };
        let (tasks, queue) = CellSeedRangeQueue::open();
        let (forward, messages) = channel();
        std::thread::scope(|scope| {
            scope.spawn(move || pool.run(&queue, &mut |message| _ = forward.send(message)));
            // Dropping the runner closes the queue, which releases the idle workers.
            let mut runner = CellRunner {
                session,
                should_stop,
                jobs,
                store,
                tasks,
                messages,
                in_flight: BTreeSet::new(),
                finished: BTreeSet::new(),
            };
            let result = work(&mut runner);
            is_done.store(true, Ordering::SeqCst);
            Ok(result)
        })
    }

    /// The number of runs that were not already stored.
    pub fn executed_count(&self) -> u64 {
        self.finished.len() as u64
    }

    /// Returns the result of the first of `runs`, each a cell and a seed. Idle workers start on the
    /// others, which the caller expects to ask for next.
    pub fn run_first(&mut self, runs: &[(Arc<Cell>, u64)]) -> Result<StudyRunRow, RunnerError> {
        let (first_cell, first_seed) = runs.first().expect("a run is requested");
        loop {
            if (self.should_stop)() {
                return Err(RunnerError::Stopped);
            }
            if let Some(row) = self.usable_row(first_cell, *first_seed) {
                return Ok(row.clone());
            }
            for (cell, seed) in runs {
                if self.in_flight.len() < self.jobs
                    && self.usable_row(cell, *seed).is_none()
                    && self.in_flight.insert((cell.hash.clone(), *seed))
                {
                    // If the workers are gone, the messages say why.
                    _ = self
                        .tasks
                        .send(CellSeedRange { cell: cell.clone(), seeds: *seed..seed + 1 });
                }
            }
            self.handle_next_message()?;
        }
    }

    /// A run that killed its worker in an earlier command is retried, because the limits or the
    /// load of the machine may have changed.
    fn usable_row(&self, cell: &Cell, seed: u64) -> Option<&StudyRunRow> {
        let row =
            self.store.stored_result(&cell.hash, seed).filter(|_| !self.store.needs_replay())?;
        let is_usable =
            !row.killed_its_worker() || self.finished.contains(&(cell.hash.clone(), seed));
        is_usable.then_some(row)
    }

    fn handle_next_message(&mut self) -> Result<(), RunnerError> {
        match self.messages.recv_timeout(STOP_CHECK_INTERVAL) {
            Ok(WorkerMessage::Result(row)) => {
                let key = (row.cell.clone(), row.seed);
                assert!(self.in_flight.remove(&key), "a worker ran {key:?} without a request");
                self.finished.insert(key);
                self.store.append(row)?;
            }
            Ok(WorkerMessage::Diagnostic(text)) => self.session.emit_diagnostic(&text),
            Ok(WorkerMessage::Fatal(error)) => return Err(error.into()),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                assert!((self.should_stop)(), "the workers ended without an error");
            }
        }
        Ok(())
    }
}
