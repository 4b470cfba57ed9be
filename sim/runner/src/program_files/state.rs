//! What a program sees when it accesses a real path, reduced to what two checkouts have in common.

use std::collections::BTreeSet;
use std::fs::Metadata;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use events::FileAccess;
use serde::{Deserialize, Serialize};

use crate::external_programs::support;
use crate::hash::file_hash;

/// A file that was only looked up is hashed up to this size. Python only looks up the source of a
/// compiled module, but a program may also look up large files that it never opens.
const LOOKUP_HASH_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Absent,
    Directory,
    /// The target of a link, or the executable of a command.
    LeadsTo(String),
    File {
        size: u64,
        is_executable: bool,
        hash: Option<String>,
    },
    Names(BTreeSet<String>),
    /// What the runs saw is not known. It never equals a current state, so they are stale.
    Unknown,
}

impl State {
    pub fn now(path: &Path, access: FileAccess) -> State {
        let leads_to = |target: &Path| State::LeadsTo(target.display().to_string());
        match access {
            FileAccess::List | FileAccess::AnyEntry => State::Names(names_in(path, |_| true)),
            FileAccess::Command => {
                support().find_user_command(path).map_or(State::Absent, |it| leads_to(&it))
            }
            FileAccess::Read | FileAccess::Lookup | FileAccess::FailedLookup => {
                match metadata(path, access) {
                    Some(it) if it.is_dir() => State::Directory,
                    Some(it) if it.is_symlink() => leads_to(&path.read_link().unwrap_or_default()),
                    Some(it) if it.is_file() => {
                        let is_hashed =
                            access == FileAccess::Read || it.len() <= LOOKUP_HASH_BYTES_MAX;
                        let hash = is_hashed.then(|| file_hash(path).ok()).flatten();
                        State::File { size: it.len(), is_executable: it.mode() & 0o111 != 0, hash }
                    }
                    // Programs see no real devices, pipes or sockets.
                    _ => State::Absent,
                }
            }
        }
    }

    /// The state that a run has seen at some time after `start`. The run reports its accesses when
    /// it ends, so what has changed since `start` may not be what it saw.
    pub(super) fn seen_since(path: &Path, access: FileAccess, start: SystemTime) -> State {
        if matches!(access, FileAccess::List | FileAccess::AnyEntry) {
            let period = start..SystemTime::now();
            return State::Names(names_in(path, |entry| !is_new_in(entry, &period)));
        }
        // The times are read second, so that they cover a change during the hashing too.
        let state = State::now(path, access);
        let own = metadata(path, access);
        let period = start..SystemTime::now();
        let has_directory_changed = || {
            let directory = path.parent().and_then(|it| it.metadata().ok());
            directory.is_some_and(|it| is_changed_in(&it, &period))
        };
        // A hard link that a build tool makes elsewhere changes only the ctime.
        let is_only_linked = |it: &Metadata| {
            let is_old = it.modified().is_ok_and(|at| at < start);
            it.is_file() && it.nlink() > 1 && is_old && !has_directory_changed()
        };
        let has_changed = match own {
            _ if access == FileAccess::Command => false,
            Some(it) if access == FileAccess::FailedLookup => is_changed_in(&it, &period),
            Some(it) => is_new_in(&it, &period) && !is_only_linked(&it),
            None => access != FileAccess::FailedLookup && has_directory_changed(),
        };
        if has_changed { State::Unknown } else { state }
    }

    /// Whether both are files, with different contents.
    pub(super) fn is_other_file(&self, other: &State) -> bool {
        matches!((self, other), (State::File { hash: Some(own), .. }, State::File { hash: Some(other), .. }) if own != other)
    }

    /// Makes this a state on which the runs that saw `other` can rely too.
    pub(super) fn merge(&mut self, other: &State) {
        match (self, other) {
            (State::Names(own), State::Names(other)) => own.retain(|name| other.contains(name)),
            (own, other) if own != other => *own = State::Unknown,
            _ => {}
        }
    }
}

/// Metadata that changes whenever a file is written or replaced.
#[derive(PartialEq, Eq)]
pub(super) struct Stamp {
    inode: u64,
    size: u64,
    ctime: (i64, i64),
}

impl Stamp {
    pub(super) fn of(path: &Path, access: FileAccess) -> Option<Stamp> {
        let it = metadata(path, access)?;
        Some(Stamp { inode: it.ino(), size: it.len(), ctime: (it.ctime(), it.ctime_nsec()) })
    }
}

fn metadata(path: &Path, access: FileAccess) -> Option<Metadata> {
    if access == FileAccess::Read { path.metadata().ok() } else { path.symlink_metadata().ok() }
}

pub(super) fn names_in(
    directory: &Path,
    is_wanted: impl Fn(&Metadata) -> bool,
) -> BTreeSet<String> {
    let entries = directory.read_dir().into_iter().flatten().flatten();
    let wanted = entries.filter(|entry| entry.metadata().is_ok_and(|it| is_wanted(&it)));
    wanted.map(|entry| entry.file_name().to_string_lossy().into()).collect()
}

/// Whether a file was created or changed, or a directory was created, within `period`.
fn is_new_in(metadata: &Metadata, period: &Range<SystemTime>) -> bool {
    if metadata.is_dir() {
        // Its other times change with its entries.
        metadata.created().is_ok_and(|at| period.contains(&at))
    } else {
        is_changed_in(metadata, period)
    }
}

/// Uses ctime, because `mv`, `cp -p` and package managers preserve an older mtime.
fn is_changed_in(metadata: &Metadata, period: &Range<SystemTime>) -> bool {
    let since_epoch = Duration::from_secs(metadata.ctime().unsigned_abs())
        + Duration::from_nanos(metadata.ctime_nsec().unsigned_abs());
    period.contains(&(SystemTime::UNIX_EPOCH + since_epoch))
}
