//! `sweep SCENARIO|all`: runs [`kernel::sweep`] in worker processes, and prints what it finds.
//!
//! With `--format json` it prints one line per seed, in their order, and then the summary.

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

/// The name that stands for all scenarios.
const ALL: &str = "all";

/// `sweep`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// A scenario's name, a path that ends in .toml, or `all`.
    pub scenario: String,
    /// From A up to but not including B [default: 0 to the scenario's ci.seeds].
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    pub seeds: Option<Range<u64>>,
    /// The seeds of a file instead, one a line, as --failed-seeds writes them.
    #[arg(long, value_name = "FILE", conflicts_with = "seeds")]
    pub seeds_from: Option<PathBuf>,
    /// Where a seed reaches this `sometimes`, run it again up to there and with other draws after it.
    #[arg(long, value_name = "WORD")]
    pub branch_at: Option<String>,
    /// Branches from each seed that gets there.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = branches)]
    pub branches: u64,
    /// Begin no seed after the scenario's ci.seconds, and fail with fewer than ci.seeds; `all` without
    /// --seeds does so anyway.
    #[arg(long)]
    pub ci: bool,
    /// Renew kept plans that still fail as they did: write into faults/plans what surrounds them now.
    #[arg(long)]
    pub keep: bool,
    /// Count in which states faults met nodes.
    #[arg(long)]
    pub coverage: bool,
    #[command(flatten)]
    pub runner: Runner,
    #[command(flatten)]
    pub changes: ChangeArgs,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
    #[command(flatten)]
    pub findings: FindingsArgs,
}

fn branches(text: &str) -> Result<u64, String> {
    let number = text.parse().ok().filter(|n| (1..=10_000).contains(n));
    number.ok_or_else(|| format!("`{text}` is not a number of branches: 1 to 10000"))
}

/// Sweeps one scenario, or all of them one after the other.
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

/// What the flags stand for.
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

/// Loads every scenario before any runs, and leaves out those for which a list of seeds has none.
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
        // A sweep of all scenarios may have been interrupted before it came to the next one.
        if config.resume == Resume::Required {
            config.resume = Resume::IfPresent;
        }
    }
    if let Some(list) = &config.list {
        list.check_names(session, &loaded)?;
    }
    Ok(sweeps)
}

/// Runs the sweep of one scenario and reports it, however it ends. Returns its result and exit code, or
/// `None` if it was interrupted.
pub fn run(
    sweep: &Sweep<'_>,
    reports: &Arc<Mutex<Reports>>,
    interrupt: &Interrupt,
) -> Result<Option<(SweepResult, i32)>, Error> {
    let open = sweep.open()?;
    let handle = open.handle();
    interrupt.last_words({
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
            format!("{error}; {} of {} seeds are kept", result.tally.seeds, result.seeds.count());
        return Err(Error::new(error.code, text));
    }
    if interrupt.came() {
        locked(reports).add(&handle.finish(Some(exit::INTERRUPTED)));
        return Ok(None);
    }
    let result = handle.finish(None);
    let code = locked(reports).add(&result);
    Ok(Some((result, code)))
}

/// Everything that a sweep's results are written to.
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
    /// Prints the summary and writes the files. Returns the exit code, which a file that fails can worsen.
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
