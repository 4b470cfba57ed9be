//! Parses the command line and calls the command. To add a command, add its variant and its match
//! arm here, and add its name to a group in `help`.

use std::path::Path;

use clap::error::{ContextKind, ErrorKind};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use report::terminal;
use runner::error::Error;
use runner::session::Session;
use seed::outcome::exit;

use crate::commands::{
    calibrate, cause, check_program, compare, crash, diff, explain, incidents, judge, list, man,
    merge, plants, probe, reproduce, run, show, shrink, sim_test, state, storm, study, sweep, tour,
    tune, update_results, verify, witness,
};
use crate::help;

/// The parsed command line.
#[derive(Debug, Parser)]
#[command(name = "wavetank", version)]
pub struct CommandLine {
    /// The command to run.
    #[command(subcommand)]
    command: Option<CliCommand>,
}

/// The available commands.
#[derive(Debug, Subcommand)]
enum CliCommand {
    /// Run a demo of failures and their fixes (the default command).
    Tour(tour::TourArgs),
    /// Browse published outages by symptom, and simulate them with and without their fixes.
    Incidents(incidents::IncidentsArgs),
    /// Test an unmodified program under crashes, power loss, and disk and network faults.
    Storm(Box<storm::StormArgs>),
    /// Check every state that a power loss could leave, and name the missing fsync.
    Crash(crash::CrashArgs),
    /// List the unsupported syscalls that a program may make, without running it.
    CheckProgram(check_program::CheckProgramArgs),
    /// List scenarios, studies, nodes, workloads, faults, checks, injected bugs and metrics.
    List(list::ListArgs),
    /// Describe a name or term, and its parameters.
    Explain(explain::ExplainArgs),
    /// Print a scenario's effective settings and where each comes from.
    Show(show::ShowArgs),
    /// Run a scenario with one seed and print its timeline; --why finds the cause of a failure.
    Run(run::RunArgs),
    /// Check determinism: run a seed three times, once in a perturbed process.
    Verify(verify::VerifyArgs),
    /// Show the first event at which two runs diverge, per host.
    Diff(diff::DiffArgs),
    /// Show tasks, files, links and each node's latest events at a given time.
    State(state::StateArgs),
    /// Find the point in time after which a seed's failure was inevitable.
    Cause(cause::CauseArgs),
    /// Reduce a failing seed to a smaller fault plan with the same failure.
    Shrink(shrink::ShrinkArgs),
    /// Run a scenario, a node's swarms or all scenarios with many seeds.
    Sweep(sweep::SweepArgs),
    /// Combine the shards of a sweep and summarise the results.
    Merge(merge::MergeArgs),
    /// Measure how many seeds it takes to catch each injected bug.
    Plants(plants::PlantsArgs),
    /// Check recorded histories (such as Jepsen's) for linearizability or other consistency.
    Judge(judge::JudgeArgs),
    /// Measure your disk, network and timers, and write a hardware profile.
    Probe(probe::ProbeArgs),
    /// Search for the timeouts and other settings that suit your system and your hardware.
    Tune(tune::TuneArgs),
    /// Compare a real and a simulated cluster under the same workload and leader kills.
    Compare(compare::CompareArgs),
    /// Run a scenario over a grid of settings; get a table, a recommendation and a heat map.
    Study(study::StudyArgs),
    /// Compare the figures in published reports with simulated results.
    Reproduce(reproduce::ReproduceArgs),
    /// Regenerate results/, or check that it is up to date.
    UpdateResults(update_results::UpdateResultsArgs),
    /// Measure the CPU cost of node operations on this machine.
    Calibrate(calibrate::CalibrateArgs),
    #[command(flatten)]
    Man(man::ManOrCompletionsCommand),
    /// Run one seed in a separate process, for `verify`.
    #[command(hide = true)]
    Witness(witness::WitnessArgs),
    /// Run a `Sim` test whose hosts are processes.
    #[command(hide = true, name = harness::processes::SUBCOMMAND)]
    SimTest(sim_test::SimTestArgs),
}

/// Parses the process's arguments and runs the command.
pub fn main(session: &Session) -> Result<i32, Error> {
    let program = session.registry.launch_command();
    let command = CommandLine::command();
    // clap's `help` command takes only the names of commands.
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    if let [first, second] = &arguments[..]
        && ["help", "--help", "-h"].iter().any(|name| first == name)
        && second == "--all"
    {
        terminal::print_stdout(&help::format_top_level_help(program, &command, true));
        return Ok(exit::OK);
    }
    let help = help::format_top_level_help(program, &command, false);
    let matches = command
        .bin_name(program)
        .override_help(help)
        .try_get_matches_from(crate::args::expand_aimed_seed(std::env::args_os()));
    match matches.and_then(|matches| CommandLine::from_arg_matches(&matches)) {
        Ok(CommandLine { command: Some(command) }) => {
            if let CliCommand::Merge(_) = command
                && let Some(file) = crate::args::word_after_search(&arguments)
                && !Path::new(file).is_dir()
            {
                return Err(crate::args::detached_file_error(file));
            }
            dispatch(session, command)
        }
        Ok(CommandLine { command: None }) => tour::cmd_tour(session, &tour::TourArgs::default()),
        Err(error) => match crate::args::word_after_search(&arguments) {
            Some(file) if is_surplus_positional(&error) => {
                Err(crate::args::detached_file_error(file))
            }
            _ => Ok(report_clap_error(&error)),
        },
    }
}

fn dispatch(session: &Session, command: CliCommand) -> Result<i32, Error> {
    match command {
        CliCommand::Tour(args) => tour::cmd_tour(session, &args),
        CliCommand::CheckProgram(args) => check_program::cmd_check_program(&args),
        CliCommand::Storm(args) => storm::cmd_storm(session, &args),
        CliCommand::Crash(args) => crash::cmd_crash(session, &args),
        CliCommand::List(args) => list::cmd_list(session, &args),
        CliCommand::Explain(args) => explain::cmd_explain(session, CommandLine::command(), &args),
        CliCommand::Show(args) => show::cmd_show(session, &args),
        CliCommand::Run(args) => run::cmd_run(session, &args),
        CliCommand::Verify(args) => verify::cmd_verify(session, &args),
        CliCommand::Shrink(args) => shrink::cmd_shrink(session, &args),
        CliCommand::Sweep(args) => sweep::cmd_sweep(session, &args),
        CliCommand::Merge(args) => merge::cmd_merge(session, &args),
        CliCommand::Judge(args) => judge::cmd_judge(&args),
        CliCommand::Incidents(args) => incidents::cmd_incidents(session, &args),
        CliCommand::Plants(args) => plants::cmd_plants(session, &args),
        CliCommand::Reproduce(args) => reproduce::cmd_reproduce(session, &args),
        CliCommand::UpdateResults(args) => update_results::cmd_update_results(session, &args),
        CliCommand::Probe(args) => probe::cmd_probe(session, &args),
        CliCommand::Tune(args) => tune::cmd_tune(session, &args),
        CliCommand::Compare(args) => compare::cmd_compare(session, &args),
        CliCommand::Calibrate(args) => calibrate::cmd_calibrate(session, &args),
        CliCommand::Man(man) => {
            let command =
                CommandLine::command().about(help::ABOUT).after_help(help::EXIT_CODES_HELP);
            let text = man.generate(command);
            terminal::print_stdout(
                &text.map_err(|error| Error::io(Path::new("the manual"), &error))?,
            );
            Ok(exit::OK)
        }
        CliCommand::Diff(args) => diff::cmd_diff(session, &args),
        CliCommand::State(args) => state::cmd_state(session, &args),
        CliCommand::Cause(args) => cause::cmd_cause(session, &args),
        CliCommand::SimTest(args) => sim_test::cmd_sim_test(&args),
        CliCommand::Witness(args) => witness::cmd_witness(session, &args),
        CliCommand::Study(args) => study::cmd_study(session, &args),
    }
}

fn is_surplus_positional(error: &clap::Error) -> bool {
    error.kind() == ErrorKind::UnknownArgument
        && error.get(ContextKind::InvalidArg).is_some_and(|it| !it.to_string().starts_with('-'))
}

/// Prints a clap error and returns the exit code. Help and version go to stdout and succeed;
/// anything else is a usage error.
fn report_clap_error(error: &clap::Error) -> i32 {
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            terminal::print_stdout(&error.render().to_string());
            exit::OK
        }
        _ => {
            terminal::print_stderr(&error.render().to_string());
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
        let command = CommandLine::command();
        let visible = command.get_subcommands().filter(|c| !c.is_hide_set());
        let visible: BTreeSet<&str> = visible.map(|c| c.get_name()).collect();
        let listed = help::MAIN_COMMAND_GROUPS
            .iter()
            .chain(&help::EXTRA_COMMAND_GROUPS)
            .flat_map(|(_, names)| *names)
            .copied();
        assert_eq!(listed.collect::<BTreeSet<_>>(), visible);
        command.debug_assert();
    }

    #[test]
    fn help_uses_the_invoked_program_name() {
        let help = |program| help::format_top_level_help(program, &CommandLine::command(), false);
        assert!(help("cargo wavetank").contains("  cargo wavetank run snapshot_"));
        let other = help("cargo run -p mine --");
        assert!(other.contains("Usage: cargo run -p mine -- [COMMAND]"), "{other}");
        assert!(!other.contains("cargo wavetank") && !other.contains("snapshot"), "{other}");
    }
}
