//! `check-program PROGRAM`: whether a program can run on a simulated host, before anything starts: which of
//! the system calls that it and its libraries may make have no answer. What is found there is a hint, for a
//! program often does without; a run says what was really asked for.

use kernel::error::Error;
use kernel::outcome::exit;
use report::terminal::out;

use crate::args::Format;

/// `check-program`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
    /// A program's name or path; a script counts as its interpreter.
    #[arg(value_name = "PROGRAM")]
    pub program: String,
}

/// Inspects a program; the exit code is 5 if something has no answer.
pub fn check_program(args: &Args) -> Result<i32, Error> {
    let path = programs::find(&args.program).map_err(Error::usage)?;
    let findings = programs::inspect(&path).map_err(Error::data)?;
    out(&match args.format {
        Format::Json => report::check_program::json(&path, &findings),
        Format::Human => report::check_program::text(&path, &findings),
    });
    Ok(if findings.gaps.is_empty() { exit::OK } else { exit::NOT_SHOWN })
}
