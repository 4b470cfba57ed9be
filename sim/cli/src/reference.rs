//! Describes the commands for `explain` and the reference, from the clap definition of `--help`.

use clap::{Arg, Command};

use crate::help::{EXIT_CODES_HELP, EXTRA_COMMAND_GROUPS, MAIN_COMMAND_GROUPS};
use crate::render::reference::{Entry, Parameter, Part, Topic};

/// Returns an entry for each visible command of `root`, which is invoked as `program`.
pub(crate) fn command_entries(root: Command, program: &'static str) -> Vec<Entry> {
    let mut root = root.bin_name(program);
    root.build();
    let mut entries = Vec::new();
    for (group, names) in MAIN_COMMAND_GROUPS.iter().chain(&EXTRA_COMMAND_GROUPS) {
        for name in *names {
            let command = root.find_subcommand_mut(name).expect("the help lists only commands");
            entries.push(command_entry(command).in_section(group));
        }
    }
    let codes = EXIT_CODES_HELP.trim_start_matches("Exit codes:");
    entries
        .push(Entry::new(Topic::Command, "term", "exit codes", codes).in_section("All commands"));
    entries
}

fn command_entry(command: &mut Command) -> Entry {
    let usage = command.render_usage().to_string();
    let about = command.get_long_about().or(command.get_about()).cloned().unwrap_or_default();
    let mut groups: Vec<(&str, Vec<Parameter>)> = vec![("Arguments", vec![]), ("Options", vec![])];
    for argument in command.get_arguments().filter(|it| !it.is_hide_set() && it.get_id() != "help")
    {
        let default_heading = if argument.is_positional() { "Arguments" } else { "Options" };
        let heading = argument.get_help_heading().unwrap_or(default_heading);
        match groups.iter_mut().find(|(known, _)| *known == heading) {
            Some((_, parameters)) => parameters.push(parameter(argument)),
            None => groups.push((heading, vec![parameter(argument)])),
        }
    }
    Entry::new(Topic::Command, "command", command.get_name(), &about.to_string())
        .with([Part::Verbatim(usage.trim_start_matches("Usage: ").into())])
        .with(groups.into_iter().map(|(heading, all)| Part::Parameters(heading.into(), all)))
        .with(command.get_after_help().map(|text| closing_part(text.to_string().trim_end())))
}

/// A text of several lines has a layout of its own.
fn closing_part(text: &str) -> Part {
    if text.contains('\n') {
        Part::Verbatim(text.into())
    } else {
        Part::Fact("Note", text.trim_end_matches('.').into())
    }
}

fn parameter(argument: &Arg) -> Parameter {
    let help = argument.get_long_help().or(argument.get_help());
    let mut help = help.map(ToString::to_string).unwrap_or_default();
    let mut values = argument.get_possible_values();
    values.retain(|value| !value.is_hide_set());
    for value in &values {
        if let Some(meaning) = value.get_help() {
            help = format!("{}. `{}`: {meaning}", help.trim_end_matches('.'), value.get_name());
        }
    }
    let choices: Vec<&str> = values.iter().map(|value| value.get_name()).collect();
    // clap gives a switch the default `false`.
    let has_default = argument.get_action().takes_values() && !argument.is_hide_default_value_set();
    let defaults = argument.get_default_values().iter().filter(|_| has_default);
    let defaults: Vec<_> = defaults.map(|value| value.to_string_lossy()).collect();
    Parameter::of_argument(argument.to_string(), &choices, defaults.join(" "), &help)
}

/// Returns every entry of the reference.
pub fn entries(registry: &seed::registry::Registry) -> Vec<Entry> {
    let root = <crate::dispatch::CommandLine as clap::CommandFactory>::command();
    crate::render::reference::entries(registry, command_entries(root, "wavetank"))
}
