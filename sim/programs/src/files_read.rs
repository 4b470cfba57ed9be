//! How the programs of this process have used the real file system: the files that they have read,
//! the paths that they have looked up, and the directories that they have listed. Stored results
//! are stale once one of those changes. The files of images are not recorded.
//!
//! Runs only add to the record, so nothing in it can reach another seed or a digest.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use events::FileAccess;

/// The most missing names that are recorded for one directory. A program looks up each file that it
/// creates, and may create any number with random names.
const MISSING_NAMES_MAX: usize = 1_000;

struct Record {
    /// Strings compare faster than paths.
    all: BTreeSet<(OsString, FileAccess)>,
    in_order: Vec<(PathBuf, FileAccess)>,
    missing_counts: BTreeMap<PathBuf, usize>,
}

impl Record {
    const fn new() -> Record {
        Record { all: BTreeSet::new(), in_order: Vec::new(), missing_counts: BTreeMap::new() }
    }

    fn add(&mut self, path: &Path, access: FileAccess) {
        if self.all.insert((path.into(), access)) {
            self.in_order.push((path.into(), access));
        }
    }

    fn add_missing(&mut self, path: &Path) {
        // The first missing directory on the way stands for all that is below it.
        let is_parent_found = |it: &&Path| it.parent().is_some_and(Path::exists);
        let Some(path) = path.ancestors().find(is_parent_found) else { return };
        if self.all.contains(&(path.into(), FileAccess::FailedLookup)) {
            return;
        }
        let directory = path.parent().expect("it was found");
        let count = self.missing_counts.entry(directory.into()).or_default();
        if *count < MISSING_NAMES_MAX {
            *count += 1;
            self.add(path, FileAccess::FailedLookup);
        } else {
            self.add(directory, FileAccess::AnyEntry);
        }
    }
}

fn lock() -> MutexGuard<'static, Record> {
    static RECORD: Mutex<Record> = Mutex::new(Record::new());
    RECORD.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn record(path: &Path, access: FileAccess) {
    lock().add(path, access);
}

pub(crate) fn record_lookup(path: &Path, exists: bool) {
    if exists { lock().add(path, FileAccess::Lookup) } else { lock().add_missing(path) }
}

/// Reads a whole file, and records it.
pub(crate) fn read(path: &Path) -> std::io::Result<Vec<u8>> {
    record(path, FileAccess::Read);
    std::fs::read(path)
}

/// The accesses so far, apart from the first `count`.
pub fn file_accesses_after(count: usize) -> Vec<(PathBuf, FileAccess)> {
    lock().in_order[count..].to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_with_random_names_do_not_grow_the_record_without_bound() {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR"));
        let mut record = Record::new();
        for number in 0..3 * MISSING_NAMES_MAX {
            record.add_missing(&directory.join("local.conf"));
            record.add_missing(&directory.join(format!("{number}.tmp")));
            record.add_missing(&directory.join(format!("missing/{number}.tmp")));
        }
        assert_eq!(record.in_order.len(), MISSING_NAMES_MAX + 1);
        assert_eq!(record.in_order[0], (directory.join("local.conf"), FileAccess::FailedLookup));
        assert_eq!(record.in_order[2], (directory.join("missing"), FileAccess::FailedLookup));
        assert_eq!(record.in_order[MISSING_NAMES_MAX], (directory.into(), FileAccess::AnyEntry));
    }
}
