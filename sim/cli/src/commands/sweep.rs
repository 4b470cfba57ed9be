//! `sweep SCENARIO|NODE|all`: runs [`sweep`] in worker processes, and prints the results.
//!
//! With `--format json` it prints one line per seed, in seed order, and then the summary.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use host::NoteKind;
use interrupt::InterruptHandler;
use report::progress::{self, ProgressLine};
use report::sweep::{
    BaselineReporter, CiReporter, SwarmTable, SweepHtmlReport, SweepSummary,
    render_summary_json_line,
};
use report::terminal::{defer_error, print_stderr, print_stdout};
use runner::error::{Error, worst_exit_code};
use runner::parallel::lock_ignoring_poison;
use runner::session::Session;
use seed::outcome::exit;
use sweep::baseline::run_count_min;
use sweep::budget::share_of_budget;
use sweep::{
    ResultsDirectory, ResumeMode, SeedListFile, Sweep, SweepConfig, SweepEvent, SweepResult,
};
use util::{Invalid, invalid};

use crate::args::{
    CiReportArgs, OutputFormat, RunOverrideArgs, SearchArgs, SweepRunnerArgs, parse_seed_range,
};

/// The argument that selects all scenarios.
const ALL_SCENARIOS_ARG: &str = "all";

/// The default time budget for the swarms of a node.
const NODE_BUDGET: Duration = Duration::from_secs(300);

/// The arguments of `sweep`.
#[derive(Debug, clap::Args)]
pub struct SweepArgs {
    /// A scenario name, the path of a .toml file, a node such as `store` for its swarms (the
    /// scenarios with a ci.weight), or `all`.
    pub scenario: String,
    /// Run seeds for this much wall-clock time, which the swarms of a node share by their ci.weight
    /// [default: 5min for a node without --seeds, otherwise none].
    #[arg(long, value_name = "TIME", value_parser = host::unit::parse_duration)]
    #[arg(conflicts_with_all = ["ci", "seeds_from"])]
    pub budget: Option<Duration>,
    /// The seeds to run, from A up to but excluding B [default: 0 to the scenario's ci.seeds, or
    /// until the budget is spent].
    #[arg(long, value_name = "A..B", value_parser = parse_seed_range)]
    pub seeds: Option<Range<u64>>,
    /// Read the seeds from a file, one per line, as written by --failed-seeds.
    #[arg(long, value_name = "FILE", conflicts_with = "seeds")]
    pub seeds_from: Option<PathBuf>,
    /// When a seed reaches this `sometimes` condition, rerun it with different random choices from
    /// that point on.
    #[arg(long, value_name = "CONDITION")]
    pub branch_at: Option<String>,
    /// The number of branches to run from each seed that reaches the --branch-at condition.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = parse_branch_count)]
    pub branches: u64,
    /// Start no new seeds after the scenario's ci.seconds, and fail if fewer than ci.seeds ran.
    /// Implied by `all` without --seeds or --budget.
    #[arg(long)]
    pub ci: bool,
    /// Update the saved plans in faults/plans that still fail the same way, so that they record the
    /// current build and settings.
    #[arg(long)]
    pub keep: bool,
    /// Report fault coverage: which states the nodes were in when each fault fired.
    #[arg(long)]
    pub coverage: bool,
    #[command(flatten)]
    pub search: SearchArgs,
    #[command(flatten)]
    pub runner: SweepRunnerArgs,
    #[command(flatten)]
    pub changes: RunOverrideArgs,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
    #[command(flatten)]
    pub findings: CiReportArgs,
}

fn parse_branch_count(text: &str) -> Result<u64, Invalid> {
    let number = text.parse().ok().filter(|n| (1..=10_000).contains(n));
    number.ok_or_else(|| invalid!("invalid number of branches `{text}`; expected 1 to 10000"))
}

/// What the argument of `sweep` names.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SweepTarget {
    Scenario,
    Node,
    All,
}

/// Returns what `name` stands for, and the scenarios to sweep.
fn resolve_target(session: &Session, name: &str) -> Result<(SweepTarget, Vec<String>), Error> {
    if name == ALL_SCENARIOS_ARG {
        return Ok((SweepTarget::All, session.library.scenario_names()));
    }
    Ok(match session.library.swarms_of(name)? {
        Some(swarms) => (SweepTarget::Node, swarms),
        None => (SweepTarget::Scenario, vec![name.to_string()]),
    })
}

/// Sweeps one scenario, or several in sequence.
pub(crate) fn cmd_sweep(session: &Session, args: &SweepArgs) -> Result<i32, Error> {
    let (target, names) = resolve_target(session, &args.scenario)?;
    let report = args
        .runner
        .report
        .as_ref()
        .map(|path| SweepHtmlReport::new(path, session.registry, names.len()));
    let html_report = report.transpose()?;
    let ci_reporter =
        CiReporter::new(session, &args.findings.ci_files(), target != SweepTarget::Scenario)?;
    let config = build_sweep_config(args, target, &ci_reporter)?;
    let baseline = args.findings.baseline()?;
    let budget = config.time_budget;
    let sweeps = prepare_sweeps(session, &names, config)?;
    if let Some(path) = args.seeds_from.as_ref().filter(|_| sweeps.is_empty()) {
        print_stderr(&format!("{}: no seed to run\n", path.display()));
        ci_reporter.write_files();
        return Ok(exit::OK);
    }
    if args.runner.out.is_some() && !args.runner.resume && target != SweepTarget::Scenario {
        sweeps.iter().try_for_each(Sweep::reserve_directory)?;
    }
    let is_human = args.format == OutputFormat::Human;
    let swarm_table = (target == SweepTarget::Node && is_human).then(|| {
        let swarms = sweeps.iter().map(|sweep| sweep.scenario().name.clone());
        SwarmTable::new(&args.scenario, swarms.collect())
    });
    let reports = SweepOutputs {
        stdout_format: args.format,
        prints_json_summary: true,
        html_report,
        ci_reporter,
        baseline,
        swarm_table,
    };
    let reports = Arc::new(Mutex::new(reports));
    let codes = run_in_sequence(session, sweeps, budget, &args.search, &reports);
    lock_ignoring_poison(&reports).print_swarm_table();
    let Some(codes) = codes? else { return Ok(exit::INTERRUPTED) };
    if target == SweepTarget::All && is_human {
        let failed = codes.iter().filter(|code| **code != exit::OK).count();
        print_stdout(&format!("{failed} of {} scenarios failed\n", codes.len()));
    }
    Ok(worst_exit_code(codes))
}

/// Runs and reports each sweep, within its share of any `budget`. Returns their exit codes, or
/// `None` if one was interrupted.
fn run_in_sequence(
    session: &Session,
    sweeps: Vec<Sweep<'_>>,
    budget: Option<Duration>,
    search: &SearchArgs,
    reports: &Arc<Mutex<SweepOutputs>>,
) -> Result<Option<Vec<i32>>, Error> {
    let interrupt = InterruptHandler::install()?;
    let started_at = Instant::now();
    let weights: Vec<u64> = sweeps.iter().map(|sweep| sweep.scenario().ci.weight.max(1)).collect();
    let mut codes = Vec::new();
    for (index, mut sweep) in sweeps.into_iter().enumerate() {
        if let Some(budget) = budget {
            let left = budget.saturating_sub(started_at.elapsed());
            sweep.limit_time_budget(share_of_budget(left, weights[index], &weights[index + 1..]));
        }
        // While the saved plans are replayed, a signal must not report the previous sweep again.
        interrupt.set_fallback({
            let reports = reports.clone();
            move || {
                lock_ignoring_poison(&reports).print_swarm_table();
                std::process::exit(exit::INTERRUPTED);
            }
        });
        let Some((result, code)) = run_and_report(session, &sweep, reports, &interrupt)? else {
            return Ok(None);
        };
        search.remember(&result);
        codes.push(code);
    }
    Ok(Some(codes))
}

/// Builds the sweep's config from the flags.
fn build_sweep_config(
    args: &SweepArgs,
    target: SweepTarget,
    findings: &CiReporter,
) -> Result<SweepConfig, Error> {
    let runner = &args.runner;
    let mut config = runner.sweep_config(&args.scenario);
    config.run_spec.overrides = args.changes.0.clone();
    config.run_spec.branch_check_and_count =
        args.branch_at.clone().map(|check| (check, args.branches));
    config.run_spec.track_coverage = args.coverage;
    config.run_spec.search = args.search.is_given();
    config.site_memory = args.search.read_memory()?;
    config.seeds = args.seeds.clone();
    config.seed_list = args.seeds_from.as_deref().map(SeedListFile::read).transpose()?;
    config.apply_ci_time_limit = args.ci
        || (target == SweepTarget::All && config.seeds.is_none() && config.seed_list.is_none());
    let has_default_budget = target == SweepTarget::Node
        && !args.ci
        && config.seeds.is_none()
        && config.seed_list.is_none();
    config.time_budget = args.budget.or(has_default_budget.then_some(NODE_BUDGET));
    if let Some(dir) = runner.out.clone().filter(|_| target != SweepTarget::Scenario) {
        config.results_dir = ResultsDirectory::SubdirectoryOf(dir);
        config.group = Some(args.scenario.clone());
    }
    if args.findings.baseline.is_some() {
        config.budget_seeds_min =
            run_count_min(config.run_spec.search).div_ceil(config.shard.shard_count);
    }
    config.renew_plans = args.keep;
    config.failure_policy = args.findings.sweep_failure_policy(findings, runner.tolerance.into());
    Ok(config)
}

/// Loads all scenarios before running any. With a seed list, skips the scenarios that have no seeds
/// in it.
fn prepare_sweeps<'a>(
    session: &'a Session,
    names: &[String],
    mut config: SweepConfig,
) -> Result<Vec<Sweep<'a>>, Error> {
    let mut sweeps = Vec::new();
    let mut loaded = Vec::new();
    for name in names {
        config.run_spec.scenario = name.clone();
        let sweep = Sweep::new(session, config.clone())?;
        loaded.push(sweep.scenario().name.clone());
        if config.seed_list.is_some() && sweep.seeds().count() == 0 {
            continue;
        }
        sweeps.push(sweep);
        // An interrupted `sweep all` may not have reached the later scenarios, so only the first
        // must have results to resume.
        if config.resume_mode == ResumeMode::Required {
            config.resume_mode = ResumeMode::IfPresent;
        }
    }
    if let Some(list) = &config.seed_list {
        list.check_scenario_names(session, &loaded)?;
    }
    Ok(sweeps)
}

/// Runs the sweep of one scenario and reports it, even after an interrupt or an error. Returns its
/// result and exit code, or `None` if it was interrupted.
pub(crate) fn run_and_report(
    session: &Session,
    sweep: &Sweep<'_>,
    reports: &Arc<Mutex<SweepOutputs>>,
    interrupt: &InterruptHandler,
) -> Result<Option<(SweepResult, i32)>, Error> {
    let open = sweep.open()?;
    let handle = open.shared_handle();
    interrupt.set_fallback({
        let handle = handle.clone();
        let reports = reports.clone();
        move || {
            let mut reports = lock_ignoring_poison(&reports);
            reports.write_summary_and_reports(&handle.close_and_collect(Some(exit::INTERRUPTED)));
            reports.print_swarm_table();
            std::process::exit(exit::INTERRUPTED);
        }
    });
    let format = lock_ignoring_poison(reports).stdout_format;
    let mut progress = ProgressLine::new(&sweep.scenario().name, open.pending_seed_count());
    let deadline = open.budget_deadline();
    let mut has_warned = false;
    let ran = open.run(&|| interrupt.is_stopped(), move |event| match event {
        SweepEvent::NextSeedResult { result, json } => {
            // The summary lists all reasons, but a long sweep should not have to finish first.
            if let Some(risk) = result.notes(NoteKind::ReplayRisk).next().filter(|_| !has_warned) {
                has_warned = true;
                progress.clear();
                let seed =
                    result.aimed.as_ref().map_or(result.seed.to_string(), ToString::to_string);
                print_stderr(&format!("warning: seed {seed} may not replay: {risk}\n"));
            }
            if format == OutputFormat::Json {
                progress.clear();
                print_stdout(&format!("{json}\n"));
            }
        }
        SweepEvent::FirstOfKind(failure) => {
            progress::print_diagnostic(&SweepSummary(failure.0).render_announcement());
        }
        SweepEvent::Progress { finished, failed } => match deadline {
            Some(deadline) => progress.tick_until(deadline, finished, failed),
            None => progress.tick(finished, failed),
        },
    });
    if let Err(error) = ran {
        let result = handle.close_and_collect(Some(error.exit_code));
        lock_ignoring_poison(reports).write_summary_and_reports(&result);
        let text = format!(
            "{error}; {} of {} seeds are saved",
            result.tally.seed_count,
            result.requested_seeds.count()
        );
        return Err(Error::new(error.exit_code, text));
    }
    if interrupt.claim_output_if_stopped() {
        lock_ignoring_poison(reports)
            .write_summary_and_reports(&handle.close_and_collect(Some(exit::INTERRUPTED)));
        return Ok(None);
    }
    let mut result = handle.close_and_collect(None);
    let code = lock_ignoring_poison(reports).conclude(session, &mut result);
    Ok(Some((result, code)))
}

/// The outputs that a sweep's results are written to.
pub struct SweepOutputs {
    /// The format of stdout.
    pub stdout_format: OutputFormat,
    /// Whether JSON output ends with the summary.
    pub prints_json_summary: bool,
    /// The HTML report.
    pub html_report: Option<SweepHtmlReport>,
    /// The files for CI.
    pub ci_reporter: CiReporter,
    /// The file of `--baseline`.
    pub baseline: Option<BaselineReporter>,
    /// The table that closes the sweep of a node.
    pub swarm_table: Option<SwarmTable>,
}

impl SweepOutputs {
    /// Compares a finished sweep with its baseline, reports it, and returns its exit code.
    pub fn conclude(&mut self, session: &Session, result: &mut SweepResult) -> i32 {
        self.baseline.iter().for_each(|it| defer_error(it.apply(session, result)));
        self.write_summary_and_reports(result);
        result.exit_code()
    }

    /// Prints the table that closes the sweep of a node, once.
    pub(crate) fn print_swarm_table(&mut self) {
        if let Some(table) = self.swarm_table.take() {
            print_stdout(&table.render());
        }
    }

    /// Prints the summary and writes the report files.
    fn write_summary_and_reports(&mut self, result: &SweepResult) {
        progress::clear_progress_line();
        result.not_reproduced_warning.iter().for_each(|warning| print_stderr(warning));
        self.html_report.iter_mut().for_each(|report| defer_error(report.add_scenario(result)));
        self.ci_reporter.add_sweep(result);
        if let Some(table) = &mut self.swarm_table {
            table.add(result);
        }
        match self.stdout_format {
            OutputFormat::Json if !self.prints_json_summary => {}
            OutputFormat::Json => print_stdout(&render_summary_json_line(result)),
            OutputFormat::Human if self.swarm_table.is_some() => {
                print_stdout(&SweepSummary(result).render_for_node());
            }
            OutputFormat::Human => print_stdout(&SweepSummary(result).render()),
        }
    }
}
