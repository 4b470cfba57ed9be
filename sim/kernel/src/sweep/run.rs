//! Runs a sweep: loads the scenario, opens the directory, replays saved plans and runs the missing
//! seeds.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use host::text::quoted;
use seed::scenario::Scenario;

use super::config::{Directory, Resume, SweepConfig};
use super::directory::{self, OpenedDirectory};
use super::envelope::Envelope;
use super::other_build::OtherBuild;
use super::outcome::SweepResult;
use super::runner::Runner;
use super::spec::LoadedSpec;
use super::state::{Event, State};
use crate::error::Error;
use crate::external_programs::has_programs;
use crate::hash::short_hash;
use crate::origin::Origin;
use crate::parallel::{Stop, locked};
use crate::result_store::{Lines, OnMismatch};
use crate::saved_plans;
use crate::seeds::Seeds;
use crate::session::Session;

/// A sweep whose scenario and options have been validated, but which has not written any files yet.
pub struct Sweep<'a> {
    session: &'a Session,
    config: SweepConfig,
    loaded: LoadedSpec,
    seeds: Seeds,
}

impl<'a> Sweep<'a> {
    /// Loads the scenario and validates every name in `config`.
    pub fn new(session: &'a Session, mut config: SweepConfig) -> Result<Sweep<'a>, Error> {
        config.validate()?;
        config.spec.changes.apply_plan();
        let loaded = LoadedSpec::new(session, config.spec.clone())?;
        let scenario = &loaded.scenario;
        let seeds = match &config.list {
            Some(list) => list.seeds(&scenario.name, config.shard)?,
            None => Seeds::of(config.seeds.clone().unwrap_or(0..scenario.ci.seeds), config.shard),
        };
        Ok(Sweep { session, config, loaded, seeds })
    }

    /// The scenario, with the spec's overrides applied.
    pub fn scenario(&self) -> &Scenario {
        &self.loaded.scenario
    }

    /// The seeds of the sweep.
    pub fn seeds(&self) -> &Seeds {
        &self.seeds
    }

    /// Runs the sweep to completion. Failing seeds do not cause an `Err`; see
    /// [`SweepResult::exit_code`].
    pub fn run(&self) -> Result<SweepResult, Error> {
        let open = self.open()?;
        let handle = open.handle();
        open.run(&|| false, |_| {})?;
        Ok(handle.finish(None))
    }

    /// Locks the directory, reads its results and replays the saved plans. Use this instead of
    /// [`Sweep::run`] to observe or stop the sweep.
    pub fn open(&self) -> Result<OpenSweep<'_>, Error> {
        let Sweep { session, config, loaded, seeds } = self;
        let scenario = &loaded.scenario;
        let dir = self.directory();
        let foreign = match (config.resume, &config.directory) {
            (Resume::Auto, Directory::Default) => OnMismatch::Replace,
            (Resume::Auto | Resume::IfPresent, _) => OnMismatch::Refuse,
            (Resume::Required, _) => OnMismatch::RequireExisting,
        };
        let envelope = Envelope::new(loaded, seeds)?;
        let OpenedDirectory { mut results_file, mut lines, damaged, foreign_envelope: other } =
            directory::open(&dir, &envelope, foreign)?;
        let path = results_file.path.clone();
        if damaged > 0 {
            let corrupt = host::human::counted(damaged, "corrupt lines");
            session.note(&format!(
                "{}: dropped {corrupt}; the affected seeds will run again\n",
                path.display()
            ));
        }
        lines.retain(|seed, _| seeds.contains(*seed));
        if lines.len() as u64 == seeds.count() && foreign == OnMismatch::Replace {
            results_file.clear()?;
            lines.clear();
        }
        let other_build = other.and_then(|stored| OtherBuild::of(&stored, &envelope));
        if let Some(other) = &other_build {
            self.require_complete(&dir, &lines)?;
            session.note(&other.note(&dir, &scenario.name));
        }
        self.note_resumed(&path, &lines);

        let name_or_path = &loaded.spec.scenario;
        let mut tally = config.policy.tally(seeds.shard.of, session.is_fix(name_or_path, scenario));
        tally.partial = seeds.listed.is_some();
        // Replaying saved plans with this build proves nothing about the results of a different
        // build.
        let (replayed_plans, origin) = match &other_build {
            Some(other) => (Vec::new(), other.origin.clone()),
            None => (
                saved_plans::replay(session, name_or_path, scenario, config.renew_plans)?,
                Origin::current(scenario),
            ),
        };
        let result = SweepResult {
            replayed_plans,
            origin: Some(origin),
            other_build,
            results: path,
            ..SweepResult::new(session, loaded, seeds.clone(), tally)
        };
        let recorded_origin = config.list.as_ref().and_then(|list| list.origin(&scenario.name));
        let stored = lines.keys().copied().collect();
        let state = State::new(result, recorded_origin, results_file, lines);
        Ok(OpenSweep { sweep: self, stored, state: Arc::new(Mutex::new(state)) })
    }

    pub(super) fn loaded(&self) -> &LoadedSpec {
        &self.loaded
    }

    pub(super) fn directory(&self) -> PathBuf {
        let name = &self.loaded.scenario.name;
        match &self.config.directory {
            Directory::At(dir) => dir.clone(),
            Directory::Below(dir) => dir.join(name),
            Directory::Default => {
                let Seeds { range, shard, listed } = &self.seeds;
                let mut dir_name = format!("{name}-{}-{}", range.start, range.end);
                if shard.of > 1 {
                    dir_name.push_str(&format!("-{}of{}", shard.number, shard.of));
                }
                let mut options = self.loaded.spec.shell_arguments();
                options.extend(listed.iter().map(|listed| format!("{listed:?}")));
                if !options.is_empty() {
                    dir_name.push_str(&format!("-{}", short_hash(options.as_bytes())));
                }
                self.session.state_dir("sweeps").join(dir_name)
            }
        }
    }

    fn note_resumed(&self, path: &Path, lines: &Lines) {
        if lines.is_empty() {
            return;
        }
        let total = self.seeds.count();
        self.session.note(&format!(
            "{}: {} of {total} seeds are there already\n",
            path.display(),
            lines.len()
        ));
        if has_programs(&self.loaded.scenario) {
            self.session.note(
                "  if a library or module that the programs use has changed since then, delete \
                 that directory\n",
            );
        }
    }

    /// Rejects incomplete results from a different build. The error suggests commands for
    /// continuing.
    fn require_complete(&self, dir: &Path, lines: &Lines) -> Result<(), Error> {
        let Seeds { range, shard, .. } = &self.seeds;
        let mut all = std::iter::successors(self.seeds.next(0), |seed| self.seeds.next(seed + 1));
        let Some(first) = all.find(|seed| !lines.contains_key(seed)) else { return Ok(()) };
        let program = self.session.registry.program();
        let name_or_path = quoted(&self.loaded.spec.scenario);
        let dir_text = dir.display().to_string();
        let [from, merged, rest] =
            ["", "-merged", "-rest"].map(|end| quoted(&(dir_text.clone() + end)));
        let mut arguments = self.loaded.spec.shell_arguments();
        if shard.of > 1 {
            arguments.push_str(&format!(" --shard {shard}"));
        }
        Err(Error::data(format!(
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
pub struct OpenSweep<'a> {
    sweep: &'a Sweep<'a>,
    /// The seeds that already had results when the directory was opened.
    stored: BTreeSet<u64>,
    state: Arc<Mutex<State>>,
}

impl OpenSweep<'_> {
    /// The number of seeds that remain to be run.
    pub fn pending(&self) -> u64 {
        self.sweep.seeds.count() - self.stored.len() as u64
    }

    /// Returns a handle for collecting the result after [`OpenSweep::run`], or for ending the sweep
    /// from another thread.
    pub fn handle(&self) -> SweepHandle {
        SweepHandle(self.state.clone())
    }

    /// Runs the missing seeds until all have finished or `stop` returns true. Every finished seed is stored,
    /// even if an error ends the sweep.
    ///
    /// The `observer` runs while the state is locked, so it must not call [`SweepHandle::finish`]. To end the
    /// sweep, it sets a flag that `stop` reads.
    pub fn run(
        self,
        stop: Stop<'_>,
        observer: impl FnMut(Event<'_>) + Send + 'static,
    ) -> Result<(), Error> {
        let Sweep { session, config, loaded, seeds } = self.sweep;
        locked(&self.state).observe(Box::new(observer));
        let budget = Duration::from_secs(loaded.scenario.ci.seconds);
        let deadline = config.time_limited.then(|| Instant::now() + budget);
        let runner = Runner::new(session, loaded, seeds.clone(), self.stored, deadline);
        let is_over = AtomicBool::new(false);
        let stop_workers = || stop() || is_over.load(Ordering::SeqCst);
        runner.run(&config.workers, &stop_workers, &mut |result| {
            let mut state = locked(&self.state);
            state.add(&result)?;
            is_over.store(state.is_over(), Ordering::SeqCst);
            Ok(())
        })?;
        if stop() { Ok(()) } else { locked(&self.state).complete() }
    }
}

/// Shares the state of an [`OpenSweep`], and the lock on its directory, with another thread.
#[derive(Clone)]
pub struct SweepHandle(Arc<Mutex<State>>);

impl SweepHandle {
    /// Returns the result of the seeds that have finished. Seeds that finish later are dropped.
    /// `aborted` is the exit code of the error that ended the sweep early, if any. An incomplete
    /// sweep never passes: without such a code, it counts as interrupted.
    pub fn finish(&self, aborted: Option<i32>) -> SweepResult {
        locked(&self.0).close(aborted)
    }
}
