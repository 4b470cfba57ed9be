//! Saved plans, which `shrink --keep` writes to `faults/plans`. Every sweep first replays the saved
//! plans of its scenario, with the injected bugs, settings and interleaving that they were saved
//! with.
//!
//! A plan without an injected bug records a real failure, and fails the sweep for as long as it
//! reproduces. Once the bug is fixed, the plan `passes` and serves as a regression test. A plan
//! with an injected bug is a regression test for the checks: it must keep failing, and is then
//! `caught`.
//!
//! A plan's *envelope* identifies what it was recorded with: the version, the build, the sources of
//! the nodes and simulator, the lock file, and the scenario's values.
//!
//! - If the envelope still matches, a plan that does not fail indicates nondeterminism. Its status
//!   is `escaped` or `passes`, and the sweep exits with 4. A plan for external programs may pass,
//!   because the fix can be in a library or module, which the envelope does not cover.
//! - If it does not match, the same fault times may narrowly miss the bug. A plan with anchors is then
//!   [searched](crate::anchored) for. If no run reaches its situation, it is `missed`, and the sweep
//!   exits with 6.
//! - A plan without anchors is tried under other interleavings instead, and `passes` only if it
//!   reproduces under none of them. Such plans share a budget of extra runs, so that many of them do not delay a sweep.
//! - A plan with an injected bug is `missed` if no interleaving triggers the bug. This does not
//!   show that the check is broken, so the sweep does not fail; shrink a new seed.
//! - A plan that uses a name or host that no longer exists is `unreadable`, and the reason is
//!   reported.
//!
//! A sweep writes to the directory only with `--keep`, which updates the envelope of plans that
//! still reproduce. Sources are hashed from the project's directory. If there are none, as in a
//! user's own project, the hash of the executable is used instead.

mod ownership;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use config::doc::{SettingsReader, TomlDoc};
use config::text;
use record::digest::Digest;
use runner::changes::{RunOverrides, split_setting};
use runner::error::{Error, worst_exit_code};
use runner::external_programs::{has_external_programs, support};
use runner::files::{sanitise_file_name, write_atomically};
use runner::origin::{INPUTS_KEY, RunProvenance};
use runner::parallel::run_until;
use runner::seeds::Shard;
use runner::session::{Session, save_costs_of_run};
use seed::history::Trace;
use seed::outcome::{Outcome, exit};
use seed::plan::{ExpectedOutcome, Plan};
use seed::run::{Options, RunError};
use seed::scenario::Scenario;
use serde::{Serialize, Serializer};
use util::shell::shell_quote;

use crate::anchored::{AnchoredSearch, Anchors, SearchOutcome, SearchReport, anchor_failure};
use crate::replayer::Replayer;
use crate::result::SeedResult;
use crate::root_cause::{examine, may_have_become};
use crate::shrink::FailureIdentity as Kind;

/// The directory of saved plans, relative to the project root.
const SAVED_PLANS_DIR: &str = "faults/plans";
/// The source directories that can affect a run.
#[rustfmt::skip]
const HASHED_SOURCE_DIRS: &[&str] = &[
    "nodes", "workloads", "faults", "sim/catalog", "sim/checks", "sim/compose", "sim/config", "sim/events",
    "sim/explain", "sim/filesystem", "sim/hardware", "sim/host", "sim/images", "sim/judge", "sim/performance",
    "sim/programs", "sim/record", "sim/runner", "sim/seed", "sim/systems", "sim/util",
];
/// The maximum number of plans with the same scenario, check and seed.
const SAME_NAME_PLANS_MAX: u32 = 100;
/// The maximum number of other interleavings to try for a plan that does not reproduce.
const INTERLEAVING_RETRIES_MAX: u64 = 16;
/// The budget of extra interleavings that all plans without an injected bug share. Each plan gets
/// at least one.
const SHARED_INTERLEAVING_RETRIES: u64 = 64;

host::settings! {
    /// The result of replaying a saved plan.
    pub enum PlanReplayStatus {
        /// The plan reproduces the recorded failure.
        Fails = "fails",
        /// The plan fails, but with a different check or class.
        FailsOtherwise = "fails_otherwise",
        /// The plan no longer fails.
        Passes = "passes",
        /// The check still catches the plan's injected bug, as it should.
        BugCaught = "caught",
        /// The plan's injected bug no longer causes the recorded failure, although the code and
        /// scenario are unchanged.
        BugNoLongerCaught = "escaped",
        /// The plan no longer triggers its injected bug, after a change to the code or scenario.
        BugNotTriggered = "missed",
        /// The plan cannot be run, because it was saved with different code or a different
        /// scenario.
        TooStaleToRun = "unreadable",
    }
}

impl Serialize for PlanReplayStatus {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(self.word())
    }
}

/// The report on one replayed saved plan.
#[derive(Clone, Debug, Serialize)]
pub struct PlanReplayReport {
    /// The plan file, relative to the project root.
    #[serde(rename = "plan")]
    pub file: PathBuf,
    /// The result of the replay.
    pub status: PlanReplayStatus,
    /// The entries of the plan's envelope that no longer match.
    pub stale: Vec<String>,
    /// Whether the file was rewritten with the current envelope.
    pub renewed: bool,
    /// The check that failed or was expected to fail, or `-` if the file does not name one.
    pub check: String,
    /// The reason why the plan could not be run.
    pub why: Option<String>,
    /// The plan's contribution to the sweep's exit code.
    #[serde(skip)]
    pub code: i32,
    /// The command that replays the plan.
    pub again: String,
    /// What the search around the plan's anchors has done, if there was one.
    pub search: Option<SearchReport>,
}

/// Replays the saved plans of a scenario, in file name order.
pub fn replay_saved_plans(
    session: &Session,
    scenario_name: &str,
    scenario: &Scenario,
    settings: PlanReplaySettings<'_>,
) -> Result<Vec<PlanReplayReport>, Error> {
    let root = session.project_root();
    let (files, mut replayed) = ownership::find_plans(session, scenario_name, scenario);
    let load = |file: &PathBuf| session.load_plan(&root.join(file), scenario);
    let plans: Vec<_> = files.iter().map(load).collect();
    let unanchored = plans.iter().flatten().filter(|it| it.anchors.is_none());
    let failures = unanchored.filter_map(|it| it.expect.as_ref());
    let real_failure_plan_count = failures.filter(|expect| expect.plants.is_empty()).count() as u64;
    let policy = PlanReplaySettings { real_failure_plan_count, ..settings };
    for (index, (file, plan)) in (0..).zip(files.into_iter().zip(plans)) {
        let is_of_other_shard = index % policy.shard.shard_count != policy.shard.number - 1;
        if is_of_other_shard && plan.as_ref().is_ok_and(|it| it.anchors.is_some()) {
            continue;
        }
        let run = plan.and_then(|plan| {
            let expect = plan.expect.clone();
            expect
                .map(|expect| {
                    replay_saved_plan(session, scenario_name, file.clone(), plan, &expect, policy)
                })
                .transpose()
        });
        match run {
            Ok(run) => replayed.extend(run),
            Err(error) if error.exit_code == exit::LIMIT => return Err(error),
            Err(error) => replayed.push(stale_plan_result_or_error(
                session,
                scenario_name,
                scenario,
                file,
                error,
            )?),
        }
    }
    Ok(replayed)
}

/// The settings shared by all replays of a sweep.
#[derive(Clone, Copy)]
pub struct PlanReplaySettings<'a> {
    /// Whether plans that still fail are rewritten for this build.
    pub renews: bool,
    /// The shards of a sweep divide the anchored plans among them, because a search costs many runs.
    pub shard: Shard,
    /// The number of plans without an injected bug or anchors.
    pub real_failure_plan_count: u64,
    /// The wall time limit of a run.
    pub timeout: Duration,
    pub jobs: usize,
    pub known: Option<&'a dyn KnownFailureFilter>,
}

/// The known failures of a sweep.
pub trait KnownFailureFilter {
    /// Whether `--new-only` may excuse the kind of failure that `run` has.
    fn excuses_kind_of(&self, run: &SeedResult) -> bool;
}

impl<'a> PlanReplaySettings<'a> {
    pub fn new(timeout: Duration, jobs: usize, known: Option<&'a dyn KnownFailureFilter>) -> Self {
        PlanReplaySettings {
            renews: false,
            shard: Shard::default(),
            real_failure_plan_count: 0,
            timeout,
            jobs,
            known,
        }
    }
}

/// Reports a plan that cannot be run as `unreadable` if its envelope is stale. Otherwise the plan
/// is simply invalid, and `error` is returned.
fn stale_plan_result_or_error(
    session: &Session,
    scenario_name: &str,
    scenario: &Scenario,
    file: PathBuf,
    error: Error,
) -> Result<PlanReplayReport, Error> {
    let root = session.project_root();
    let text = text::read_text_file(&root.join(&file)).unwrap_or_default();
    let Ok(doc) = TomlDoc::parse(&file.display().to_string(), &text, "") else { return Err(error) };
    let mut reader = SettingsReader::new(&doc);
    let mut recorded = BTreeMap::new();
    for name in doc.children("envelope") {
        recorded.extend(reader.read_scalar("envelope", &name).map(|hash| (name, hash)));
    }
    let sets = reader.read_list("expect", "sets");
    let sets: Vec<(String, String)> = sets.iter().filter_map(|set| split_setting(set)).collect();
    let current = match session.load_scenario(scenario_name, &sets) {
        Ok(scenario) => current_dependency_hashes(&root, &scenario)?,
        // The saved settings once loaded, so the scenario has changed. Hash it without them.
        Err(_) => current_dependency_hashes(&root, scenario)?,
    };
    let stale = changed_dependencies(&recorded, &current);
    if recorded.is_empty() || stale.is_empty() {
        return Err(error);
    }
    let check = reader.read_scalar("expect", "check").unwrap_or_else(|| "-".to_string());
    let again = format!(
        "{} run {} --plan {}",
        session.registry.launch_command(),
        shell_quote(scenario_name),
        { shell_quote(&file.display().to_string()) }
    );
    let status = PlanReplayStatus::TooStaleToRun;
    let why = Some(error.message);
    // Plans without anchors never promised to outlive their build.
    let is_regression_test =
        doc.has_table("anchors") && reader.read_list("expect", "plants").is_empty();
    Ok(PlanReplayReport {
        file,
        status,
        stale,
        renewed: false,
        check,
        why,
        code: if is_regression_test { exit::VACUOUS } else { exit::OK },
        again,
        search: None,
    })
}

/// Returns the names of the entries in which two envelopes differ. `build` and the inputs are
/// ignored, because they vary between machines. `build` counts only as the value of `nodes`, when
/// there are no sources, and `scenario` covers `subject`.
fn changed_dependencies(
    recorded: &BTreeMap<String, String>,
    current: &BTreeMap<String, String>,
) -> Vec<String> {
    let names: BTreeSet<&String> = current.keys().chain(recorded.keys()).collect();
    let differs = |name: &&String| {
        !["build", "subject", INPUTS_KEY].contains(&name.as_str())
            && recorded.get(*name) != current.get(*name)
    };
    names.into_iter().filter(differs).cloned().collect()
}

/// A saved plan, ready to run.
struct PlanReplayer<'a> {
    session: &'a Session,
    plan_path: &'a Path,
    scenario: Arc<Scenario>,
    options: Options,
    expected_failure: &'a ExpectedOutcome,
    timeout: Duration,
}

impl PlanReplayer<'_> {
    fn run_with_interleaving(&self, interleaving: u64) -> Result<Outcome, Error> {
        let options = Options { weave: interleaving, ..self.options.clone() };
        let started = Instant::now();
        let is_late = || started.elapsed() >= self.timeout;
        let run = run_until(&self.scenario, self.session.registry, &options, &is_late)
            .map_err(|why| Error::invalid_at(self.plan_path, why))?;
        run.ok_or_else(|| self.timeout_error())
    }

    fn timeout_error(&self) -> Error {
        let text = format!(
            "{}: the saved plan is still running after {:?} of wall time (--seed-timeout); \
             a node may loop without awaiting",
            self.plan_path.display(),
            self.timeout
        );
        Error::new(exit::LIMIT, text)
    }

    /// Searches around the anchors, unless the plan fails as it is.
    fn search(
        &self,
        anchors: &Anchors,
        settings: PlanReplaySettings<'_>,
    ) -> Result<Option<(SearchOutcome, SearchReport)>, Error> {
        // Varied runs meet other bugs too. A known one must not turn the test of a fixed one red.
        let is_excused = |replayer: &Replayer<'_>, options: &Options, run: &Outcome| {
            if !settings.known.is_some_and(|it| it.excuses_kind_of(&SeedResult::of(run))) {
                return Ok(false);
            }
            if !self.is_expected_failure(run) {
                return Ok(true);
            }
            // Whether another cause is new is left to the seeds. One run is too little to tell.
            let Some(own) = &anchors.cause else { return Ok(false) };
            Ok(!may_have_become(own, &examine(replayer, &self.scenario, options, run)?, run))
        };
        let search = AnchoredSearch {
            scenario: &self.scenario,
            registry: self.session.registry,
            options: &self.options,
            anchors,
            jobs: settings.jobs,
            run_timeout: self.timeout,
        };
        search.run_excusing(&|| false, &is_excused).map_err(|error| match error {
            RunError::Cancelled { .. } => self.timeout_error(),
            error => Error::invalid_at(self.plan_path, error),
        })
    }

    /// Whether a run failed with the check and class that the plan recorded.
    fn is_expected_failure(&self, outcome: &Outcome) -> bool {
        let kind = Kind::of(outcome, &self.scenario);
        kind.is_some_and(|k| {
            k.check == self.expected_failure.check && k.class.word() == self.expected_failure.class
        })
    }

    /// Runs the recorded interleaving and up to `retries` others, until one reproduces the failure.
    /// Returns an outcome and its interleaving, as [`first_reproducing_run`] does.
    fn try_reproduce(&self, retries: u64) -> Result<(Outcome, u64), Error> {
        first_reproducing_run(self.expected_failure.weave, retries, |interleaving| {
            let outcome = self.run_with_interleaving(interleaving)?;
            let reproduced = self.is_expected_failure(&outcome);
            Ok((outcome, reproduced))
        })
    }
}

/// Tries the `recorded` interleaving and then up to `retries` others. Returns the result and
/// interleaving of the first run that reproduces the failure, or of the recorded one if none does.
fn first_reproducing_run<T>(
    recorded: u64,
    retries: u64,
    mut run: impl FnMut(u64) -> Result<(T, bool), Error>,
) -> Result<(T, u64), Error> {
    let (outcome, reproduced) = run(recorded)?;
    let retries = if reproduced { 0 } else { retries };
    for interleaving in
        (0..).filter(|interleaving| *interleaving != recorded).take(retries as usize)
    {
        if let (other, true) = run(interleaving)? {
            return Ok((other, interleaving));
        }
    }
    Ok((outcome, recorded))
}

/// Returns the number of other interleavings to try for a plan, which is 0 if nothing has changed.
/// Plans without an injected bug, of which there are `real_failures`, split a shared budget.
fn extra_interleaving_count(expect: &ExpectedOutcome, changed: bool, real_failures: u64) -> u64 {
    match (changed, expect.plants.is_empty()) {
        (false, _) => 0,
        (true, false) => INTERLEAVING_RETRIES_MAX,
        (true, true) => {
            (SHARED_INTERLEAVING_RETRIES / real_failures.max(1)).clamp(1, INTERLEAVING_RETRIES_MAX)
        }
    }
}

/// Replays one saved plan and classifies the result.
fn replay_saved_plan(
    session: &Session,
    scenario_name: &str,
    file: PathBuf,
    mut plan: Plan,
    expected_failure: &ExpectedOutcome,
    policy: PlanReplaySettings<'_>,
) -> Result<PlanReplayReport, Error> {
    let mut overrides = RunOverrides {
        settings: expected_failure.sets.iter().filter_map(|set| split_setting(set)).collect(),
        plan_path: None,
        ignore_plan_settings: false,
        injected_bugs: expected_failure.plants.clone(),
        muted_checks: expected_failure.mute.clone(),
        interleaving: expected_failure.weave,
        ..RunOverrides::default()
    };
    let scenario = session
        .load_scenario(scenario_name, &overrides.settings)
        .map_err(|why| Error::invalid_at(&file, why))?;
    // The replays may change the faults to which these refer.
    let anchors = plan.anchors.take();
    let seed = plan.seed.or(Some(0));
    let options = session.run_options(&scenario, seed, &overrides, Trace::Off);
    let options = options.map_err(|why| Error::invalid_at(&file, why))?;
    let options = Options { plan: Some(plan.clone()), branch: plan.branch, ..options };
    let current = current_dependency_hashes(&session.project_root(), &scenario)?;
    let stale = changed_dependencies(&expected_failure.envelope, &current);
    let mut replayer = PlanReplayer {
        session,
        plan_path: &file,
        scenario,
        options,
        expected_failure,
        timeout: policy.timeout,
    };
    // The envelope does not cover the libraries and modules that a program loads.
    let may_have_changed = !stale.is_empty() || has_external_programs(&replayer.scenario);
    let searched = anchors.as_ref().filter(|_| may_have_changed);
    let (found, search) =
        searched.map(|it| replayer.search(it, policy)).transpose()?.flatten().unzip();
    let has_held = matches!(found, Some(SearchOutcome::Holds(_) | SearchOutcome::Unreached));
    let is_unreached = matches!(found, Some(SearchOutcome::Unreached));
    let (outcome, interleaving) = match found {
        Some(SearchOutcome::Fails(options) | SearchOutcome::FailsOtherwise(options)) => {
            replayer.options = *options;
            (replayer.run_with_interleaving(replayer.options.weave)?, replayer.options.weave)
        }
        _ if anchors.is_some() => replayer.try_reproduce(0)?,
        _ => replayer.try_reproduce(extra_interleaving_count(
            expected_failure,
            !stale.is_empty(),
            policy.real_failure_plan_count,
        ))?,
    };
    // If the search has found nothing, a failure of the exact replay is a known one.
    let failed = Kind::of(&outcome, &replayer.scenario).filter(|_| !has_held);
    let reproduced = failed.is_some() && replayer.is_expected_failure(&outcome);
    let is_real = expected_failure.plants.is_empty();
    let status = match (reproduced, is_real, &failed) {
        (true, true, _) => PlanReplayStatus::Fails,
        (true, false, _) => PlanReplayStatus::BugCaught,
        (false, true, Some(_)) => PlanReplayStatus::FailsOtherwise,
        (false, true, None) if !is_unreached => PlanReplayStatus::Passes,
        (false, false, _) if stale.is_empty() => PlanReplayStatus::BugNoLongerCaught,
        (false, ..) => PlanReplayStatus::BugNotTriggered,
    };
    let code = match status {
        PlanReplayStatus::Fails | PlanReplayStatus::FailsOtherwise => outcome.exit_code(),
        PlanReplayStatus::BugNotTriggered if is_real => exit::VACUOUS,
        PlanReplayStatus::Passes if !may_have_changed => exit::NONDETERMINISM,
        PlanReplayStatus::BugNoLongerCaught => exit::NONDETERMINISM,
        _ => exit::OK,
    };
    let costs = if code == exit::OK {
        None
    } else {
        save_costs_of_run(session, &replayer.scenario, outcome.seed, &outcome.digest)?
    };
    let renewed = policy.renews && (!stale.is_empty() || search.is_some()) && reproduced;
    if renewed {
        let inputs = RunProvenance::of_runs_so_far(&replayer.scenario).to_envelope_entry();
        let expect = Some(ExpectedOutcome {
            weave: interleaving,
            digest: outcome.digest,
            envelope: current.into_iter().chain(inputs).collect(),
            ..expected_failure.clone()
        });
        plan = Plan { expect, ..replayer.options.plan.clone().unwrap_or(plan) };
        if anchors.is_some() {
            let PlanReplayer { scenario, options, .. } = &replayer;
            plan =
                anchor_failure(scenario, session.registry, options, plan, policy.jobs, &|| false);
        }
        write_atomically(&session.project_root().join(&file), &plan.to_toml())?;
    }
    let check = match (status, failed) {
        (PlanReplayStatus::FailsOtherwise, Some(kind)) => kind.check,
        _ => expected_failure.check.clone(),
    };
    // `run` repeats a search from the recorded interleaving.
    let interleaving =
        if search.is_some() && !renewed { expected_failure.weave } else { interleaving };
    (overrides.plan_path, overrides.interleaving) = (Some(file.clone()), interleaving);
    // Interleaving 0 is omitted from the command, so the plan's recorded interleaving would
    // otherwise apply.
    overrides.ignore_plan_settings = interleaving == 0 && expected_failure.weave != 0;
    let again = format!(
        "{} run {}{}",
        session.registry.launch_command(),
        shell_quote(scenario_name),
        overrides.with_costs(costs.as_deref()).to_shell_arguments()
    );
    Ok(PlanReplayReport { file, status, stale, renewed, check, why: None, code, again, search })
}

/// Returns the saved plans' contribution to a sweep's exit code.
pub fn saved_plans_exit_code(replayed: &[PlanReplayReport]) -> i32 {
    worst_exit_code(replayed.iter().map(|r| r.code))
}

/// Chooses the path for a plan, relative to the project root: in `scratch` if given, or else in the
/// directory of saved plans. The file name is sanitised. It gets a numeric suffix if a plan of that
/// name has different injected bugs, settings or muted checks.
pub(crate) fn choose_plan_path(
    root: &Path,
    plan: &Plan,
    scratch: Option<&Path>,
) -> Result<PathBuf, Error> {
    let dir = scratch.unwrap_or(Path::new(SAVED_PLANS_DIR));
    let dir = dir.strip_prefix(root).unwrap_or(dir);
    let full_dir = root.join(dir);
    fs::create_dir_all(&full_dir).map_err(|e| Error::io(&full_dir, &e))?;
    let expect = plan.expect.clone().unwrap_or_default();
    let scenario = sanitise_file_name(plan.scenario.as_deref().unwrap_or("plan"));
    let stem =
        format!("{scenario}-{}-{}", sanitise_file_name(&expect.check), plan.seed.unwrap_or(0));
    let is_usable = |path: &Path| {
        let Ok(text) = text::read_text_file(&root.join(path)) else {
            return !root.join(path).exists();
        };
        let doc = TomlDoc::parse("", &text, "").unwrap_or_default();
        let list_matches =
            |name, values: &[String]| SettingsReader::new(&doc).read_list("expect", name) == values;
        list_matches("plants", &expect.plants)
            && list_matches("sets", &expect.sets)
            && list_matches("mute", &expect.mute)
    };
    let named =
        |n: u32| dir.join(if n == 1 { format!("{stem}.toml") } else { format!("{stem}-{n}.toml") });
    let free = (1..=SAME_NAME_PLANS_MAX).map(named).find(|path| is_usable(path));
    free.ok_or_else(|| {
        Error::invalid_data(format!(
            "too many plans are named {stem} (the limit is {SAME_NAME_PLANS_MAX}); delete some of them"
        ))
    })
}

/// Returns the current envelope: named hashes of everything that a plan's outcome depends on.
pub(crate) fn current_dependency_hashes(
    root: &Path,
    scenario: &Scenario,
) -> Result<BTreeMap<String, String>, Error> {
    let mut sources = Vec::new();
    for dir in HASHED_SOURCE_DIRS {
        collect_source_files(&root.join(dir), &mut sources);
    }
    sources.sort();
    let hash = |files: &[PathBuf]| {
        let mut digest = Digest::default();
        for file in files {
            let bytes = fs::read(file).map_err(|e| Error::io(file, &e))?;
            let name = file.strip_prefix(root).unwrap_or(file).display().to_string();
            digest.add(|b| b.extend_from_slice(name.as_bytes()));
            digest.add(|b| b.extend_from_slice(&bytes));
        }
        Ok::<String, Error>(digest.hex()[..16].to_string())
    };
    let lock = root.join("Cargo.lock");
    let lock = if lock.exists() { hash(&[lock])? } else { "none".to_string() };
    let programs = support().programs_hash(scenario).unwrap_or_default();
    let subject = ownership::subject_hash(scenario);
    // A renewed certificate moves the date, and so makes it another run.
    let date = scenario.derived_date.map(|date| ("date", date.unix_seconds().to_string()));
    let RunProvenance { version, build, scenario, .. } = RunProvenance::current(scenario);
    let nodes = if sources.is_empty() { build.clone() } else { hash(&sources)? + &programs };
    let parts = [
        ("tool", version),
        ("build", build),
        ("nodes", nodes),
        ("lock", lock),
        ("scenario", scenario),
        ("subject", subject),
    ];
    Ok(parts.into_iter().chain(date).map(|(name, hash)| (name.to_string(), hash)).collect())
}

/// Appends all Rust source files under `dir` to `out`, skipping `tests` and `target` directories.
fn collect_source_files(dir: &Path, out: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().into_owned();
        if path.is_dir() && name != "tests" && name != "target" {
            collect_source_files(&path, out);
        } else if name.ends_with(".rs") {
            out.push(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The crates that only parse arguments and print results cannot affect a run, so they are
    /// exempt.
    #[test]
    fn sources_cover_every_crate_that_affects_a_run() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let manifest = fs::read_to_string(root.join("Cargo.toml")).unwrap();
        let path =
            |line: &str| Some(line.split_once("{ path = \"")?.1.split('"').next()?.to_string());
        let paths: Vec<String> = manifest.lines().filter_map(path).collect();
        assert!(paths.len() >= 8, "{paths:?}");
        // Those of `Sim` affect only users' tests, which have no plans in this repository.
        let of_sim = ["sim/testkit", "sim/harness", "sim/tokio-macros"];
        let of_many_runs =
            ["sim/statistics", "sim/storm", "sim/study", "sim/sweep", "sim/tune", "sim/reproduce"];
        let others = [
            "sim/cli",
            "sim/conformance",
            "sim/histories",
            "sim/interrupt",
            "sim/kernel",
            "sim/report",
        ];
        let tools = [&of_sim[..], &of_many_runs, &others].concat();
        for path in paths.iter().filter(|path| !tools.contains(&path.as_str())) {
            assert!(
                HASHED_SOURCE_DIRS.iter().any(|dir| Path::new(path).starts_with(dir)),
                "{path}"
            );
        }
    }

    /// After a code change, an unfixed bug may reproduce only under another interleaving.
    #[test]
    fn stale_plan_is_retried_under_other_interleavings() {
        let expect = |bugs: &[&str]| ExpectedOutcome {
            plants: bugs.iter().map(ToString::to_string).collect(),
            ..ExpectedOutcome::default()
        };
        let failure = expect(&[]);
        let plant = expect(&["a"]);
        assert_eq!([&failure, &plant].map(|e| extra_interleaving_count(e, false, 1)), [0, 0]);
        assert_eq!(
            [1, 4, 16, 1000].map(|found| extra_interleaving_count(&failure, true, found)),
            [16, 16, 4, 1]
        );
        assert_eq!(extra_interleaving_count(&plant, true, 1000), 16);

        let tried = |recorded: u64, others: u64, fails: u64| {
            let mut runs = Vec::new();
            let found = first_reproducing_run(recorded, others, |interleaving| {
                runs.push(interleaving);
                Ok((interleaving, interleaving == fails))
            });
            (found.unwrap(), runs)
        };
        assert_eq!(tried(1, 16, 3), ((3, 3), vec![1, 0, 2, 3]));
        assert_eq!(tried(1, 16, 1), ((1, 1), vec![1]));
        assert_eq!(tried(1, 2, 3), ((1, 1), vec![1, 0, 2]));
    }

    #[test]
    fn sanitised_name_cannot_escape_the_directory() {
        assert_eq!(sanitise_file_name("../../Etc/passwd"), "______etc_passwd");
        assert_eq!(sanitise_file_name(&"a".repeat(500)).len(), 64);
    }

    #[test]
    fn plan_with_other_injected_bugs_is_not_overwritten() {
        let root = std::env::temp_dir().join(format!("wavetank-kept-{}", std::process::id()));
        let plan = |bugs: &[&str]| Plan {
            scenario: Some("swarm".into()),
            seed: Some(7),
            expect: Some(ExpectedOutcome {
                check: "read_fresh".into(),
                class: "safety".into(),
                plants: bugs.iter().map(|p| (*p).to_string()).collect(),
                ..ExpectedOutcome::default()
            }),
            ..Plan::default()
        };
        let first = choose_plan_path(&root, &plan(&["a", "b\"c"]), None).unwrap();
        assert_eq!(first, Path::new("faults/plans/swarm-read_fresh-7.toml"));
        fs::write(root.join(&first), plan(&["a", "b\"c"]).to_toml()).unwrap();
        assert_eq!(choose_plan_path(&root, &plan(&["a", "b\"c"]), None).unwrap(), first);
        for other in [&["b"][..], &[]] {
            let second = choose_plan_path(&root, &plan(other), None).unwrap();
            assert_eq!(second, Path::new("faults/plans/swarm-read_fresh-7-2.toml"));
        }
        fs::remove_dir_all(&root).unwrap();
    }
}
