//! `run SCENARIO`: runs one seed and prints its report.
//!
//! If the scenario has a fix (`shows.cure`), that scenario is also run with the same seed.
//! Command-line changes do not apply to the fix, except for the plan and the interleaving, because
//! runs with different faults could not be compared.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use clap::{Args, ValueEnum};
use kernel::cause::CauseConfig;
use kernel::changes::Changes;
use kernel::diagnosis::Diagnosis;
use kernel::error::Error;
use kernel::files::write_atomically;
use kernel::history::Trace;
use kernel::observe::{Observer, RunObservers};
use kernel::origin::Origin;
use kernel::outcome::{Examined, Outcome};
use kernel::replay::{Replay, exact_plan};
use kernel::run::{Options, examine};
use kernel::scenario::Scenario;
use kernel::session::Session;
use report::interrupt::Interrupt;
use report::progress::with_periodic_updates;
use report::run::files::RunFiles;
use report::run::text::{MetricFilter, RunReport};
use report::terminal::{err, out};

use super::cause;
use crate::args::{ChangeArgs, Format, seed};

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
#[derive(Debug, Args)]
pub struct Run {
    /// A scenario name, or the path of a .toml file.
    pub scenario: String,
    /// The seed [default: from --plan, else MADSIM_TEST_SEED, else 0].
    #[arg(long, value_parser = seed)]
    pub seed: Option<u64>,
    #[command(flatten)]
    pub changes: ChangeArgs,
    /// The build in which this seed failed, as given in CI reports; prints a warning if the seed
    /// does not fail now.
    #[arg(long, value_name = "VERSION:BUILD:SCENARIO", value_parser = Origin::parse)]
    pub recorded_by: Option<Origin>,
    /// Save the faults that fired to a plan file, for exact replay with --plan.
    #[arg(long, value_name = "FILE")]
    pub keep_plan: Option<PathBuf>,
    /// Print the event trace; `off` also hides the timeline.
    #[arg(long, value_enum)]
    pub trace: Option<TraceLevel>,
    /// Print logs to stderr, using a tracing-subscriber filter such as `debug` or `wavetank=debug`.
    #[arg(long, value_name = "FILTER")]
    pub log: Option<String>,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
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
    /// If the run fails, find when the failure became inevitable, as `cause` does.
    #[arg(long, conflicts_with = "format")]
    pub why: bool,
    /// Do not also run the scenario's fix (`shows.cure`) for comparison.
    #[arg(long)]
    pub no_cure: bool,
}

/// Runs one seed and prints its report.
pub fn run(session: &Session, args: &Run) -> Result<i32, Error> {
    let scenario = session.scenario(&args.scenario, &args.changes.sets)?;
    let options = session.options(&scenario, args.seed, &args.changes, trace_level(args))?;
    let window = if args.keep_trace.is_some() { 0..u64::MAX } else { 0..0 };
    let options = Options { window, ..options };
    let seed = options.seed;
    check_plan_path(args)?;
    let cure = if args.no_cure { None } else { session.fix(&scenario)? };
    if let Some(filter) = &args.log {
        report::log::start(filter)?;
    }
    let mut files = RunFiles::open(
        args.report.as_deref(),
        args.perfetto.as_deref(),
        args.keep_history.as_deref(),
    )?;
    let mut examined = with_progress(session, &scenario, &options, files.observer())?;
    files.finish(&mut examined)?;
    let outcome = &examined.outcome;
    session.check_columns(&scenario, outcome)?;
    let plan = options.plan.clone();
    let branch = plan.as_ref().and_then(|plan| plan.branch);
    let base = Options { weave: args.changes.interleaving, plan, branch, ..Options::seed(seed) };
    let cure = cure.map(|cure| with_progress(session, &cure, &base, None)).transpose()?;
    if let Some(path) = &args.keep_plan {
        let plan = exact_plan(session, &args.changes, &scenario, &options, outcome)?;
        write_atomically(path, &plan.artifact())?;
        err(&format!("plan saved to {}\n", path.display()));
    }
    if let Some(path) = &args.keep_trace {
        kernel::trace_file::write(path, &outcome.entries)?;
        err(&format!("trace saved to {}\n", path.display()));
    }
    let page = RunReport {
        change_args: args.changes.shell_arguments(),
        evidence: &examined.evidence,
        diagnosis: match args.format {
            Format::Human => diagnose(session, &args.scenario, &args.changes, &examined)?,
            Format::Json => None,
        },
        fix: cure.as_ref().map(|cure| &cure.outcome),
        with_trace: matches!(args.trace, Some(TraceLevel::Short | TraceLevel::Full)),
        ..RunReport::new(session, &args.scenario, &scenario, outcome)
    };
    files.write_report(&page)?;
    let expect = options.plan.as_ref().and_then(|plan| plan.expect.as_ref());
    let replay = Replay::of(args.recorded_by.as_ref(), expect, &scenario, outcome);
    match args.format {
        Format::Json => {
            out(&report::run::json::line(&scenario, &examined, cure.as_ref(), replay.as_ref()))
        }
        // A run with an observer always records a trace. Drop it, since none was requested.
        Format::Human if options.trace == Trace::Off => {
            let outcome = &Outcome { trace: Vec::new(), ..outcome.clone() };
            out(&RunReport { outcome, ..page }.render());
        }
        Format::Human => out(&page.render_with_trace()),
    }
    if let Some(warning) = replay.and_then(|replay| replay.warning()) {
        err(&warning);
    }
    if args.why {
        let options = Options { window: 0..0, ..options };
        let config = CauseConfig::default();
        let interrupt = Interrupt::listen()?;
        let result = cause::find(session, &scenario, &options, outcome, &config, &interrupt)?;
        out(&report::cause::why(result.as_ref(), outcome));
    }
    Ok(outcome.exit_code())
}

/// Runs a seed and returns its report, as `run` prints it but with only the metrics that the scenario names.
pub fn run_and_render(
    session: &Session,
    name_or_path: &str,
    changes: &Changes,
    seed: u64,
) -> Result<String, Error> {
    let scenario = session.scenario(name_or_path, &changes.sets)?;
    let options = session.options(&scenario, Some(seed), changes, Trace::Short)?;
    let examined = with_progress(session, &scenario, &options, None)?;
    let page = RunReport {
        change_args: changes.shell_arguments(),
        evidence: &examined.evidence,
        diagnosis: diagnose(session, name_or_path, changes, &examined)?,
        metrics: MetricFilter::Listed,
        ..RunReport::new(session, name_or_path, &scenario, &examined.outcome)
    };
    Ok(page.render())
}

fn diagnose(
    session: &Session,
    name_or_path: &str,
    changes: &Changes,
    run: &Examined,
) -> Result<Option<Diagnosis>, Error> {
    kernel::diagnosis::diagnose(session, name_or_path, changes, run, &|scenario, options| {
        with_progress(session, scenario, options, None)
    })
}

/// Rejects a `--keep-plan` path that would overwrite the scenario file.
fn check_plan_path(args: &Run) -> Result<(), Error> {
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
fn with_progress(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    observer: Option<Arc<Mutex<dyn Observer>>>,
) -> Result<Examined, Error> {
    let mut progress = report::run::progress::line(scenario, options);
    let reached_ns = Arc::new(AtomicU64::new(0));
    let audience = RunObservers { reached_ns: Some(reached_ns.clone()), observer };
    let outcome = with_periodic_updates(
        || progress.tick_virtual_time(reached_ns.load(Ordering::Relaxed)),
        || examine(scenario, session.registry, options, audience),
    );
    progress.clear();
    outcome.map_err(Error::data)
}

/// Returns the trace level that the requested output needs.
fn trace_level(args: &Run) -> Trace {
    match (args.trace, args.format) {
        (Some(TraceLevel::Full), Format::Human) => Trace::Full,
        (Some(TraceLevel::Off), _) | (_, Format::Json) if args.log.is_none() => Trace::Off,
        _ => Trace::Short,
    }
}
