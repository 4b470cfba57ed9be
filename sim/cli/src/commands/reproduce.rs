//! `reproduce [REPORT]`: compares the figures in published reports with simulated ones.

use std::ops::Range;
use std::path::PathBuf;

use interrupt::InterruptHandler;
use report::terminal::{ColourMode, print_stderr, print_stdout};
use reproduce::published::{self, ReproductionConfig};
use runner::error::Error;
use runner::parallel::jobs_or_cpu_count;
use runner::session::Session;
use seed::outcome::exit;

use crate::args::{OutputFormat, parse_seed_range};

const INTERRUPTED_MESSAGE: &str = "\ninterrupted: no results\n";

const AFTER_HELP: &str = "\
A row's verdict is `inside` if the published value, at its printed precision, overlaps the
p5..p95 interval over the scenario's `claim_seeds` seeds, and p95 is at most 4 times p5. An
order holds if the medians are ordered like the published figures. `explain` describes each
verdict, as in `explain inside`.";

/// The arguments of `reproduce`.
#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct ReproduceArgs {
    /// A report, or a scenario (name or .toml path) whose claims to check [default: all reports].
    pub what: Option<String>,
    /// Also show how sensitive each row is to each fitted constant or CPU cost in the profile.
    #[arg(long)]
    pub sensitivity: bool,
    /// Run scaled-down scenarios at their reduced size instead of at full scale.
    #[arg(long)]
    pub scaled: bool,
    /// Refit the report's constants on this scenario only, then evaluate all rows with them.
    #[arg(long, value_name = "SCENARIO", conflicts_with = "sensitivity", requires = "what")]
    pub fit_on: Option<String>,
    /// Write the profile with the refitted constants to a file.
    #[arg(long, value_name = "FILE", requires = "fit_on")]
    pub out: Option<PathBuf>,
    /// The seeds, from A up to but excluding B [default: 0 to each scenario's claim_seeds].
    #[arg(long, value_name = "A..B", value_parser = parse_seed_range)]
    pub seeds: Option<Range<u64>>,
    /// The number of worker processes [default: one per core].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
}

/// Runs the scenarios behind the selected rows, and prints each row with its verdict.
pub(crate) fn cmd_reproduce(session: &Session, args: &ReproduceArgs) -> Result<i32, Error> {
    let config = ReproductionConfig {
        report_or_scenario: args.what.clone(),
        measures_sensitivity: args.sensitivity,
        uses_reduced_scale: args.scaled,
        fit_on_scenario: args.fit_on.clone(),
        fitted_profile_path: args.out.clone(),
        seed_range: args.seeds.clone(),
        jobs: jobs_or_cpu_count(args.jobs),
    };
    let interrupt = InterruptHandler::install()?;
    interrupt.set_fallback_message(INTERRUPTED_MESSAGE);
    let Some(result) = published::run_reproduction(session, &config, &interrupt)? else {
        if interrupt.claim_output() {
            print_stderr(INTERRUPTED_MESSAGE);
        }
        return Ok(exit::INTERRUPTED);
    };
    print_stderr(&published::render_diagnostics(&result));
    print_stdout(&match args.format {
        OutputFormat::Json => published::render_json(&result),
        OutputFormat::Human => published::render_text(&result, ColourMode::for_stdout()),
    });
    Ok(result.exit_code())
}
