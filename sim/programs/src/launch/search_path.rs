//! Looks up commands as the user's shell does.
//!
//! A program's own `PATH` must be the same on every machine, or a seed would not replay. It
//! therefore has [`USER_COMMANDS`] in place of the user's directories. That directory has a link
//! for each command that the user's `PATH` finds elsewhere than the system's.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use host::Mutex;

use crate::tracer::affinity;

pub const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
pub const USER_COMMANDS: &str = "/wavetank/bin";
const NODE_COMMANDS: &str = "node_modules/.bin";

/// The directories of the user's `PATH`.
fn user_directories() -> Vec<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .filter_map(|directory| std::path::absolute(directory).ok())
        .collect()
}

fn find_in(directories: impl IntoIterator<Item = PathBuf>, name: &str) -> Option<PathBuf> {
    let is_executable = |path: &PathBuf| {
        path.metadata().is_ok_and(|file| file.is_file() && file.mode() & 0o111 != 0)
    };
    directories.into_iter().map(|directory| directory.join(name)).find(is_executable)
}

/// Finds the command `name` for a user who is in `directory`.
pub fn find_command(name: &str, directory: &Path) -> Option<PathBuf> {
    find_user_command(name, directory)
        .or_else(|| find_in(std::env::split_paths(SYSTEM_PATH), name))
        .or_else(|| find_in([directory.join(NODE_COMMANDS)], name))
}

/// Finds `name` in directories that are separated by colons, and relative to the current one.
/// `$PATH` stands for [`find_command`].
pub fn find_on_search_path(search_path: &str, name: &str, directory: &Path) -> Option<PathBuf> {
    search_path.split(':').find_map(|entry| match entry {
        "$PATH" => find_command(name, directory),
        _ => find_in(matching_directories(&std::path::absolute(entry).ok()?), name),
    })
}

/// Expands the first component that is `*`. Higher version numbers come first.
fn matching_directories(pattern: &Path) -> Vec<PathBuf> {
    let Some(star) = pattern.iter().position(|component| component == "*") else {
        return vec![pattern.components().collect()];
    };
    let parent: PathBuf = pattern.iter().take(star).collect();
    let rest: PathBuf = pattern.iter().skip(star + 1).collect();
    let entries = std::fs::read_dir(&parent).into_iter().flatten().flatten();
    let mut names: Vec<String> =
        entries.filter_map(|it| it.file_name().into_string().ok()).collect();
    let numbers = |name: &str| -> Vec<u64> {
        name.split(|c: char| !c.is_ascii_digit()).filter_map(|part| part.parse().ok()).collect()
    };
    names.sort_by_key(|name| (numbers(name), name.clone()));
    names.iter().rev().map(|name| parent.join(name).join(&rest)).collect()
}

/// Finds `name` on the user's `PATH`, unless that leads to the system's command.
pub fn find_user_command(name: &str, directory: &Path) -> Option<PathBuf> {
    let found = find_in(user_directories(), name)?;
    let found = resolve_shim(&found, directory).unwrap_or(found);
    let real_directory = |path: &Path| path.parent()?.canonicalize().ok();
    let system = find_in(std::env::split_paths(SYSTEM_PATH), name);
    system.is_none_or(|system| real_directory(&system) != real_directory(&found)).then_some(found)
}

/// Asks a version manager such as pyenv, rbenv or asdf which program its shim would run. In the
/// simulation the shim would not find the user's settings, and would make thousands of syscalls.
fn resolve_shim(path: &Path, directory: &Path) -> Option<PathBuf> {
    /// The answers so far, by shim and directory. They do not depend on the seed.
    static ANSWERS: Mutex<BTreeMap<(PathBuf, PathBuf), Option<PathBuf>>> =
        Mutex::new(BTreeMap::new());
    let root = path.parent().filter(|parent| parent.ends_with("shims"))?.parent()?;
    let name = root.file_name()?.to_str()?.trim_start_matches('.');
    let ask = || {
        let manager = find_in([root.join("bin")].into_iter().chain(user_directories()), name)?;
        // A program's lookup can lead here, on the tracer's thread.
        affinity::release_tracer();
        let mut which = Command::new(manager);
        which.arg("which").arg(path.file_name()?).current_dir(directory).stdin(Stdio::null());
        let answer = String::from_utf8(which.output().ok()?.stdout).ok()?;
        Some(PathBuf::from(answer.trim_end())).filter(|program| program.is_file())
    };
    let mut answers = ANSWERS.lock();
    answers.entry((path.into(), directory.into())).or_insert_with(ask).clone()
}

/// Whether `directory` has the commands of a Python virtualenv.
pub fn is_virtualenv_bin(directory: &Path) -> bool {
    directory.parent().is_some_and(|prefix| prefix.join("pyvenv.cfg").is_file())
}

/// The `PATH` of a program. Python recognises a virtualenv by the directory in which it was found,
/// so that of the executable, or else the activated one, is listed itself.
pub fn program_path(executable: &Path, directory: &Path) -> String {
    let candidates =
        executable.parent().map(Path::to_path_buf).into_iter().chain(user_directories());
    let virtualenv = candidates.into_iter().find(|candidate| is_virtualenv_bin(candidate));
    let node_commands = Some(directory.join(NODE_COMMANDS)).filter(|commands| commands.is_dir());
    let always =
        [directory, Path::new(USER_COMMANDS), Path::new(SYSTEM_PATH)].map(Path::to_path_buf);
    let all = virtualenv.into_iter().chain(always).chain(node_commands);
    all.map(|directory| directory.display().to_string()).collect::<Vec<_>>().join(":")
}

/// The directory that a program at `path` needs to see: its installation prefix if it is in a `bin`
/// directory, and otherwise the directory that contains it.
pub fn installation_of(path: &Path) -> Option<&Path> {
    let directory = path.parent()?;
    let prefix = directory.parent().filter(|prefix| {
        let is_bin = directory.ends_with("bin") || directory.ends_with("sbin");
        is_bin
            && prefix.components().count() > 2
            && Some(*prefix) != std::env::home_dir().as_deref()
    });
    Some(prefix.unwrap_or(directory))
}
