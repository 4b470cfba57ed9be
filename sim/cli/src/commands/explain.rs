//! `explain WORD`: prints the description and parameters of a name or term.

use kernel::error::Error;
use kernel::outcome::exit;
use kernel::session::Session;
use report::terminal::print_stdout;

/// The arguments of `explain`.
#[derive(Debug, clap::Args)]
pub struct ExplainArgs {
    /// The name of a node, workload, fault, check, metric, injected bug, event, scenario, study or
    /// profile; a scenario key; or a verdict, heading or column in the output.
    pub word: String,
}

/// Prints every definition of the given name.
pub fn cmd_explain(session: &Session, args: &ExplainArgs) -> Result<i32, Error> {
    print_stdout(&report::explain::render_explanation(session, &args.word)?);
    Ok(exit::OK)
}
