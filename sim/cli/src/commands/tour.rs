//! `tour`, which is also the default command: runs each of the tour's failure scenarios with and
//! without its fix. Stdout depends only on the seed; the elapsed time goes to stderr.

use std::time::Instant;

use clap::Args;
use kernel::error::Error;
use kernel::history::Trace;
use kernel::outcome::exit;
use kernel::session::Session;
use report::interrupt::Interrupt;
use report::progress::Progress;
use report::terminal::{err, out};

use crate::args::{Format, seed};

/// The message that is printed after a signal.
const INTERRUPTED: &str = "\ninterrupted: no results\n";

/// The arguments of `tour`.
#[derive(Debug, Args)]
pub struct Tour {
    /// The seed for all runs.
    #[arg(long, value_parser = seed, default_value_t = reproduce::results::SEED)]
    pub seed: u64,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

impl Default for Tour {
    /// Returns the arguments that apply when no command is given.
    fn default() -> Tour {
        Tour { seed: reproduce::results::SEED, format: Format::Human }
    }
}

/// Runs the tour's scenarios and their fixes, and prints the results.
pub fn tour(session: &Session, args: &Tour) -> Result<i32, Error> {
    let tour = kernel::tour::Tour::load(session)?;
    let interrupt = Interrupt::listen()?;
    interrupt.set_fallback_message(INTERRUPTED);
    let started = Instant::now();
    let trace = if args.format == Format::Human { Trace::Short } else { Trace::Off };
    let mut progress = Progress::of("tour", tour.runs() as u64, "runs");
    let mut tick = |done, failed| progress.tick(done, failed);
    let result = tour.run(session, args.seed, trace, &|| interrupt.is_stopped(), &mut tick);
    progress.clear();
    let Some(result) = result? else {
        if interrupt.claim_output() {
            err(INTERRUPTED);
        }
        return Ok(exit::INTERRUPTED);
    };
    err(&format!("{} runs in {:.1} s\n", tour.runs(), started.elapsed().as_secs_f64()));
    out(&match args.format {
        Format::Json => report::tour::json(&result),
        Format::Human => report::tour::text(session, &result),
    });
    Ok(result.exit_code())
}
