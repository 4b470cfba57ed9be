//! Reports one run of a test: its explanation, its files, and its smallest failing plan.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use events::ProgramEvent;
use explain::anchored::PlanSearch;
use explain::explanation::{Explainer, ExplanationBudget};
use explain::loss_cause::add_power_loss_note;
use explain::replay::save_shrunk_plan;
use explain::shrink::{FailureIdentity, ShrinkBudget, ShrinkResult, Shrinker};
use host::NoteKind;
use host::human::format_seconds;
use record::evidence::RunNote;
use report::run::files::RunOutputFiles;
use report::run::text::{DigestVisibility, MetricFilter, RunReport};
use runner::changes::RunOverrides;
use runner::error::Error;
use runner::files::write_atomically;
use runner::seeds::parse_seed;
use runner::session::Session;
use seed::history::Trace;
use seed::observe::RunObservers;
use seed::outcome::{Outcome, exit};
use seed::run::{Hooks, Options, run_seed};
use seed::scenario::Scenario;
use sweep::search::AimedRun;
use testkit::protocol::TestResult;
use testkit::spec::Invocation;
use util::shell::shell_quote;

use crate::mode::{RecordOutput, TestContext};
use crate::wipe_control::{WipeControl, WipeResult};

pub(crate) const SEED_VARIABLE: &str = "MADSIM_TEST_SEED";
pub(crate) const PLAN_VARIABLE: &str = "WAVETANK_PLAN";
/// Follows the number of a seed that runs without its planned faults.
pub(crate) const WITHOUT_FAULTS: &str = "/no-faults";
/// The shrinker gets the time of this many runs of the seed, within limits.
const SHRINK_RUNS: u32 = 300;
const SHRINK_TIME_MIN: Duration = Duration::from_secs(10);
const SHRINK_TIME_MAX: Duration = Duration::from_secs(30);
/// The search for the loss in the smallest plan leaves the rest of the budget to the report.
const SMALLEST_LOSS_TIME: Duration = Duration::from_secs(15);
/// The time for shrinking and all other replays together, except those that anchor the plan.
const EXPLANATION_TIME: Duration = Duration::from_secs(60);

pub(crate) struct Test {
    pub session: Session,
    pub context: Arc<TestContext>,
    pub invocation: Invocation,
    /// It starts when the test's failure is announced.
    pub budget: OnceLock<ExplanationBudget>,
}

/// One run, and how the user asks for it.
struct Run {
    scenario: Arc<Scenario>,
    overrides: RunOverrides,
    options: Options,
    command: String,
    /// What a power loss drops in its smallest plan, where that is quicker to find and more exact.
    loss_in_smallest_plan: Option<RunNote>,
}

impl Test {
    /// Reports a seed that a sweep has found, and shrinks it.
    pub(crate) fn explain_seed(&self, seed: &str) -> Result<TestResult, Error> {
        let mut run = self.run_of_seed(seed)?;
        let shrunk = self.shrink(&mut run);
        let report = self.report(&run)?;
        // This comes last, because it is never cut short and would leave no time for the cause.
        let anchor = |(text, mut result): (String, ShrinkResult)| {
            let jobs = runner::parallel::jobs_or_cpu_count(None);
            result.anchor(&self.session, &run.options, jobs, &|| false);
            self.save_plan(&result).map(|_| text)
        };
        let shrunk = shrunk.and_then(|it| it.map_or(Ok(String::new()), anchor));
        let shrunk = shrunk.unwrap_or_else(|it| format!("  not shrunk: {}\n", it.message));
        Ok(report.map_err(|report| report + &shrunk))
    }

    fn save_plan(&self, result: &ShrinkResult) -> Result<PathBuf, Error> {
        // The plan has the aimed faults, so it needs no overrides.
        let directory = &self.invocation.directory;
        let saved =
            save_shrunk_plan(directory, Some(directory), None, &RunOverrides::default(), result)?;
        Ok(directory.join(saved.path))
    }

    /// Prints that `seed` fails. The harness shows the report only when the test ends.
    pub(crate) fn announce_seed(&self, seed: &str, failure: &str) {
        self.announce(&self.command(SEED_VARIABLE, seed), failure);
    }

    /// Prints the failure unless that has been done, and returns the budget for explaining it.
    fn announce(&self, command: &str, failure: &str) -> ExplanationBudget {
        *self.budget.get_or_init(|| {
            let budget = ExplanationBudget::start(EXPLANATION_TIME, Duration::ZERO);
            // The harness does not capture this thread.
            eprint!(
                "\n{} fails: {}\n  replay it with {command}\n  its report follows after about {} s of replays, or more if runs are slow\n",
                self.invocation.name,
                failure.lines().next().unwrap_or_default(),
                budget.total().as_secs()
            );
            budget
        })
    }

    /// Returns the budget for explaining `outcome`, after announcing it if it is a failure.
    fn budget_for(&self, run: &Run, outcome: &Outcome) -> ExplanationBudget {
        match outcome.class.and(outcome.violations.first()) {
            Some(violation) => self.announce(&run.command, &violation.text),
            None => ExplanationBudget::start(EXPLANATION_TIME, Duration::ZERO),
        }
    }

    /// Runs a seed without reporting it.
    pub fn outcome_of(&self, seed: &str) -> Result<Outcome, Error> {
        self.execute(&self.run_of_seed(seed)?)
    }

    fn execute(&self, run: &Run) -> Result<Outcome, Error> {
        run_seed(&run.scenario, self.session.registry, &run.options, Hooks::default())
            .map_err(Error::from)
            .map_err(|error| {
                Error::new(
                    error.exit_code,
                    format!("{}\n  rerun      {}", error.message, run.command),
                )
            })
    }

    pub fn replay_seed(&self, seed: &str) -> Result<TestResult, Error> {
        self.report(&self.run_of_seed(seed)?)
    }

    pub(crate) fn replay_plan(&self, path: PathBuf) -> Result<TestResult, Error> {
        let run = self.run_of_plan(path)?;
        let Test { session, invocation: Invocation { name, directory, .. }, .. } = self;
        let Some(search) =
            PlanSearch::run(session, name, None, &run.overrides, directory, &|| false)?
        else {
            return self.report(&run);
        };
        if let Some(path) = search.found.and_then(|found| found.plan_path) {
            return self.report(&self.run_of_plan(path)?);
        }
        let text = format!("the plan {}\n", search.report);
        Ok(if search.report.reached > 0 { Ok(text) } else { Err(text) })
    }

    fn run_of_plan(&self, path: PathBuf) -> Result<Run, Error> {
        let command = self.command(PLAN_VARIABLE, &path.to_string_lossy());
        let mut overrides = RunOverrides { plan_path: Some(path), ..Default::default() };
        overrides.merge_plan_settings();
        self.prepare(None, overrides, command)
    }

    /// `text` is a number, which may be followed by `/AIM` or by [`WITHOUT_FAULTS`].
    fn run_of_seed(&self, text: &str) -> Result<Run, Error> {
        let invalid = |why| Error::usage(format!("{SEED_VARIABLE}: {why}"));
        let mut overrides = RunOverrides::default();
        let seed = if let Some(number) = text.strip_suffix(WITHOUT_FAULTS) {
            overrides.settings.push(("swarm.kinds_off".into(), "100%".into()));
            parse_seed(number).map_err(invalid)?
        } else if text.contains('/') {
            let aimed = AimedRun::parse(text).map_err(invalid)?;
            overrides.settings.push(aimed.setting());
            aimed.seed()
        } else {
            parse_seed(text).map_err(invalid)?
        };
        self.prepare(Some(seed), overrides, self.command(SEED_VARIABLE, text))
    }

    fn prepare(
        &self,
        seed: Option<u64>,
        overrides: RunOverrides,
        command: String,
    ) -> Result<Run, Error> {
        let scenario = self.session.load_scenario(&self.invocation.name, &overrides.settings)?;
        let options = self.session.run_options(&scenario, seed, &overrides, Trace::Ops)?;
        Ok(Run { scenario, overrides, options, command, loss_in_smallest_plan: None })
    }

    fn command(&self, variable: &str, value: &str) -> String {
        format!("{variable}={} {}", shell_quote(value), self.invocation.command)
    }

    /// Runs `seed` without faults, but with all disks wiped when all hosts are down.
    pub(crate) fn run_wipe_control(&self, seed: u64) -> Result<WipeResult, Error> {
        let mut run = self.run_of_seed(&format!("{seed}{WITHOUT_FAULTS}"))?;
        let host_count = run.scenario.cluster.hosts.to_string();
        run.overrides.settings.push(("tolerates.forgets".into(), host_count));
        let Run { scenario, options, .. } = self.prepare(Some(seed), run.overrides, run.command)?;
        let control = Arc::<WipeControl>::default();
        let observers = RunObservers::default();
        // A correct service may do anything here, even something that is not supported.
        let run = run_seed(
            &scenario,
            self.session.registry,
            &options,
            Hooks::observed(observers).attach(control.clone()),
        );
        let has_passed = run.is_ok_and(|run| !run.failed());
        Ok(if has_passed { control.result() } else { WipeResult::NothingSurvived })
    }

    /// Says where two runs of a seed differ, after the report of one of them if that fails.
    pub(crate) fn explain_nondeterminism(&self, seed: &str) -> Result<String, Error> {
        let mut run = self.run_of_seed(seed)?;
        let mut text = self.report(&run)?.err().map_or(String::new(), |report| report + "\n");
        let advice = self.context.mode.nondeterminism_advice();
        text += &format!("seed {seed} is not deterministic. {advice}\n");
        run.options.trace = Trace::Full;
        let events = || -> Result<Vec<String>, Error> {
            let trace = self.execute(&run)?.trace;
            Ok(trace.iter().map(|it| format!("{} ns  {} {}", it.at, it.host, it.text)).collect())
        };
        text += &match events()?.iter().zip(&events()?).find(|(one, other)| one != other) {
            Some((one, other)) => format!("  one run    {one}\n  another    {other}\n"),
            None => "  Two more runs have the same events, so the contents of messages or files may differ.\n".into(),
        };
        Ok(text)
    }

    fn report(&self, run: &Run) -> Result<TestResult, Error> {
        let Run { scenario, options, command, .. } = run;
        // The first run may initialise statics of libraries, and so differ from the later ones.
        if self.context.mode.shares_memory() {
            self.execute(run)?;
        }
        let mut plain = self.execute(run)?;
        let budget = self.budget_for(run, &plain);
        plain.evidence.notes.extend(run.loss_in_smallest_plan.clone());
        let explainer = Explainer {
            session: &self.session,
            name: &self.invocation.name,
            overrides: &run.overrides,
            scenario,
            options,
            finds_power_loss: run.loss_in_smallest_plan.is_none(),
            finds_faults: true,
            traces_in_detail: false,
        };
        let findings = explainer.explain(&mut plain, budget)?;

        std::fs::create_dir_all(&self.invocation.directory)
            .map_err(|it| Error::io(&self.invocation.directory, &it))?;
        let path = self
            .invocation
            .directory
            .join(format!("{}-{}.html", self.invocation.name, options.seed));
        let mut files = RunOutputFiles::open(Some(&path), None, None)?;
        let observers = RunObservers { observer: files.observer(), reached_ns: None };
        let options = &Options { trace: Trace::Short, ..options.clone() };
        let mut shown = run_seed(
            scenario,
            self.session.registry,
            options,
            Hooks::observed(observers).attach(Arc::new(RecordOutput)),
        )?;
        files.finish(&mut shown);
        shown.evidence.notes.clone_from(&plain.evidence.notes);
        let series = shown.series.to_series();
        let report = RunReport {
            findings: &findings,
            series: Some(&series),
            breakdown: shown.breakdown.as_ref(),
            digest_visibility: DigestVisibility::Masked,
            metric_filter: MetricFilter::Listed,
            test_command: Some(command),
            ..RunReport::new(&self.session, &self.invocation.name, scenario, &shown)
        };
        report::terminal::defer_error(files.write_html_report(&report));
        let mut text = format!("{}  report     {}\n", report.render(), path.display());
        let output = printed_lines(&shown);
        if !output.is_empty() {
            let path = path.with_extension("log");
            report::terminal::defer_error(write_atomically(&path, &output));
            text += &format!("  output     {}\n", path.display());
        }
        Ok(if plain.exit_code() == exit::OK { Ok(text) } else { Err(text) })
    }

    /// Returns nothing if the run has neither planned faults nor runs of clients to leave out.
    fn shrink(&self, run: &mut Run) -> Result<Option<(String, ShrinkResult)>, Error> {
        let Run { scenario, options, .. } = &*run;
        let started_at = Instant::now();
        let outcome = run_seed(scenario, self.session.registry, options, Hooks::default())?;
        let can_shrink =
            !outcome.fired.is_empty() || self.session.registry.workload("clients").is_some();
        let Some(failure) = FailureIdentity::of(&outcome, scenario).filter(|_| can_shrink) else {
            return Ok(None);
        };
        let time = (SHRINK_RUNS * started_at.elapsed()).clamp(SHRINK_TIME_MIN, SHRINK_TIME_MAX);
        let overall = self.budget_for(run, &outcome);
        let stop = &|| overall.is_spent();
        let budget = ShrinkBudget::new(time, runner::parallel::jobs_or_cpu_count(None));
        let shrinker = Shrinker::new(&self.session, scenario, options, &outcome, failure)?;
        let result = shrinker.run(budget, stop, &mut |_| {});
        let smallest = self.run_of_plan(self.save_plan(&result)?)?;
        let mut text = String::from("\n");
        if result.stopped_early {
            text += "  shrinking ran out of time, so a smaller plan may exist\n";
        }
        text += &report::shrink::render_plan(&result, &smallest.command);
        let mut replay = self.execute(&smallest)?;
        let share = ExplanationBudget::start(SMALLEST_LOSS_TIME, Duration::ZERO);
        add_power_loss_note(
            &self.session,
            &smallest.scenario,
            &smallest.options,
            &mut replay,
            &|| share.is_spent() || stop(),
        )?;
        if let Some(note) = replay.evidence.notes.iter().find(|it| it.kind == NoteKind::PowerLoss) {
            let text = format!(
                "in the smallest plan, below, there is a power loss on {}, and {}",
                note.host, note.text
            );
            run.loss_in_smallest_plan =
                Some(RunNote::new(NoteKind::Hint, note.at_ns, &note.host, text));
        }
        Ok(Some((text, result)))
    }
}

/// What the hosts and clients have printed, with the time and the host of each line.
fn printed_lines(outcome: &Outcome) -> String {
    let lines = outcome.trace.iter().filter_map(|event| {
        let line = ProgramEvent::printed_line_in(&event.text)?;
        Some(format!("{:>10} {:<3} {line}\n", format_seconds(event.at), event.host))
    });
    lines.collect()
}
