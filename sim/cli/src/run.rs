//! `run SCENARIO`: one seed, told as a story. The scenario's cure runs beside it under the same seed, as its
//! own file says: what was changed on the command line concerns the illness alone. Only a plan is for both:
//! it is the storm, and columns of two storms could not be compared.
//!
//! With `--format json` exactly one object is printed: `{scenario, seed, verdict, class, violations,
//! digest, virtual_ns, events, polls, measures, units, sometimes, faults, shown, cure}`, where `cure` has
//! the same shape or is null. Faults that fired can be kept as a plan file that replays them exactly.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use host::unit::nanos;
use kernel::check::FinalFault;
use kernel::history::Trace;
use kernel::observe::{Audience, Observer};
use kernel::outcome::{Examined, Outcome, Verdict, exit};
use kernel::plan::Plan;
use kernel::result::SeedResult;
use kernel::run::{Options, examine};
use kernel::scenario::Scenario;
use serde::Serialize;

use crate::args::{Format, Run, TraceLevel};
use crate::cause;
use crate::diff;
use crate::log;
use ::report::run::html;
use kernel::changes::Changes;
use kernel::error::Error;
use kernel::files::{writable, write_atomically};
use kernel::origin::Origin;
use kernel::parallel::locked;
use kernel::replay;
use kernel::replay::Replay;
use kernel::session::Session;
use report::interrupt::Interrupt;
use report::progress::{Progress, meanwhile};
use report::run::page::{Figures, Page};
use report::run::record::{Film, History, Perfetto, Recorder};
use report::run::story;
use report::terminal::{Paint, err, out};

/// Runs a seed and prints what it came to.
pub fn run(session: &Session, args: &Run) -> Result<i32, Error> {
    let scenario = session.scenario(&args.scenario, &args.changes.sets)?;
    let options = session.options(&scenario, args.seed, &args.changes, level(args))?;
    let window = if args.keep_trace.is_some() { 0..u64::MAX } else { 0..0 };
    let options = Options { window, ..options };
    let seed = options.seed;
    keepable(args)?;
    let cure = if args.no_cure { None } else { session.cure(&scenario)? };
    if let Some(filter) = &args.log {
        log::start(filter)?;
    }
    let (examined, film) = recorded(session, args, &scenario, &options)?;
    let outcome = &examined.outcome;
    session.check_columns(&scenario, outcome)?;
    let plan = options.plan.clone();
    let branch = plan.as_ref().and_then(|plan| plan.branch);
    let base = Options { weave: args.changes.interleaving, plan, branch, ..Options::seed(seed) };
    let cure = cure.map(|cure| with_progress(session, &cure, &base, None)).transpose()?;
    if let Some(path) = &args.keep_plan {
        let plan = options.plan.clone().unwrap_or_default();
        let expect = replay::expectation(session, &args.changes, &scenario, outcome)?;
        let kept = Plan { expect, ..kept(Plan { branch: options.branch, ..plan }, outcome) };
        write_atomically(path, &kept.artifact())?;
        err(&format!("plan kept in {}\n", path.display()));
    }
    if let Some(path) = &args.keep_trace {
        diff::keep(path, &outcome.entries)?;
        err(&format!("trace kept in {}\n", path.display()));
    }
    let page = Page {
        typed: args.changes.typed(),
        evidence: &examined.evidence,
        diagnosis: match args.format {
            Format::Human => diagnose(session, &args.scenario, &args.changes, &examined)?,
            Format::Json => None,
        },
        cure: cure.as_ref().map(|cure| &cure.outcome),
        traced: matches!(args.trace, Some(TraceLevel::Short | TraceLevel::Full)),
        ..Page::new(session, &args.scenario, &scenario, outcome)
    };
    if let Some((path, film)) = args.report.as_ref().zip(film) {
        write_atomically(path, &html::page(&Page { paint: Paint::Off, ..page.clone() }, film))?;
        err(&format!("report written to {}\n", path.display()));
    }
    let expect = options.plan.as_ref().and_then(|plan| plan.expect.as_ref());
    let replay = Replay::of(args.recorded_by.as_ref(), expect, &scenario, outcome);
    match args.format {
        Format::Json => out(&json_line(&scenario, &examined, cure.as_ref(), replay.as_ref())),
        // An observed run has a trace though none was asked for.
        Format::Human if options.trace == Trace::Off => {
            let outcome = &Outcome { trace: Vec::new(), ..outcome.clone() };
            out(&Page { outcome, ..page }.render());
        }
        Format::Human => {
            let mut text = page.render();
            if page.traced {
                text.push_str(&format!("\n{}", story::render_all(&outcome.trace, page.paint)));
            }
            out(&text);
        }
    }
    if let Some(warning) = replay.and_then(|replay| replay.warning()) {
        err(&warning);
    }
    if args.why {
        why(session, args, &scenario, &options, outcome)?;
    }
    Ok(outcome.exit_code())
}

/// Runs a seed and returns its report, as `run` prints it but with only the metrics that the scenario names.
pub fn report(
    session: &Session,
    asked: &str,
    changes: &Changes,
    seed: u64,
) -> Result<String, Error> {
    let scenario = session.scenario(asked, &changes.sets)?;
    let options = session.options(&scenario, Some(seed), changes, Trace::Short)?;
    let examined = with_progress(session, &scenario, &options, None)?;
    let page = Page {
        typed: changes.typed(),
        evidence: &examined.evidence,
        diagnosis: diagnose(session, asked, changes, &examined)?,
        figures: Figures::Asked,
        ..Page::new(session, asked, &scenario, &examined.outcome)
    };
    Ok(page.render())
}

/// If a read after the final fault shows the failure: whether that fault or an earlier step lost the data.
/// The seed is replayed without the final fault, which changes nothing before it.
fn diagnose(
    session: &Session,
    asked: &str,
    changes: &Changes,
    run: &Examined,
) -> Result<Option<String>, Error> {
    let is_final = run.evidence.operations.iter().any(|op| op.blamed && op.is_final);
    if !is_final || run.outcome.class.is_none() {
        return Ok(None);
    }
    let fault = match session.scenario(asked, &changes.sets)?.check_settings().final_fault {
        FinalFault::PowerLoss => "power loss",
        FinalFault::Crash => "crash",
        _ => return Ok(None),
    };
    let mut sets = changes.sets.clone();
    sets.push(("check.final_fault".to_string(), "none".to_string()));
    let scenario = session.scenario(asked, &sets)?;
    let options = session.options(&scenario, Some(run.outcome.seed), changes, Trace::Off)?;
    let replay = with_progress(session, &scenario, &options, None)?.outcome;
    let check = run.outcome.violations.first().map(|violation| &violation.check);
    Ok(Some(match replay.violations.iter().find(|violation| Some(&violation.check) == check) {
        Some(violation) => {
            let kind = violation.text.split(';').next().unwrap_or_default();
            format!("It fails before the final {fault}, too. With `--final-fault none`: {kind}.")
        }
        None if replay.verdict == Verdict::Pass => {
            format!(
                "The final {fault} of all hosts causes it: with `--final-fault none` the seed passes."
            )
        }
        None => format!("With `--final-fault none` the verdict is `{}`.", replay.verdict.word()),
    }))
}

/// The run as one line of JSON.
fn json_line(
    scenario: &Scenario,
    run: &Examined,
    cure: Option<&Examined>,
    replay: Option<&Replay>,
) -> String {
    #[derive(Serialize)]
    struct Line<'a> {
        #[serde(flatten)]
        result: SeedResult,
        #[serde(skip_serializing_if = "Option::is_none")]
        origin: Option<Origin>,
        #[serde(skip_serializing_if = "Option::is_none")]
        replay: Option<&'a Replay>,
    }
    let mut result = SeedResult::of(run);
    result.cure = cure.map(|cure| Box::new(SeedResult::of(cure)));
    let origin = (result.exit_code() != exit::OK).then(|| Origin::here(scenario));
    kernel::json::line(&Line { result, origin, replay })
}

/// Refuses to write a plan over the scenario.
fn keepable(args: &Run) -> Result<(), Error> {
    let place = |path: &Path| std::fs::canonicalize(path).ok();
    let own = place(Path::new(&args.scenario)).filter(|own| own.is_file());
    if own.is_some() && args.keep_plan.as_deref().and_then(place) == own {
        return Err(Error::usage("--keep-plan names the scenario's own file: name another"));
    }
    Ok(())
}

/// Runs the seed, with a film if a page is wanted, and writes Perfetto's file and the history if they are.
fn recorded(
    session: &Session,
    args: &Run,
    scenario: &Arc<Scenario>,
    options: &Options,
) -> Result<(Examined, Option<Film>), Error> {
    if args.report.is_some() && args.report == args.perfetto {
        return Err(Error::usage("--report and --perfetto need a file each"));
    }
    args.report.as_deref().map_or(Ok(()), |path| writable(path, "html"))?;
    args.perfetto.as_deref().map_or(Ok(()), |path| writable(path, "json"))?;
    let perfetto = args.perfetto.as_deref().map(Perfetto::create).transpose()?;
    args.keep_history.as_deref().map_or(Ok(()), |path| writable(path, "edn"))?;
    let history = args.keep_history.is_some().then(History::default);
    let Some(recorder) = Recorder::of(args.report.is_some().then(Film::default), perfetto, history)
    else {
        return Ok((with_progress(session, scenario, options, None)?, None));
    };
    let recorder = Arc::new(Mutex::new(recorder));
    let mut examined = with_progress(session, scenario, options, Some(recorder.clone()))?;
    let film = locked(&recorder).finish(&examined.outcome)?;
    if let Some(path) = &args.perfetto {
        err(&format!("trace for Perfetto written to {}\n", path.display()));
    }
    if let Some(path) = &args.keep_history {
        let versioned = || locked(&recorder).history.take().and_then(History::edn);
        let history = examined.evidence.history.take().or_else(versioned);
        let none = || {
            Error::usage(
                "--keep-history: no client of this run asked anything of a key, or printed an operation",
            )
        };
        write_atomically(path, &history.ok_or_else(none)?)?;
        err(&format!("history kept in {}\n", path.display()));
    }
    Ok((examined, film))
}

/// Runs a seed, and says how far it is if it takes long.
fn with_progress(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    observer: Option<Arc<Mutex<dyn Observer>>>,
) -> Result<Examined, Error> {
    let head = &scenario.head;
    let planned_ns = options.plan.as_ref().and_then(|plan| plan.load).unwrap_or(u64::MAX);
    let load_ns = nanos(head.duration).min(planned_ns);
    let end_ns = load_ns.saturating_add(nanos(head.boot + head.recovery));
    let mut progress = Progress::new(&format!("{}  seed {}", scenario.name, options.seed), end_ns);
    let reached_ns = Arc::new(AtomicU64::new(0));
    let audience = Audience { reached_ns: Some(reached_ns.clone()), observer };
    let outcome = meanwhile(
        || progress.reached(reached_ns.load(Ordering::Relaxed)),
        || examine(scenario, session.registry, options, audience),
    );
    progress.clear();
    outcome.map_err(Error::data)
}

/// How much of the run is written down for what was asked for.
fn level(args: &Run) -> Trace {
    match (args.trace, args.format) {
        (Some(TraceLevel::Full), Format::Human) => Trace::Full,
        (Some(TraceLevel::Off), _) | (_, Format::Json) if args.log.is_none() => Trace::Off,
        _ => Trace::Short,
    }
}

/// Under a failure: from which instant on it was bound to come.
fn why(
    session: &Session,
    args: &Run,
    scenario: &Arc<Scenario>,
    options: &Options,
    outcome: &Outcome,
) -> Result<(), Error> {
    let asked = cause::Args::of_run(args);
    let options = Options { window: 0..0, ..options.clone() };
    let interrupt = Interrupt::listen()?;
    match cause::find(session, scenario, &options, outcome, &asked, interrupt.stop())? {
        Some(found) => out(&format!("\nwhy\n{}", found.render(outcome, Paint::stdout()))),
        None => out("\nwhy\n  nothing was violated\n"),
    }
    Ok(())
}

/// The plan that was run, with the lines that fired for those that were drawn.
fn kept(plan: Plan, outcome: &Outcome) -> Plan {
    let Plan { mask, sky, load, branch, .. } = plan;
    Plan { mask, sky, load, branch, ..outcome.plan() }
}
