//! Finds and hashes the files of a scenario's external programs.
//!
//! Not covered: files that a program only opens at run time, such as libraries and imported
//! modules, and some of the paths that are made of several variables. Stored runs list those in
//! [`runner::program_files`].

use std::collections::BTreeSet;
use std::path::PathBuf;

use host::settings::Settings;
use programs::{ClientSettings, ImageSettings, NodeSettings, ProjectSettings};
use runner::external_programs::{
    FileAccesses, commands, has_command, has_external_programs, has_image,
};
use runner::hash::short_hash;
use seed::registry::Params;
use seed::scenario::Scenario;

/// The part of a node's or a workload's `params` that `S` describes.
fn settings_in<S: Settings>(params: &Params) -> S {
    let mut settings = S::default();
    for field in S::fields() {
        if let Some(value) = params.get(field.name) {
            // A value that a variable has made invalid is reported by the seed that picks it.
            _ = settings.set(field.name, value);
        }
    }
    settings
}

/// The settings that nodes can have, those of their previous versions too.
fn node_settings(scenario: &Scenario) -> Vec<Params> {
    let mut all = scenario.node_settings();
    let previous_of = |params: &Params| {
        let previous = settings_in::<NodeSettings>(params).previous_version()?;
        Some(params.keys().filter_map(|key| Some((key.clone(), previous.get(key)?))).collect())
    };
    let previous: Vec<Params> = all.iter().filter_map(previous_of).collect();
    all.extend(previous);
    all
}

/// Keeps the first of the `items` that have the same `key`.
fn distinct<T, K: Ord>(items: impl Iterator<Item = T>, key: impl Fn(&T) -> K) -> Vec<T> {
    let mut seen = BTreeSet::new();
    items.filter(|item| seen.insert(key(item))).collect()
}

/// Hashes the executables of the command `lines`, the files among their arguments, and the copied
/// project with its names.
fn project_hashes(project: &ProjectSettings, lines: &[&str]) -> String {
    let directory = project.directory().unwrap_or_default();
    let words = lines.iter().flat_map(|line| line.split_whitespace().skip(1));
    let arguments = words.map(|word| directory.join(word.trim_matches(['\'', '"'])));
    let executables = lines.iter().flat_map(|line| project.find_executable(line));
    let copied = project.copied_paths();
    let paths = executables.chain(arguments).chain(copied.iter().map(|path| directory.join(path)));
    let files = distinct(paths.filter(|path| path.is_file()), |path| path.canonicalize().ok());
    let contents = files.iter().filter_map(|file| std::fs::read(file).ok());
    let names = copied.iter().map(|path| short_hash(path.as_bytes()));
    contents.map(|bytes| short_hash(&bytes)).chain(names).collect()
}

/// The settings that hosts of the node `program` can have. Empty for any other node.
fn program_nodes(scenario: &Scenario) -> Vec<NodeSettings> {
    let is_program = scenario.cluster.node.0 == "program";
    node_settings(scenario).iter().filter(|_| is_program).map(settings_in).collect()
}

/// The contents of the files that `nodes` put on new disks.
fn initial_files(nodes: &[NodeSettings]) -> impl Iterator<Item = Vec<u8>> {
    let sources = |it: &&NodeSettings| {
        [&it.project.project, &it.config.files, &it.service.templates].map(|text| text.0.clone())
    };
    distinct(nodes.iter(), sources).into_iter().flat_map(programs::initial_file_contents)
}

pub(crate) fn initial_files_contain(scenario: &Scenario, text: &str) -> bool {
    initial_files(&program_nodes(scenario)).any(|it| String::from_utf8_lossy(&it).contains(text))
}

/// Hashes the commands of the `variants` of a node or a workload, and `other_lines`, in each of
/// their projects: a seed picks the two independently.
fn command_hashes(variants: &[Params], other_lines: &[&str]) -> String {
    let lines = variants.iter().flat_map(commands).chain(other_lines.iter().copied());
    let lines = distinct(lines, |line| *line);
    let projects = variants
        .iter()
        .filter(|it| has_command(it) && !has_image(it))
        .map(settings_in::<ProjectSettings>);
    let projects =
        distinct(projects, |it| (it.project.0.clone(), it.copy_project, it.path.0.clone()));
    projects.iter().map(|it| project_hashes(&it.for_other_commands(), &lines)).collect()
}

pub(crate) fn images_and_executables_hash(scenario: &Scenario) -> Option<String> {
    let all = node_settings(scenario).into_iter().chain(scenario.workload_settings().concat());
    let mut ids = BTreeSet::new();
    for params in all {
        let project = settings_in::<ProjectSettings>(&params);
        let directory = project.directory().unwrap_or_default();
        if has_image(&params) {
            ids.extend(settings_in::<ImageSettings>(&params).image_id(&directory));
        } else {
            let paths = commands(&params).flat_map(|line| project.find_executable(line));
            let in_project = |it: PathBuf| it.strip_prefix(&directory).unwrap_or(&it).to_owned();
            ids.extend(paths.map(|it| in_project(it).display().to_string()));
        }
    }
    (!ids.is_empty()).then(|| short_hash(Vec::from_iter(ids).join("\n").as_bytes()))
}

pub(crate) fn external_programs_hash(scenario: &Scenario) -> Option<String> {
    let nodes = program_nodes(scenario);
    let lines: Vec<&str> = nodes.iter().flat_map(|node| node.service.command_lines()).collect();
    let mut hashes = command_hashes(&node_settings(scenario), &lines);
    hashes.extend(scenario.workload_settings().iter().map(|it| command_hashes(it, &[])));
    hashes.extend(initial_files(&nodes).map(|bytes| short_hash(&bytes)));
    // Nodes have the same keys `files` and `image` as clients.
    let all = node_settings(scenario).into_iter().chain(scenario.workload_settings().concat());
    for params in distinct(all.filter(has_command), |it| {
        ["files", "project", "image", "volumes"].map(|key| it.get(key).cloned())
    }) {
        let fingerprint = settings_in::<ClientSettings>(&params).fingerprint(&settings_in(&params));
        hashes.extend(fingerprint.map(|it| it.to_string()));
        let directory = settings_in::<ProjectSettings>(&params).directory().unwrap_or_default();
        hashes.extend(settings_in::<ImageSettings>(&params).fingerprint(&directory));
    }
    has_external_programs(scenario).then(|| short_hash(hashes.as_bytes()))
}

/// See [`ImageSettings::input_mounts`].
pub fn input_mounts(scenario: &Scenario, host: &str) -> Vec<PathBuf> {
    let params = scenario.settings_of_host(host);
    let directory = settings_in::<ProjectSettings>(&params).directory().unwrap_or_default();
    settings_in::<ImageSettings>(&params).input_mounts(&directory)
}

pub(super) fn file_accesses_after(count: usize) -> FileAccesses {
    let accesses = programs::file_accesses_after(count).into_iter();
    accesses.map(|(path, access)| (path.display().to_string(), access)).collect()
}
