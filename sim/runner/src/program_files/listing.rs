//! Whether a name that has appeared in a listed directory, or has gone from it, matters.
//!
//! A listing does not show which names the program wanted. Python lists the directory of every
//! script, and that is also where people save logs, reports and scenarios. If every name counted,
//! most sweeps of a Python program could not be resumed. If it is unclear whether a name matters, a
//! replay of a stored run shows whether the programs read the file.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::Path;

/// Python imports these files, or reads them to find its modules.
const MODULE_EXTENSIONS: [&str; 4] = ["py", "pyc", "so", "pth"];
/// The formats of reports, and of redirected output.
const OUTPUT_EXTENSIONS: [&str; 10] =
    ["csv", "html", "json", "jsonl", "log", "md", "out", "svg", "txt", "xml"];
/// Those among them that are not used for configuration or data too.
const REPORT_EXTENSIONS: [&str; 3] = ["html", "log", "svg"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// The stored runs are stale.
    Input,
    Unclear,
    Output,
}

/// What is known about a listed directory.
pub(super) struct Listing<'a> {
    /// Of the files that runs have read in it.
    pub extensions_read: BTreeSet<&'a OsStr>,
    /// It is the working directory, or above it.
    pub has_working_directory: bool,
    /// Runs have imported a Python module or package from it.
    pub has_modules: bool,
    /// See [`super::Access::AnyEntry`].
    pub may_use_any_entry: bool,
}

impl Listing<'_> {
    /// The role of an `entry` that has been added or removed.
    pub(super) fn role_of(&self, entry: &Path) -> Role {
        // A replay would not tell, because it copies every file.
        if self.may_use_any_entry {
            let is_report = self.has_working_directory && has_extension(entry, &REPORT_EXTENSIONS);
            return if is_report { Role::Output } else { Role::Input };
        }
        let name = entry.file_name().unwrap_or_default().to_string_lossy();
        // Patterns do not match hidden files, or the backups of an editor.
        if name.starts_with(['.', '#']) || name.ends_with('~') {
            return Role::Unclear;
        }
        let has_other_uses = self.has_working_directory || self.has_modules;
        let is_like_a_file_read = !looks_like_output(entry)
            && entry.extension().is_some_and(|it| self.extensions_read.contains(it));
        if !has_other_uses || is_module(entry) || is_like_a_file_read {
            Role::Input
        } else {
            Role::Unclear
        }
    }
}

pub(super) fn looks_like_output(path: &Path) -> bool {
    has_extension(path, &OUTPUT_EXTENSIONS)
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
