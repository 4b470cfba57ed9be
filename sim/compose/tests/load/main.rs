//! Tests of the loader through its public interface.

mod differential;
mod fuzz;
mod merging;
mod messages;
mod oracle;

use std::collections::BTreeMap;

/// Writes a project to a temporary directory.
fn project(files: &[(&str, &str)]) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in files {
        std::fs::write(directory.path().join(name), text).unwrap();
    }
    directory
}

fn load(files: &[(&str, &str)]) -> Result<compose::Project, compose::Error> {
    compose::load(&[project(files).path().to_owned()], &BTreeMap::new(), &BTreeMap::new())
}
