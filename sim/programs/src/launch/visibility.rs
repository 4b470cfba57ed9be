//! Finds the real directories that a command refers to, which must be visible to it.
//!
//! A hidden entry of a search path causes no error: the program silently loads another version from
//! a later entry, or from the system.

use std::path::{Path, PathBuf};

use super::search_path::installation_of;

/// The variables that are search paths for code, even with a single entry.
const SEARCH_PATH_VARIABLES: &[&str] = &[
    "CLASSPATH",
    "LD_LIBRARY_PATH",
    "LD_PRELOAD",
    "NODE_PATH",
    "PERL5LIB",
    "PYTHONPATH",
    "RUBYLIB",
];

/// The directories that a program needs in order to use `files`.
pub(super) fn directories_of_files(files: &[PathBuf]) -> Vec<String> {
    // A path such as `a/../b` needs `a` to exist. Showing `a/..` reveals nothing inside it.
    let detours =
        files.iter().flat_map(|file| file.ancestors()).filter(|path| path.ends_with(".."));
    let detours = detours.filter_map(|path| Some(path.parent()?.canonicalize().ok()?.join("..")));
    let canonical = files.iter().filter_map(|file| file.canonicalize().ok());
    let files = files.iter().cloned().chain(canonical);
    files
        .filter_map(|file| installation_of(&file)?.canonicalize().ok())
        .chain(detours)
        .map(|path| path.display().to_string())
        .filter(|path| path != "/")
        .collect()
}

/// The directories of the search paths in `text`, which is an argument, a script or `NAME=value`.
pub(super) fn directories_of_search_paths(text: &str) -> Vec<String> {
    let words = shlex::split(text).unwrap_or_default();
    let words = words.iter().map(String::as_str).filter(|word| *word != text);
    let entries = words.chain([text]).flat_map(search_path_entries);
    let files: Vec<_> = entries.filter_map(as_file_pattern).collect();
    directories_of_files(&files)
}

/// The absolute entries of `word`, if it is a search path. A single directory is none, because
/// `--dir=/var/lib/app` and `file:/var/lib/app` name state, which must stay hidden.
fn search_path_entries(word: &str) -> Vec<&Path> {
    let assignment = word.split_once('=').filter(|(name, _)| !name.contains('/'));
    let (name, list) = assignment.unwrap_or(("", word));
    let entries: Vec<_> = list.split(':').map(Path::new).filter(|it| it.is_absolute()).collect();
    let is_search_path = match entries[..] {
        [entry] => {
            SEARCH_PATH_VARIABLES.contains(&name)
                || entry.ends_with("*")
                || entry.extension().is_some_and(|extension| extension == "jar")
        }
        _ => true,
    };
    if is_search_path { entries } else { Vec::new() }
}

/// Returns a file as it is, and a directory as `DIRECTORY/*`. Top-level directories such as `/tmp`
/// and `/proc` stay hidden.
fn as_file_pattern(entry: &Path) -> Option<PathBuf> {
    if entry.is_file() {
        return Some(entry.into());
    }
    let directory = if entry.ends_with("*") { entry.parent()? } else { entry };
    let is_top_level = directory.components().count() <= 2;
    (directory.is_dir() && !is_top_level).then(|| directory.join("*"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_paths_are_visible_and_state_directories_are_not() {
        for text in [
            "/usr/share:/missing",
            "/usr/share/*",
            "conf:/usr/share/*",
            "--module-path=/missing:/usr/share",
            "LD_LIBRARY_PATH=/usr/share",
            "exec java -cp '/usr/share/*:/missing.jar' Main",
        ] {
            assert_eq!(directories_of_search_paths(text), ["/usr/share"], "{text}");
        }
        for text in ["/usr/share", "DB_PATH=/usr/share", "file:/usr/share", "/proc:/tmp/*", "/:/"] {
            assert!(directories_of_search_paths(text).is_empty(), "{text}");
        }
    }
}
