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
/// The formats of reports, and of redirected output.
const OUTPUT_EXTENSIONS: [&str; 9] =
    ["csv", "html", "json", "jsonl", "log", "md", "svg", "txt", "xml"];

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
    /// Whether the stored runs are stale once `entry` has been added or removed.
    pub(super) fn depends_on(&self, entry: &Path) -> bool {
        let is_output = has_extension(entry, &OUTPUT_EXTENSIONS);
        if self.may_use_any_entry {
            return !(is_output && self.has_working_directory);
        }
        let name = entry.file_name().unwrap_or_default().to_string_lossy();
        // Patterns do not match hidden files, or the backups of an editor.
        if name.starts_with(['.', '#']) || name.ends_with('~') {
            return false;
        }
        let has_other_uses = self.has_working_directory || self.has_modules;
        let is_like_a_file_read =
            entry.extension().is_some_and(|it| self.extensions_read.contains(it));
        !has_other_uses || is_module(entry) || is_like_a_file_read && !is_output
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
