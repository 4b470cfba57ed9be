//! `list`: prints the names of all scenarios, studies, nodes, workloads, faults, checks and so on.

use clap::Args;
use kernel::error::Error;
use kernel::outcome::exit;
use kernel::session::Session;
use report::terminal::out;

use crate::args::Format;

/// The arguments of `list`.
#[derive(Debug, Args)]
pub struct List {
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// Prints all names.
pub fn list(session: &Session, args: &List) -> Result<i32, Error> {
    out(&match args.format {
        Format::Json => report::list::json(session),
        Format::Human => report::list::text(session),
    });
    Ok(exit::OK)
}
