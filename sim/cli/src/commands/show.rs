//! `show SCENARIO`: prints every effective value and its origin. `show STUDY` lists the study's cells.

use clap::Args;
use kernel::error::Error;
use kernel::outcome::exit;
use kernel::session::Session;
use report::terminal::out;

use crate::args::{seed, setting};

/// The arguments of `show`.
#[derive(Debug, Args)]
pub struct Show {
    /// A scenario name, a study name (to list its cells), or the path of a .toml file of either.
    pub scenario: String,
    /// Also show the fault plan and the configuration that this seed generates.
    #[arg(long, value_parser = seed)]
    pub seed: Option<u64>,
    /// Override one or more scenario settings.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = setting, num_args = 1..)]
    pub sets: Vec<(String, String)>,
}

/// Prints the effective scenario, or the study.
pub fn show(session: &Session, args: &Show) -> Result<i32, Error> {
    if session.library.is_study(&args.scenario) {
        out(&report::show::study(&session.library.study(&args.scenario)?));
    } else {
        let scenario = session.scenario(&args.scenario, &args.sets)?;
        out(&report::show::scenario(&scenario, args.seed));
    }
    Ok(exit::OK)
}
