//! Runs a sweep: loads the scenario, opens the directory, replays saved plans and runs the missing
//! seeds.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use explain::result::SeedResult;
use explain::saved_plans::{self, PlanReplaySettings};
use host::unit::show_duration;
use runner::costs;
use runner::error::Error;
use runner::files::write_atomically;
use runner::hash::short_hash;
use runner::json::to_json_line;
use runner::origin::RunProvenance;
use runner::parallel::{ShouldStopFn, lock_ignoring_poison};
use runner::program_files::ProgramFiles;
use runner::result_store::{LinesBySeed, OnResultsMismatch};
use runner::seeds::SeedSet;
use runner::session::Session;
use seed::outcome::exit;
use seed::scenario::Scenario;
use util::shell::shell_quote;

use super::config::{ResultsDirectory, ResumeMode, SweepConfig};
use super::directory::{self, OpenedSweepDirectory};
use super::envelope::{SweepGroup, SweepManifest, TimeBudget};
use super::examination::Examiner;
use super::other_build::BuildMismatch;
use super::outcome::SweepResult;
use super::spec::LoadedRunSpec;
use super::state::{SweepEvent, SweepState};
use super::tasks::TaskQueue;
use super::{budget, early_end};
use crate::search::schedule::SearchSchedule;
use crate::search::{AimedRun, Planner};
use crate::workers::SeedRunner;

/// A sweep whose scenario and options have been validated, but which has not written any files yet.
pub struct Sweep<'a> {
    session: &'a Session,
    config: SweepConfig,
    loaded_spec: LoadedRunSpec,
    seeds: SeedSet,
    /// The aimed runs among the seeds of a list, by number.
    listed_aims: BTreeMap<u64, AimedRun>,
    /// The budget of the command, of which this sweep may get only a share.
    whole_budget: Option<Duration>,
}

impl<'a> Sweep<'a> {
    /// Loads the scenario and validates every name in `config`.
    pub fn new(session: &'a Session, mut config: SweepConfig) -> Result<Sweep<'a>, Error> {
        config.validate()?;
        config.run_spec.overrides.merge_plan_settings();
        let loaded_spec = LoadedRunSpec::new(session, config.run_spec.clone())?;
        let scenario = &loaded_spec.scenario;
        let (seeds, listed_aims) = match &config.seed_list {
            Some(list) => list.seeds_for_scenario(&scenario.name, config.shard)?,
            None => {
                let default =
                    config.time_budget.map_or(0..scenario.ci.seeds, |_| budget::DEFAULT_SEEDS);
                let range = config.seeds.clone().unwrap_or(default);
                (SeedSet::from_range(range, config.shard), BTreeMap::new())
            }
        };
        let whole_budget = config.time_budget;
        Ok(Sweep { session, config, loaded_spec, seeds, listed_aims, whole_budget })
    }

    /// The scenario, with the spec's overrides applied.
    pub fn scenario(&self) -> &Scenario {
        &self.loaded_spec.scenario
    }

    /// The seeds of the sweep.
    pub fn seeds(&self) -> &SeedSet {
        &self.seeds
    }

    /// Reduces the time budget, if there is one, to this sweep's share of it.
    pub fn limit_time_budget(&mut self, share: Duration) {
        self.config.time_budget = self.config.time_budget.map(|budget| budget.min(share));
    }

    /// Runs the sweep to completion. Failing seeds do not cause an `Err`; see
    /// [`SweepResult::exit_code`].
    pub fn run(&self) -> Result<SweepResult, Error> {
        let open = self.open()?;
        let handle = open.shared_handle();
        open.run(&|| false, |_| {})?;
        Ok(handle.close_and_collect(None))
    }

    /// Locks the directory, reads its results and replays the saved plans. Use this instead of
    /// [`Sweep::run`] to observe or stop the sweep.
    pub fn open(&self) -> Result<LockedSweep<'_>, Error> {
        let Sweep { session, config, loaded_spec, seeds, listed_aims, .. } = self;
        let scenario = &loaded_spec.scenario;
        let budget_deadline = config.time_budget.map(|budget| Instant::now() + budget);
        let has_time_budget = budget_deadline.is_some();
        let dir = self.directory();
        let on_mismatch = match (config.resume_mode, &config.results_dir) {
            (ResumeMode::Auto, ResultsDirectory::Default) => OnResultsMismatch::DiscardResults,
            // A swarm that an interrupted sweep did not reach may have results of an earlier build.
            (ResumeMode::IfPresent, ResultsDirectory::Default) if has_time_budget => {
                OnResultsMismatch::DiscardResults
            }
            (ResumeMode::Auto | ResumeMode::IfPresent, _) => OnResultsMismatch::Refuse,
            (ResumeMode::Required, _) => OnResultsMismatch::RequireExisting,
        };
        let manifest = self.manifest()?;
        let OpenedSweepDirectory {
            mut results_file,
            mut result_lines_by_seed,
            corrupt_lines,
            has_discarded_results,
            other_build_envelope: other,
            mut program_files,
        } = directory::open_sweep_directory(&dir, &manifest, on_mismatch)?;
        let path = results_file.path.clone();
        if config.has_generated_scenario && other.is_none() {
            let file = Path::new(&loaded_spec.spec.scenario);
            directory::store_scenario_copy(&dir, file, &config::text::read_text_file(file)?)?;
        }
        if has_discarded_results && matches!(config.resume_mode, ResumeMode::IfPresent) {
            session.emit_diagnostic(&format!(
                "{}: starting over, because the build, the scenario or an option has changed\n",
                dir.display()
            ));
        }
        if corrupt_lines > 0 {
            let corrupt = host::human::count_with_noun(corrupt_lines, "corrupt lines");
            session.emit_diagnostic(&format!(
                "{}: dropped {corrupt}; the affected seeds will run again\n",
                path.display()
            ));
        }
        result_lines_by_seed.retain(|seed, _| seeds.contains(*seed));
        // A sweep with a budget rarely completes its range, so its results would grow with each rerun.
        if (has_time_budget || result_lines_by_seed.len() as u64 == seeds.count())
            && config.resume_mode == ResumeMode::Auto
            && on_mismatch == OnResultsMismatch::DiscardResults
        {
            results_file.clear()?;
            program_files.clear()?;
            result_lines_by_seed.clear();
        }
        let build_mismatch = other.and_then(|stored| BuildMismatch::detect(&stored, &manifest));
        if let Some(other) = &build_mismatch {
            self.require_all_results(&dir, &result_lines_by_seed)?;
            session.emit_diagnostic(&other.format_note(&dir, &scenario.name));
        } else {
            self.forget_worker_deaths(&path, &mut result_lines_by_seed);
        }
        if config.ends_if_no_fault_is_needed && build_mismatch.is_none() {
            early_end::forget_failed_first_seed(seeds, &mut result_lines_by_seed);
        }
        self.print_resume_note(&path, &result_lines_by_seed);
        if let Some(note) = program_files.format_replay_note().filter(|_| build_mismatch.is_none())
        {
            session.emit_diagnostic(&note);
            result_lines_by_seed.pop_first();
        }

        let name_or_path = &loaded_spec.spec.scenario;
        let mut tally = config.failure_policy.empty_tally(
            scenario,
            seeds.shard.shard_count,
            session.is_fix_scenario(name_or_path, scenario),
        );
        tally.is_biased_sample = seeds.explicit_seeds.is_some();
        tally.has_time_budget = has_time_budget;
        // Replaying saved plans with this build proves nothing about the results of a different
        // build.
        let (replayed_plans, provenance) = match &build_mismatch {
            Some(other) => (Vec::new(), other.stored_origin.clone()),
            None => (
                saved_plans::replay_saved_plans(
                    session,
                    name_or_path,
                    scenario,
                    PlanReplaySettings {
                        renews: config.renew_plans,
                        shard: seeds.shard,
                        ..PlanReplaySettings::new(
                            config.worker_config.timeout_for(scenario),
                            config.worker_config.jobs,
                            Some(&tally),
                        )
                    },
                )?,
                RunProvenance::current(scenario),
            ),
        };
        let is_other_build = build_mismatch.is_some();
        let result = SweepResult {
            replayed_plans,
            build_origin: Some(provenance),
            build_mismatch,
            results_path: path,
            ..SweepResult::new(session, loaded_spec, seeds.clone(), tally)
        };
        let recorded_origin =
            config.seed_list.as_ref().and_then(|list| list.failing_build_for(&scenario.name));
        let pending_count = seeds.count() - result_lines_by_seed.len() as u64;
        let tasks = if config.run_spec.search {
            let memory = config.site_memory.pin_in(&dir, !result_lines_by_seed.is_empty())?;
            if let Err(why) = scenario.aimable_fault_kinds() {
                let name = &scenario.name;
                session.emit_diagnostic(&format!("{name}: the search adds no faults: {why}\n"));
            }
            let planner = Planner::new(scenario, session.registry, memory);
            let stored = result_lines_by_seed.clone();
            TaskQueue::of_search(SearchSchedule::new(planner, seeds.clone(), stored))
        } else {
            let done = result_lines_by_seed.keys().copied().collect();
            TaskQueue::of_seeds(seeds.clone(), done, listed_aims.clone())
        };
        let state = SweepState::new(result, recorded_origin, results_file, result_lines_by_seed);
        Ok(LockedSweep {
            sweep: self,
            pending_count,
            is_other_build,
            budget_deadline,
            tasks,
            manifest,
            program_files: Mutex::new(program_files),
            state: Arc::new(Mutex::new(state)),
        })
    }

    /// Creates the directory of a sweep that has not begun, unless it exists. If the command is killed
    /// before it gets there, `merge` then knows that this scenario is missing.
    pub fn reserve_directory(&self) -> Result<(), Error> {
        let dir = self.directory();
        if dir.join("envelope.json").exists() {
            return Ok(());
        }
        std::fs::create_dir_all(&dir).map_err(|error| Error::io(&dir, &error))?;
        write_atomically(&dir.join("envelope.json"), &to_json_line(&self.manifest()?))
    }

    fn manifest(&self) -> Result<SweepManifest, Error> {
        let Sweep { config, loaded_spec, seeds, listed_aims, whole_budget, .. } = self;
        let mut manifest = SweepManifest::new(loaded_spec, seeds)?.with_listed_aims(listed_aims);
        if config.run_spec.search {
            manifest = manifest.with_search(seeds, &config.site_memory);
        }
        manifest.sweep.budget =
            whole_budget.map(|time| TimeBudget { time: show_duration(time), is_spent: false });
        let has_common_seeds = config.seeds.is_some();
        manifest.sweep.group =
            config.group.clone().map(|name| SweepGroup { name, has_common_seeds });
        Ok(manifest)
    }

    /// Ends a sweep whose seeds have all run.
    fn conclude(
        &self,
        state: &Mutex<SweepState>,
        mut manifest: SweepManifest,
        program_files: &Mutex<ProgramFiles>,
        stop: ShouldStopFn<'_>,
    ) -> Result<(), Error> {
        let Some(tally) = lock_ignoring_poison(state).final_tally() else { return Ok(()) };
        let directory = &self.directory();
        if let Some(budget) = &mut manifest.sweep.budget {
            budget.is_spent = true;
            write_atomically(&directory.join("envelope.json"), &to_json_line(&manifest))?;
        }
        let Sweep { session, loaded_spec, config, .. } = self;
        let examiner = Examiner {
            session,
            loaded_spec,
            directory,
            workers: config.worker_config,
            program_files: Some(program_files),
        };
        let examined = examiner.run(&tally, stop)?;
        // Otherwise the totals would be copied to be changed.
        drop(tally);
        lock_ignoring_poison(state).add_examined(&examined, stop());
        Ok(())
    }

    pub(super) fn loaded_spec(&self) -> &LoadedRunSpec {
        &self.loaded_spec
    }

    pub(super) fn directory(&self) -> PathBuf {
        let name = &self.loaded_spec.scenario.name;
        match &self.config.results_dir {
            ResultsDirectory::At(dir) => dir.clone(),
            ResultsDirectory::SubdirectoryOf(dir) => dir.join(name),
            ResultsDirectory::Default => {
                let SeedSet { range, shard, explicit_seeds: listed } = &self.seeds;
                let mut dir_name = format!("{name}-{}-{}", range.start, range.end);
                if shard.shard_count > 1 {
                    dir_name.push_str(&format!("-{}of{}", shard.number, shard.shard_count));
                }
                if self.config.time_budget.is_some() {
                    dir_name.push_str("-budget");
                }
                let mut options = self.loaded_spec.spec.shell_arguments();
                options.extend(listed.iter().map(|listed| format!("{listed:?}")));
                if !options.is_empty() {
                    dir_name.push_str(&format!("-{}", short_hash(options.as_bytes())));
                }
                self.session.state_dir("sweeps").join(dir_name)
            }
        }
    }

    /// Removes the seeds whose worker died or timed out, so that they run again under the current
    /// limits. Their stored lines remain until new results replace them.
    fn forget_worker_deaths(&self, path: &Path, lines: &mut LinesBySeed) {
        let stored_count = lines.len();
        lines.retain(|_, line| !SeedResult::parse(line).is_ok_and(|run| run.killed_its_worker()));
        if lines.len() < stored_count {
            let seeds = host::human::count_with_noun(stored_count - lines.len(), "seeds");
            self.session.emit_diagnostic(&format!(
                "{}: retrying {seeds} whose worker died or timed out\n",
                path.display()
            ));
        }
    }

    fn print_resume_note(&self, path: &Path, lines: &LinesBySeed) {
        if lines.is_empty() {
            return;
        }
        let of_total = if self.config.time_budget.is_some() {
            String::new()
        } else {
            format!(" of {}", self.seeds.count())
        };
        self.session.emit_diagnostic(&format!(
            "{}: {}{of_total} seeds are there already\n",
            path.display(),
            lines.len()
        ));
    }

    /// Rejects incomplete results from a different build. The error suggests commands for
    /// continuing.
    fn require_all_results(&self, dir: &Path, lines: &LinesBySeed) -> Result<(), Error> {
        let SeedSet { range, shard, .. } = &self.seeds;
        let mut all = std::iter::successors(self.seeds.first_at_or_after(0), |seed| {
            self.seeds.first_at_or_after(seed + 1)
        });
        let Some(first) = all.find(|seed| !lines.contains_key(seed)) else { return Ok(()) };
        let program = self.session.registry.launch_command();
        let name_or_path = shell_quote(&self.loaded_spec.spec.scenario);
        let dir_text = dir.display().to_string();
        let [from, merged, rest] =
            ["", "-merged", "-rest"].map(|end| shell_quote(&(dir_text.clone() + end)));
        let mut arguments = self.loaded_spec.spec.shell_arguments();
        if shard.shard_count > 1 {
            arguments.push_str(&format!(" --shard {shard}"));
        }
        Err(Error::invalid_data(format!(
            "{dir_text}: contains {} of {} seeds from another build of this program, which cannot \
             be mixed with new results\n  to summarise them:           {program} merge {from} \
             --out {merged}\n  to run the remaining seeds:  {program} sweep {name_or_path} --seeds \
             {first}..{}{arguments} --out {rest}",
            lines.len(),
            self.seeds.count(),
            range.end
        )))
    }
}

/// A sweep that holds the lock on its directory.
pub struct LockedSweep<'a> {
    sweep: &'a Sweep<'a>,
    /// The number of seeds that had no result when the directory was opened.
    pending_count: u64,
    /// Whether it only summarises the results of another build.
    is_other_build: bool,
    budget_deadline: Option<Instant>,
    tasks: TaskQueue,
    /// As it was before the first seed. The programs may be rebuilt after the last.
    manifest: SweepManifest,
    program_files: Mutex<ProgramFiles>,
    state: Arc<Mutex<SweepState>>,
}

impl LockedSweep<'_> {
    /// The number of seeds that remain to be run.
    pub fn pending_seed_count(&self) -> u64 {
        self.pending_count
    }

    /// When the time budget ends, if there is one.
    pub fn budget_deadline(&self) -> Option<Instant> {
        self.budget_deadline
    }

    /// Returns a handle for collecting the result after [`LockedSweep::run`], or for ending the
    /// sweep from another thread.
    pub fn shared_handle(&self) -> SweepHandle {
        SweepHandle(self.state.clone())
    }

    /// Runs the missing seeds until all have finished or `stop` returns true. Every finished seed
    /// is stored, even if an error ends the sweep.
    ///
    /// The `observer` runs while the state is locked, so it must not call
    /// [`SweepHandle::close_and_collect`]. To end the sweep, it sets a flag that `stop` reads.
    pub fn run(
        self,
        stop: ShouldStopFn<'_>,
        observer: impl FnMut(SweepEvent<'_>) + Send + 'static,
    ) -> Result<(), Error> {
        let Sweep { session, config, loaded_spec, .. } = self.sweep;
        lock_ignoring_poison(&self.state).set_observer(Box::new(observer));
        let ci = &loaded_spec.scenario.ci;
        let mut tasks = self.tasks;
        if self.budget_deadline.is_some() {
            tasks.deadline = self.budget_deadline;
            tasks.guarantee_runs(budget::SEEDS_MIN.min(ci.seeds).max(config.budget_seeds_min));
        } else if config.apply_ci_time_limit {
            tasks.deadline = Some(Instant::now() + Duration::from_secs(ci.seconds));
        }
        let mut runner = SeedRunner::new(session, loaded_spec, tasks)
            .with_program_files(Some(&self.program_files));
        let is_over = AtomicBool::new(false);
        let stop_workers = || stop() || is_over.load(Ordering::SeqCst);
        let directory = self.sweep.directory();
        let has_costs = loaded_spec.scenario.charges_computation();
        let announce = |run: &SeedResult| {
            // Its command names the file of its costs. An error recurs when the result is stored.
            let prepare = || _ = has_costs.then(|| store_costs(&directory, &mut run.clone()));
            lock_ignoring_poison(&self.state).announce(run, prepare);
        };
        runner.on_failure = &announce;
        let mut record = |mut result: SeedResult| {
            // First, so that no stored failure lacks its costs.
            if has_costs {
                store_costs(&directory, &mut result)?;
            }
            let is_last = config.ends_if_no_fault_is_needed
                && early_end::is_due(session, loaded_spec, &self.sweep.seeds, &result, stop);
            let mut state = lock_ignoring_poison(&self.state);
            if is_last {
                state.end_without_faults(&result)?
            } else {
                state.record_result(&result)?
            }
            is_over.store(state.rejects_results(), Ordering::SeqCst);
            Ok(())
        };
        runner.run(&config.worker_config, &stop_workers, &mut record)?;
        while self.budget_deadline.is_some() && !stop_workers() {
            let extra = lock_ignoring_poison(&self.state).extra_seed_count()?;
            if extra == 0 {
                break;
            }
            session.emit_diagnostic(&format!(
                "{}: too few seeds for a verdict; running {extra} more beyond the budget\n",
                loaded_spec.scenario.name
            ));
            runner.tasks.guarantee_runs(extra);
            runner.run(&config.worker_config, &stop_workers, &mut record)?;
        }
        if stop() {
            return Ok(());
        }
        lock_ignoring_poison(&self.state).finalize_results()?;
        if self.is_other_build {
            return Ok(());
        }
        self.sweep.conclude(&self.state, self.manifest, &self.program_files, stop)
    }
}

/// Moves the costs out of a result, into a file if the run did not pass.
fn store_costs(directory: &Path, result: &mut SeedResult) -> Result<(), Error> {
    let path = costs::path_in_sweep(directory, result.seed);
    if let Some(text) = result.measured_costs.take().filter(|_| result.exit_code() != exit::OK) {
        return costs::write_file(&path, &text);
    }
    // An earlier sweep in this directory may have left one.
    _ = std::fs::remove_file(path);
    Ok(())
}

/// Shares the state of an [`LockedSweep`], and the lock on its directory, with another thread.
#[derive(Clone)]
pub struct SweepHandle(Arc<Mutex<SweepState>>);

impl SweepHandle {
    /// Returns the result of the seeds that have finished. Seeds that finish later are dropped.
    /// `aborted` is the exit code of the error that ended the sweep early, if any. An incomplete
    /// sweep never passes: without such a code, it counts as interrupted.
    pub fn close_and_collect(&self, aborted: Option<i32>) -> SweepResult {
        lock_ignoring_poison(&self.0).close(aborted)
    }
}
