//! `witness`: the hidden command that `verify` starts as its perturbed child process.

use std::ops::Range;

use clap::Args;
use kernel::error::Error;
use kernel::outcome::exit;
use kernel::session::Session;
use report::terminal::out;

use crate::args::{ChangeArgs, seed, seeds};

/// The arguments of `witness`.
#[derive(Debug, Args)]
pub struct Witness {
    /// A scenario name, or the path of a .toml file.
    pub scenario: String,
    /// The seed.
    #[arg(long, value_parser = seed)]
    pub seed: u64,
    /// Also print the text of the digest entries in this index range.
    #[arg(long, value_parser = seeds)]
    pub window: Option<Range<u64>>,
    #[command(flatten)]
    pub changes: ChangeArgs,
}

/// Runs the seed and prints the result for the parent process.
pub fn witness(session: &Session, args: &Witness) -> Result<i32, Error> {
    let window = args.window.clone().unwrap_or(0..0);
    out(&kernel::verify::witness(session, &args.scenario, args.seed, &args.changes, window)?);
    Ok(exit::OK)
}
