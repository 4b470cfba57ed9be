//! The copy of the project in which a program can start (`copy_project`).
//!
//! Copying dependencies and build output would take long, and programs look for their libraries
//! beside themselves. Executables and directories of dependencies therefore become symbolic links
//! into the project.

use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use events::FileAccess;
use filesystem::{FileType, Inode, Timestamp};
use util::directories::holds_dependencies;
use util::{Invalid, invalid};

use super::Project;
use crate::files_read;

/// Directories that differ between checkouts, and that servers do not need.
const OMITTED: &[&str] = &[".git", ".hg", ".jj", "__pycache__"];
const SWEEP_FILES: [&str; 2] = ["results.jsonl", "envelope.json"];

/// How faithful a copy is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fidelity {
    /// The copy is the same in every checkout.
    Portable,
    /// It has every file, with its permissions. Among executables, only ELF files are linked.
    Exact,
}

impl Fidelity {
    /// The most files and bytes.
    fn limits(self) -> (usize, u64) {
        if self == Fidelity::Portable { (10_000, 64 << 20) } else { (100_000, 1 << 30) }
    }
}

/// How an entry of the project is copied. Files and directories have their permissions.
pub enum Source {
    File(PathBuf, u32),
    Directory(u32),
    LinkTo(PathBuf),
}

impl Source {
    fn of(root: &Path, path: &Path, fidelity: Fidelity) -> io::Result<Option<Source>> {
        let metadata = path.symlink_metadata()?;
        let is_exact = fidelity == Fidelity::Exact;
        let permissions = |portable| if is_exact { metadata.mode() & 0o7777 } else { portable };
        let is_executable = metadata.is_file() && metadata.mode() & 0o111 != 0;
        let leaves_root = || path.canonicalize().is_ok_and(|target| !target.starts_with(root));
        Ok(if metadata.is_symlink() && is_exact && !leaves_root() {
            Some(Source::LinkTo(path.read_link()?))
        } else if metadata.is_symlink()
            || is_executable && (!is_exact || is_elf(path))
            || holds_dependencies(path)
        {
            Some(Source::LinkTo(path.into()))
        } else if metadata.is_dir() {
            Some(Source::Directory(permissions(0o755)))
        } else {
            metadata.is_file().then(|| Source::File(path.into(), permissions(0o644)))
        })
    }

    pub fn load(&self, project: &Project, now: Timestamp) -> io::Result<Inode> {
        Ok(match self {
            Source::File(path, permissions) => {
                let named = |error: io::Error| {
                    io::Error::other(format!("cannot copy {}: {error}", path.display()))
                };
                Inode::file(files_read::read(path).map_err(named)?, *permissions, now)
            }
            Source::Directory(permissions) => Inode::new(FileType::Directory, *permissions, now),
            Source::LinkTo(path) => match path.to_str() {
                Some(path) => Inode::symlink(project.to_simulated(path), now),
                None => Inode::symlink(path, now),
            },
        })
    }
}

fn is_elf(path: &Path) -> bool {
    let mut magic = [0; 4];
    std::fs::File::open(path).and_then(|mut file| file.read_exact(&mut magic)).is_ok()
        && &magic == b"\x7fELF"
}

/// Lists what to copy from `root`, by relative path. A directory precedes its entries.
pub fn list(root: &Path, fidelity: Fidelity) -> Result<Vec<(PathBuf, Source)>, Invalid> {
    let (file_count_max, bytes_max) = fidelity.limits();
    let mut entries = Vec::new();
    let mut bytes = 0;
    let mut directories = vec![root.to_path_buf()];
    while let Some(directory) = directories.pop() {
        let failed = |error: io::Error| format!("cannot copy {}: {error}", directory.display());
        files_read::record(&directory, FileAccess::AnyEntry);
        let listing = std::fs::read_dir(&directory).map_err(failed)?;
        let mut paths = listing
            .map(|entry| Ok(entry?.path()))
            .collect::<io::Result<Vec<_>>>()
            .map_err(failed)?;
        if fidelity == Fidelity::Portable {
            paths.retain(|path| !is_omitted(root, path));
        }
        paths.sort();
        for path in paths {
            let Some(source) = Source::of(root, &path, fidelity).map_err(failed)? else { continue };
            match source {
                Source::File(..) => bytes += path.metadata().map_err(failed)?.len(),
                Source::Directory(_) => directories.push(path.clone()),
                Source::LinkTo(_) => {}
            }
            entries.push((path.strip_prefix(root).unwrap_or(&path).into(), source));
            if entries.len() > file_count_max || bytes > bytes_max {
                let alternative = if fidelity == Fidelity::Portable {
                    ", or name the needed files with `--file`"
                } else {
                    ""
                };
                return Err(invalid!(
                    "cannot copy {}: it has more than {file_count_max} files or {} MiB; start from a \
                     smaller directory{alternative}",
                    root.display(),
                    bytes_max >> 20
                ));
            }
        }
    }
    Ok(entries)
}

/// Whether `path` differs between checkouts of the project `root`.
pub fn is_omitted(root: &Path, path: &Path) -> bool {
    OMITTED.iter().any(|name| path.ends_with(name)) || holds_only_results(root, path)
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
