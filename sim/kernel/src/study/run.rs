//! Runs a study: loads its cells, opens the results directory and runs the missing seeds.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use super::advice::unit_mismatch;
use super::cells::LoadedStudy;
use super::config::StudyConfig;
use super::directory::{OpenedStore, Store};
use super::outcome::StudyResult;
use super::tasks::{Queue, Task};
use super::worker;
use crate::error::Error;
use crate::parallel::Stop;
use crate::result_store::OnMismatch;
use crate::session::Session;
use crate::worker::{LaunchConfig, WorkerMessage, WorkerPool};
use host::human::{counted, grouped};

/// The maximum number of seeds in a task.
const CHUNK_MAX: u64 = 50;
/// The minimum number of tasks per worker, so that all workers finish at about the same time.
const MIN_TASKS_PER_WORKER: u64 = 8;

/// The progress of a study. Runs that were stored before it started are not counted.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct RunCounts {
    /// The number of runs to execute.
    pub total: u64,
    /// The number of runs that have finished.
    pub finished: u64,
    /// The number of runs that ended early.
    pub failed: u64,
}

/// A study that has been validated but has not written any files yet.
///
/// Its workers are copies of this executable, whose `main` must call
/// [`serve_if_worker`](crate::serve_if_worker).
pub struct StudyRunner<'a> {
    session: &'a Session,
    config: StudyConfig,
    loaded: LoadedStudy,
    /// The hash of each cell's inputs.
    keys: Vec<String>,
    seeds: Range<u64>,
    dir: PathBuf,
}

impl<'a> StudyRunner<'a> {
    /// Loads the study and the scenario of every cell.
    pub fn new(session: &'a Session, config: StudyConfig) -> Result<StudyRunner<'a>, Error> {
        let loaded = LoadedStudy::new(session, &config.spec)?;
        let keys = loaded.keys(session)?;
        let seeds = config.seeds.clone().unwrap_or(loaded.study.seeds.clone());
        let default = || session.state_dir("studies").join(&loaded.study.name);
        let dir = config.directory.clone().unwrap_or_else(default);
        Ok(StudyRunner { session, config, loaded, keys, seeds, dir })
    }

    /// The study's name.
    pub fn name(&self) -> &str {
        &self.loaded.study.name
    }

    /// The number of seeds in each cell.
    pub fn seed_count(&self) -> u64 {
        self.seeds.end - self.seeds.start
    }

    /// Where the runs are stored.
    pub fn directory(&self) -> &Path {
        &self.dir
    }

    /// Runs the missing seeds. Returns `None` if `stop` ended the study; finished runs are still
    /// stored. `progress` is called before the first run and after each run.
    pub fn run(
        &self,
        stop: Stop<'_>,
        progress: &mut dyn FnMut(RunCounts),
    ) -> Result<Option<StudyResult>, Error> {
        let mut store = self.open()?;
        let tasks = self.pending_tasks(&store);
        let seeds = self.seed_count();
        let missing: u64 = tasks.iter().map(|t| t.seeds.end - t.seeds.start).sum();
        let all = self.distinct_cells().len() as u64 * seeds;
        if missing < all {
            let stored = grouped(all - missing);
            let all = grouped(all);
            let path = store.results_file.path.display();
            self.note_unless_quiet(&format!(
                "{path}: reusing stored results for {stored} of {all} runs\n"
            ));
        }
        let started = Instant::now();
        let run_result = self.run_tasks(&mut store, tasks, missing, stop, progress);
        store.sort()?;
        run_result?;
        if stop() {
            return Ok(None);
        }
        let seconds = started.elapsed().as_secs_f64().max(1e-3);
        let cells = self.keys.len();
        let rate = missing as f64 / seconds;
        self.note_unless_quiet(&format!(
            "{}: {} x {}; {} in {seconds:.1} s: {rate:.1} runs/s, {:.2} cells/s\n",
            self.name(),
            counted(cells, "cells"),
            counted(seeds, "seeds"),
            counted(missing, "runs"),
            rate / seeds as f64
        ));
        let program = self.session.registry.program();
        let result =
            StudyResult::new(self.loaded.clone(), &self.keys, self.seeds.clone(), &store, program);
        match result.table.mismatch(&self.loaded.study) {
            Some(why) => Err(Error::data(format!("{}: {why}", self.name()))),
            None => Ok(Some(result)),
        }
    }

    fn open(&self) -> Result<Store, Error> {
        let config = &self.config;
        let replace = config.directory.is_none() || config.replace_foreign || config.fresh;
        let foreign = if replace { OnMismatch::Replace } else { OnMismatch::Refuse };
        let OpenedStore { mut store, damaged, foreign } = Store::open(&self.dir, foreign)?;
        let path = store.results_file.path.display();
        if foreign > 0 {
            let runs = counted(foreign, "stored runs");
            self.note_unless_quiet(&format!("{path}: discarded {runs} from a different build\n"));
        }
        if damaged > 0 {
            let lines = counted(damaged, "corrupt lines");
            self.session
                .note(&format!("{path}: dropped {lines}; the affected seeds will run again\n"));
        }
        if config.fresh {
            store.clear()?;
        }
        Ok(store)
    }

    fn note_unless_quiet(&self, text: &str) {
        if !self.config.quiet {
            self.session.note(text);
        }
    }

    /// Returns the index of the first cell with each input hash. Cells that differ only in their
    /// labels share a hash.
    fn distinct_cells(&self) -> Vec<usize> {
        let mut seen = BTreeSet::new();
        (0..self.keys.len()).filter(|i| seen.insert(&self.keys[*i])).collect()
    }

    fn pending_tasks(&self, store: &Store) -> VecDeque<Task> {
        let seeds = self.seed_count();
        let cells = self.distinct_cells();
        let even_chunk =
            seeds * cells.len() as u64 / (self.config.jobs.max(1) as u64 * MIN_TASKS_PER_WORKER);
        let chunk = even_chunk.clamp(1, CHUNK_MAX);
        let mut tasks: VecDeque<Task> = VecDeque::new();
        for cell in cells {
            let key = &self.keys[cell];
            for seed in self.seeds.clone().filter(|s| store.row(key, *s).is_none()) {
                let fits = |t: &&mut Task| {
                    t.cell == cell && t.seeds.end == seed && seed - t.seeds.start < chunk
                };
                match tasks.back_mut().filter(fits) {
                    Some(task) => task.seeds.end = seed + 1,
                    None => {
                        let key = key.clone();
                        let seeds = seed..seed + 1;
                        tasks.push_back(Task { cell, key, seeds });
                    }
                }
            }
        }
        tasks
    }

    /// Runs the tasks and stores each result. The first error stops all workers.
    fn run_tasks(
        &self,
        store: &mut Store,
        tasks: VecDeque<Task>,
        total: u64,
        stop: Stop<'_>,
        progress: &mut dyn FnMut(RunCounts),
    ) -> Result<(), Error> {
        let config = &self.config;
        let arguments = worker::arguments(&config.spec, config.memory);
        let launch = LaunchConfig::new(
            self.session,
            arguments,
            self.name().to_string(),
            config.seed_timeout,
        );
        let has_error = AtomicBool::new(false);
        let stop = &|| stop() || has_error.load(Ordering::SeqCst);
        let mut counts = RunCounts { total, finished: 0, failed: 0 };
        let mut first_error = None;
        progress(counts);
        WorkerPool { launch, jobs: config.jobs, stop }.run(
            &Queue(Mutex::new(tasks)),
            &mut |message| {
                let error = match message {
                    WorkerMessage::Result(row) => {
                        counts.finished += 1;
                        counts.failed += u64::from(!row.is_complete());
                        // A metric's unit is known only once a run has measured it.
                        let unit_of = |column: usize| Some((*row.data.get(column)?)?.1);
                        let mismatch = unit_mismatch(&self.loaded.study, unit_of)
                            .map(|why| Error::data(format!("{}: {why}", self.name())));
                        store.append(row).err().or(mismatch)
                    }
                    WorkerMessage::Note(note) => {
                        self.session.note(&note);
                        None
                    }
                    WorkerMessage::Fatal(error) => Some(error),
                };
                if let Some(error) = error {
                    first_error.get_or_insert(error);
                    has_error.store(true, Ordering::SeqCst);
                }
                progress(counts);
            },
        );
        first_error.map_or(Ok(()), Err)
    }
}
