//! The program's face: arguments in, text and exit codes out. Nobody else prints.
//!
//! Every command is a file with one function that takes the session and its arguments and returns an exit
//! code; what it shows is rendered to strings by `report`, `story` and `tally`, so that goldens and tests
//! see exactly what people see. Results go to stdout, everything about them to stderr. A closed stdout is
//! no failure: whoever reads has seen enough.

#[cfg(not(madsim))]
compile_error!(
    "the simulator needs `--cfg madsim`; build from the project's folder, where .cargo/config.toml \
     sets it, and without RUSTFLAGS in the environment"
);

mod args;
mod calibrate;
mod cause;
mod check_program;
mod compare;
mod diff;
mod explain;
mod help;
mod incidents;
mod judge;
mod list;
mod log;
mod machine;
mod man;
mod merge;
mod plants;
mod probe;
mod reproduce;
mod run;
mod show;
mod shrink;
mod state;
mod storm;
mod study;
mod sweep;
mod tour;
mod tune;
mod update_results;
mod verify;
mod witness;

use std::path::Path;

use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches};
use kernel::outcome::exit;
use kernel::registry::Registry;

use crate::args::{Arguments, Command, Tour};
pub use host::text::quoted;
use kernel::error::Error;
use kernel::session::Session;
use report::terminal;

/// Runs the program with the words of this registry; the result is its exit code.
pub fn main(registry: Registry) -> i32 {
    let session = Session::new(kernel::run::leak(registry)).with_notes(report::progress::note);
    let served =
        kernel::serve_if_worker(&session).or_else(|| ::tune::compare::serve_if_child(&session));
    if let Some(served) = served {
        return exit_code(served.map(|()| exit::OK));
    }
    let program = session.registry.program();
    let command = Arguments::command().bin_name(program).override_help(help::help(program));
    let parsed = command.try_get_matches().and_then(|m| Arguments::from_arg_matches(&m));
    let arguments = match parsed {
        Ok(arguments) => arguments,
        Err(error) => return refuse(&error),
    };
    let command = arguments.command.unwrap_or_else(|| Command::Tour(Tour::default()));
    exit_code(dispatch(&session, command))
}

/// The exit code of a command; an error is printed first.
fn exit_code(result: Result<i32, Error>) -> i32 {
    result.unwrap_or_else(|error| {
        terminal::err(&format!("error: {error}\n"));
        error.code
    })
}

fn dispatch(session: &Session, command: Command) -> Result<i32, Error> {
    match command {
        Command::Tour(args) => tour::tour(session, &args),
        Command::CheckProgram(args) => check_program::check_program(&args),
        Command::Storm(args) => storm::storm(session, &args),
        Command::List(args) => list::list(session, &args),
        Command::Explain(args) => explain::explain(session, &args),
        Command::Show(args) => show::show(session, &args),
        Command::Run(args) => run::run(session, &args),
        Command::Verify(args) => verify::verify(session, &args),
        Command::Shrink(args) => shrink::shrink(session, &args),
        Command::Sweep(args) => sweep::sweep(session, &args),
        Command::Merge(args) => merge::merge(session, &args),
        Command::Judge(args) => judge::judge(&args),
        Command::Incidents(args) => incidents::incidents(session, &args),
        Command::Plants(args) => plants::plants(session, &args),
        Command::Reproduce(args) => reproduce::reproduce(session, &args),
        Command::UpdateResults(args) => update_results::update_results(session, &args),
        Command::Probe(args) => probe::probe(session, &args),
        Command::Tune(args) => tune::tune(session, &args),
        Command::Compare(args) => compare::compare(session, &args),
        Command::Calibrate(args) => calibrate::calibrate(session, &args),
        Command::Man(man) => {
            let command = Arguments::command().about(help::ABOUT).after_help(help::CODES);
            let text = man.text(command);
            terminal::out(&text.map_err(|error| Error::io(Path::new("the manual"), &error))?);
            Ok(exit::OK)
        }
        Command::Diff(args) => diff::diff(session, &args),
        Command::State(args) => state::state(session, &args),
        Command::Cause(args) => cause::cause(session, &args),
        Command::Witness(args) => witness::witness(session, &args),
        Command::Study(args) => study::study(session, &args),
    }
}

/// Help and version are results; everything else that clap objects to is wrong usage.
fn refuse(error: &clap::Error) -> i32 {
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            terminal::out(&error.render().to_string());
            exit::OK
        }
        _ => {
            terminal::err(&error.render().to_string());
            exit::USAGE
        }
    }
}
