//! `witness`: the hidden command that `verify` starts as its perturbed child process.

use std::ops::Range;

use clap::Args;
use report::terminal::print_stdout;
use runner::error::Error;
use runner::session::Session;
use seed::outcome::exit;

use crate::args::{RunOverrideArgs, parse_seed, parse_seed_range};

/// The arguments of `witness`.
#[derive(Debug, Args)]
pub struct WitnessArgs {
    /// A scenario name, or the path of a .toml file.
    pub scenario: String,
    /// The seed.
    #[arg(long, value_parser = parse_seed)]
    pub seed: u64,
    /// Also print the text of the digest entries in this index range.
    #[arg(long, value_parser = parse_seed_range)]
    pub window: Option<Range<u64>>,
    #[command(flatten)]
    pub changes: RunOverrideArgs,
}

/// Runs the seed and prints the result for the parent process.
pub(crate) fn cmd_witness(session: &Session, args: &WitnessArgs) -> Result<i32, Error> {
    let window = args.window.clone().unwrap_or(0..0);
    print_stdout(&explain::verify::run_as_perturbed_child(
        session,
        &args.scenario,
        args.seed,
        &args.changes,
        window,
    )?);
    Ok(exit::OK)
}
