//! The hidden command that a `Sim` test starts if its hosts are processes.

use clap::Args;
use report::terminal::print_stdout;
use runner::error::Error;
use seed::outcome::exit;

/// The arguments of the command.
#[derive(Debug, Args)]
pub struct SimTestArgs {
    /// The version of the protocol that the test speaks.
    pub protocol: u32,
}

/// Runs the test that stdin describes, and prints its result for the test's process.
pub fn cmd_sim_test(args: &SimTestArgs) -> Result<i32, Error> {
    print_stdout(&harness::processes::serve(args.protocol)?);
    Ok(exit::OK)
}
