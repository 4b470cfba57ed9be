//! `tour`, which is also the default command: runs each of the tour's failure scenarios with and
//! without its fix. Stdout depends only on the seed; the elapsed time goes to stderr.

use std::time::Instant;

use clap::Args;
use interrupt::InterruptHandler;
use report::progress::ProgressLine;
use report::terminal::{print_stderr, print_stdout};
use runner::error::Error;
use runner::session::Session;
use seed::history::Trace;
use seed::outcome::exit;

use crate::args::{OutputFormat, parse_seed};

/// The message that is printed after a signal.
const INTERRUPTED_MESSAGE: &str = "\ninterrupted: no results\n";

/// The arguments of `tour`.
#[derive(Debug, Args)]
pub struct TourArgs {
    /// The seed for all runs.
    #[arg(long, value_parser = parse_seed, default_value_t = reproduce::results::EXAMPLE_SEED)]
    pub seed: u64,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
}

impl Default for TourArgs {
    /// Returns the arguments that apply when no command is given.
    fn default() -> TourArgs {
        TourArgs { seed: reproduce::results::EXAMPLE_SEED, format: OutputFormat::Human }
    }
}

/// Runs the tour's scenarios and their fixes, and prints the results.
pub(crate) fn cmd_tour(session: &Session, args: &TourArgs) -> Result<i32, Error> {
    let tour = runner::tour::TourScenarios::load(session)?;
    let interrupt = InterruptHandler::install()?;
    interrupt.set_fallback_message(INTERRUPTED_MESSAGE);
    let started = Instant::now();
    let trace = if args.format == OutputFormat::Human { Trace::Short } else { Trace::Off };
    let mut progress = ProgressLine::for_slow_items("tour", tour.run_count() as u64, "runs");
    let mut tick = |done, failed| progress.tick(done, failed);
    let result = tour.run(session, args.seed, trace, &|| interrupt.is_stopped(), &mut tick);
    progress.clear();
    let Some(result) = result? else {
        if interrupt.claim_output() {
            print_stderr(INTERRUPTED_MESSAGE);
        }
        return Ok(exit::INTERRUPTED);
    };
    print_stderr(&format!(
        "{} runs in {:.1} s\n",
        tour.run_count(),
        started.elapsed().as_secs_f64()
    ));
    print_stdout(&match args.format {
        OutputFormat::Json => crate::render::tour::render_json(&result),
        OutputFormat::Human => crate::render::tour::render_tour(session, &result),
    });
    Ok(result.exit_code())
}
