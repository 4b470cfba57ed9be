//! File locks. A handle that opens a file as `Locked` holds the lock until the handle is closed or
//! the process ends. A lock under `common/` excludes all hosts, as on a directory that all of them
//! have mounted.
//!
//! Not modelled: shared contents of `common/`. Each host has a separate copy.

use std::collections::BTreeMap;
use std::io::{Error, ErrorKind, Result};

/// The host and handle that hold each lock, keyed by host (`None` for all hosts) and path.
#[derive(Default)]
pub(super) struct FileLocks(BTreeMap<(Option<usize>, String), (usize, u64)>);

fn lock_key(host: usize, path: &str) -> (Option<usize>, String) {
    ((!path.starts_with("common/")).then_some(host), path.to_string())
}

impl FileLocks {
    pub(crate) fn check_unlocked(&self, host: usize, path: &str) -> Result<()> {
        if self.0.contains_key(&lock_key(host, path)) {
            return Err(Error::new(ErrorKind::ResourceBusy, format!("`{path}` is locked")));
        }
        Ok(())
    }

    pub fn lock(&mut self, host: usize, path: &str, handle: u64) {
        self.0.insert(lock_key(host, path), (host, handle));
    }

    pub fn unlock(&mut self, host: usize, handle: u64) {
        if !self.0.is_empty() {
            self.0.retain(|_, holder| *holder != (host, handle));
        }
    }

    pub(crate) fn unlock_all(&mut self, host: usize) {
        self.0.retain(|_, holder| holder.0 != host);
    }
}
