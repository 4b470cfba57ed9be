//! The external programs that a scenario runs. Results depend on their files as much as on the
//! simulator's build, so a sweep must not resume after a server was rebuilt or a client script
//! changed.
//!
//! Not covered: files that a program only opens at run time, such as libraries and imported
//! modules.

use std::collections::BTreeSet;
use std::path::PathBuf;

use host::settings::Settings;
use programs::{NodeSettings, ProjectSettings};
use seed::internal::{node_settings, workload_settings};
use seed::registry::Params;
use seed::scenario::Scenario;

use crate::hash::short_hash;

/// The part of a node's or a workload's `params` that `S` describes.
fn settings_in<S: Settings>(params: &Params) -> S {
    let mut settings = S::default();
    for field in S::fields() {
        if let Some(value) = params.get(field.name) {
            settings.set(field.name, value).expect("the scenario has been validated");
        }
    }
    settings
}

/// Hashes the executable of the command `line`, the files among its arguments, and the copied
/// project with its names. Files in `hashed` are not read again.
fn command_hashes(line: &str, params: &Params, hashed: &mut BTreeSet<PathBuf>) -> String {
    let settings = settings_in::<ProjectSettings>(params).for_other_commands();
    let directory = settings.directory().unwrap_or_default();
    let words = line.split_whitespace().skip(1).map(|word| word.trim_matches(['\'', '"']));
    let arguments = words.map(|word| directory.join(word));
    let executable = settings.find_executable(line).into_iter();
    let copied = settings.copied_paths();
    let paths = executable.chain(arguments).chain(copied.iter().map(|path| directory.join(path)));
    let files = paths.filter(|path| path.is_file() && hashed.insert(path.clone()));
    let contents = files.filter_map(|file| std::fs::read(file).ok());
    let names = copied.iter().map(|path| short_hash(path.as_bytes()));
    contents.map(|bytes| short_hash(&bytes)).chain(names).collect()
}

/// The command lines that start a node or a client with these `params`.
fn commands(params: &Params) -> impl Iterator<Item = &str> {
    ["run", "others"].into_iter().filter_map(|name| params.get(name).map(String::as_str))
}

fn has_command(params: &Params) -> bool {
    commands(params).next().is_some()
}

/// The settings that hosts of the node `program` can have. Empty for any other node.
fn program_node_settings(scenario: &Scenario) -> Vec<Params> {
    if scenario.cluster.node.0 == "program" { node_settings(scenario) } else { Vec::new() }
}

/// Whether any file of a new disk contains `text`.
pub(crate) fn initial_files_contain(scenario: &Scenario, text: &str) -> bool {
    let contents = |params| programs::initial_file_contents(&settings_in(&params));
    let mut files = program_node_settings(scenario).into_iter().flat_map(contents);
    files.any(|bytes| String::from_utf8_lossy(&bytes).contains(text))
}

/// Returns whether any node or client of the scenario is an external program.
pub fn has_external_programs(scenario: &Scenario) -> bool {
    node_settings(scenario).iter().chain(&workload_settings(scenario)).any(has_command)
}

/// Returns the names of the hosts that run an external program: nodes first, then clients.
pub fn program_hosts(scenario: &Scenario) -> Vec<String> {
    let mut hosts = Vec::new();
    if node_settings(scenario).iter().any(has_command) {
        hosts.extend((1..=scenario.cluster.hosts).map(|number| format!("n{number}")));
    }
    let mut first_client = 1;
    for (workload, params) in scenario.workloads.iter().zip(workload_settings(scenario)) {
        let clients = first_client..first_client + workload.clients();
        first_client = clients.end;
        if has_command(&params) {
            hosts.extend(clients.map(|number| format!("c{number}")));
        }
    }
    hosts
}

/// Hashes each command's executable and the files that it is given. Returns `None` if the
/// scenario has no programs.
pub fn external_programs_hash(scenario: &Scenario) -> Option<String> {
    let mut hashes = String::new();
    let hashed = &mut BTreeSet::new();
    for params in node_settings(scenario).iter().chain(&workload_settings(scenario)) {
        hashes.extend(commands(params).map(|line| command_hashes(line, params, hashed)));
    }
    for params in &program_node_settings(scenario) {
        let node: NodeSettings = settings_in(params);
        hashes.extend(node.service.command_lines().map(|it| command_hashes(it, params, hashed)));
        hashes.extend(programs::initial_file_contents(&node).iter().map(|it| short_hash(it)));
    }
    has_external_programs(scenario).then(|| short_hash(hashes.as_bytes()))
}
