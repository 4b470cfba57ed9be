//! `check-program PROGRAM`: lists the unsupported syscalls that a program and its libraries may
//! make, without running it. The result is only a hint, because programs often work without those
//! syscalls. A run reports the ones that were really made.

use kernel::error::Error;
use kernel::outcome::exit;
use report::terminal::out;

use crate::args::Format;

/// The arguments of `check-program`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
    /// The program's name or path; for a script, its interpreter is checked.
    #[arg(value_name = "PROGRAM")]
    pub program: String,
}

/// Inspects a program. The exit code is 5 if it may make an unsupported syscall.
pub fn check_program(args: &Args) -> Result<i32, Error> {
    let path = programs::find(&args.program).map_err(Error::usage)?;
    let findings = programs::inspect(&path).map_err(Error::data)?;
    out(&match args.format {
        Format::Json => report::check_program::json(&path, &findings),
        Format::Human => report::check_program::text(&path, &findings),
    });
    Ok(if findings.gaps.is_empty() { exit::OK } else { exit::NOT_SHOWN })
}
