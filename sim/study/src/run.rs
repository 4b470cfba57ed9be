//! Runs a study: loads its cells, opens the results directory and runs the missing seeds.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use host::human::{count_with_noun, format_thousands};
use runner::error::Error;
use runner::external_programs::check_machine_for;
use runner::parallel::ShouldStopFn;
use runner::result_store::OnResultsMismatch;
use runner::session::Session;
use runner::worker::{WorkerMessage, WorkerPool};

use super::advice::constraint_unit_error;
use super::cell::Cell;
use super::cells::LoadedStudy;
use super::config::StudyConfig;
use super::directory::{RowsByCellAndSeed, StudyStore};
use super::outcome::StudyResult;
use super::tasks::{CellSeedRange, CellSeedRangeQueue};
use super::worker;

/// The maximum number of seeds in a task.
const SEEDS_PER_TASK_MAX: u64 = 50;
/// The minimum number of tasks per worker, so that all workers finish at about the same time.
const MIN_TASKS_PER_WORKER: u64 = 8;

/// The progress of a study. Runs that were stored before it started are not counted.
#[derive(Clone, Copy, Debug)]
pub struct StudyProgress {
    /// The number of runs to execute.
    pub total_count: u64,
    /// The number of runs that have finished.
    pub finished_count: u64,
    /// The number of runs that ended early.
    pub ended_early_count: u64,
}

/// A study that has been validated but has not written any files yet.
///
/// Its workers are copies of this executable, whose `main` must call
/// [`serve_if_worker`](crate::worker::serve_if_worker).
pub struct ValidatedStudy<'a> {
    session: &'a Session,
    config: StudyConfig,
    loaded_study: LoadedStudy,
    cells: Vec<Arc<Cell>>,
    /// See [`StudyResult::scale`].
    scale: u64,
    seeds: Range<u64>,
    results_dir: PathBuf,
}

impl<'a> ValidatedStudy<'a> {
    /// Loads the study and the scenario of every cell.
    pub fn new(session: &'a Session, config: StudyConfig) -> Result<ValidatedStudy<'a>, Error> {
        let loaded_study = LoadedStudy::new(session, &config.spec)?;
        let cells = loaded_study.load_cells(session)?;
        let scale = loaded_study.scale(session)?;
        let seeds = config.seeds.clone().unwrap_or(loaded_study.study.seeds.clone());
        let default = || session.state_dir("studies").join(&loaded_study.study.name);
        let results_dir = config.results_dir.clone().unwrap_or_else(default);
        Ok(ValidatedStudy { session, config, loaded_study, cells, scale, seeds, results_dir })
    }

    /// The study's name.
    pub fn name(&self) -> &str {
        &self.loaded_study.study.name
    }

    /// The number of seeds in each cell.
    pub fn seed_count(&self) -> u64 {
        self.seeds.end - self.seeds.start
    }

    /// Where the runs are stored.
    pub fn results_dir(&self) -> &Path {
        &self.results_dir
    }

    /// Runs the missing seeds. Returns `None` if `stop` ended the study; finished runs are still
    /// stored. `progress` is called before the first run and after each run.
    pub fn run(
        &self,
        stop: ShouldStopFn<'_>,
        progress: &mut dyn FnMut(StudyProgress),
    ) -> Result<Option<StudyResult>, Error> {
        check_machine_for(&*self.loaded_study.load_cell_scenario(self.session, 0)?)?;
        let mut store = self.open_store()?;
        let tasks = self.pending_tasks(&store);
        let seeds = self.seed_count();
        let missing: u64 = tasks.iter().map(|t| t.seeds.end - t.seeds.start).sum();
        let all = self.distinct_cells().len() as u64 * seeds;
        if missing < all {
            let stored = format_thousands(all - missing);
            let all = format_thousands(all);
            let path = store.results_file.path.display();
            self.note_unless_quiet(&format!(
                "{path}: reusing stored results for {stored} of {all} runs\n"
            ));
        }
        let started = Instant::now();
        let run_result = self.run_tasks(&mut store, tasks, missing, stop, progress);
        store.rewrite_sorted()?;
        run_result?;
        if stop() {
            return Ok(None);
        }
        let seconds = started.elapsed().as_secs_f64().max(1e-3);
        let cells = self.cells.len();
        let rate = missing as f64 / seconds;
        self.note_unless_quiet(&format!(
            "{}: {} x {}; {} in {seconds:.1} s: {rate:.1} runs/s, {:.2} cells/s\n",
            self.name(),
            count_with_noun(cells, "cells"),
            count_with_noun(seeds, "seeds"),
            count_with_noun(missing, "runs"),
            rate / seeds as f64
        ));
        let result = self.aggregate(store.rows());
        match result.table.constraint_unit_error(&self.loaded_study.study) {
            Some(why) => Err(Error::invalid_data(format!("{}: {why}", self.name()))),
            None => Ok(Some(result)),
        }
    }

    /// The result of this study as another build has stored it, if [`run`](Self::run) refuses the
    /// directory for that reason and it has every run.
    pub fn result_of_other_build(&self) -> Option<StudyResult> {
        let rows = StudyStore::read_other_build(&self.results_dir)?;
        let has_cell = |cell: &Arc<Cell>| {
            self.seeds.clone().all(|seed| rows.contains_key(&(cell.hash.clone(), seed)))
        };
        self.cells.iter().all(has_cell).then(|| self.aggregate(&rows))
    }

    fn aggregate(&self, rows: &RowsByCellAndSeed) -> StudyResult {
        let program = self.session.registry.launch_command();
        let study = self.loaded_study.clone();
        let hashes: Vec<String> = self.cells.iter().map(|cell| cell.hash.clone()).collect();
        StudyResult::new(study, &hashes, self.seeds.clone(), rows, self.scale, program)
    }

    fn open_store(&self) -> Result<StudyStore, Error> {
        let config = &self.config;
        let replace = config.results_dir.is_none()
            || config.discard_other_build
            || config.discard_stored_results;
        let on_mismatch =
            if replace { OnResultsMismatch::DiscardResults } else { OnResultsMismatch::Refuse };
        let images =
            self.cells.iter().filter_map(|it| Some((it.hash.clone(), it.programs.clone()?)));
        let opened = StudyStore::open(&self.results_dir, on_mismatch, images.collect())?;
        if opened.other_build_runs > 0 {
            let path = opened.store.results_file.path.display();
            let runs = count_with_noun(opened.other_build_runs, "stored runs");
            self.note_unless_quiet(&format!("{path}: discarded {runs} from a different build\n"));
        }
        let mut store = opened.report_dropped_runs(self.session);
        if config.discard_stored_results {
            store.clear()?;
        }
        Ok(store)
    }

    fn note_unless_quiet(&self, text: &str) {
        if !self.config.quiet {
            self.session.emit_diagnostic(text);
        }
    }

    /// Returns the first cell with each input hash. Cells that differ only in their labels share a
    /// hash.
    fn distinct_cells(&self) -> Vec<&Arc<Cell>> {
        let mut seen = BTreeSet::new();
        self.cells.iter().filter(|cell| seen.insert(&cell.hash)).collect()
    }

    fn pending_tasks(&self, store: &StudyStore) -> Vec<CellSeedRange> {
        let seeds = self.seed_count();
        let cells = self.distinct_cells();
        let even_chunk =
            seeds * cells.len() as u64 / (self.config.jobs.max(1) as u64 * MIN_TASKS_PER_WORKER);
        let chunk = even_chunk.clamp(1, SEEDS_PER_TASK_MAX);
        let mut tasks: Vec<CellSeedRange> = Vec::new();
        let mut needs_replay = store.needs_replay();
        for cell in cells {
            let needs_run = |seed: &u64| {
                std::mem::take(&mut needs_replay)
                    || store
                        .stored_result(&cell.hash, *seed)
                        .is_none_or(|row| row.killed_its_worker())
            };
            for seed in self.seeds.clone().filter(needs_run) {
                let fits = |t: &&mut CellSeedRange| {
                    t.cell.hash == cell.hash && t.seeds.end == seed && seed - t.seeds.start < chunk
                };
                match tasks.last_mut().filter(fits) {
                    Some(task) => task.seeds.end = seed + 1,
                    None => tasks.push(CellSeedRange { cell: cell.clone(), seeds: seed..seed + 1 }),
                }
            }
        }
        tasks
    }

    /// Runs the tasks and stores each result. The first error stops all workers.
    fn run_tasks(
        &self,
        store: &mut StudyStore,
        tasks: Vec<CellSeedRange>,
        total_count: u64,
        stop: ShouldStopFn<'_>,
        progress: &mut dyn FnMut(StudyProgress),
    ) -> Result<(), Error> {
        let config = &self.config;
        let launch_config = worker::launch_config(
            self.session,
            self.name(),
            config.worker_memory_limit,
            config.seed_timeout,
        );
        let has_error = AtomicBool::new(false);
        let should_stop = &|| stop() || has_error.load(Ordering::SeqCst);
        let mut counts = StudyProgress { total_count, finished_count: 0, ended_early_count: 0 };
        let mut first_error = None;
        progress(counts);
        WorkerPool { launch_config, jobs: config.jobs, should_stop }.run(
            &CellSeedRangeQueue::of(tasks),
            &mut |message| {
                let error = match message {
                    WorkerMessage::Result(row) => {
                        counts.finished_count += 1;
                        counts.ended_early_count += u64::from(!row.ran_to_completion());
                        // A metric's unit is known only once a run has measured it.
                        let unit_of = |column: usize| Some((*row.data.get(column)?)?.1);
                        let mismatch = constraint_unit_error(&self.loaded_study.study, unit_of)
                            .map(|why| Error::invalid_data(format!("{}: {why}", self.name())));
                        store.append(row).err().or(mismatch)
                    }
                    WorkerMessage::Diagnostic(note) => {
                        self.session.emit_diagnostic(&note);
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
