//! `shrink SCENARIO --seed N`: prints a seed's failure, each step that made its plan smaller, and then the
//! smallest plan found within the budget, which it writes to a file for `run --plan`.
//!
//! Exits with 0 after a search, 64 if the seed does not fail, and 130 if it was interrupted. The best plan so
//! far is printed and written in that case too.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use clap::Args;
use kernel::changes::Changes;
use kernel::error::Error;
use kernel::history::Trace;
use kernel::outcome::exit;
use kernel::parallel::{jobs, locked};
use kernel::replay::save_shrunk;
use kernel::session::Session;
use kernel::shrink::{Budget, Failure, ShrinkResult, Shrinker};
use report::interrupt::Interrupt;
use report::run::text::RunReport;
use report::terminal::{err, out};

use crate::args::{ChangeArgs, Format, seed};

/// The arguments of `shrink`.
#[derive(Clone, Debug, Args)]
pub struct Shrink {
    /// A scenario name, or the path of a .toml file.
    pub scenario: String,
    /// The seed [default: from --plan, else MADSIM_TEST_SEED, else 0].
    #[arg(long, value_parser = seed)]
    pub seed: Option<u64>,
    #[command(flatten)]
    pub changes: ChangeArgs,
    /// Save the smallest plan in faults/plans, so that every sweep of the scenario replays it.
    #[arg(long)]
    pub keep: bool,
    /// The time limit for the search.
    #[arg(long, value_name = "TIME", value_parser = host::unit::parse_duration, default_value = "60s")]
    pub budget: Duration,
    /// Try at most N candidate plans; for a given --jobs, the result then does not depend on
    /// timing.
    #[arg(long, value_name = "N")]
    pub runs: Option<u64>,
    /// The number of candidate plans to run in parallel [default: one per core].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// Shrinks the plan of a failing seed.
pub fn shrink(session: &Session, args: &Shrink) -> Result<i32, Error> {
    let scenario = session.scenario(&args.scenario, &args.changes.sets)?;
    let options = session.options(&scenario, args.seed, &args.changes, Trace::Ops)?;
    let started = Instant::now();
    let outcome = kernel::run::run(&scenario, session.registry, &options).map_err(Error::data)?;
    let failure =
        Failure::of(&outcome, &scenario).ok_or_else(|| report::shrink::no_failure(&outcome))?;
    let is_human = args.format == Format::Human;
    if is_human {
        let page = RunReport::new(session, &args.scenario, &scenario, &outcome);
        out(&RunReport { change_args: args.changes.shell_arguments(), ..page }.opening());
    }
    let interrupt = Interrupt::listen()?;
    let mut budget = Budget::new(args.budget, jobs(args.jobs));
    budget.runs = args.runs.unwrap_or(u64::MAX);
    let shrinker = Shrinker::new(session, &scenario, &options, &outcome, failure)?;
    if is_human {
        out(&report::shrink::header(shrinker.initial(), started.elapsed()));
    }
    let output = Output {
        program: session.registry.program(),
        scenario: args.scenario.clone(),
        changes: args.changes.0.clone(),
        format: args.format,
        root: session.root(),
        directory: (!args.keep).then(|| session.state_dir("shrink")),
        started,
    };
    let latest = Arc::new(Mutex::new(shrinker.initial().clone()));
    interrupt.set_fallback({
        let output = output.clone();
        let latest = latest.clone();
        move || {
            let _ = output.finish(&locked(&latest));
            std::process::exit(exit::INTERRUPTED);
        }
    });
    let result = shrinker.run(budget, &|| interrupt.is_stopped(), &mut |result| {
        let mut latest = locked(&latest);
        *latest = result.clone();
        if is_human {
            out(&report::shrink::last_step(result, started.elapsed()));
        }
    });
    let interrupted = interrupt.claim_if_stopped();
    output.finish(&result)?;
    Ok(if interrupted { exit::INTERRUPTED } else { exit::OK })
}

/// Saves and prints the result. It owns its data, because the signal handler may have to use it.
#[derive(Clone)]
struct Output {
    program: &'static str,
    scenario: String,
    changes: Changes,
    format: Format,
    root: PathBuf,
    /// Where to save the plan. `None` means the project's `faults/plans`.
    directory: Option<PathBuf>,
    started: Instant,
}

impl Output {
    fn finish(&self, result: &ShrinkResult) -> Result<(), Error> {
        let saved = save_shrunk(&self.root, self.directory.as_deref(), &self.changes, result)?;
        let command = report::shrink::replay_command(self.program, &self.scenario, &saved);
        if self.format == Format::Json {
            out(&report::shrink::json(result, &saved, &command, self.started.elapsed()));
            return Ok(());
        }
        out(&report::shrink::summary(result, &command));
        if self.directory.is_none() {
            err(&format!("plan saved to {}\n", saved.path.display()));
        }
        Ok(())
    }
}
