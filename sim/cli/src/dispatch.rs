//! Parses the command line and calls the command. To add a command, add its variant and its arm here, and its
//! name to a group in `help`.

use std::path::Path;

use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use kernel::error::Error;
use kernel::outcome::exit;
use kernel::session::Session;
use report::terminal;

use crate::commands::{
    calibrate, cause, check_program, compare, diff, explain, incidents, judge, list, man, merge,
    plants, probe, reproduce, run, show, shrink, state, storm, study, sweep, tour, tune,
    update_results, verify, witness,
};
use crate::help;

/// Everything that was typed.
#[derive(Debug, Parser)]
#[command(name = "cargo wavetank", bin_name = "cargo wavetank", version)]
struct Arguments {
    /// What to do.
    #[command(subcommand)]
    command: Option<Command>,
}

/// What to do.
#[derive(Debug, Subcommand)]
enum Command {
    /// What there is to see, each storm beside its cure; also without a command.
    Tour(tour::Tour),
    /// Outages that others have published, by symptom: each told again, beside its cure.
    Incidents(incidents::Args),
    /// Put a program as it is into the stock storm, and see what breaks.
    Storm(storm::Args),
    /// Whether a program's system calls have answers, before anything starts.
    CheckProgram(check_program::Args),
    /// The words there are: scenarios, studies, nodes, workloads, faults, checks, plants, measures.
    List(list::List),
    /// What a word means, and its parameters.
    Explain(explain::Args),
    /// A scenario with every value in force and where it comes from.
    Show(show::Show),
    /// Run a scenario under one seed and tell its story.
    Run(run::Run),
    /// Run each seed three times, once in a perturbed process; the runs must be the same.
    Verify(verify::Verify),
    /// Where two runs part: the first event that differs, host by host.
    Diff(diff::Args),
    /// How things stand at an instant: tasks, files, links, and what each node said last.
    State(state::Args),
    /// From which instant on a failing seed was bound to fail.
    Cause(cause::Args),
    /// Search for a smaller plan that fails as a seed does.
    Shrink(shrink::Shrink),
    /// Run a scenario, or all of them, under many seeds.
    Sweep(sweep::Args),
    /// Put the shards of a sweep together and sum them up.
    Merge(merge::Merge),
    /// Search for each planted defect, and count the seeds until it is caught.
    Plants(plants::Args),
    /// Whether histories that were recorded elsewhere could have happened.
    Judge(judge::Judge),
    /// Measure a disk, links to peers and timers, and write a profile of them.
    Probe(probe::Args),
    /// Which heartbeat and election time-out hold on your machines, and at what price.
    Tune(tune::Args),
    /// Run the same load and the same kill -9 for real and in simulation, side by side.
    Compare(compare::Args),
    /// Ask a scenario one question under many settings: a table, a recommendation, a map.
    Study(study::Args),
    /// What a report says beside what scenarios come to, row by row.
    Reproduce(reproduce::Args),
    /// Generate results/, or compare it with what would be generated.
    #[command(alias = "bless")]
    UpdateResults(update_results::Args),
    /// Measure what pieces of node code cost on this machine.
    Calibrate(calibrate::Args),
    #[command(flatten)]
    Man(man::Man),
    /// One run for `verify`, in a process of its own.
    #[command(hide = true)]
    Witness(witness::Witness),
}

/// Runs the command that the process was started with.
pub fn main(session: &Session) -> Result<i32, Error> {
    let program = session.registry.program();
    let command = Arguments::command();
    let help = help::help(program, &command);
    let matches = command.bin_name(program).override_help(help).try_get_matches();
    match matches.and_then(|matches| Arguments::from_arg_matches(&matches)) {
        Ok(Arguments { command: Some(command) }) => dispatch(session, command),
        Ok(Arguments { command: None }) => tour::tour(session, &tour::Tour::default()),
        Err(error) => Ok(refuse(&error)),
    }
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn help_names_exactly_the_commands_there_are() {
        let command = Arguments::command();
        let visible = command.get_subcommands().filter(|c| !c.is_hide_set());
        let visible: BTreeSet<&str> = visible.map(|c| c.get_name()).collect();
        let listed = help::GROUPS.iter().flat_map(|(_, names)| *names).copied();
        assert_eq!(listed.collect::<BTreeSet<_>>(), visible);
        command.debug_assert();
    }

    #[test]
    fn help_begins_commands_as_the_program_is_started() {
        let help = |program| help::help(program, &Arguments::command());
        assert!(help("cargo wavetank").contains("  cargo wavetank run snapshot_"));
        let other = help("cargo run -p mine --");
        assert!(other.contains("Usage: cargo run -p mine -- [COMMAND]"), "{other}");
        assert!(!other.contains("cargo wavetank") && !other.contains("snapshot"), "{other}");
    }
}
