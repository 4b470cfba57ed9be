//! `cause SCENARIO --seed N`: finds the point in time after which a seed's failure was inevitable.
//!
//! After an interrupt, or when `--budget` runs out, the output shows the points measured so far and
//! notes that the search is incomplete.

use std::sync::Arc;
use std::time::Duration;

use host::unit::parse_duration;
use kernel::cause::{CauseConfig, CauseResult};
use kernel::error::Error;
use kernel::history::Trace;
use kernel::outcome::{Outcome, exit};
use kernel::run::Options;
use kernel::scenario::Scenario;
use kernel::session::Session;
use report::interrupt::Interrupt;
use report::progress::Progress;
use report::terminal::out;

use crate::args::{ChangeArgs, Format, seed};

/// The arguments of `cause`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// A scenario name, or the path of a .toml file.
    pub scenario: String,
    /// The seed [default: from --plan, else MADSIM_TEST_SEED, else 0].
    #[arg(long, value_parser = seed)]
    pub seed: Option<u64>,
    /// How many reruns with different random choices to branch from each point in time.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = number().range(1..=9_999))]
    pub branches: u64,
    /// How many points in time to test in each round.
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = number().range(2..=100))]
    pub rungs: u64,
    /// How many rounds to run; each narrows the interval in which the failure rate rises.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = number().range(1..=20))]
    pub rounds: u64,
    /// Stop testing new points after this much wall-clock time.
    #[arg(long, value_name = "TIME", default_value = "120s", value_parser = parse_duration)]
    pub budget: Duration,
    #[command(flatten)]
    pub changes: ChangeArgs,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

fn number() -> clap::builder::RangedU64ValueParser<u64> {
    clap::value_parser!(u64)
}

/// Reruns a failing seed, searches for when its failure became inevitable, and prints the result.
pub fn cause(session: &Session, args: &Args) -> Result<i32, Error> {
    let scenario = session.scenario(&args.scenario, &args.changes.sets)?;
    let options = session.options(&scenario, args.seed, &args.changes, Trace::Short)?;
    let outcome = kernel::run::run(&scenario, session.registry, &options).map_err(Error::data)?;
    let interrupt = Interrupt::listen()?;
    let mut config = CauseConfig::default();
    config.branches = args.branches;
    config.rungs = args.rungs;
    config.rounds = args.rounds;
    config.budget = args.budget;
    let Some(result) = find(session, &scenario, &options, &outcome, &config, &interrupt)? else {
        let text = format!(
            "seed {} of {} violates no check; `cause` needs a failing seed",
            options.seed, scenario.name
        );
        return Err(Error::usage(text));
    };
    let interrupted = interrupt.is_stopped();
    out(&match args.format {
        Format::Json => report::cause::json(&result, &outcome),
        Format::Human => report::cause::text(&result, &outcome, &args.changes),
    });
    Ok(if interrupted { exit::INTERRUPTED } else { exit::OK })
}

/// Calls [`kernel::cause::find`] and shows a progress line.
pub fn find(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    outcome: &Outcome,
    config: &CauseConfig,
    interrupt: &Interrupt,
) -> Result<Option<CauseResult>, Error> {
    let mut progress = Progress::new("cause", config.instants());
    let stop = || interrupt.is_stopped();
    let mut tick = |done| progress.tick(done, 0);
    let result = kernel::cause::find(session, scenario, options, outcome, config, &stop, &mut tick);
    progress.clear();
    result
}
