//! What the programs of stored runs depend on: the real paths that they have accessed, with the state
//! of each. A command line does not show them all: a script may start the server, which may import
//! a module, or look for a configuration file that does not exist yet.
//!
//! Only the build that wrote `program_files.json` relies on it, so its layout needs no format number.

mod listing;
mod state;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::SystemTime;

use events::FileAccess;
use listing::{Listing, Role};
use seed::outcome::exit;
use serde::{Deserialize, Serialize};
use state::Stamp;
pub(crate) use state::State;

use crate::error::Error;
use crate::external_programs::{FileAccesses, support};
use crate::files::write_atomically;
use crate::hash::short_hash;
use crate::json;
use crate::result_store::read_if_exists;

/// The hash of each cell's executables and images, by the hash of the cell. A sweep has it in its
/// envelope.
pub type ProgramsByCell = BTreeMap<String, String>;

/// The most failed lookups that are stored. Each worker of each resume may report other random names,
/// and each addition rewrites the list.
const FAILED_LOOKUPS_MAX: usize = 4_000;

/// The operating system's directories, apart from `/usr/local`. The machines of one sweep may differ there.
const SYSTEM_DIRECTORIES: [&str; 6] = ["/bin", "/etc", "/lib", "/lib64", "/sbin", "/usr"];

pub struct ProgramFiles {
    path: PathBuf,
    /// The results directory, without links. A project may contain it.
    results: PathBuf,
    stored: Stored,
    opened_at: SystemTime,
    /// The entries of listed directories with [`Role::Unclear`]. No run may read one.
    unclear_entries: BTreeSet<PathBuf>,
    needs_replay: bool,
    /// The paths that were last found unchanged with these stamps, and need not be hashed again.
    stamps: BTreeMap<(PathBuf, FileAccess), Option<Stamp>>,
}

#[derive(Default, Serialize, Deserialize)]
struct Stored {
    working_directory: String,
    /// The hash of the host name on which all the states were seen, or else empty.
    #[serde(default)]
    machine: String,
    files: BTreeMap<FileAccess, BTreeMap<String, State>>,
    cells: ProgramsByCell,
}

impl Stored {
    fn entries(&self) -> impl Iterator<Item = (&Path, FileAccess, &State)> {
        self.files.iter().flat_map(|(access, states)| {
            states.iter().map(|(path, state)| (Path::new(path), *access, state))
        })
    }

    /// The entries for single files that can be part of a build.
    fn build_files(&self) -> impl Iterator<Item = (&Path, FileAccess, &State)> {
        let is_copied = |path: &Path| {
            let directory = path.parent().and_then(Path::to_str).unwrap_or_default();
            self.files.get(&FileAccess::AnyEntry).is_some_and(|it| it.contains_key(directory))
        };
        self.entries().filter(move |(path, access, state)| {
            // A copied project, or `ls -l`, may include the file to which the sweep prints.
            let is_output = listing::looks_like_output(path)
                && (*access != FileAccess::Read || is_copied(path));
            // Any Python outside the simulation may write these. Their sources are listed too.
            let is_bytecode = path.iter().any(|name| name == "__pycache__");
            !matches!(state, State::Names(_)) && !is_output && !is_bytecode
        })
    }

    /// CI may resume in another checkout, whose files then stand for those of the first. A
    /// directory that has none of them unchanged, and lacks some, is no checkout.
    fn move_to(&mut self, working_directory: &Path) {
        let old =
            std::mem::replace(&mut self.working_directory, working_directory.display().to_string());
        let moved = |path: &Path| {
            let relative = path.strip_prefix(&old).ok()?;
            Some(working_directory.iter().chain(relative).collect::<PathBuf>())
        };
        let candidates = || {
            let read = self.entries().filter(|(_, access, _)| *access == FileAccess::Read);
            read.filter_map(|(path, _, state)| Some((moved(path)?, state)))
        };
        let is_checkout = candidates().all(|(path, _)| path.exists())
            || candidates().any(|(path, state)| {
                *state != State::Absent && State::now(&path, FileAccess::Read) == *state
            });
        if !is_checkout {
            return;
        }
        let rebase =
            |path: String| moved(path.as_ref()).map_or(path, |it| it.display().to_string());
        for states in self.files.values_mut() {
            let entries = std::mem::take(states).into_iter().map(|(path, state)| match state {
                State::LeadsTo(target) => (rebase(path), State::LeadsTo(rebase(target))),
                state => (rebase(path), state),
            });
            states.extend(entries);
        }
    }
}

impl ProgramFiles {
    /// Reads the list in the results directory `dir`. Runs without programs have none.
    pub fn read(dir: &Path) -> Result<ProgramFiles, Error> {
        let path = dir.join("program_files.json");
        let stored = read_if_exists(&path)?.map(|bytes| {
            // A damaged list vouches for nothing, so it counts as a file that has changed.
            let files = [(FileAccess::Read, [(path.display().to_string(), State::Unknown)].into())];
            serde_json::from_slice(&bytes)
                .unwrap_or(Stored { files: files.into(), ..Stored::default() })
        });
        let mut stored = stored.unwrap_or_default();
        stored.move_to(&std::env::current_dir().unwrap_or_default());
        let results = dir.canonicalize().unwrap_or_else(|_| dir.into());
        let mut files = ProgramFiles {
            path,
            results,
            stored,
            opened_at: SystemTime::now(),
            unclear_entries: BTreeSet::new(),
            needs_replay: false,
            stamps: BTreeMap::new(),
        };
        files.unclear_entries =
            files.changed_entries(Role::Unclear).map(|(entry, _)| entry).collect();
        files.needs_replay = !files.unclear_entries.is_empty();
        Ok(files)
    }

    /// A file that differs from what the stored runs have seen.
    pub fn first_changed(&self) -> Option<String> {
        let mut files = self.stored.entries().filter(|(.., it)| !matches!(it, State::Names(_)));
        let changed = files.find(|(path, access, state)| State::now(path, *access) != **state);
        let changed = changed.map(|(path, access, _)| (path.to_path_buf(), access));
        let (path, access) = changed.or_else(|| self.changed_entries(Role::Input).next())?;
        Some(describe(&path, access))
    }

    /// A file by which the programs here are another build than those of the stored runs. Unlike
    /// [`ProgramFiles::first_changed`], it ignores what only moves seeds, because no run is added.
    pub fn first_of_other_build(&self) -> Option<String> {
        let is_same_machine = self.stored.machine == this_machine();
        let counts = |path: &Path, access: FileAccess| {
            let is_system = SYSTEM_DIRECTORIES.iter().any(|it| path.starts_with(it))
                && !path.starts_with("/usr/local");
            // Another machine also has other unrelated packages, which a search for a module passes.
            let is_used = matches!(access, FileAccess::Read | FileAccess::Lookup) && !is_system;
            is_same_machine || is_used || path.starts_with(&self.stored.working_directory)
        };
        let files = self.stored.build_files().filter(|(path, access, state)| {
            counts(path, *access) && State::now(path, *access) != **state
        });
        // The envelope covers the directories that are copied.
        let entries = self
            .changed_entries(Role::Input)
            .filter(|(path, access)| *access == FileAccess::List && counts(path, *access))
            .filter(|(path, _)| !path.iter().any(|name| name == "__pycache__"));
        let mut all = files.map(|(path, access, _)| (path.to_path_buf(), access)).chain(entries);
        all.next().map(|(path, access)| describe(&path, access))
    }

    /// Fails if a program has been rebuilt, so that a run which has just ended may be another build's.
    fn require_unchanged(&mut self) -> Result<(), Error> {
        for (path, access, state) in self.stored.build_files() {
            // First, so that it does not vouch for a change during the hashing.
            let stamp = Stamp::of(path, access);
            let key = (path.to_path_buf(), access);
            if self.stamps.get(&key) != Some(&stamp) && State::now(path, access) != *state {
                return Err(rebuilt_error(&describe(path, access)));
            }
            self.stamps.insert(key, stamp);
        }
        Ok(())
    }

    pub fn states(&self) -> Vec<(String, FileAccess, State)> {
        let entries = self.stored.entries();
        entries
            .map(|(path, access, state)| (path.display().to_string(), access, state.clone()))
            .collect()
    }

    /// Whether one of the stored runs must be repeated before the others are reused.
    pub fn needs_replay(&self) -> bool {
        self.needs_replay
    }

    /// The diagnostic for [`ProgramFiles::needs_replay`].
    pub fn format_replay_note(&self) -> Option<String> {
        let first = self.unclear_entries.first().filter(|_| self.needs_replay)?.display();
        let others = match self.unclear_entries.len() - 1 {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        Some(format!(
            "replaying a stored run, because a directory that the programs list has changed: \
             {first}{others}\n"
        ))
    }

    /// The entries with this `role` that listed directories have gained or lost, with the access to each
    /// directory.
    fn changed_entries(&self, role: Role) -> impl Iterator<Item = (PathBuf, FileAccess)> {
        let mut extensions_read = BTreeMap::<&Path, BTreeSet<_>>::new();
        let mut module_directories = BTreeSet::new();
        for (path, ..) in self.stored.entries().filter(|(_, access, _)| *access == FileAccess::Read)
        {
            let directory = path.parent().unwrap_or(path);
            extensions_read.entry(directory).or_default().extend(path.extension());
            if path.extension().is_some_and(|it| it == "py" || it == "pyc") {
                // The second directory is listed to find a package, or has the `__pycache__`.
                module_directories.extend(directory.ancestors().take(2));
            }
        }
        self.stored.entries().flat_map(move |(directory, access, state)| {
            let State::Names(before) = state else { return Vec::new() };
            let listing = Listing {
                extensions_read: extensions_read.get(directory).cloned().unwrap_or_default(),
                has_working_directory: self.is_at_or_above_working_directory(directory),
                has_modules: module_directories.contains(directory),
                may_use_any_entry: access == FileAccess::AnyEntry,
            };
            let now = state::names_in(directory, |_| true);
            let changed = before.symmetric_difference(&now).map(|name| directory.join(name));
            changed
                .filter(|it| {
                    !self.results.starts_with(it) && !support().is_hidden_from_programs(it)
                })
                .filter(|it| listing.role_of(it) == role)
                .map(|it| (it, access))
                .collect()
        })
    }

    fn is_at_or_above_working_directory(&self, path: &Path) -> bool {
        Path::new(&self.stored.working_directory).starts_with(path)
    }

    /// Whether any of `cells` has been run with another executable or image.
    pub fn has_changed_cell(&self, cells: &ProgramsByCell) -> bool {
        cells.iter().any(|(cell, hash)| self.stored.cells.get(cell).is_some_and(|it| it != hash))
    }

    pub fn add_cells(&mut self, cells: ProgramsByCell) -> Result<(), Error> {
        assert!(!self.has_changed_cell(&cells), "the stale runs are dropped first");
        let count = self.stored.cells.len();
        self.stored.cells.extend(cells);
        if self.stored.cells.len() == count { Ok(()) } else { self.write() }
    }

    /// Adds the accesses of a run. One that is already listed keeps its state, which the earlier runs
    /// depend on. Fails if those are stale, or if this run may be another build's.
    pub fn add(&mut self, accesses: FileAccesses) -> Result<(), Error> {
        let is_unclear =
            |name: &str| Path::new(name).ancestors().any(|it| self.unclear_entries.contains(it));
        if let Some((name, _)) =
            accesses.iter().find(|(name, it)| *it == FileAccess::Read && is_unclear(name))
        {
            self.stored
                .files
                .entry(FileAccess::Read)
                .or_default()
                .insert(name.clone(), State::Unknown);
            self.write()?;
            let why = format!(
                "contains results from before {name} was added, which the programs read; they \
                 will not be reused"
            );
            return Err(Error::invalid_at(&self.results, why));
        }
        let mut has_changed = std::mem::take(&mut self.needs_replay);
        if has_changed {
            self.accept_unclear_entries();
        }
        for (name, access) in accesses {
            let (name, access) = self.within_limit(name, access);
            let path = Path::new(&name);
            // These directories exist in any case, and have other names for another checkout.
            let is_on_the_way = access == FileAccess::Lookup
                && (self.is_at_or_above_working_directory(path) || self.results.starts_with(path));
            if is_on_the_way || path.starts_with(&self.results) {
                continue;
            }
            self.stored.files.entry(access).or_default().entry(name).or_insert_with_key(|name| {
                has_changed = true;
                State::seen_since(name.as_ref(), access, self.opened_at)
            });
        }
        if has_changed {
            self.stored.machine = this_machine().into();
            self.write()?;
        }
        self.require_unchanged()
    }

    /// Updates the stored listings, so that the same entries need no further replay.
    fn accept_unclear_entries(&mut self) {
        let Some(listings) = self.stored.files.get_mut(&FileAccess::List) else { return };
        for entry in &self.unclear_entries {
            let directory = entry.parent().unwrap_or(entry).display().to_string();
            let name = entry.file_name().unwrap_or_default().to_string_lossy();
            if let Some(State::Names(names)) = listings.get_mut(&directory)
                && !names.remove(&*name)
            {
                names.insert(name.into());
            }
        }
    }

    /// Replaces a failed lookup for which there is no room by an access to its directory.
    fn within_limit(&self, name: String, access: FileAccess) -> (String, FileAccess) {
        let stored = self.stored.files.get(&access).filter(|_| access == FileAccess::FailedLookup);
        let is_full =
            stored.is_some_and(|it| it.len() >= FAILED_LOOKUPS_MAX && !it.contains_key(&name));
        match Path::new(&name).parent().filter(|_| is_full) {
            Some(directory) => (directory.display().to_string(), FileAccess::AnyEntry),
            None => (name, access),
        }
    }

    /// Replaces the files by those of the sweeps in `dirs`. They must agree on the files of the project,
    /// or they have tested different programs. Those of the system may differ between machines.
    pub fn replace_with_union(&mut self, dirs: &[PathBuf]) -> Result<(), Error> {
        self.clear()?;
        self.stored.machine = this_machine().into();
        for dir in dirs {
            let Stored { machine, files, .. } = ProgramFiles::read(dir)?.stored;
            if !files.is_empty() && machine != this_machine() {
                self.stored.machine.clear();
            }
            for (access, states) in files {
                let known = self.stored.files.entry(access).or_default();
                for (path, state) in states {
                    if access == FileAccess::Read
                        && known.get(&path).is_some_and(|it| it.is_other_file(&state))
                    {
                        let text = format!(
                            "cannot be merged with the others, because its programs have read another {path}"
                        );
                        if Path::new(&path).starts_with(&self.stored.working_directory) {
                            return Err(Error::invalid_at(dir, text));
                        }
                    }
                    known.entry(path).and_modify(|it| it.merge(&state)).or_insert(state);
                }
            }
        }
        if self.stored.files.is_empty() { Ok(()) } else { self.write() }
    }

    pub fn clear(&mut self) -> Result<(), Error> {
        if !std::mem::take(&mut self.stored.cells).is_empty() {
            self.write()?;
        }
        self.clear_files()
    }

    /// Forgets the files, but not the cells, whose runs are about to be repeated.
    pub fn clear_files(&mut self) -> Result<(), Error> {
        self.unclear_entries.clear();
        self.needs_replay = false;
        if std::mem::take(&mut self.stored.files).is_empty() { Ok(()) } else { self.write() }
    }

    fn write(&self) -> Result<(), Error> {
        write_atomically(&self.path, &json::to_json_line(&self.stored))
    }
}

/// Fails if a worker has `found` other images or executables than its parent has `expected`.
pub fn require_same_programs(
    expected: &Option<String>,
    found: &Option<String>,
) -> Result<(), Error> {
    if expected == found { Ok(()) } else { Err(rebuilt_error("an executable's path or an image")) }
}

fn rebuilt_error(what: &str) -> Error {
    let text = format!(
        "{what} changed while seeds were running, so neither build was tested; run the command again"
    );
    Error::new(exit::VACUOUS, text)
}

fn describe(path: &Path, access: FileAccess) -> String {
    match path.file_name().filter(|_| access == FileAccess::Command) {
        Some(name) => format!("`{}` on PATH", name.display()),
        None => path.display().to_string(),
    }
}

fn this_machine() -> &'static str {
    static HASH: LazyLock<String> = LazyLock::new(|| {
        short_hash(&std::fs::read("/proc/sys/kernel/hostname").unwrap_or_default())
    });
    &HASH
}
