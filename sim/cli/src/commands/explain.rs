//! `explain WORD`: prints what a word means and which parameters it takes.

use kernel::error::Error;
use kernel::outcome::exit;
use kernel::session::Session;
use report::terminal::out;

/// `explain`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// A node, workload, fault, check, measure, plant, event, scenario, study or profile; a key of a
    /// scenario; a verdict, heading or column.
    pub word: String,
}

/// Prints every meaning of the word.
pub fn explain(session: &Session, args: &Args) -> Result<i32, Error> {
    out(&report::explain::text(session, &args.word)?);
    Ok(exit::OK)
}
