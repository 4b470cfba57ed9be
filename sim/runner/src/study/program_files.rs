//! The files that the programs of stored runs have read, with a hash of each. A command line does
//! not show them all: a script may start the server, which may import a module.
//!
//! Only the build that wrote `program_files.json` reads it, so its layout needs no format number.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::error::Error;
use crate::files::write_atomically;
use crate::hash::file_hash;
use crate::json;
use crate::result_store::read_if_exists;

pub(super) struct ProgramFiles {
    path: PathBuf,
    /// A file that could not be read has no hash.
    hashes: BTreeMap<String, Option<String>>,
}

impl ProgramFiles {
    /// Reads the list in the results directory `dir`. Runs without programs have none.
    pub(super) fn read(dir: &Path) -> Result<ProgramFiles, Error> {
        let path = dir.join("program_files.json");
        let hashes = read_if_exists(&path)?.map(|bytes| {
            // A damaged list vouches for nothing, so it counts as a file that has changed.
            let damaged = [(path.display().to_string(), None)];
            serde_json::from_slice(&bytes).unwrap_or_else(|_| damaged.into())
        });
        Ok(ProgramFiles { hashes: hashes.unwrap_or_default(), path })
    }

    /// A file that differs from what the stored runs have read.
    pub(super) fn first_changed(&self) -> Option<String> {
        let changed = self.hashes.iter().find(|(path, hash)| hash_of(path) != **hash);
        changed.map(|(path, _)| path.clone())
    }

    /// Adds files. One that is already listed keeps its hash, which the earlier runs depend on.
    pub(super) fn add(&mut self, paths: Vec<String>) -> Result<(), Error> {
        let count = self.hashes.len();
        // A copied project may contain the results themselves.
        let dir = self.path.parent().and_then(|dir| dir.canonicalize().ok());
        let is_result =
            |path: &String| dir.as_ref().is_some_and(|dir| Path::new(path).starts_with(dir));
        for path in paths.into_iter().filter(|path| !is_result(path)) {
            self.hashes.entry(path).or_insert_with_key(|path| hash_of(path));
        }
        if self.hashes.len() == count { Ok(()) } else { self.write() }
    }

    pub(super) fn clear(&mut self) -> Result<(), Error> {
        if std::mem::take(&mut self.hashes).is_empty() { Ok(()) } else { self.write() }
    }

    fn write(&self) -> Result<(), Error> {
        write_atomically(&self.path, &json::to_json_line(&self.hashes))
    }
}

fn hash_of(path: &str) -> Option<String> {
    file_hash(Path::new(path)).ok()
}
