//! `update-results`: generates `results/`, or checks that it is up to date.

use kernel::error::Error;
use kernel::outcome::exit;
use kernel::session::Session;
use report::interrupt::Interrupt;
use report::terminal::{err, out};
use reproduce::results::{self, Config, Totals};

/// The arguments of `update-results`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The scenarios and reports to regenerate [default: everything except the full report tables
    /// and long studies].
    pub names: Vec<String>,
    /// Print the differences instead of writing files, and exit with 1 if there are any. Failing
    /// seeds exit with 1 in either mode.
    #[arg(long)]
    pub check: bool,
}

/// Writes or checks the pages, and prints what changed.
pub fn update_results(session: &Session, args: &Args) -> Result<i32, Error> {
    let config = Config { names: args.names.clone(), check: args.check };
    let interrupt = Interrupt::listen()?;
    interrupt.set_fallback(|| std::process::exit(exit::INTERRUPTED));
    let totals =
        results::update(session, &config, &interrupt, &mut |change| out(&format!("{change}\n")))?;
    let Some(Totals { pages, differing, failing }) = totals else { return Ok(exit::INTERRUPTED) };
    let action = if args.check { "out of date" } else { "written" };
    err(&format!(
        "{} generated (excluding studies); {} {action} in total\n",
        host::human::counted(pages, "pages"),
        host::human::counted(differing, "files")
    ));
    Ok(if failing > 0 || (args.check && differing > 0) { exit::SAFETY } else { exit::OK })
}
