//! `explain NAME`: prints the description and parameters of a name or term.

use report::terminal::print_stdout;
use runner::error::Error;
use runner::session::Session;
use seed::outcome::exit;

/// The arguments of `explain`.
#[derive(Debug, clap::Args)]
pub struct ExplainArgs {
    /// A term such as `sweep` or `final fault`; a command; a scenario key; the name of a node,
    /// workload, fault, check, metric, injected bug, event, scenario, study or profile; or a
    /// verdict, heading or column in the output.
    #[arg(required = true, value_name = "NAME")]
    pub words: Vec<String>,
}

/// Prints every definition of the given name. `root` defines the commands.
pub(crate) fn cmd_explain(
    session: &Session,
    root: clap::Command,
    args: &ExplainArgs,
) -> Result<i32, Error> {
    let commands = crate::reference::command_entries(root, session.registry.launch_command());
    print_stdout(&crate::render::explanations::render_explanation(
        session,
        commands,
        &args.words.join(" "),
    )?);
    Ok(exit::OK)
}
