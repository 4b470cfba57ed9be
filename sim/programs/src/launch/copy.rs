//! The copy of the project in which a program can start (`copy_project`).
//!
//! The simulated disk cannot execute files, and copying dependencies would take long. Executables
//! and directories of dependencies therefore become symbolic links into the project.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::Project;

const FILE_COUNT_MAX: usize = 10_000;
const BYTES_MAX: u64 = 64 << 20;
/// Directories that differ between checkouts, and that programs do not need.
const OMITTED: &[&str] = &[".git", ".hg", ".jj", "__pycache__"];
const SWEEP_FILES: [&str; 2] = ["results.jsonl", "envelope.json"];

/// Something that is on the disk at the first start.
pub enum InitialFile {
    File(Vec<u8>),
    Directory,
    Link(String),
}

/// How an entry of the project is copied.
pub enum Source {
    File(PathBuf),
    Directory,
    LinkTo(PathBuf),
}

impl Source {
    pub fn load(&self, project: &Project) -> io::Result<InitialFile> {
        Ok(match self {
            Source::File(path) => InitialFile::File(std::fs::read(path)?),
            Source::Directory => InitialFile::Directory,
            Source::LinkTo(path) => {
                InitialFile::Link(project.to_simulated(&path.to_string_lossy()))
            }
        })
    }
}

/// Lists what to copy from `root`, by relative path. A directory precedes its entries.
pub fn list(root: &Path) -> Result<Vec<(String, Source)>, String> {
    let mut entries = Vec::new();
    let mut bytes = 0;
    let mut directories = vec![root.to_path_buf()];
    while let Some(directory) = directories.pop() {
        let failed = |error: io::Error| format!("cannot copy {}: {error}", directory.display());
        let listing = std::fs::read_dir(&directory).map_err(failed)?;
        let mut paths = listing
            .map(|entry| Ok(entry?.path()))
            .collect::<io::Result<Vec<_>>>()
            .map_err(failed)?;
        paths.retain(|path| !OMITTED.iter().any(|name| path.ends_with(name)));
        paths.retain(|path| !holds_only_results(root, path));
        paths.sort();
        for path in paths {
            let metadata = path.symlink_metadata().map_err(failed)?;
            let is_executable = metadata.is_file() && metadata.mode() & 0o111 != 0;
            let source = if metadata.is_symlink() || is_executable || holds_dependencies(&path) {
                Source::LinkTo(path.clone())
            } else if metadata.is_dir() {
                directories.push(path.clone());
                Source::Directory
            } else if metadata.is_file() {
                bytes += metadata.len();
                Source::File(path.clone())
            } else {
                continue;
            };
            entries.push((path.strip_prefix(root).unwrap_or(&path).display().to_string(), source));
            if entries.len() > FILE_COUNT_MAX || bytes > BYTES_MAX {
                return Err(format!(
                    "cannot copy {}: it has more than {FILE_COUNT_MAX} files or {} MiB; start from a \
                     smaller directory, or name the needed files with `--file`",
                    root.display(),
                    BYTES_MAX >> 20
                ));
            }
        }
    }
    Ok(entries)
}

/// Recognises the directories in which the simulator stores a sweep or saved plans. A copy of them
/// would change the runs that they describe.
fn holds_only_results(root: &Path, path: &Path) -> bool {
    let has_only_plans = || {
        let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
        entries.map(|entry| entry.file_name()).eq(["plans"])
    };
    SWEEP_FILES.iter().all(|name| path.join(name).exists())
        || path == root.join("faults/plans")
        || path == root.join("faults") && has_only_plans()
}

/// Recognises `node_modules`, a virtualenv, a conda environment, and a cache such as Cargo's
/// `target`.
fn holds_dependencies(path: &Path) -> bool {
    path.ends_with("node_modules")
        || ["pyvenv.cfg", "conda-meta", "CACHEDIR.TAG"]
            .iter()
            .any(|marker| path.join(marker).exists())
}
