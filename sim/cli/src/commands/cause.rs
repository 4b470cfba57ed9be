//! `cause SCENARIO --seed N`: finds the point in time after which a seed's failure was inevitable.
//!
//! After an interrupt, or when `--budget` runs out, the output shows the points measured so far and
//! notes that the search is incomplete.

use std::sync::Arc;
use std::time::Duration;

use explain::cause::{CauseSearchConfig, CauseSearchResult};
use host::unit::parse_duration;
use interrupt::InterruptHandler;
use report::progress::ProgressLine;
use report::terminal::print_stdout;
use runner::error::Error;
use runner::session::Session;
use seed::history::Trace;
use seed::outcome::{Outcome, exit};
use seed::run::{Hooks, Options, run_seed};
use seed::scenario::Scenario;

use crate::args::{OutputFormat, RunOverrideArgs, parse_seed};

/// The arguments of `cause`.
#[derive(Debug, clap::Args)]
pub struct CauseArgs {
    /// A scenario name, or the path of a .toml file.
    pub scenario: String,
    /// The seed [default: from --plan, else MADSIM_TEST_SEED, else 0].
    #[arg(long, value_parser = parse_seed)]
    pub seed: Option<u64>,
    /// How many reruns with different random choices to branch from each point in time.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = u64_parser().range(1..=9_999))]
    pub branches: u64,
    /// How many points in time to test in each round.
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = u64_parser().range(2..=100))]
    pub rungs: u64,
    /// How many rounds to run; each narrows the interval in which the failure rate rises.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = u64_parser().range(1..=20))]
    pub rounds: u64,
    /// Stop testing new points after this much wall-clock time.
    #[arg(long, value_name = "TIME", default_value = "120s", value_parser = parse_duration)]
    pub budget: Duration,
    #[command(flatten)]
    pub changes: RunOverrideArgs,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
}

fn u64_parser() -> clap::builder::RangedU64ValueParser<u64> {
    clap::value_parser!(u64)
}

/// Reruns a failing seed, searches for when its failure became inevitable, and prints the result.
pub(crate) fn cmd_cause(session: &Session, args: &CauseArgs) -> Result<i32, Error> {
    let scenario = session.load_scenario(&args.scenario, &args.changes.settings)?;
    let options = session.run_options(&scenario, args.seed, &args.changes, Trace::Short)?;
    let outcome = run_seed(&scenario, session.registry, &options, Hooks::default())?;
    let costs =
        runner::session::save_costs_of_run(session, &scenario, options.seed, &outcome.digest)?;
    let overrides = args.changes.with_costs(costs.as_deref());
    let interrupt = InterruptHandler::install()?;
    let config = CauseSearchConfig {
        branches_per_instant: args.branches,
        instants_per_round: args.rungs,
        rounds: args.rounds,
        wall_time_budget: args.budget,
    };
    let Some(result) =
        find_cause_with_progress(session, &scenario, &options, &outcome, &config, &interrupt)?
    else {
        let text = format!(
            "seed {} of {} violates no check; `cause` needs a failing seed",
            options.seed, scenario.name
        );
        return Err(Error::usage(text));
    };
    let interrupted = interrupt.is_stopped();
    print_stdout(&match args.format {
        OutputFormat::Json => crate::render::cause::render_json(&result, &outcome),
        OutputFormat::Human => crate::render::cause::render_text(&result, &outcome, &overrides),
    });
    Ok(if interrupted { exit::INTERRUPTED } else { exit::OK })
}

/// Calls [`explain::cause::find_cause`] and shows a progress line.
pub(crate) fn find_cause_with_progress(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    outcome: &Outcome,
    config: &CauseSearchConfig,
    interrupt: &InterruptHandler,
) -> Result<Option<CauseSearchResult>, Error> {
    let mut progress = ProgressLine::new("cause", config.max_instants()).with_item_noun("instants");
    let stop = || interrupt.is_stopped();
    let mut tick = |done| progress.tick(done, 0);
    let result =
        explain::cause::find_cause(session, scenario, options, outcome, config, &stop, &mut tick);
    progress.clear();
    result
}
