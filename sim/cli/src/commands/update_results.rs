//! `update-results`: generates `results/`, or checks that it is up to date.

use kernel::error::Error;
use kernel::outcome::exit;
use kernel::session::Session;
use report::interrupt::Interrupt;
use report::terminal::{err, out};
use reproduce::results::{self, Config, Totals};

/// `update-results`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Scenarios and reports whose pages are meant; without any, all but the full tables of reports and long studies.
    pub names: Vec<String>,
    /// Write nothing; print what would change, and exit 1 if anything would. Seeds of a page that fail exit 1 either way.
    #[arg(long)]
    pub check: bool,
}

/// Writes or checks the pages, and prints what changed.
pub fn update_results(session: &Session, args: &Args) -> Result<i32, Error> {
    let config = Config { names: args.names.clone(), check: args.check };
    let interrupt = Interrupt::listen()?;
    interrupt.last_words(|| std::process::exit(exit::INTERRUPTED));
    let totals =
        results::update(session, &config, &interrupt, &mut |change| out(&format!("{change}\n")))?;
    let Some(Totals { pages, differing, failing }) = totals else { return Ok(exit::INTERRUPTED) };
    let what = if args.check { "differ" } else { "were written" };
    err(&format!("{pages} pages besides those of studies; {differing} in all {what}\n"));
    Ok(if failing > 0 || (args.check && differing > 0) { exit::SAFETY } else { exit::OK })
}
