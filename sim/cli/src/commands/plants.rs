//! `plants`: prints how many seeds the default sweep needs to catch each injected bug.

use std::ops::Range;
use std::time::Duration;

use kernel::error::Error;
use kernel::outcome::exit;
use kernel::parallel::jobs;
use kernel::session::Session;
use report::interrupt::Interrupt;
use report::terminal::out;
use reproduce::bug_search::{self, Config, Search, SearchHandle};

use crate::args::{Format, seeds};

/// `plants`.
///
/// A plant that a share r of seeds catch takes about 1/r seeds in each of 20 ranges, at 30 to 50 ms each
/// for swarm: 20 seeds are about 15 s of CPU, and a plant that is never caught takes every seed there is.
///
/// A range without a catch counts as longer than any with one. If the median (p50) or p95 of the 20 falls on
/// such a range, it is told as `> 500`, the seeds that were run in vain, and is null in JSON.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The plants to search for [default: all but the neutral ones].
    pub words: Vec<String>,
    /// From A up to but not including B, cut into 20 ranges.
    #[arg(long, value_name = "A..B", value_parser = seeds, default_value = "0..10000")]
    pub seeds: Range<u64>,
    /// How long to search at all [default: until done].
    #[arg(long, value_name = "TIME", value_parser = host::unit::parse_duration)]
    pub budget: Option<Duration>,
    /// How long to shrink one catch of each plant; 0s: not at all.
    #[arg(long, value_name = "TIME", value_parser = host::unit::parse_duration, default_value = "5s")]
    pub shrink_budget: Duration,
    /// Let coverage guide the draws: after a seed that met a node in a new state, run a branch of it.
    #[arg(long)]
    pub guided: bool,
    /// Runs at a time [default: all cores].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// Runs the search and prints its result, however it ends.
pub fn plants(session: &Session, args: &Args) -> Result<i32, Error> {
    let config = Config {
        bugs: args.words.clone(),
        seeds: args.seeds.clone(),
        budget: args.budget,
        shrink_budget: args.shrink_budget,
        guided: args.guided,
        jobs: jobs(args.jobs),
    };
    let search = Search::new(session, config)?;
    let interrupt = Interrupt::listen()?;
    let handle = search.handle();
    let format = args.format;
    interrupt.last_words(move || {
        print(&handle, format);
        std::process::exit(exit::INTERRUPTED);
    });
    let ran = search.run(&|| interrupt.is_stopped());
    let interrupted = interrupt.came();
    let code = print(&search.handle(), format);
    ran?;
    Ok(if interrupted { exit::INTERRUPTED } else { code })
}

/// Prints the result, unless another thread has taken it. Returns the exit code.
fn print(search: &SearchHandle, format: Format) -> i32 {
    let Some(result) = search.finish() else { return exit::INTERRUPTED };
    out(&match format {
        Format::Json => bug_search::json(&result),
        Format::Human => bug_search::text(&result),
    });
    result.exit_code()
}
