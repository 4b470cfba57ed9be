//! The external programs that a scenario runs. Results depend on their files as much as on the
//! simulator's build, so a sweep must not resume after a server was rebuilt or a client script
//! changed.

#[cfg(feature = "full")]
mod files;

#[cfg(feature = "full")]
use files::file_accesses_after;
#[cfg(feature = "full")]
pub(crate) use files::{
    external_programs_hash, find_user_command, images_and_executables_hash, initial_files_contain,
    input_mounts, is_hidden_from_programs,
};
use seed::registry::Params;
use seed::scenario::Scenario;
use serde::{Deserialize, Serialize};

/// The command lines that start a node or a client with these `params`.
fn commands(params: &Params) -> impl Iterator<Item = &str> {
    ["run", "others"].into_iter().filter_map(|name| params.get(name).map(String::as_str))
}

fn has_image(params: &Params) -> bool {
    params.get("image").is_some_and(|image| !image.is_empty())
}

fn has_command(params: &Params) -> bool {
    commands(params).next().is_some() || has_image(params)
}

/// Whether any node runs from a container image. Such an application takes seconds to start.
pub fn has_images(scenario: &Scenario) -> bool {
    scenario.node_settings().iter().any(has_image)
}

/// Returns whether any node or client of the scenario is an external program.
pub fn has_external_programs(scenario: &Scenario) -> bool {
    !program_hosts(scenario).is_empty()
}

/// Returns the names of the hosts that run an external program: nodes first, then clients.
pub fn program_hosts(scenario: &Scenario) -> Vec<String> {
    let mut hosts = Vec::new();
    if scenario.node_settings().iter().any(has_command) {
        hosts.extend((1..=scenario.cluster.hosts).map(|number| format!("n{number}")));
    }
    let mut first_client = 1;
    for (workload, params) in scenario.workloads.iter().zip(scenario.workload_settings()) {
        let clients = first_client..first_client + workload.clients();
        first_client = clients.end;
        if params.iter().any(has_command) {
            hosts.extend(clients.map(|number| format!("c{number}")));
        }
    }
    hosts
}

/// The serializable form of `programs::internal::FileAccess`, which a build may be without.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Access {
    Read,
    Lookup,
    FailedLookup,
    Command,
    List,
    AnyEntry,
}

/// Real paths, and how the programs of a run have used them.
pub type FileAccesses = Vec<(String, Access)>;

/// A position in the list of the accesses that programs have made to real files in this process.
#[derive(Default)]
pub(crate) struct FilesReadCursor(usize);

impl FilesReadCursor {
    /// The accesses that this cursor has not returned yet.
    pub(crate) fn take_new(&mut self) -> FileAccesses {
        let accesses = file_accesses_after(self.0);
        self.0 += accesses.len();
        accesses
    }
}

/// This build runs no external programs, so no result depends on their files.
#[cfg(not(feature = "full"))]
pub(crate) fn external_programs_hash(_: &Scenario) -> Option<String> {
    None
}

#[cfg(not(feature = "full"))]
pub(crate) fn images_and_executables_hash(_: &Scenario) -> Option<String> {
    None
}

#[cfg(not(feature = "full"))]
pub(crate) fn initial_files_contain(_: &Scenario, _: &str) -> bool {
    false
}

#[cfg(not(feature = "full"))]
fn file_accesses_after(_: usize) -> FileAccesses {
    Vec::new()
}

#[cfg(not(feature = "full"))]
pub(crate) fn find_user_command(_: &std::path::Path) -> Option<std::path::PathBuf> {
    None
}

#[cfg(not(feature = "full"))]
pub(crate) fn is_hidden_from_programs(_: &std::path::Path) -> bool {
    false
}
