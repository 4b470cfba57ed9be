//! `list`: prints the names of all scenarios, studies, nodes, workloads, faults, checks and so on.

use clap::Args;
use kernel::error::Error;
use kernel::outcome::exit;
use kernel::session::Session;
use report::terminal::print_stdout;

use crate::args::OutputFormat;

/// The arguments of `list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
}

/// Prints all names.
pub fn cmd_list(session: &Session, args: &ListArgs) -> Result<i32, Error> {
    print_stdout(&match args.format {
        OutputFormat::Json => report::list::render_json(session),
        OutputFormat::Human => report::list::render_text(session),
    });
    Ok(exit::OK)
}
