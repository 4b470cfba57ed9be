//! The tasks that a study sends to its workers. A task is a range of seeds of one cell, and gets
//! one response per seed. A seed that kills two workers is recorded as failed. Results depend only
//! on the cell and the seed.
//!
//! Cells are enumerated in `design`, and their results are aggregated in `outcome`.

use std::ops::Range;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};

use runner::error::Error;
use runner::json::to_json_line;
use runner::parallel::lock_ignoring_poison;
use runner::worker::{SeedResponse, TaskSource, WorkerMessage, WorkerProcess};

use super::cell::Cell;
use super::row::StudyRunRow;
use super::worker::{SeedNotRunResponse, StudyWorkerRequest};

/// A range of seeds to run in one cell.
#[derive(Clone, Debug)]
pub struct CellSeedRange {
    pub cell: Arc<Cell>,
    pub seeds: Range<u64>,
}

/// The pending tasks. Idle workers wait for more until the sender is dropped.
pub struct CellSeedRangeQueue(Mutex<Receiver<CellSeedRange>>);

impl CellSeedRangeQueue {
    /// An empty queue, and the sender that fills it.
    pub fn open() -> (Sender<CellSeedRange>, CellSeedRangeQueue) {
        let (sender, receiver) = channel();
        (sender, CellSeedRangeQueue(Mutex::new(receiver)))
    }

    /// A queue with only these `tasks`.
    pub fn of(tasks: Vec<CellSeedRange>) -> CellSeedRangeQueue {
        let (sender, queue) = CellSeedRangeQueue::open();
        for task in tasks {
            sender.send(task).expect("the queue has the receiver");
        }
        queue
    }
}

impl TaskSource for CellSeedRangeQueue {
    type Task = CellSeedRange;
    type Result = StudyRunRow;
    const SEEDS_PER_WORKER_MAX: u32 = 2_000;

    fn next(&self, _: &mut Option<WorkerProcess>) -> Option<CellSeedRange> {
        lock_ignoring_poison(&self.0).recv().ok()
    }

    fn seeds(&self, task: &CellSeedRange) -> Range<u64> {
        task.seeds.clone()
    }

    fn worker_request_line(&self, task: &CellSeedRange, seeds: &Range<u64>) -> String {
        to_json_line(&StudyWorkerRequest {
            cell: task.cell.inputs.clone(),
            programs: task.cell.programs.clone(),
            seeds: seeds.clone(),
        })
    }

    fn seed_label(&self, task: &CellSeedRange, seed: u64) -> String {
        format!("seed {seed} of {}", task.cell.label)
    }

    fn handle_response(
        &self,
        task: &CellSeedRange,
        SeedResponse { seed, response_or_failure, .. }: SeedResponse<'_>,
        messages: &Sender<WorkerMessage<StudyRunRow>>,
    ) -> Result<(), Error> {
        let name = self.seed_label(task, seed);
        let row = match response_or_failure {
            Ok(text) => StudyRunRow::parse(&text)
                .filter(|row| row.cell == task.cell.hash)
                .ok_or_else(|| invalid_response_error(&text, &name))?,
            Err((class, why)) => {
                let _ = messages.send(WorkerMessage::Diagnostic(format!("{name}: {why}\n")));
                StudyRunRow::for_dead_worker(&task.cell.hash, seed, class)
            }
        };
        let _ = messages.send(WorkerMessage::Result(row));
        Ok(())
    }
}

/// Returns the error for a response that is not a result of the requested cell. Either the input is
/// invalid, or it has changed since the study read it.
fn invalid_response_error(text: &str, name: &str) -> Error {
    match serde_json::from_str(text) {
        Ok(SeedNotRunResponse { unrun, exit_code, .. }) => {
            Error::new(exit_code, format!("{name}: {unrun}"))
        }
        Err(_) => {
            Error::invalid_data("the scenario changed between two runs; run the command again")
        }
    }
}
