//! `cause SCENARIO --seed N`: finds the instant after which a failing seed was bound to fail.
//!
//! After an interrupt, or when `--budget` runs out, the output has the instants measured so far and says
//! that the search is incomplete.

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

/// `cause`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// A scenario's name, or a path that ends in .toml.
    pub scenario: String,
    /// The seed [default: that of --plan, else MADSIM_TEST_SEED, else 0].
    #[arg(long, value_parser = seed)]
    pub seed: Option<u64>,
    /// Branches from each instant.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = number().range(1..=9_999))]
    pub branches: u64,
    /// Instants of the first ladder, and of each finer one around the knee.
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = number().range(2..=100))]
    pub rungs: u64,
    /// How many ladders.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = number().range(1..=20))]
    pub rounds: u64,
    /// Begin no instant after this time on the wall.
    #[arg(long, value_name = "TIME", default_value = "120s", value_parser = parse_duration)]
    pub budget: Duration,
    #[command(flatten)]
    pub changes: ChangeArgs,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

fn number() -> clap::builder::RangedU64ValueParser<u64> {
    clap::value_parser!(u64)
}

/// Looks for the cause of a failing seed.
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
            "seed {} of {} violates nothing: there is nothing to explain",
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

/// [`kernel::cause::find`] with a progress line.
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
