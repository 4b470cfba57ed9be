//! The tasks that a study sends to its workers. A task is a range of seeds of one cell, and gets
//! one response per seed. A seed that kills two workers is recorded as failed. Results depend only
//! on the cell and the seed.
//!
//! Cells are enumerated in `design`, and their results are aggregated in `outcome`.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::mpsc::Sender;

use super::row::Row;
use super::worker::{NotRun, Request};
use crate::error::Error;
use crate::parallel::locked;
use crate::worker::{SeedResponse, TaskSource, WorkerMessage, WorkerProcess};

/// A range of seeds to run in one cell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task {
    /// The index of the cell.
    pub cell: usize,
    /// The hash of the cell's inputs.
    pub key: String,
    /// The seeds.
    pub seeds: Range<u64>,
}

/// The pending tasks.
pub struct Queue(pub Mutex<VecDeque<Task>>);

impl TaskSource for Queue {
    type Task = Task;
    type Result = Row;
    const SEEDS_PER_WORKER_MAX: u32 = 2_000;

    fn next(&self, _: &mut Option<WorkerProcess>) -> Option<Task> {
        locked(&self.0).pop_front()
    }

    fn seeds(&self, task: &Task) -> Range<u64> {
        task.seeds.clone()
    }

    fn request(&self, task: &Task, seeds: &Range<u64>) -> String {
        Request { cell: task.cell, from: seeds.start, to: seeds.end }.line()
    }

    fn name(&self, task: &Task, seed: u64) -> String {
        format!("seed {seed} of cell {}", task.cell)
    }

    fn handle_response(
        &self,
        task: &Task,
        SeedResponse { seed, response, .. }: SeedResponse<'_>,
        messages: &Sender<WorkerMessage<Row>>,
    ) -> Result<(), Error> {
        let name = self.name(task, seed);
        let row = match response {
            Ok(text) => Row::parse(&text)
                .filter(|row| row.cell == task.key)
                .ok_or_else(|| invalid_response_error(&text, &name))?,
            Err((class, why)) => {
                let _ = messages.send(WorkerMessage::Note(format!("{name}: {why}\n")));
                Row::worker_died(&task.key, seed, class)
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
        Ok(NotRun { unrun, .. }) => Error::run_failed(name, unrun),
        Err(_) => Error::data(
            "the study or its scenario changed while the study was running; run it again",
        ),
    }
}
