//! `reproduce [REPORT]`: prints the rows of published reports beside simulated figures.

use std::ops::Range;
use std::path::PathBuf;

use kernel::error::Error;
use kernel::outcome::exit;
use kernel::parallel::jobs;
use kernel::session::Session;
use report::interrupt::Interrupt;
use report::terminal::{Paint, err, out};
use reproduce::published::{self, Config};

use crate::args::{Format, seeds};

const INTERRUPTED: &str = "\ninterrupted: nothing is reproduced\n";

/// `reproduce`.
///
/// A row is inside if the report's value, read with the precision it is printed to, meets the 5th to
/// 95th percentile of the scenario's `claim_seeds` seeds, and the 95th is at most 4 times the 5th. An
/// order holds if the medians go the way the report's figures go. `explain inside` and its like say
/// what words mean.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// A report, or a scenario whose rows are wanted (a name, or a path that ends in .toml) [default: all
    /// reports].
    pub what: Option<String>,
    /// Also how each row moves with each constant that was fitted or is charged.
    #[arg(long)]
    pub sensitivity: bool,
    /// Run scenarios that are models to scale as they are, and not at full scale.
    #[arg(long)]
    pub scaled: bool,
    /// Fit the report's constants on one scenario alone, and judge all rows by that.
    #[arg(long, value_name = "SCENARIO", conflicts_with = "sensitivity", requires = "what")]
    pub fit_on: Option<String>,
    /// Write the profile with the constants that were fitted there.
    #[arg(long, value_name = "FILE", requires = "fit_on")]
    pub out: Option<PathBuf>,
    /// From A up to but not including B [default: 0 to each scenario's claim_seeds].
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    pub seeds: Option<Range<u64>>,
    /// Worker processes [default: one for each core].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// Runs the scenarios that claim rows, and prints the scored rows.
pub fn reproduce(session: &Session, args: &Args) -> Result<i32, Error> {
    let config = Config {
        subject: args.what.clone(),
        sensitivity: args.sensitivity,
        scaled: args.scaled,
        fit_on: args.fit_on.clone(),
        fitted_profile: args.out.clone(),
        seeds: args.seeds.clone(),
        jobs: jobs(args.jobs),
    };
    let interrupt = Interrupt::listen()?;
    interrupt.farewell(INTERRUPTED);
    let Some(result) = published::run(session, &config, &interrupt)? else {
        if interrupt.claim() {
            err(INTERRUPTED);
        }
        return Ok(exit::INTERRUPTED);
    };
    err(&published::diagnostics(&result));
    out(&match args.format {
        Format::Json => published::json(&result),
        Format::Human => published::text(&result, Paint::stdout()),
    });
    Ok(result.exit_code())
}
