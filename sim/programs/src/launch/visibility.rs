//! Finds the real directories that a command refers to, which must be visible to it.
//!
//! A hidden entry of a search path causes no error: the program silently loads another version from
//! a later entry, or from the system.

use std::path::{Path, PathBuf};

use super::search_path::installation_of;

/// The environment variables and Java options whose value is a search path for code. Other
/// directories in a command, as in `rm /var/lib/app/*`, usually hold state, which must stay hidden.
const SEARCH_PATH_NAMES: &[&str] = &[
    "CLASSPATH",
    "LD_LIBRARY_PATH",
    "LD_PRELOAD",
    "NODE_PATH",
    "PERL5LIB",
    "PYTHONPATH",
    "RUBYLIB",
    "-cp",
    "-classpath",
    "--class-path",
    "--module-path",
    "-Djava.library.path",
];

/// The directories that a program needs in order to use `files`.
pub(super) fn directories_of_files(files: &[PathBuf]) -> Vec<String> {
    // A path such as `a/../b` needs `a` to exist. Showing `a/..` reveals nothing inside it.
    let detours =
        files.iter().flat_map(|file| file.ancestors()).filter(|path| path.ends_with(".."));
    let detours = detours.filter_map(|path| Some(path.parent()?.canonicalize().ok()?.join("..")));
    let canonical = files.iter().filter_map(|file| file.canonicalize().ok());
    let files = files.iter().cloned().chain(canonical);
    // An installation may be a link to another place, as pyenv's versions can be. Both are needed.
    let with_link = |file: PathBuf| {
        let named = installation_of(&file)?;
        let real = named.canonicalize().ok()?;
        let is_link = named != real && named.iter().all(|name| name != "..");
        Some([is_link.then(|| named.to_path_buf()), Some(real)].into_iter().flatten())
    };
    files
        .filter_map(with_link)
        .flatten()
        .chain(detours)
        .map(|path| path.display().to_string())
        .filter(|path| path != "/")
        .collect()
}

/// What must be visible of the search paths in `words`, which are arguments or `NAME=value`. An
/// argument may be a shell script.
pub(super) fn directories_of_search_paths(words: &[String]) -> Vec<String> {
    let scripts = words.iter().filter(|word| word.contains(char::is_whitespace));
    let scripts: Vec<_> = scripts.filter_map(|script| shlex::split(script)).collect();
    let commands = scripts.iter().map(Vec::as_slice).chain([words]);
    directories_of_entries(commands.flat_map(search_paths).flat_map(std::env::split_paths))
}

/// What must be visible of the `RPATH` or `RUNPATH` of an executable, as of one that embeds a Python
/// from pyenv.
pub(super) fn directories_of_libraries(executable: &Path) -> Vec<String> {
    let Ok(file) = std::fs::File::open(executable) else { return Vec::new() };
    let dependencies = crate::inspect::dependencies(executable, &object::ReadCache::new(file));
    directories_of_entries(dependencies.unwrap_or_default().1.into_iter())
}

fn directories_of_entries(entries: impl Iterator<Item = PathBuf>) -> Vec<String> {
    let files: Vec<_> = entries.filter_map(|entry| as_file_pattern(&entry)).collect();
    let mut directories = directories_of_files(&files);
    // Of a top-level directory such as `/tmp`, only the files that are named become visible.
    directories.retain(|directory| Path::new(directory).parent() != Some(Path::new("/")));
    let named = files.iter().filter(|file| file.is_file());
    directories.extend(named.map(|file| file.display().to_string()));
    directories
}

/// The values of [`SEARCH_PATH_NAMES`], written as `NAME=value` or `-option value`.
fn search_paths(words: &[String]) -> impl Iterator<Item = &str> {
    let assignments = words.iter().filter_map(|word| word.split_once('='));
    let pairs = words.windows(2).map(|pair| (pair[0].as_str(), pair[1].as_str()));
    let options = pairs.filter(|(name, _)| name.starts_with('-'));
    let named = assignments.chain(options);
    named.filter(|(name, _)| SEARCH_PATH_NAMES.contains(name)).map(|(_, value)| value)
}

/// Returns an absolute path of a file as it is, and that of a directory as `DIRECTORY/*`.
fn as_file_pattern(entry: &Path) -> Option<PathBuf> {
    if !entry.is_absolute() {
        None
    } else if entry.is_dir() {
        Some(entry.join("*"))
    } else {
        (entry.is_file() || entry.ends_with("*")).then(|| entry.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directories(line: &str) -> Vec<String> {
        directories_of_search_paths(&shlex::split(line).unwrap())
    }

    #[test]
    fn search_paths_are_visible_and_state_directories_are_not() {
        for line in [
            "-cp /usr/share:.",
            "-classpath conf:/usr/share/*",
            "--module-path=/missing:/usr/share",
            "LD_LIBRARY_PATH=/usr/share",
            "sh -c \"exec java -cp '/usr/share/*:/missing.jar' Main\"",
        ] {
            assert_eq!(directories(line), ["/usr/share"], "{line}");
        }
        for line in [
            "--dir /usr/share",
            "DATA_PATH=/usr/share:/usr/lib",
            "sh -c 'rm /usr/share/*'",
            "-cp /:/proc:/tmp/*",
        ] {
            assert!(directories(line).is_empty(), "{line}");
        }
        assert_eq!(directories("LD_PRELOAD=/etc/passwd"), ["/etc/passwd"]);
    }
}
