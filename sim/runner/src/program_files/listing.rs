//! Whether a name that has appeared in a listed directory, or has gone from it, matters.
//!
//! A listing does not show which names the program wanted. Python lists the directory of every
//! script, and that is also where people save logs, reports and scenarios. If every name counted,
//! most sweeps of a Python program could not be resumed.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::Path;

/// Python imports these files, or reads them to find its modules.
const MODULE_EXTENSIONS: [&str; 4] = ["py", "pyc", "so", "pth"];
/// The simulator's reports, and redirected output.
const OUTPUT_EXTENSIONS: [&str; 4] = ["html", "svg", "xml", "log"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Stored runs are stale.
    Input,
    /// Stored runs are reused.
    Output,
    /// Stored runs are reused, and the user is told.
    Unclear,
}

/// What is known about a listed directory.
pub(super) struct Listing<'a> {
    /// Of the files that runs have read in it.
    pub extensions_read: BTreeSet<&'a OsStr>,
    /// It is the working directory, or above it.
    pub has_working_directory: bool,
    /// Lookups in a copy are not recorded, so any of its files may have been wanted.
    pub is_copied: bool,
}

impl Listing<'_> {
    pub(super) fn role_of(&self, entry: &Path) -> Role {
        let name = entry.file_name().unwrap_or_default().to_string_lossy();
        let is_editor_file = name.starts_with(['.', '#']) || name.ends_with('~');
        let is_like_a_file_read =
            entry.extension().is_some_and(|it| self.extensions_read.contains(it));
        let has_modules =
            MODULE_EXTENSIONS.iter().any(|it| self.extensions_read.contains(OsStr::new(it)));
        if is_editor_file && !self.is_copied {
            Role::Unclear
        } else if is_like_a_file_read || is_module(entry) {
            Role::Input
        } else if has_extension(entry, &OUTPUT_EXTENSIONS) {
            Role::Output
        } else if !self.is_copied && (self.has_working_directory || has_modules) {
            Role::Unclear
        } else {
            Role::Input
        }
    }
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    path.extension().is_some_and(|own| extensions.iter().any(|it| own == *it))
}

/// Whether `path` is a Python module or package.
fn is_module(path: &Path) -> bool {
    let mut entries = path.read_dir().into_iter().flatten().flatten();
    has_extension(path, &MODULE_EXTENSIONS)
        || entries.any(|entry| has_extension(&entry.path(), &MODULE_EXTENSIONS))
}
