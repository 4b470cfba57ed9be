//! What a study asks of its workers: runs of seeds of one cell, answered seed by seed. A seed of which two
//! workers died is lost, which is its result. Results depend on cell and seed alone.
//! Left out: which cells there are, and what their runs sum up to.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::mpsc::Sender;

use super::row::Row;
use super::worker::{NotRun, Request};
use crate::error::Error;
use crate::parallel::locked;
use crate::worker::{Heard, News, Process, Tasks};

/// Seeds of a cell that are to be run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task {
    /// The cell's place in the design.
    pub cell: usize,
    /// The hash of its inputs.
    pub key: String,
    /// The seeds.
    pub seeds: Range<u64>,
}

/// The tasks that remain.
pub struct Queue(pub Mutex<VecDeque<Task>>);

impl Tasks for Queue {
    type Task = Task;
    type Result = Row;
    const SERVED_MAX: u32 = 2_000;

    fn next(&self, _: &mut Option<Process>) -> Option<Task> {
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

    fn hear(
        &self,
        task: &Task,
        Heard { seed, answer, .. }: Heard<'_>,
        news: &Sender<News<Row>>,
    ) -> Result<(), Error> {
        let name = self.name(task, seed);
        let row = match answer {
            Ok(text) => Row::parse(&text)
                .filter(|row| row.cell == task.key)
                .ok_or_else(|| unusable(&text, &name))?,
            Err((class, why)) => {
                let _ = news.send(News::Note(format!("{name}: {why}\n")));
                Row::lost(&task.key, seed, class)
            }
        };
        let _ = news.send(News::Result(row));
        Ok(())
    }
}

/// An answer that is no result of the cell: the input is wrong, or another than the study has read.
fn unusable(text: &str, name: &str) -> Error {
    match serde_json::from_str(text) {
        Ok(NotRun { unrun, .. }) => Error::unrun(name, unrun),
        Err(_) => Error::data("the study or its scenario was changed while it ran"),
    }
}
