//! `run SCENARIO`: runs one seed and prints its report.
//!
//! If the scenario has a fix (`shows.cure`), that scenario is also run with the same seed.
//! Command-line changes do not apply to the fix, except for the plan and the interleaving, because
//! runs with different faults could not be compared.

mod debug;
mod findings;
pub(super) mod plans;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use clap::{Args, ValueEnum};
use debug::ProgramDebugging;
use explain::cause::CauseSearchConfig;
use explain::explanation::{Explainer, Findings};
use explain::replay::ReplayComparison;
use interrupt::InterruptHandler;
use report::progress::run_with_progress_updates;
use report::run::files::RunOutputFiles;
use report::run::labels::HostLabels;
use report::run::text::{MetricFilter, RunReport};
use report::run::why::{Why, render_why_section};
use report::terminal::{defer_error, print_stderr, print_stdout};
use runner::changes::RunOverrides;
use runner::error::Error;
use runner::origin::RunProvenance;
use runner::session::{Session, save_costs_of_run};
use seed::history::Trace;
use seed::observe::{Observer, RunObservers, idle_observer};
use seed::outcome::Outcome;
use seed::run::{Hooks, Options, run_seed};
use seed::scenario::Scenario;
use sweep::search::AIM_KEY;

use super::cause;
use crate::args::{OutputFormat, ProgramDebugArgs, RunOverrideArgs, parse_seed};
use crate::breakpoint::EventBreakpoint;
use crate::render::breakpoint::run_with_breakpoint;
use crate::render::run_json::JsonExtras;

/// The values of `--trace`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TraceLevel {
    /// Print neither a trace nor a timeline.
    Off,
    /// Print the main events, from which the timeline is built.
    Short,
    /// Print every event.
    Full,
}

/// The arguments of `run`.
#[derive(Clone, Debug, Args)]
pub struct RunArgs {
    /// A scenario name, or the path of a .toml file.
    pub scenario: String,
    /// The seed [default: from --plan, else MADSIM_TEST_SEED, else 0].
    #[arg(long, value_parser = parse_seed)]
    pub seed: Option<u64>,
    #[command(flatten)]
    pub changes: RunOverrideArgs,
    /// The origin of this seed's failure, as given in CI reports; names what differs if the seed
    /// does not fail now.
    #[arg(long, value_name = "ORIGIN", value_parser = RunProvenance::parse)]
    pub recorded_by: Option<RunProvenance>,
    /// Save the faults that fired to a plan file, for --plan. The plan of a failure also has anchors,
    /// with which it still fails after the code has changed.
    #[arg(long, value_name = "FILE")]
    pub keep_plan: Option<PathBuf>,
    /// Print the event trace, and the whole plan and metrics of a failing run; `off` hides the
    /// timeline too.
    #[arg(long, value_enum)]
    pub trace: Option<TraceLevel>,
    /// Print logs to stderr, using a tracing-subscriber filter such as `debug` or `wavetank=debug`.
    #[arg(long, value_name = "FILTER")]
    pub log: Option<String>,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
    /// Save the trace (every entry hashed into the digest) to a file, for `diff`.
    #[arg(long, value_name = "FILE")]
    pub keep_trace: Option<PathBuf>,
    /// Save the client history in Jepsen's EDN format, for `judge`.
    #[arg(long, value_name = "FILE.edn")]
    pub keep_history: Option<PathBuf>,
    /// Write a self-contained HTML report of the run.
    #[arg(long, value_name = "FILE.html")]
    pub report: Option<PathBuf>,
    /// Write a Perfetto trace with hosts, threads and a flow for each message.
    #[arg(long, value_name = "FILE")]
    pub perfetto: Option<PathBuf>,
    /// Explain the run: where the time of its operations went, and what delayed the heartbeat before
    /// an election; if it fails, when that became inevitable, as `cause` does.
    #[arg(long)]
    pub why: bool,
    /// Draw all curves of the run, such as latency, disk use and queues; with `--format json`, add
    /// their values.
    #[arg(long)]
    pub series: bool,
    /// Do not also run the scenario's fix (`shows.cure`) for comparison.
    #[arg(long)]
    pub no_cure: bool,
    /// Under gdb, stop in the built-in node that emits this event, or at `violation`; optionally
    /// only on one host, and from a virtual time on.
    #[arg(long, value_name = "EVENT[:HOST][@TIME]", value_parser = EventBreakpoint::parse)]
    pub break_on: Option<EventBreakpoint>,
    #[command(flatten)]
    pub debug: ProgramDebugArgs,
}

/// Runs one seed and prints its report.
pub(crate) fn cmd_run(session: &Session, args: &RunArgs) -> Result<i32, Error> {
    let search = plans::search_plan(session, &args.scenario, args.seed, &args.changes)?;
    let changes = search.as_ref().and_then(|it| it.found.clone()).map(RunOverrideArgs);
    let args =
        &RunArgs { changes: changes.unwrap_or_else(|| args.changes.clone()), ..args.clone() };
    let scenario = session.load_scenario(&args.scenario, &args.changes.settings)?;
    let prints_sites = args.format == OutputFormat::Json && args.trace == Some(TraceLevel::Full);
    let scenario = if prints_sites { Arc::new(scenario.with_sites(None)) } else { scenario };
    let options =
        session.run_options(&scenario, args.seed, &args.changes, required_trace_level(args))?;
    let window = if args.keep_trace.is_some() { 0..u64::MAX } else { 0..0 };
    let options = Options { window, ..options };
    let seed = options.seed;
    check_keep_plan_path(args)?;
    for path in args.keep_plan.iter().chain(&args.keep_trace) {
        runner::files::prepare_output_path(path)?;
    }
    let fix = if args.no_cure { None } else { session.load_fix_scenario(&scenario)? };
    if let Some(filter) = &args.log {
        crate::render::log::init_logging(filter)?;
    }
    let debugging = ProgramDebugging::from_args(
        session,
        (&scenario, seed),
        (&args.debug, args.format),
        || run_seed_with_progress(session, &scenario, &options),
    )?;
    let mut files = RunOutputFiles::open(
        args.report.as_deref(),
        args.perfetto.as_deref(),
        args.keep_history.as_deref(),
    )?;
    // Only an observed run has critical paths and samples of real memory.
    let observer = files.observer().or_else(|| (args.why || args.series).then(idle_observer));
    let started_at = Instant::now();
    let mut run = run_with_breakpoint(args.break_on.as_ref(), observer, |observer| {
        run_seed_with_debugging(session, &scenario, &options, observer, &debugging)
    })?;
    let run_time = started_at.elapsed();
    defer_error(debugging.finish());
    files.finish(&mut run);
    search.iter().for_each(|search| search.correct_verdict(&mut run));
    let mut costs = None;
    defer_error(save_costs_of_run(session, &scenario, seed, &run.digest).map(|it| costs = it));
    let replay_overrides = args.changes.with_costs(costs.as_deref());
    let with_trace = matches!(args.trace, Some(TraceLevel::Short | TraceLevel::Full));
    let is_human = args.format == OutputFormat::Human;
    if is_human {
        let opening = RunReport {
            override_args: replay_overrides.to_shell_arguments(),
            with_trace,
            ..RunReport::new(session, &args.scenario, &scenario, &run)
        };
        print_stdout(&opening.render_opening());
    }
    let has_timeline = options.trace != Trace::Off || args.report.is_some();
    let explainer = Explainer {
        session,
        name: &args.scenario,
        overrides: &replay_overrides,
        scenario: &scenario,
        options: &options,
        finds_power_loss: true,
        finds_faults: has_timeline,
        traces_in_detail: has_timeline,
    };
    let mut findings = Findings::default();
    if args.debug.gdb.is_none() && args.log.is_none() {
        if is_human || has_timeline {
            findings = findings::explain(&explainer, &mut run, run_time)?;
        } else {
            findings::add_notes(&explainer, &mut run, run_time)?;
        }
    }
    session.check_metric_columns(&scenario, &run)?;
    let plan = options.plan.clone();
    let branch = plan.as_ref().and_then(|plan| plan.branch);
    let base = Options { weave: args.changes.interleaving, plan, branch, ..Options::seed(seed) };
    let run_fix = |fix| {
        let observer = args.why.then(idle_observer);
        run_seed_with_debugging(session, &fix, &base, observer, &ProgramDebugging::default())
    };
    let fix_run = fix.map(run_fix).transpose()?;
    let series = run.series.to_series();
    let fix_series = fix_run.as_ref().map(|fix_run| fix_run.series.to_series());
    let is_aimed =
        options.plan.is_none() && args.changes.settings.iter().any(|(key, _)| key == AIM_KEY);
    if is_aimed
        && run.sites.as_ref().is_some_and(|sites| sites.iter().all(|it| it.faults.is_empty()))
    {
        print_stderr(
            "warning: no aimed fault fired; an aim belongs to its seed, scenario and build\n",
        );
    }
    if let Some(path) = &args.keep_plan {
        defer_error(plans::keep_plan(session, path, &args.changes, (&scenario, &options), &run));
    }
    if let Some(path) = &args.keep_trace {
        let announce = |()| print_stderr(&format!("trace saved to {}\n", path.display()));
        defer_error(explain::trace_file::write_trace_file(path, &run.entries).map(announce));
    }
    let is_brief = (args.why || !run.shown.is_empty()) && !with_trace && !args.series;
    let page = RunReport {
        override_args: replay_overrides.to_shell_arguments(),
        findings: &findings,
        fix_outcome: fix_run.as_ref(),
        series: Some(&series),
        fix_series: fix_series.as_ref(),
        breakdown: run.breakdown.as_ref(),
        with_all_curves: args.series,
        with_trace,
        metric_filter: if is_brief { MetricFilter::OneScreen } else { MetricFilter::All },
        ..RunReport::new(session, &args.scenario, &scenario, &run)
    };
    defer_error(files.write_html_report(&page));
    let expect = options.plan.as_ref().and_then(|plan| plan.expect.as_ref());
    let replay = ReplayComparison::of(args.recorded_by.as_ref(), expect, &scenario, &run);
    let replay = replay.map(|replay| replay.with_search(search.map(|it| it.report)));
    let find_cause = || {
        let options = Options { window: 0..0, ..options.clone() };
        let (config, interrupt) = (CauseSearchConfig::default(), InterruptHandler::install()?);
        cause::find_cause_with_progress(session, &scenario, &options, &run, &config, &interrupt)
    };
    match args.format {
        OutputFormat::Json => {
            let cause = if args.why { find_cause()? } else { None };
            let extras = JsonExtras {
                series: &series,
                with_series: args.series,
                with_why: args.why,
                cause: cause.as_ref(),
                costs: costs.as_deref(),
            };
            let (fix, replay) = (fix_run.as_ref(), replay.as_ref());
            print_stdout(&crate::render::run_json::render_json(
                &scenario, &run, fix, replay, extras,
            ));
        }
        // A run with an observer always records a trace. Drop it, since none was requested.
        OutputFormat::Human if options.trace == Trace::Off => {
            let outcome = &Outcome { trace: Vec::new(), ..run.clone() };
            let mut findings = findings.clone();
            findings.detailed_trace = None;
            // Only the HTML report has asked for them.
            findings.needed_faults.take_if(|_| !findings.fails_without_faults);
            print_stdout(
                &RunReport { outcome, findings: &findings, ..page }.render_after_opening(),
            );
        }
        OutputFormat::Human => print_stdout(&page.render_after_opening()),
    }
    if let Some(warning) = replay.and_then(|replay| replay.not_reproduced_warning()) {
        print_stderr(&warning);
    }
    if args.why && args.format == OutputFormat::Human {
        if let Some(result) = find_cause()? {
            print_stdout(&crate::render::cause::render_why_section(&result, &run));
        } else if let Some(breakdown) = &run.breakdown {
            let why = Why {
                breakdown,
                series: &series,
                outcome: &run,
                labels: &HostLabels::of(&scenario),
            };
            print_stdout(&render_why_section(why, fix_run.as_ref()));
        }
    }
    Ok(run.exit_code())
}

/// Runs a seed and prints its report, as `run` does but with only the metrics that the scenario names.
pub(crate) fn run_and_print(
    session: &Session,
    name_or_path: &str,
    overrides: &RunOverrides,
    seed: u64,
) -> Result<(), Error> {
    let started_at = Instant::now();
    let (scenario, options, mut run) = load_and_run(session, name_or_path, overrides, seed)?;
    let run_time = started_at.elapsed();
    let costs = save_costs_of_run(session, &scenario, seed, &run.digest)?;
    let overrides = &overrides.with_costs(costs.as_deref());
    let render = |run: &Outcome, findings: Option<&Findings>| {
        let series = run.series.to_series();
        let report = RunReport {
            override_args: overrides.to_shell_arguments(),
            metric_filter: MetricFilter::Listed,
            series: Some(&series),
            ..RunReport::new(session, name_or_path, &scenario, run)
        };
        match findings {
            None => report.render_opening(),
            Some(findings) => RunReport { findings, ..report }.render_after_opening(),
        }
    };
    print_stdout(&render(&run, None));
    let explainer = Explainer {
        session,
        name: name_or_path,
        overrides,
        scenario: &scenario,
        options: &options,
        finds_power_loss: true,
        finds_faults: true,
        traces_in_detail: true,
    };
    let findings = findings::explain(&explainer, &mut run, run_time)?;
    print_stdout(&render(&run, Some(&findings)));
    Ok(())
}

/// Runs a seed and returns only the notes of its report.
pub(crate) fn run_and_render_notes(
    session: &Session,
    name_or_path: &str,
    overrides: &RunOverrides,
    seed: u64,
) -> Result<String, Error> {
    let (scenario, _, run) = load_and_run(session, name_or_path, overrides, seed)?;
    let report = RunReport::new(session, name_or_path, &scenario, &run);
    Ok(report.render_notes())
}

fn load_and_run(
    session: &Session,
    name_or_path: &str,
    overrides: &RunOverrides,
    seed: u64,
) -> Result<(Arc<Scenario>, Options, Outcome), Error> {
    let scenario = session.load_scenario(name_or_path, &overrides.settings)?;
    let options = session.run_options(&scenario, Some(seed), overrides, Trace::Short)?;
    let debugging = ProgramDebugging::with_core_files(session, &scenario, seed);
    let run = run_seed_with_debugging(session, &scenario, &options, None, &debugging)?;
    Ok((scenario, options, run))
}

/// Rejects a `--keep-plan` path that would overwrite the scenario file.
fn check_keep_plan_path(args: &RunArgs) -> Result<(), Error> {
    let canonical = |path: &Path| std::fs::canonicalize(path).ok();
    let scenario_file =
        canonical(Path::new(&args.scenario)).filter(|scenario_file| scenario_file.is_file());
    if scenario_file.is_some() && args.keep_plan.as_deref().and_then(canonical) == scenario_file {
        return Err(Error::usage(
            "--keep-plan would overwrite the scenario file; choose another path",
        ));
    }
    Ok(())
}

/// Runs a seed, and shows a progress line if the run is slow.
fn run_seed_with_progress(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
) -> Result<Outcome, Error> {
    run_seed_with_debugging(session, scenario, options, None, &ProgramDebugging::default())
}

/// Like [`run_seed_with_progress`], for the run that is reported.
fn run_seed_with_debugging(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    observer: Option<Arc<Mutex<dyn Observer>>>,
    debugging: &ProgramDebugging,
) -> Result<Outcome, Error> {
    let mut progress = report::run::progress::run_progress_line(scenario, options);
    let reached_ns = Arc::new(AtomicU64::new(0));
    let observers = RunObservers { reached_ns: Some(reached_ns.clone()), observer };
    let attachment = debugging.attachment();
    let run = || {
        run_seed(scenario, session.registry, options, Hooks::observed(observers).attach(attachment))
    };
    let tick = || progress.tick_virtual_time(reached_ns.load(Ordering::Relaxed));
    let outcome =
        if debugging.uses_terminal() { run() } else { run_with_progress_updates(tick, run) };
    progress.clear();
    Ok(outcome?)
}

/// Returns the trace level that the requested output needs.
fn required_trace_level(args: &RunArgs) -> Trace {
    match (args.trace, args.format) {
        (Some(TraceLevel::Full), OutputFormat::Human) => Trace::Full,
        (Some(TraceLevel::Off), _) | (_, OutputFormat::Json) if args.log.is_none() => Trace::Off,
        _ => Trace::Short,
    }
}
