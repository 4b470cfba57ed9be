//! The external programs that a scenario runs. Results depend on their files as much as on the
//! simulator's build, so a sweep must not resume after a server was rebuilt or a client script
//! changed.
//!
//! Not covered: files that a program only opens at run time, such as libraries and imported
//! modules.

use std::path::{Path, PathBuf};

use seed::scenario::Scenario;

use crate::hash::short_hash;

/// The command lines of the scenario's nodes and clients.
fn external_command_lines(scenario: &Scenario) -> impl Iterator<Item = &str> {
    let is_command = |key: &str| {
        matches!(key, "cluster.config.run" | "cluster.config.others")
            || (key.starts_with("workload.") && key.ends_with(".run"))
    };
    let commands = scenario.effective.iter().filter(move |value| is_command(&value.key));
    commands.map(|value| value.value.as_str())
}

/// Returns whether any node or client of the scenario is an external program.
pub fn has_external_programs(scenario: &Scenario) -> bool {
    external_command_lines(scenario).next().is_some()
}

/// Hashes each command's executable and the files among its arguments. Returns `None` if the
/// scenario has no programs.
pub fn external_programs_hash(scenario: &Scenario) -> Option<String> {
    let files = |line: &str| {
        let words = line.split_whitespace().skip(1).map(|word| word.trim_matches(['\'', '"']));
        let arguments = words.map(Path::new).filter(|path| path.is_file()).map(PathBuf::from);
        programs::find(line).into_iter().chain(arguments).collect::<Vec<_>>()
    };
    let contents = external_command_lines(scenario)
        .flat_map(files)
        .filter_map(|file| std::fs::read(file).ok());
    let hashes: String = contents.map(|bytes| short_hash(&bytes)).collect();
    has_external_programs(scenario).then(|| short_hash(hashes.as_bytes()))
}
