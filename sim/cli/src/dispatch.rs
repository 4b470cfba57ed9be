//! Parses the command line and calls the command. To add a command, add its variant and its match
//! arm here, and add its name to a group in `help`.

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

/// The parsed command line.
#[derive(Debug, Parser)]
#[command(name = "cargo wavetank", bin_name = "cargo wavetank", version)]
struct Arguments {
    /// The command to run.
    #[command(subcommand)]
    command: Option<Command>,
}

/// The available commands.
#[derive(Debug, Subcommand)]
enum Command {
    /// Run a demo of failures and their fixes (the default command).
    Tour(tour::Tour),
    /// Browse published outages by symptom, and simulate them with and without their fixes.
    Incidents(incidents::Args),
    /// Test an unmodified program under crashes, power loss, and disk and network faults.
    Storm(storm::Args),
    /// List the unsupported syscalls that a program may make, without running it.
    CheckProgram(check_program::Args),
    /// List scenarios, studies, nodes, workloads, faults, checks, injected bugs and metrics.
    List(list::List),
    /// Describe a name or term, and its parameters.
    Explain(explain::Args),
    /// Print a scenario's effective settings and where each comes from.
    Show(show::Show),
    /// Run a scenario with one seed and print its timeline; --why finds the cause of a failure.
    Run(run::Run),
    /// Check determinism: run a seed three times, once in a perturbed process.
    Verify(verify::Verify),
    /// Show the first event at which two runs diverge, per host.
    Diff(diff::Args),
    /// Show tasks, files, links and each node's latest events at a given time.
    State(state::Args),
    /// Find the point in time after which a seed's failure was inevitable.
    Cause(cause::Args),
    /// Reduce a failing seed to a smaller fault plan with the same failure.
    Shrink(shrink::Shrink),
    /// Run one scenario, or all of them, with many seeds.
    Sweep(sweep::Args),
    /// Combine the shards of a sweep and summarise the results.
    Merge(merge::Merge),
    /// Measure how many seeds it takes to catch each injected bug.
    Plants(plants::Args),
    /// Check recorded histories (such as Jepsen's) for linearizability or other consistency.
    Judge(judge::Judge),
    /// Measure your disk, network and timers, and write a hardware profile.
    Probe(probe::Args),
    /// Recommend a heartbeat interval and election timeout for your hardware.
    Tune(tune::Args),
    /// Compare a real and a simulated cluster under the same workload and leader kills.
    Compare(compare::Args),
    /// Run a scenario over a grid of settings; get a table, a recommendation and a heat map.
    Study(study::Args),
    /// Compare the figures in published reports with simulated results.
    Reproduce(reproduce::Args),
    /// Regenerate results/, or check that it is up to date.
    #[command(alias = "bless")]
    UpdateResults(update_results::Args),
    /// Measure the CPU cost of node operations on this machine.
    Calibrate(calibrate::Args),
    #[command(flatten)]
    Man(man::Man),
    /// Run one seed in a separate process, for `verify`.
    #[command(hide = true)]
    Witness(witness::Witness),
}

/// Parses the process's arguments and runs the command.
pub fn main(session: &Session) -> Result<i32, Error> {
    let program = session.registry.program();
    let command = Arguments::command();
    // clap's `help` command takes only the names of commands.
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    if let [first, second] = &arguments[..]
        && ["help", "--help", "-h"].iter().any(|name| first == name)
        && second == "--all"
    {
        terminal::out(&help::help(program, &command, true));
        return Ok(exit::OK);
    }
    let help = help::help(program, &command, false);
    let matches = command.bin_name(program).override_help(help).try_get_matches();
    match matches.and_then(|matches| Arguments::from_arg_matches(&matches)) {
        Ok(Arguments { command: Some(command) }) => dispatch(session, command),
        Ok(Arguments { command: None }) => tour::tour(session, &tour::Tour::default()),
        Err(error) => Ok(report_clap_error(&error)),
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

/// Prints a clap error and returns the exit code. Help and version go to stdout and succeed;
/// anything else is a usage error.
fn report_clap_error(error: &clap::Error) -> i32 {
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
    fn help_lists_exactly_the_visible_commands() {
        let command = Arguments::command();
        let visible = command.get_subcommands().filter(|c| !c.is_hide_set());
        let visible: BTreeSet<&str> = visible.map(|c| c.get_name()).collect();
        let listed =
            help::GROUPS.iter().chain(&help::MORE_GROUPS).flat_map(|(_, names)| *names).copied();
        assert_eq!(listed.collect::<BTreeSet<_>>(), visible);
        command.debug_assert();
    }

    #[test]
    fn help_uses_the_invoked_program_name() {
        let help = |program| help::help(program, &Arguments::command(), false);
        assert!(help("cargo wavetank").contains("  cargo wavetank run snapshot_"));
        let other = help("cargo run -p mine --");
        assert!(other.contains("Usage: cargo run -p mine -- [COMMAND]"), "{other}");
        assert!(!other.contains("cargo wavetank") && !other.contains("snapshot"), "{other}");
    }
}
