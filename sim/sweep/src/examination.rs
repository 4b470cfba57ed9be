//! Examines a sample of a sweep's failures for their [causes](explain::root_cause), once all seeds have
//! run. The sample depends only on the results, and its limit is on work, so a merge of shards examines
//! the same runs as a single sweep. Nothing of it is stored with the results.

use std::path::Path;
use std::sync::Mutex;

use explain::replayer::WORK_PER_SECOND;
use explain::result::SeedResult;
use runner::costs;
use runner::error::Error;
use runner::parallel::ShouldStopFn;
use runner::program_files::ProgramFiles;
use runner::session::Session;

use super::spec::{LoadedRunSpec, SeedRequest};
use super::tally::SweepTally;
use super::tasks::TaskQueue;
use crate::workers::{SeedRunner, WorkerConfig};

/// An examination takes about this many replays.
const REPLAYS_PER_FAILURE: u64 = 12;
/// The most failures in the first batch. Each batch starts new workers, so later ones grow.
const FIRST_BATCH_SIZE: usize = 8;

/// How much a sweep examines.
struct Effort {
    work_max: u64,
    per_kind_max: usize,
    /// These many of each kind are examined whatever they cost.
    per_kind_min: usize,
}

impl Effort {
    fn of(tally: &SweepTally) -> Effort {
        if tally.tracks_causes {
            // The verdict depends on it, now or in a later sweep.
            let work_max = (tally.work / 2).clamp(15 * WORK_PER_SECOND, 600 * WORK_PER_SECOND);
            Effort { work_max, per_kind_max: 100, per_kind_min: 2 }
        } else {
            // It only groups the report. A shard leaves that to `merge`.
            let work_max = (tally.work / 10).clamp(WORK_PER_SECOND, 60 * WORK_PER_SECOND);
            let per_kind_max = if tally.is_shard() { 0 } else { 8 };
            Effort { work_max, per_kind_max, per_kind_min: 0 }
        }
    }
}

/// The sweep whose failures are examined.
pub(super) struct Examiner<'a> {
    pub session: &'a Session,
    pub loaded_spec: &'a LoadedRunSpec,
    /// Where its results are.
    pub directory: &'a Path,
    pub workers: WorkerConfig,
    /// The files of the build that the results are of. A replay with another must not explain them.
    pub program_files: Option<&'a Mutex<ProgramFiles>>,
}

impl Examiner<'_> {
    /// Returns the results of the examined runs, in order.
    pub fn run(
        &self,
        tally: &SweepTally,
        stop: ShouldStopFn<'_>,
    ) -> Result<Vec<SeedResult>, Error> {
        let effort = Effort::of(tally);
        let mut queue = tally.failures_to_examine(effort.per_kind_max).into_iter().peekable();
        let mut results = Vec::new();
        let mut work = 0;
        let mut batch_size = FIRST_BATCH_SIZE;
        while !stop() {
            let mut expected_work = work;
            let affordable = std::iter::from_fn(|| {
                queue.next_if(|it| {
                    expected_work += it.work * REPLAYS_PER_FAILURE;
                    it.rank < effort.per_kind_min || expected_work <= effort.work_max
                })
            });
            let batch: Vec<_> =
                affordable.take(batch_size).map(|it| self.request(it.seed, tally)).collect();
            if batch.is_empty() {
                break;
            }
            if results.is_empty() && tally.tracks_causes {
                let name = &self.loaded_spec.scenario.name;
                self.session
                    .emit_diagnostic(&format!("{name}: looking for the causes of the failures\n"));
            }
            let timeout = self.workers.timeout_for(&self.loaded_spec.scenario);
            let seed_timeout = timeout.checked_mul(REPLAYS_PER_FAILURE as u32);
            let workers = WorkerConfig { seed_timeout, ..self.workers };
            let runner =
                SeedRunner::new(self.session, self.loaded_spec, TaskQueue::of_requests(batch))
                    .with_program_files(self.program_files);
            runner.run(&workers, stop, &mut |result| {
                // A replay that has hung must not cost as much again.
                work += result.examined.as_ref().map_or(effort.work_max / 2, |it| it.work);
                results.push(result);
                Ok(())
            })?;
            batch_size *= 2;
        }
        results.sort_by_key(|result| result.seed);
        Ok(results)
    }

    fn request(&self, number: u64, tally: &SweepTally) -> SeedRequest {
        SeedRequest {
            seed: number,
            aimed: tally.search.aimed_run(number).cloned(),
            is_rerun: false,
            costs: std::fs::read_to_string(costs::path_in_sweep(self.directory, number)).ok(),
            examines: true,
        }
    }
}
