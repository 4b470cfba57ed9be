//! The top-level help. The first screen lists the everyday commands, grouped by task, and
//! `help --all` adds the rest. A test checks that every command is listed.
//!
//! The help of each command is in the doc comments of its arguments.

use clap::Command;

/// A heading, and the names of the commands under it. Their descriptions come from clap.
type CommandGroup = (&'static str, &'static [&'static str]);

/// The commands on the first screen.
pub(crate) const MAIN_COMMAND_GROUPS: [CommandGroup; 5] = [
    ("Get started", &["tour", "list", "explain", "incidents"]),
    ("Test your own program", &["storm", "crash", "judge"]),
    ("Reproduce a bug by its seed", &["run", "shrink", "state", "verify"]),
    ("Sweep in CI", &["sweep", "merge"]),
    ("Choose timeouts", &["probe", "tune", "study"]),
];

/// The commands that only `help --all` lists.
pub(crate) const EXTRA_COMMAND_GROUPS: [CommandGroup; 3] = [
    ("Inspect and validate", &["show", "diff", "cause", "check-program", "compare"]),
    ("Shell integration", &["completions", "man"]),
    ("Maintain this project", &["plants", "reproduce", "update-results", "calibrate"]),
];

/// The program's one-line description.
pub const ABOUT: &str = "\
    Deterministic simulation testing for clusters: Rust nodes on madsim, and unmodified Linux \
    programs.";

/// The description of the exit codes.
pub(crate) const EXIT_CODES_HELP: &str = "\
Exit codes: 0 passed or symptoms shown, 1 safety violation, 2 liveness violation, 3 node panic,
4 nondeterminism, 5 symptoms not shown, 6 unknown or vacuous, 7 livelock or deadlock, 8 memory or
time limit exceeded or worker died, 64 usage error, 65 invalid input file, 74 I/O error,
130 interrupted. If there are several failures, the lowest non-zero code is used.
";

/// Examples that use this repository's scenarios.
const EXAMPLES_HELP: &str = "\
Examples:
  cargo wavetank storm -- redis-server --appendonly yes --appendfsync everysec
  cargo wavetank run snapshot_starves_heartbeat --seed 7
  cargo wavetank sweep store --budget 1min

";

/// Returns the top-level help for a binary that is invoked as `program`. The examples are shown
/// only for `wavetank`, because other binaries may have different scenarios.
/// With `all`, it also lists the less common commands and the exit codes.
pub(crate) fn format_top_level_help(program: &str, command: &Command, all: bool) -> String {
    let mut text = format!("{ABOUT}\n\nUsage: {program} [COMMAND] [OPTIONS]\n\n");
    let more = if all { &EXTRA_COMMAND_GROUPS[..] } else { &[] };
    for (group, names) in MAIN_COMMAND_GROUPS.iter().chain(more) {
        let line = |name: &&str| {
            let about = command.find_subcommand(name).and_then(|c| c.get_about());
            let width = if all { 15 } else { 10 };
            format!("  {name:<width$} {}\n", about.expect("every command has a description"))
        };
        let lines: String = names.iter().map(line).collect();
        text.push_str(&format!("{group}:\n{lines}\n"));
    }
    if program.ends_with("wavetank") {
        text.push_str(&EXAMPLES_HELP.replace("cargo wavetank", program));
    }
    text.push_str(&format!("`{program} help COMMAND` describes one command.\n"));
    if all {
        format!("{text}\n{EXIT_CODES_HELP}")
    } else {
        format!("{text}`{program} help --all` lists all commands and the exit codes.\n")
    }
}
