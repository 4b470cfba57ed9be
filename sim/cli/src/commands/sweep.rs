//! `sweep SCENARIO|all`: runs [`kernel::sweep`] in worker processes, and prints the results.
//!
//! With `--format json` it prints one line per seed, in seed order, and then the summary.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use kernel::error::{Error, worst};
use kernel::outcome::exit;
use kernel::parallel::locked;
use kernel::session::Session;
use kernel::sweep::{Directory, Event, Resume, SeedList, Sweep, SweepConfig, SweepResult};
use report::interrupt::Interrupt;
use report::progress::{self, Progress};
use report::sweep::{Findings, Summary, SweepPage, summary_json};
use report::terminal::{err, out};

use crate::args::{ChangeArgs, FindingsArgs, Format, Runner, seeds};

/// The argument that selects all scenarios.
const ALL: &str = "all";

/// The arguments of `sweep`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// A scenario name, the path of a .toml file, or `all`.
    pub scenario: String,
    /// The seeds to run, from A up to but excluding B [default: 0 to the scenario's ci.seeds].
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    pub seeds: Option<Range<u64>>,
    /// Read the seeds from a file, one per line, as written by --failed-seeds.
    #[arg(long, value_name = "FILE", conflicts_with = "seeds")]
    pub seeds_from: Option<PathBuf>,
    /// When a seed reaches this `sometimes` condition, rerun it with different random choices from
    /// that point on.
    #[arg(long, value_name = "CONDITION")]
    pub branch_at: Option<String>,
    /// The number of branches to run from each seed that reaches the --branch-at condition.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = branches)]
    pub branches: u64,
    /// Start no new seeds after the scenario's ci.seconds, and fail if fewer than ci.seeds ran.
    /// Implied by `all` without --seeds.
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
    pub runner: Runner,
    #[command(flatten)]
    pub changes: ChangeArgs,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
    #[command(flatten)]
    pub findings: FindingsArgs,
}

fn branches(text: &str) -> Result<u64, String> {
    let number = text.parse().ok().filter(|n| (1..=10_000).contains(n));
    number.ok_or_else(|| format!("invalid number of branches `{text}`; expected 1 to 10000"))
}

/// Sweeps one scenario, or all of them in sequence.
pub fn sweep(session: &Session, args: &Args) -> Result<i32, Error> {
    let is_all = args.scenario == ALL;
    let names = if is_all { session.library.scenario_names() } else { vec![args.scenario.clone()] };
    let page =
        args.runner.report.as_ref().map(|path| SweepPage::new(path, session.registry, names.len()));
    let page = page.transpose()?;
    let findings = Findings::new(session, &args.findings.files(), is_all)?;
    let sweeps = load(session, &names, config(args, &findings)?)?;
    if let Some(path) = args.seeds_from.as_ref().filter(|_| sweeps.is_empty()) {
        err(&format!("{}: no seed to run\n", path.display()));
        return findings.write().map(|()| exit::OK);
    }
    let reports = Reports { format: args.format, json_summary: true, page, findings };
    let reports = Arc::new(Mutex::new(reports));
    let interrupt = Interrupt::listen()?;
    let mut codes = Vec::new();
    for sweep in &sweeps {
        match run(sweep, &reports, &interrupt)? {
            None => return Ok(exit::INTERRUPTED),
            Some((_, code)) => codes.push(code),
        }
    }
    if is_all && args.format == Format::Human {
        let failed = codes.iter().filter(|code| **code != exit::OK).count();
        out(&format!("{failed} of {} scenarios failed\n", codes.len()));
    }
    Ok(worst(codes))
}

/// Builds the sweep's config from the flags.
fn config(args: &Args, findings: &Findings) -> Result<SweepConfig, Error> {
    let is_all = args.scenario == ALL;
    let runner = &args.runner;
    let mut config = runner.config(&args.scenario);
    config.spec.changes = args.changes.0.clone();
    config.spec.branch_at = args.branch_at.clone().map(|check| (check, args.branches));
    config.spec.coverage = args.coverage;
    config.seeds = args.seeds.clone();
    config.list = args.seeds_from.as_deref().map(SeedList::read).transpose()?;
    config.time_limited = args.ci || (is_all && config.seeds.is_none() && config.list.is_none());
    if let Some(dir) = runner.out.clone().filter(|_| is_all) {
        config.directory = Directory::Below(dir);
    }
    config.renew_plans = args.keep;
    config.policy = args.findings.policy(findings, runner.tolerance.into());
    Ok(config)
}

/// Loads all scenarios before running any. With a seed list, skips the scenarios that have no seeds
/// in it.
fn load<'a>(
    session: &'a Session,
    names: &[String],
    mut config: SweepConfig,
) -> Result<Vec<Sweep<'a>>, Error> {
    let mut sweeps = Vec::new();
    let mut loaded = Vec::new();
    for name in names {
        config.spec.scenario = name.clone();
        let sweep = Sweep::new(session, config.clone())?;
        loaded.push(sweep.scenario().name.clone());
        if config.list.is_some() && sweep.seeds().count() == 0 {
            continue;
        }
        sweeps.push(sweep);
        // An interrupted `sweep all` may not have reached the later scenarios, so only the first
        // must have results to resume.
        if config.resume == Resume::Required {
            config.resume = Resume::IfPresent;
        }
    }
    if let Some(list) = &config.list {
        list.check_names(session, &loaded)?;
    }
    Ok(sweeps)
}

/// Runs the sweep of one scenario and reports it, even after an interrupt or an error. Returns its
/// result and exit code, or `None` if it was interrupted.
pub fn run(
    sweep: &Sweep<'_>,
    reports: &Arc<Mutex<Reports>>,
    interrupt: &Interrupt,
) -> Result<Option<(SweepResult, i32)>, Error> {
    let open = sweep.open()?;
    let handle = open.handle();
    interrupt.set_fallback({
        let handle = handle.clone();
        let reports = reports.clone();
        move || {
            locked(&reports).add(&handle.finish(Some(exit::INTERRUPTED)));
            std::process::exit(exit::INTERRUPTED);
        }
    });
    let format = locked(reports).format;
    let mut progress = Progress::new(&sweep.scenario().name, open.pending());
    let ran = open.run(&|| interrupt.is_stopped(), move |event| match event {
        Event::Seed { json, .. } if format == Format::Json => {
            progress.clear();
            out(&format!("{json}\n"));
        }
        Event::Progress { finished, failed } => progress.tick(finished, failed),
        _ => {}
    });
    if let Err(error) = ran {
        let result = handle.finish(Some(error.code));
        locked(reports).add(&result);
        let text =
            format!("{error}; {} of {} seeds are saved", result.tally.seeds, result.seeds.count());
        return Err(Error::new(error.code, text));
    }
    if interrupt.claim_if_stopped() {
        locked(reports).add(&handle.finish(Some(exit::INTERRUPTED)));
        return Ok(None);
    }
    let result = handle.finish(None);
    let code = locked(reports).add(&result);
    Ok(Some((result, code)))
}

/// The outputs that a sweep's results are written to.
pub struct Reports {
    /// The format of stdout.
    pub format: Format,
    /// Whether JSON output ends with the summary.
    pub json_summary: bool,
    /// The HTML report.
    pub page: Option<SweepPage>,
    /// The files for CI.
    pub findings: Findings,
}

impl Reports {
    /// Prints the summary and writes the report files. Returns the exit code of the sweep, combined
    /// with that of any write error.
    fn add(&mut self, result: &SweepResult) -> i32 {
        progress::clear();
        result.warning.iter().for_each(|warning| err(warning));
        let page = self.page.as_mut().map_or(Ok(()), |page| page.add(result));
        let findings = self.findings.add(result);
        match self.format {
            Format::Json if !self.json_summary => {}
            Format::Json => out(&summary_json(result)),
            Format::Human => out(&Summary(result).render()),
        }
        match page.and(findings) {
            Ok(()) => result.exit_code(),
            Err(error) => {
                err(&format!("error: {error}\n"));
                worst([result.exit_code(), error.code])
            }
        }
    }
}
