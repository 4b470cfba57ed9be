//! `check-program PROGRAM`: whether a program can run on a simulated host, before anything starts: which of
//! the system calls that it and its libraries may make have no answer. What is found there is a hint, for a
//! program often does without; a run says what was really asked for.

use kernel::outcome::exit;
use serde_json::json;

use crate::args::Format;
use kernel::error::Error;
use report::table::table;
use report::terminal::out;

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
    let report = programs::inspect(&path).map_err(Error::data)?;
    let code = if report.gaps.is_empty() { exit::OK } else { exit::NOT_SHOWN };
    let shown = path.display().to_string();
    if args.format == Format::Json {
        let gaps = report.gaps.iter().map(|g| json!({"call": g.call, "by": g.by, "file": g.file}));
        let gaps: Vec<_> = gaps.collect();
        out(&format!(
            "{}\n",
            json!({"program": shown, "functions": report.functions, "gaps": gaps})
        ));
        return Ok(code);
    }
    let libraries = report.files.len() - 1;
    let mut text =
        format!("{shown}: {} imported functions, {libraries} libraries\n", report.functions);
    if report.gaps.is_empty() {
        text += "  every system call that was found in them has an answer\n";
    } else {
        text += "  system calls that it may make and that have no answer:\n";
        let rows = report.gaps.iter().map(|gap| {
            let by = gap.by.as_ref().map_or("by itself".to_string(), |by| format!("by {by}()"));
            vec![gap.call.to_string(), by, gap.file.display().to_string()]
        });
        text += &table(rows.collect(), 4, None);
        text += "  a program can often do without; a run in which one is made is no pass\n";
    }
    out(&text);
    Ok(code)
}
