//! The external programs that a scenario runs. Results depend on their files as much as on the
//! simulator's build, so a sweep must not resume after a server was rebuilt or a client script
//! changed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use config::doc::TomlDoc;
use events::FileAccess;
use host::backend::Attachment;
use seed::registry::Params;
use seed::scenario::Scenario;

use crate::error::Error;
use crate::library::LoadError;
use crate::start_date::certificates::Validity;

/// The command lines that start a node or a client with these `params`.
pub fn commands(params: &Params) -> impl Iterator<Item = &str> {
    ["run", "others"].into_iter().filter_map(|name| params.get(name).map(String::as_str))
}

pub fn has_image(params: &Params) -> bool {
    params.get("image").is_some_and(|image| !image.is_empty())
}

pub fn has_command(params: &Params) -> bool {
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

/// Real paths, and how the programs of a run have used them.
pub type FileAccesses = Vec<(String, FileAccess)>;

/// A position in the list of the accesses that programs have made to real files in this process.
#[derive(Default)]
pub struct FilesReadCursor(usize);

impl FilesReadCursor {
    /// The accesses that this cursor has not returned yet.
    pub fn take_new(&mut self) -> FileAccesses {
        let accesses = support().file_accesses_after(self.0);
        self.0 += accesses.len();
        accesses
    }
}

/// What many runs need to know about programs. The crate `program-inputs` implements it, so that a test
/// of Rust code builds neither the tracer nor the readers of images. The defaults are for such a test.
pub trait ProgramSupport: Sync {
    /// Fails unless this machine can run programs.
    fn check_machine(&self) -> Result<(), Error> {
        Ok(())
    }

    /// The features of the real CPU that programs can see.
    fn cpu_name(&self) -> Option<String> {
        None
    }

    /// Limits the real memory of all programs of this process.
    fn limit_memory(&self, _bytes: u64) {}

    /// Makes a run take the backtrace of a program that crashes.
    fn backtraces(&self) -> Option<Attachment> {
        None
    }

    /// Returns `doc` without `[compose]` and with the values, and the text that each replaced key had.
    fn resolve_compose(
        &self,
        doc: TomlDoc,
    ) -> Result<(TomlDoc, BTreeMap<String, String>), LoadError> {
        Ok((doc, BTreeMap::new()))
    }

    /// Hashes each command's executable and the files that it is given.
    fn programs_hash(&self, _: &Scenario) -> Option<String> {
        None
    }

    /// Identifies the images of the nodes and the clients, and the paths of their executables. Both are
    /// found before a run starts, so its accesses do not show them.
    fn images_and_executables_hash(&self, _: &Scenario) -> Option<String> {
        None
    }

    /// Whether any file of a new disk contains `text`.
    fn initial_files_contain(&self, _: &Scenario, _text: &str) -> bool {
        false
    }

    /// The certificates in an image, including the files that its command or `words` name.
    fn certificates_in_image(
        &self,
        _image: &str,
        _directory: &Path,
        _words: &[String],
    ) -> Vec<Validity> {
        Vec::new()
    }

    /// The accesses of this process's programs to real files, apart from the first `count`.
    fn file_accesses_after(&self, _count: usize) -> FileAccesses {
        Vec::new()
    }

    /// The executable that the user's `PATH` has for the path of an [`FileAccess::Command`].
    fn find_user_command(&self, _: &Path) -> Option<PathBuf> {
        None
    }

    /// Whether copies and bind mounts omit the path, such as the results of another sweep.
    fn is_hidden_from_programs(&self, _: &Path) -> bool {
        false
    }
}

/// Like the tracer's limits and its list of files, this belongs to the process.
static SUPPORT: OnceLock<&'static dyn ProgramSupport> = OnceLock::new();

/// Called wherever a node or a workload that runs programs is defined, so no scenario can have a
/// program without it.
pub fn install(support: &'static dyn ProgramSupport) {
    SUPPORT.get_or_init(|| support);
}

pub fn support() -> &'static dyn ProgramSupport {
    struct NoPrograms;

    impl ProgramSupport for NoPrograms {}

    SUPPORT.get().copied().unwrap_or(&NoPrograms)
}

/// Fails if the scenario has external programs and this machine cannot run them.
pub fn check_machine_for(scenario: &Scenario) -> Result<(), Error> {
    if has_external_programs(scenario) { support().check_machine() } else { Ok(()) }
}
