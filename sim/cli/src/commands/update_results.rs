//! `update-results`: generates `results/`, or checks that it is up to date.

use interrupt::InterruptHandler;
use report::terminal::{print_stderr, print_stdout};
use reproduce::results::{self, UpdateResultsConfig, UpdateResultsTotals};
use runner::error::Error;
use runner::session::Session;
use seed::outcome::exit;

/// The arguments of `update-results`.
#[derive(Debug, clap::Args)]
pub struct UpdateResultsArgs {
    /// The scenarios and reports to regenerate [default: everything except the full report tables
    /// and long studies].
    pub names: Vec<String>,
    /// Print the differences instead of writing files, and exit with 1 if there are any. Failing
    /// seeds exit with 1 in either mode.
    #[arg(long)]
    pub check: bool,
}

/// Writes or checks the pages, and prints what changed.
pub(crate) fn cmd_update_results(
    session: &Session,
    args: &UpdateResultsArgs,
) -> Result<i32, Error> {
    let config =
        UpdateResultsConfig { selected_names: args.names.clone(), is_check_only: args.check };
    let interrupt = InterruptHandler::install()?;
    interrupt.set_fallback(|| std::process::exit(exit::INTERRUPTED));
    let totals = results::update_results(session, &config, &interrupt, &mut |change| {
        print_stdout(&format!("{change}\n"))
    })?;
    let Some(UpdateResultsTotals { generated_pages, outdated_files, failing_scenarios }) = totals
    else {
        return Ok(exit::INTERRUPTED);
    };
    let action = if args.check { "out of date" } else { "written" };
    print_stderr(&format!(
        "{} generated (excluding studies); {} {action} in total\n",
        host::human::count_with_noun(generated_pages, "pages"),
        host::human::count_with_noun(outdated_files, "files")
    ));
    Ok(if failing_scenarios > 0 || (args.check && outdated_files > 0) {
        exit::SAFETY
    } else {
        exit::OK
    })
}
