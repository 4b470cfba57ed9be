//! Tells what kind of directory a real path is.

use std::path::Path;

/// The entries that make a directory the top of a checkout.
const CHECKOUT_MARKERS: [&str; 3] = [".git", ".hg", ".jj"];
/// Cargo writes no tag if its directory already existed, as a mounted volume or a restored cache does.
const BUILD_MARKERS: [&str; 2] = ["CACHEDIR.TAG", ".rustc_info.json"];
const ENVIRONMENT_MARKERS: [&str; 2] = ["pyvenv.cfg", "conda-meta"];

fn has_any(directory: &Path, names: &[&str]) -> bool {
    names.iter().any(|name| directory.join(name).exists())
}

/// The checkout that contains `directory`. A home under version control is no project.
pub fn checkout_containing(directory: &Path) -> Option<&Path> {
    let home = std::env::home_dir();
    directory.ancestors().find(|it| has_any(it, &CHECKOUT_MARKERS) && Some(*it) != home.as_deref())
}

/// Recognises Cargo's `target`, and other tagged caches.
pub fn is_build_directory(directory: &Path) -> bool {
    has_any(directory, &BUILD_MARKERS)
}

/// Recognises `node_modules`, a virtualenv, a conda environment, and a build directory.
pub fn holds_dependencies(directory: &Path) -> bool {
    directory.ends_with("node_modules")
        || has_any(directory, &ENVIRONMENT_MARKERS)
        || is_build_directory(directory)
}
