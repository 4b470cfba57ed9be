//! What the programs of stored runs depend on: the files that they have read, with a hash of each.
//! A command line does not show them all: a script may start the server, which may import a module.
//!
//! Only the build that wrote `program_files.json` relies on it, so its layout needs no format number.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::files::write_atomically;
use crate::hash::file_hash;
use crate::json;
use crate::result_store::read_if_exists;

/// The hash of each cell's images, by the hash of the cell. A sweep has it in its envelope.
pub(crate) type ImagesByCell = BTreeMap<String, String>;

/// Installing any library rewrites this index. The libraries that it leads to are listed themselves.
const LOADER_CACHE: &str = "/etc/ld.so.cache";

pub(crate) struct ProgramFiles {
    path: PathBuf,
    hashes: Hashes,
    opened_at: SystemTime,
}

#[derive(Default, Serialize, Deserialize)]
struct Hashes {
    working_directory: String,
    /// A file whose contents are not known has no hash.
    files: BTreeMap<String, Option<String>>,
    cells: ImagesByCell,
}

impl Hashes {
    /// CI may resume in another checkout, whose files then stand for those of the first. A
    /// directory that has none of them unchanged, and lacks some, is no checkout.
    fn move_to(self, working_directory: &Path) -> Hashes {
        let moved = |path: &str| {
            let relative = Path::new(path).strip_prefix(&self.working_directory).ok()?;
            Some(working_directory.join(relative).display().to_string())
        };
        let candidates = || self.files.iter().filter_map(|(path, it)| Some((moved(path)?, it)));
        let is_checkout = candidates().all(|(path, _)| Path::new(&path).exists())
            || candidates().any(|(path, hash)| hash.is_some() && hash_of(&path) == *hash);
        let rebase = |(path, hash): (String, Option<String>)| {
            (moved(&path).filter(|_| is_checkout).unwrap_or(path), hash)
        };
        let files = self.files.into_iter().map(rebase).collect();
        let working_directory = working_directory.display().to_string();
        Hashes { working_directory, files, cells: self.cells }
    }
}

impl ProgramFiles {
    /// Reads the list in the results directory `dir`. Runs without programs have none.
    pub(crate) fn read(dir: &Path) -> Result<ProgramFiles, Error> {
        let path = dir.join("program_files.json");
        let hashes = read_if_exists(&path)?.map(|bytes| {
            // A damaged list vouches for nothing, so it counts as a file that has changed.
            let files = [(path.display().to_string(), None)].into();
            serde_json::from_slice(&bytes).unwrap_or(Hashes { files, ..Hashes::default() })
        });
        let working_directory = std::env::current_dir().unwrap_or_default();
        let hashes = hashes.unwrap_or_default().move_to(&working_directory);
        Ok(ProgramFiles { path, hashes, opened_at: SystemTime::now() })
    }

    /// A file that differs from what the stored runs have read.
    pub(crate) fn first_changed(&self) -> Option<String> {
        let changed = self.hashes.files.iter().find(|(path, hash)| hash_of(path) != **hash);
        changed.map(|(path, _)| path.clone())
    }

    /// Whether any of `cells` has been run with another image.
    pub(crate) fn has_changed_cell(&self, cells: &ImagesByCell) -> bool {
        cells.iter().any(|(cell, hash)| self.hashes.cells.get(cell).is_some_and(|it| it != hash))
    }

    pub(crate) fn add_cells(&mut self, cells: ImagesByCell) -> Result<(), Error> {
        assert!(!self.has_changed_cell(&cells), "the stale runs are dropped first");
        let count = self.hashes.cells.len();
        self.hashes.cells.extend(cells);
        if self.hashes.cells.len() == count { Ok(()) } else { self.write() }
    }

    /// Adds files. One that is already listed keeps its hash, which the earlier runs depend on.
    pub(crate) fn add(&mut self, paths: Vec<String>) -> Result<(), Error> {
        if paths.is_empty() {
            return Ok(());
        }
        let count = self.hashes.files.len();
        // A copied project may contain the results themselves.
        let dir = self.path.parent().and_then(|dir| dir.canonicalize().ok());
        let is_result =
            |path: &String| dir.as_ref().is_some_and(|dir| Path::new(path).starts_with(dir));
        for path in paths.into_iter().filter(|path| path != LOADER_CACHE && !is_result(path)) {
            self.hashes.files.entry(path).or_insert_with_key(|path| {
                // A file that was edited meanwhile may not be the one that the run has read.
                let hash = hash_of(path);
                let modified = std::fs::metadata(path).and_then(|it| it.modified());
                let since_opening = self.opened_at..SystemTime::now();
                hash.filter(|_| !modified.is_ok_and(|at| since_opening.contains(&at)))
            });
        }
        if self.hashes.files.len() == count { Ok(()) } else { self.write() }
    }

    /// Replaces the files by those of the sweeps in `dirs`. One in which they differ has no hash.
    pub(crate) fn replace_with_union(&mut self, dirs: &[PathBuf]) -> Result<(), Error> {
        self.clear()?;
        for dir in dirs {
            for (path, hash) in ProgramFiles::read(dir)?.hashes.files {
                let known = self.hashes.files.entry(path).or_insert_with(|| hash.clone());
                known.take_if(|it| Some(&*it) != hash.as_ref());
            }
        }
        if self.hashes.files.is_empty() { Ok(()) } else { self.write() }
    }

    pub(crate) fn clear(&mut self) -> Result<(), Error> {
        if !std::mem::take(&mut self.hashes.cells).is_empty() {
            self.write()?;
        }
        self.clear_files()
    }

    /// Forgets the files, but not the cells, whose runs are about to be repeated.
    pub(crate) fn clear_files(&mut self) -> Result<(), Error> {
        if std::mem::take(&mut self.hashes.files).is_empty() { Ok(()) } else { self.write() }
    }

    fn write(&self) -> Result<(), Error> {
        write_atomically(&self.path, &json::to_json_line(&self.hashes))
    }
}

fn hash_of(path: &str) -> Option<String> {
    file_hash(Path::new(path)).ok()
}
