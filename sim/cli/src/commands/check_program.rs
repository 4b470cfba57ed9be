//! `check-program PROGRAM`: lists the unsupported syscalls that a program and its libraries may
//! make, without running it. The result is only a hint, because programs often work without those
//! syscalls. A run reports the ones that were really made.

use report::terminal::print_stdout;
use runner::error::Error;
use seed::outcome::exit;

use crate::args::OutputFormat;

/// The arguments of `check-program`.
#[derive(Debug, clap::Args)]
pub struct CheckProgramArgs {
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
    /// The program's name or path; for a script, its interpreter is checked.
    #[arg(value_name = "PROGRAM")]
    pub program: String,
}

/// Inspects a program. The exit code is 5 if it may make an unsupported syscall.
pub(crate) fn cmd_check_program(args: &CheckProgramArgs) -> Result<i32, Error> {
    let path = programs::find(&args.program).map_err(Error::usage)?;
    let findings = programs::inspect(&path).map_err(Error::invalid_data)?;
    print_stdout(&match args.format {
        OutputFormat::Json => crate::render::check_program::render_findings_json(&path, &findings),
        OutputFormat::Human => crate::render::check_program::render_findings_text(&path, &findings),
    });
    Ok(if findings.gaps.is_empty() { exit::OK } else { exit::NOT_SHOWN })
}
