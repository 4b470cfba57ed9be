//! The program's short help. Commands stand in it by what they are for, and a test holds that against the
//! commands that exist.
//!
//! Left out: the help of each command, which stands with its arguments.

use clap::Command;

/// Commands by what they are for; what each does, its own help says.
pub const GROUPS: [(&str, &[&str]); 7] = [
    ("First", &["tour", "incidents"]),
    ("Any program", &["storm", "check-program"]),
    ("One seed", &["list", "explain", "show", "run", "verify", "diff", "state", "cause", "shrink"]),
    ("Many seeds", &["sweep", "merge", "plants", "judge"]),
    ("Your machines", &["probe", "tune", "compare"]),
    ("Studies", &["study", "reproduce"]),
    ("Upkeep", &["update-results", "calibrate", "completions", "man"]),
];

/// What the program does.
pub const ABOUT: &str =
    "Runs clusters of real node code in virtual time: one seed, one storm, the same every time.";

/// How it ends.
pub const CODES: &str = "\
Exit codes: 0 pass or shown, 1 safety, 2 liveness, 3 node panic, 4 not deterministic, 5 not shown,
6 unknown or vacuous, 7 livelock or deadlock, 8 memory, time or a dead worker, 64 usage, 65 bad input file,
74 input/output, 130 interrupted. Among several failures the lowest non-zero code wins.
";

/// For who has the project's own scenarios.
const EXAMPLES: &str = "\
Examples:
  cargo wavetank tour
  cargo wavetank run snapshot_starves_heartbeat --seed 7
  cargo wavetank sweep swarm --seeds 0..200

";

/// The short help of a program that is started like this. Another program's scenarios are its own, so
/// the examples go.
pub fn help(program: &str, command: &Command) -> String {
    let mut text = format!("{ABOUT}\n\nUsage: {program} [COMMAND] [OPTIONS]\n\n");
    for (group, names) in GROUPS {
        let line = |name: &&str| {
            let about = command.find_subcommand(name).and_then(|c| c.get_about());
            format!("  {name:<15} {}\n", about.expect("a command has a sentence"))
        };
        let lines: String = names.iter().map(line).collect();
        text.push_str(&format!("{group}:\n{lines}\n"));
    }
    text.push_str(if program == "cargo wavetank" { EXAMPLES } else { "" });
    text + &format!("`{program} help COMMAND` explains one of them.\n{CODES}")
}
