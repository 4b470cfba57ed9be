//! `show SCENARIO`: prints every effective value and its origin. `show STUDY` lists the study's
//! cells.

use clap::Args;
use report::terminal::print_stdout;
use runner::error::Error;
use runner::session::Session;
use seed::outcome::exit;
use study::Study;

use crate::args::{parse_seed, setting};

/// The arguments of `show`.
#[derive(Debug, Args)]
pub struct ShowArgs {
    /// A scenario name, a study name (to list its cells), or the path of a .toml file of either.
    pub scenario: String,
    /// Also show the fault plan and the configuration that this seed generates.
    #[arg(long, value_parser = parse_seed)]
    pub seed: Option<u64>,
    /// Override one or more scenario settings.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = setting, num_args = 1..)]
    pub sets: Vec<(String, String)>,
}

/// Prints the effective scenario, or the study.
pub(crate) fn cmd_show(session: &Session, args: &ShowArgs) -> Result<i32, Error> {
    if session.library.is_study(&args.scenario) {
        print_stdout(&crate::render::show::render_study_definition(&Study::load(
            &session.library,
            &args.scenario,
        )?));
    } else {
        let scenario = session.load_scenario(&args.scenario, &args.sets)?;
        print_stdout(&crate::render::show::render_scenario_definition(&scenario, args.seed));
        if session.library.root().is_none() {
            session.emit_diagnostic(
                "note: files under sim/ are built in; the packages have copies in share/doc/wavetank\n",
            );
        }
    }
    Ok(exit::OK)
}
