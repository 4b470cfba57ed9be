//! `explain WORD`: prints the description and parameters of a name or term.

use kernel::error::Error;
use kernel::outcome::exit;
use kernel::session::Session;
use report::terminal::out;

/// The arguments of `explain`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The name of a node, workload, fault, check, metric, injected bug, event, scenario, study or
    /// profile; a scenario key; or a verdict, heading or column in the output.
    pub word: String,
}

/// Prints every definition of the given name.
pub fn explain(session: &Session, args: &Args) -> Result<i32, Error> {
    out(&report::explain::text(session, &args.word)?);
    Ok(exit::OK)
}
