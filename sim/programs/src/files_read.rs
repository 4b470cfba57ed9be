//! The real files that the programs of this process have read: executables, libraries, imported
//! modules, initial files and those of bind mounts. Stored results are stale once one changes.
//!
//! Runs only add to the list, so nothing in it can reach another seed or a digest.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

struct FilesRead {
    all: BTreeSet<PathBuf>,
    in_order: Vec<PathBuf>,
}

static FILES_READ: Mutex<FilesRead> =
    Mutex::new(FilesRead { all: BTreeSet::new(), in_order: Vec::new() });

pub(crate) fn record(path: &Path) {
    let mut files = FILES_READ.lock().unwrap_or_else(PoisonError::into_inner);
    if !files.all.contains(path) {
        files.all.insert(path.into());
        files.in_order.push(path.into());
    }
}

/// Reads a whole file, and records it.
pub(crate) fn read(path: &Path) -> std::io::Result<Vec<u8>> {
    record(path);
    std::fs::read(path)
}

/// The files that have been read, apart from the first `count`. Those of images are not listed.
pub fn files_read_after(count: usize) -> Vec<PathBuf> {
    FILES_READ.lock().unwrap_or_else(PoisonError::into_inner).in_order[count..].to_vec()
}
