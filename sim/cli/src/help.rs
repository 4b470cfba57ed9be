//! The top-level help, which lists the commands grouped by purpose. A test checks that the list is
//! complete.
//!
//! The help of each command is in the doc comments of its arguments.

use clap::Command;

/// The commands, grouped by purpose. Their descriptions come from clap.
pub const GROUPS: [(&str, &[&str]); 7] = [
    ("First", &["tour", "incidents"]),
    ("Any program", &["storm", "check-program"]),
    ("One seed", &["list", "explain", "show", "run", "verify", "diff", "state", "cause", "shrink"]),
    ("Many seeds", &["sweep", "merge", "plants", "judge"]),
    ("Your machines", &["probe", "tune", "compare"]),
    ("Studies", &["study", "reproduce"]),
    ("Upkeep", &["update-results", "calibrate", "completions", "man"]),
];

/// The program's one-line description.
pub const ABOUT: &str =
    "A deterministic cluster simulator: runs real node code in virtual time, with injected faults.";

/// The description of the exit codes.
pub const CODES: &str = "\
Exit codes: 0 passed or symptoms shown, 1 safety violation, 2 liveness violation, 3 node panic,
4 nondeterminism, 5 symptoms not shown, 6 unknown or vacuous, 7 livelock or deadlock, 8 memory or
time limit exceeded or worker died, 64 usage error, 65 invalid input file, 74 I/O error,
130 interrupted. If there are several failures, the lowest non-zero code is used.
";

/// Examples that use this repository's scenarios.
const EXAMPLES: &str = "\
Examples:
  cargo wavetank tour
  cargo wavetank run snapshot_starves_heartbeat --seed 7
  cargo wavetank sweep swarm --seeds 0..200

";

/// Returns the top-level help for a binary that is invoked as `program`. The examples are shown
/// only for `cargo wavetank`, because other binaries may have different scenarios.
pub fn help(program: &str, command: &Command) -> String {
    let mut text = format!("{ABOUT}\n\nUsage: {program} [COMMAND] [OPTIONS]\n\n");
    for (group, names) in GROUPS {
        let line = |name: &&str| {
            let about = command.find_subcommand(name).and_then(|c| c.get_about());
            format!("  {name:<15} {}\n", about.expect("every command has a description"))
        };
        let lines: String = names.iter().map(line).collect();
        text.push_str(&format!("{group}:\n{lines}\n"));
    }
    text.push_str(if program == "cargo wavetank" { EXAMPLES } else { "" });
    text + &format!("Run `{program} help COMMAND` for more information on a command.\n\n{CODES}")
}
