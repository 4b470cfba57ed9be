//! `list`: prints the names of all scenarios, studies, nodes, workloads, faults, checks and so on.

use clap::Args;
use report::terminal::print_stdout;
use runner::error::Error;
use runner::session::Session;
use seed::outcome::exit;

use crate::args::OutputFormat;
use crate::render::list::Scope;

/// The arguments of `list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// List only what applies to unmodified programs.
    #[arg(long)]
    pub programs: bool,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
}

/// Prints all names.
pub(crate) fn cmd_list(session: &Session, args: &ListArgs) -> Result<i32, Error> {
    let scope = if args.programs { Scope::Programs } else { Scope::All };
    print_stdout(&match args.format {
        OutputFormat::Json => crate::render::list::render_json(session, scope),
        OutputFormat::Human => crate::render::list::render_text(session, scope),
    });
    Ok(exit::OK)
}
