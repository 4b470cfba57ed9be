//! `sweep SCENARIO|all`: runs [`kernel::sweep`] in worker processes, and prints what it finds.
//!
//! With `--format json` it prints one line per seed, in their order, and then the summary.

use std::sync::{Arc, Mutex};

use kernel::outcome::exit;
use kernel::parallel::{jobs, locked};
use kernel::sweep::{
    Directory, Event, Isolation, Resume, SeedList, Sweep, SweepConfig, SweepResult,
};
use report::progress::{self, Progress};
use report::sweep::{Findings, Summary, SweepPage, summary_json};

use crate::args::{Format, Sweep as Args};
use kernel::error::{Error, worst};
use kernel::session::Session;
use report::interrupt::Interrupt;
use report::terminal::{err, out};

/// The name that stands for all scenarios.
const ALL: &str = "all";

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
    let reports = Reports { format: args.format, is_storm: args.is_storm, page, findings };
    let reports = Arc::new(Mutex::new(reports));
    let interrupt = Interrupt::listen()?;
    let mut codes = Vec::new();
    for sweep in &sweeps {
        match run(session, args, sweep, &reports, &interrupt)? {
            exit::INTERRUPTED => return Ok(exit::INTERRUPTED),
            code => codes.push(code),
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
    let mut config = SweepConfig::new(&args.scenario);
    config.spec.changes = args.changes.0.clone();
    config.spec.branch_at = args.branch_at.clone().map(|check| (check, args.branches));
    config.spec.coverage = args.coverage;
    config.seeds = args.seeds.clone();
    config.list = args.seeds_from.as_deref().map(SeedList::read).transpose()?;
    config.shard = runner.shard.unwrap_or_default();
    config.time_limited = args.ci || (is_all && config.seeds.is_none() && config.list.is_none());
    config.workers.jobs = jobs(runner.jobs);
    config.workers.isolation = Isolation::Processes;
    config.workers.memory = runner.memory;
    config.workers.seed_timeout = runner.patience;
    config.directory = match runner.out.clone() {
        Some(dir) if is_all => Directory::Below(dir),
        Some(dir) => Directory::At(dir),
        None => Directory::Default,
    };
    config.resume = if runner.resume { Resume::Required } else { Resume::Auto };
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

/// Runs the sweep of one scenario and reports it, however it ends.
fn run(
    session: &Session,
    args: &Args,
    sweep: &Sweep<'_>,
    reports: &Arc<Mutex<Reports>>,
    interrupt: &Interrupt,
) -> Result<i32, Error> {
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
    let format = args.format;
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
        return Ok(exit::INTERRUPTED);
    }
    let result = handle.finish(None);
    let code = locked(reports).add(&result);
    let first = result.tally.failures.iter().find(|failed| failed.has_story());
    if let Some(failed) = first.filter(|_| args.is_storm && format == Format::Human) {
        out(&crate::run::report(session, &result.spec.scenario, &args.changes, failed.seed)?);
    }
    Ok(code)
}

/// Everything that a sweep's results are written to.
struct Reports {
    format: Format,
    is_storm: bool,
    page: Option<SweepPage>,
    findings: Findings,
}

impl Reports {
    /// Prints the summary and writes the files. Returns the exit code, which a file that fails can worsen.
    fn add(&mut self, result: &SweepResult) -> i32 {
        progress::clear();
        result.warning.iter().for_each(|warning| err(warning));
        let page = self.page.as_mut().map_or(Ok(()), |page| page.add(result));
        let findings = self.findings.add(result);
        match self.format {
            Format::Json if self.is_storm => {}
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
