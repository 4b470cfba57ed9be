//! The external programs that a scenario runs. Results depend on their files as much as on the
//! simulator's build, so a sweep must not resume after a server was rebuilt or a client script
//! changed.
//!
//! Not covered: files that a program only opens at run time, such as libraries and imported
//! modules.

use host::settings::Settings;
use programs::ProjectSettings;
use seed::scenario::Scenario;

use crate::hash::short_hash;

/// The table with the settings of the cluster's nodes.
const NODE_TABLE: &str = "cluster.config";

/// The command line of a node or a client.
struct ExternalCommand<'a> {
    /// The table that has the command: `cluster.config` or `workload.N`.
    table: &'a str,
    line: &'a str,
}

impl ExternalCommand<'_> {
    fn project_settings(&self, scenario: &Scenario) -> ProjectSettings {
        let mut settings = ProjectSettings::default();
        for field in ProjectSettings::fields() {
            let key = format!("{}.{}", self.table, field.name);
            if let Some(setting) = scenario.effective.iter().find(|setting| setting.key == key) {
                settings.set(field.name, &setting.value).expect("the scenario has been validated");
            }
        }
        settings
    }

    /// Hashes the executable, the files among the arguments, and the copied project with its names.
    fn file_hashes(&self, scenario: &Scenario) -> String {
        let settings = self.project_settings(scenario);
        let directory = settings.directory().unwrap_or_default();
        let words = self.line.split_whitespace().skip(1).map(|word| word.trim_matches(['\'', '"']));
        let arguments = words.map(|word| directory.join(word));
        let executable = programs::find_in(self.line, &directory).into_iter();
        let copied = settings.copied_paths();
        let paths =
            executable.chain(arguments).chain(copied.iter().map(|path| directory.join(path)));
        let contents =
            paths.filter(|path| path.is_file()).filter_map(|file| std::fs::read(file).ok());
        let names = copied.iter().map(|path| short_hash(path.as_bytes()));
        contents.map(|bytes| short_hash(&bytes)).chain(names).collect()
    }
}

fn external_commands(scenario: &Scenario) -> impl Iterator<Item = ExternalCommand<'_>> {
    scenario.effective.iter().filter_map(|setting| {
        let (table, name) = setting.key.rsplit_once('.')?;
        let is_command = match name {
            "run" => table == NODE_TABLE || table.starts_with("workload."),
            "others" => table == NODE_TABLE,
            _ => false,
        };
        is_command.then_some(ExternalCommand { table, line: &setting.value })
    })
}

/// Returns whether any node or client of the scenario is an external program.
pub fn has_external_programs(scenario: &Scenario) -> bool {
    external_commands(scenario).next().is_some()
}

/// Returns the names of the hosts that run an external program: nodes first, then clients.
pub fn program_hosts(scenario: &Scenario) -> Vec<String> {
    let has_command = |table: &str| external_commands(scenario).any(|found| found.table == table);
    let mut hosts = Vec::new();
    if has_command(NODE_TABLE) {
        hosts.extend((1..=scenario.cluster.hosts).map(|number| format!("n{number}")));
    }
    let mut first_client = 1;
    for (index, workload) in scenario.workloads.iter().enumerate() {
        let clients = first_client..first_client + workload.clients();
        first_client = clients.end;
        if has_command(&format!("workload.{index}")) {
            hosts.extend(clients.map(|number| format!("c{number}")));
        }
    }
    hosts
}

/// Hashes each command's executable and the files that it is given. Returns `None` if the
/// scenario has no programs.
pub fn external_programs_hash(scenario: &Scenario) -> Option<String> {
    let hashes: String =
        external_commands(scenario).map(|command| command.file_hashes(scenario)).collect();
    has_external_programs(scenario).then(|| short_hash(hashes.as_bytes()))
}
