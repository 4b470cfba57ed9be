//! `plants`: prints how many seeds the default sweep needs to catch each injected bug.

use std::ops::Range;
use std::time::Duration;

use interrupt::InterruptHandler;
use report::terminal::print_stdout;
use reproduce::bug_search::{self, BugSearch, BugSearchConfig, BugSearchHandle};
use runner::error::Error;
use runner::parallel::jobs_or_cpu_count;
use runner::session::Session;
use seed::outcome::exit;

use crate::args::{OutputFormat, parse_seed_range};

const AFTER_HELP: &str = "\
A bug that is caught by a fraction r of all seeds takes about 1/r seeds in each of the 20
ranges. A bug that is never caught uses up all seeds.

A range without a catch ranks above every range with one. If the median (p50) or p95 falls on
such a range, it is printed as a lower bound, such as `> 500`, and is null in JSON.";

/// The arguments of `plants`.
#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct PlantsArgs {
    /// The injected bugs to search for [default: all except the harmless `neutral_*` ones].
    pub words: Vec<String>,
    /// The seeds, from A up to but excluding B; they are split into 20 ranges.
    #[arg(long, value_name = "A..B", value_parser = parse_seed_range, default_value = "0..10000")]
    pub seeds: Range<u64>,
    /// The time limit for the whole search [default: none].
    #[arg(long, value_name = "TIME", value_parser = host::unit::parse_duration)]
    pub budget: Option<Duration>,
    /// The time limit for shrinking one failing seed per bug; 0s disables shrinking.
    #[arg(long, value_name = "TIME", value_parser = host::unit::parse_duration, default_value = "5s")]
    pub shrink_budget: Duration,
    /// Aim faults at the sites of earlier runs, as `sweep --search` does.
    #[arg(long = "search")]
    pub guided: bool,
    /// The number of parallel runs [default: one per core].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
}

/// Runs the search and prints its result, even after an interrupt or an error.
pub(crate) fn cmd_plants(session: &Session, args: &PlantsArgs) -> Result<i32, Error> {
    let config = BugSearchConfig {
        bug_names: args.words.clone(),
        seed_range: args.seeds.clone(),
        time_limit: args.budget,
        shrink_time_limit: args.shrink_budget,
        is_guided: args.guided,
        jobs: jobs_or_cpu_count(args.jobs),
    };
    let search = BugSearch::new(session, config)?;
    let interrupt = InterruptHandler::install()?;
    let handle = search.result_handle();
    let format = args.format;
    interrupt.set_fallback(move || {
        print_search_result(&handle, format);
        std::process::exit(exit::INTERRUPTED);
    });
    let ran = search.run(&|| interrupt.is_stopped());
    let interrupted = interrupt.claim_output_if_stopped();
    let code = print_search_result(&search.result_handle(), format);
    ran?;
    Ok(if interrupted { exit::INTERRUPTED } else { code })
}

/// Prints the result, unless another thread has already taken it. Returns the exit code.
fn print_search_result(search: &BugSearchHandle, format: OutputFormat) -> i32 {
    let Some(result) = search.take_result() else { return exit::INTERRUPTED };
    print_stdout(&match format {
        OutputFormat::Json => bug_search::render_json(&result),
        OutputFormat::Human => bug_search::render_text(&result),
    });
    result.exit_code()
}
