//! What the runs of programs depend on besides their scenario: executables, files, images and compose
//! projects. It tells `runner` about them, which hashes them into stored results.

mod certificates;
pub mod files;
mod references;
pub mod relative_path;
pub mod services;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use config::doc::TomlDoc;
use host::backend::Attachment;
use runner::error::Error;
use runner::external_programs::{FileAccesses, ProgramSupport};
use runner::library::LoadError;
use runner::start_date::certificates::Validity;
use seed::outcome::exit;
use seed::scenario::Scenario;

/// Makes this process's sweeps and studies follow the inputs of programs.
pub fn install() {
    runner::external_programs::install(&Programs);
}

struct Programs;

impl ProgramSupport for Programs {
    fn check_machine(&self) -> Result<(), Error> {
        programs::check_machine().map_err(|why| Error::new(exit::IO, why))
    }

    fn cpu_name(&self) -> Option<String> {
        Some(programs::cpu_name())
    }

    fn limit_memory(&self, bytes: u64) {
        programs::limit_memory_of_programs(bytes);
    }

    fn backtraces(&self) -> Option<Attachment> {
        Some(Arc::new(programs::DebugOptions::default()))
    }

    fn resolve_compose(
        &self,
        doc: TomlDoc,
    ) -> Result<(TomlDoc, BTreeMap<String, String>), LoadError> {
        references::resolve(doc)
    }

    fn programs_hash(&self, scenario: &Scenario) -> Option<String> {
        files::external_programs_hash(scenario)
    }

    fn images_and_executables_hash(&self, scenario: &Scenario) -> Option<String> {
        files::images_and_executables_hash(scenario)
    }

    fn initial_files_contain(&self, scenario: &Scenario, text: &str) -> bool {
        files::initial_files_contain(scenario, text)
    }

    fn certificates_in_image(
        &self,
        image: &str,
        directory: &Path,
        words: &[String],
    ) -> Vec<Validity> {
        certificates::find(image, directory, words)
    }

    fn file_accesses_after(&self, count: usize) -> FileAccesses {
        files::file_accesses_after(count)
    }

    fn find_user_command(&self, path: &Path) -> Option<PathBuf> {
        programs::find_user_command(path.file_name()?.to_str()?, path.parent()?)
    }

    fn is_hidden_from_programs(&self, path: &Path) -> bool {
        path.parent().is_some_and(|directory| programs::is_omitted(directory, path))
    }
}
