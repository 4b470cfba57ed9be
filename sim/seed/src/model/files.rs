//! One host's file system: the contents of its files, and what survives a crash or a power loss.
//!
//! The page cache survives a process crash, so no writes are lost. A power loss drops what was not
//! fsynced. For each file, a prefix of its unsynced changes survives (see `inode`). For the
//! directory, a prefix of the unsynced creates, renames and unlinks survives, and a file left
//! without a name is gone. Data and directory are independent: an fsynced file may lose its name,
//! and a name may point to an empty file. How much survives is sampled, or replayed from a record.
//!
//! The namespace is flat: a path is a name that may contain slashes, and there are no directories
//! to create.
//!
//! Writing without ever calling fsync makes the undo log grow. The simulator bounds it by taking a
//! [`SyncMark`] for each write-back of the file and ending it when the write-back completes.
//!
//! Not modelled: permissions, links, timestamps, and reordering of writes, except for sectors that
//! a fault tears (see `faults`).
//!
//! Source: the persistence models of ALICE (OSDI 2014) and dm-log-writes, and POSIX for names.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::ops::Bound;

use host::unit::Size;
use host::{Chunks, OpenMode};

pub use super::inode::SectorOutcome;
use super::inode::{Inode, SectorTearing};
use super::latent::DamageOnset;

mod damage_report;
mod entry;
mod faults;
mod names;

pub use damage_report::DamageReport;
pub use entry::FileNo;
use entry::JournalEntry;

/// An fsync in progress: the position, in the changes of a file or of the directory, up to which it
/// makes them durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncMark {
    /// The file being fsynced, or `None` for the directory.
    file: Option<FileNo>,
    log_position: u64,
}

/// How much of one file's unsynced data survived a power loss. An empty path stands for the
/// directory, and the counts are then operations instead of bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survivor {
    /// The file's name after the power loss.
    pub path: String,
    /// The number of bytes that were not durable. A change of length counts as one byte.
    pub dirty_bytes: u64,
    /// How many of the dirty bytes survived, oldest first.
    pub kept_bytes: u64,
}

/// A callback that decides the outcome of a sector that was in flight at a power loss, given its
/// file's name and its sector number.
pub type SectorOutcomeFn<'a> = dyn FnMut(&str, u64) -> SectorOutcome + 'a;

/// The files of one host.
#[derive(Clone, Debug, Default)]
pub struct Files {
    capacity_bytes: u64,
    /// A limit below `capacity_bytes`, set while a fault fills the disk.
    fault_limit_bytes: Option<u64>,
    used_bytes: u64,
    inodes: BTreeMap<FileNo, Inode>,
    dir_entries: BTreeMap<String, FileNo>,
    dir_journal: Vec<JournalEntry>,
    /// The sequence number of the journal's first operation.
    journal_first_seq: u64,
    /// The journal position up to which directory fsyncs have falsely reported success.
    falsely_acked_seq: u64,
    next_file_no: FileNo,
    /// The damage that has become visible since the last `take_damage_report`.
    pending_damage_report: DamageReport,
    /// Whether any file has a range that is unreadable or differs from what was acknowledged as
    /// durable.
    has_bad_ranges: bool,
}

fn io_error<T>(kind: ErrorKind, message: String) -> io::Result<T> {
    Err(io::Error::new(kind, message))
}

impl Files {
    /// Creates an empty file system.
    pub fn new(capacity: Size) -> Files {
        Files { capacity_bytes: capacity.0, next_file_no: 1, ..Files::default() }
    }

    /// Opens a file. Each call needs a matching `close`.
    pub fn open(&mut self, path: &str, mode: OpenMode) -> io::Result<FileNo> {
        if path.is_empty() {
            return io_error(ErrorKind::InvalidInput, "a file needs a name".into());
        }
        let file = match (self.dir_entries.get(path), mode) {
            (Some(&file), OpenMode::Fresh) => {
                self.modify_inode(file, |inode| inode.truncate(0))?;
                file
            }
            (Some(&file), _) => file,
            (None, OpenMode::Existing) => {
                return io_error(ErrorKind::NotFound, not_found_message(path));
            }
            (None, _) => self.create(path),
        };
        self.inode_mut(file)?.open_count += 1;
        Ok(file)
    }

    /// Appends `data` without copying it, and returns the offset at which it begins.
    pub fn append(&mut self, file: FileNo, data: Chunks) -> io::Result<u64> {
        let at = self.inode_mut(file)?.len();
        self.write_at(file, &[(at, data)])?;
        Ok(at)
    }

    /// Writes all extents, or none if there is not enough space. A power loss treats each extent as
    /// a separate change.
    pub fn write_at(&mut self, file: FileNo, extents: &[(u64, Chunks)]) -> io::Result<()> {
        self.check_space(file, extents)?;
        self.modify_inode(file, |inode| {
            for (at, chunks) in extents {
                inode.write(*at, chunks);
            }
        })
    }

    /// Reads up to `len` bytes, fewer at the end of the file. Holes read as zeroes. Returns nothing
    /// if the file does not exist.
    pub fn read_at(&self, file: FileNo, offset: u64, len: u64) -> Chunks {
        self.inodes.get(&file).map_or_else(Chunks::new, |inode| inode.read(offset, len))
    }

    /// The length of a file; zero if there is no such file.
    pub fn len(&self, file: FileNo) -> u64 {
        self.inodes.get(&file).map_or(0, Inode::len)
    }

    /// Truncates a file, or extends it with a hole.
    pub fn truncate(&mut self, file: FileNo, len: u64) -> io::Result<()> {
        self.modify_inode(file, |inode| inode.truncate(len))
    }

    /// Unlinks a file. The file is deleted once it is no longer open.
    pub fn remove(&mut self, path: &str) -> io::Result<()> {
        let Some(file) = self.dir_entries.remove(path) else {
            return io_error(ErrorKind::NotFound, not_found_message(path));
        };
        self.dir_journal.push(JournalEntry::Remove { path: path.into(), file });
        self.mark_unlinked(file);
        Ok(())
    }

    /// Returns the file names that start with `prefix`, sorted.
    pub fn list(&self, prefix: &str) -> Vec<String> {
        let from = self.dir_entries.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        from.map(|(name, _)| name).take_while(|n| n.starts_with(prefix)).cloned().collect()
    }

    /// The total length of the files whose names start with `prefix`.
    pub(crate) fn total_len_with_prefix(&self, prefix: &str) -> u64 {
        let from = self.dir_entries.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        from.take_while(|(name, _)| name.starts_with(prefix)).map(|(_, file)| self.len(*file)).sum()
    }

    /// Starts an fsync of a file, which covers everything written so far.
    pub fn sync_begin(&self, file: FileNo) -> SyncMark {
        SyncMark {
            file: Some(file),
            log_position: self.inodes.get(&file).map_or(0, Inode::log_end_position),
        }
    }

    /// Starts an fsync of the directory.
    pub fn sync_dir_begin(&self) -> SyncMark {
        SyncMark {
            file: None,
            log_position: self.journal_first_seq + self.dir_journal.len() as u64,
        }
    }

    /// Completes an fsync. The changes that it covers become durable, unless a power loss came
    /// first.
    pub fn sync_end(&mut self, mark: SyncMark) {
        match mark.file {
            Some(file) => {
                if let Some(inode) = self.inodes.get_mut(&file) {
                    inode.make_durable_before(mark.log_position);
                }
            }
            None => {
                let count = mark.log_position.saturating_sub(self.journal_first_seq);
                let count = count.min(self.dir_journal.len() as u64);
                self.journal_first_seq += count;
                let synced: Vec<JournalEntry> = self.dir_journal.drain(..count as usize).collect();
                for entry in synced {
                    if let Some(file) = entry.unlinked_file() {
                        self.delete_if_unreachable(file);
                    }
                }
            }
        }
    }

    /// Makes all directory entries durable immediately.
    pub fn sync_dir(&mut self) {
        self.sync_end(self.sync_dir_begin());
    }

    /// The length of the prefix of a file that any power loss would leave unchanged. Zero if the
    /// file's name is not durable.
    pub fn durable_len(&self, path: &str) -> u64 {
        let acked = self.falsely_acked_seq.saturating_sub(self.journal_first_seq) as usize;
        if self.dir_journal.iter().skip(acked).any(|entry| entry.affects_path(path)) {
            return 0;
        }
        self.dir_entries.get(path).map_or(0, |file| self.inodes[file].durable_len())
    }

    /// The number of bytes of a file that are not durable. A change of length counts as one byte.
    pub fn dirty_bytes(&self, file: FileNo) -> u64 {
        self.inodes.get(&file).map_or(0, Inode::dirty_bytes)
    }

    /// The current name of a file.
    pub fn name(&self, file: FileNo) -> Option<&str> {
        self.dir_entries.iter().find(|(_, f)| **f == file).map(|(name, _)| name.as_str())
    }

    /// Looks up a file by name.
    pub fn find(&self, path: &str) -> Option<FileNo> {
        self.dir_entries.get(path).copied()
    }

    /// The bytes that the files hold in memory, including old contents that only a power loss could
    /// restore.
    pub fn memory_bytes(&self) -> u64 {
        self.inodes.values().map(Inode::memory_bytes).sum()
    }

    /// Free bytes.
    pub fn space_left(&self) -> u64 {
        self.capacity_bytes
            .min(self.fault_limit_bytes.unwrap_or(u64::MAX))
            .saturating_sub(self.used_bytes)
    }

    /// The disk space that the files use, in bytes.
    pub fn used(&self) -> u64 {
        self.used_bytes
    }

    /// Limits the space that files may use to `limit` bytes, or removes the limit. Existing data
    /// stays, and removing data frees space.
    pub fn set_limit(&mut self, limit: Option<u64>) {
        self.fault_limit_bytes = limit;
    }

    /// Closes one handle from `open`. An unlinked file is deleted when its last handle is closed.
    pub fn close(&mut self, file: FileNo) {
        let Some(inode) = self.inodes.get_mut(&file) else { return };
        let was_live = inode.is_live();
        inode.open_count = inode.open_count.saturating_sub(1);
        self.free_space_if_detached(file, was_live);
    }

    /// Applies a process crash: all files are closed, and no writes are lost.
    pub fn process_crash(&mut self) {
        self.close_all();
        self.reveal_damage(DamageOnset::Restart);
        self.delete_unreachable();
    }

    fn close_all(&mut self) {
        for inode in self.inodes.values_mut() {
            inode.open_count = 0;
        }
    }

    /// Applies a power loss. `sample(path, n)` returns how much of the unsynced part survives, from
    /// 0 to `n`: in operations for the directory (`path` is empty), and in bytes for a file. If
    /// `tear` gives a sector size and each sector's outcome, the surviving data is also torn.
    pub fn power_loss(
        &mut self,
        sample: &mut impl FnMut(&str, u64) -> u64,
        mut tear: Option<(u64, &mut SectorOutcomeFn<'_>)>,
    ) -> Vec<Survivor> {
        let mut survivors = Vec::new();
        let entries = self.dir_journal.len() as u64;
        if entries > 0 {
            let kept = sample("", entries).min(entries);
            let gone = self.journal_first_seq + kept < self.falsely_acked_seq;
            self.pending_damage_report.forgot |= gone;
            self.pending_damage_report.gone |= gone;
            let unsynced_before = self.unsynced_files();
            self.undo_journal(kept as usize);
            survivors.push(Survivor {
                path: String::new(),
                dirty_bytes: entries,
                kept_bytes: kept,
            });
            // A file that has lost its name has lost its data too.
            let named: BTreeSet<FileNo> = self.dir_entries.values().copied().collect();
            let unlinked = unsynced_before.into_iter().filter(|(file, ..)| !named.contains(file));
            survivors.extend(unlinked.map(|(_, path, dirty_bytes)| Survivor {
                path,
                dirty_bytes,
                kept_bytes: 0,
            }));
        }
        self.close_all();
        self.delete_unreachable();
        for (path, file) in &self.dir_entries {
            let inode = self.inodes.get_mut(file).expect("every directory entry has an inode");
            let dirty_bytes = inode.dirty_bytes();
            if dirty_bytes > 0 {
                let acked_bytes = inode.falsely_acked_bytes();
                let kept = sample(path, dirty_bytes).min(dirty_bytes);
                let kept_bytes = match &mut tear {
                    None => inode.power_loss(kept, None),
                    Some((sector, fates)) => {
                        let outcome_of = &mut |number| fates(path, number);
                        inode.power_loss(
                            kept,
                            Some(&mut SectorTearing { sector_bytes: *sector, outcome_of }),
                        )
                    }
                };
                let gone = kept_bytes < acked_bytes;
                self.pending_damage_report.forgot |= gone;
                self.pending_damage_report.gone |= gone;
                survivors.push(Survivor { path: path.clone(), dirty_bytes, kept_bytes });
            }
        }
        self.reveal_damage(DamageOnset::PowerLoss);
        self.delete_unreachable();
        survivors
    }

    /// Returns the named files that have unsynced bytes, as (file, name, dirty bytes).
    fn unsynced_files(&self) -> Vec<(FileNo, String, u64)> {
        let dirty = |(path, file): (&String, &FileNo)| {
            Some((*file, path.clone(), self.inodes.get(file)?.dirty_bytes()))
                .filter(|(.., n)| *n > 0)
        };
        self.dir_entries.iter().filter_map(dirty).collect()
    }

    /// Applies a power loss with a recorded outcome. A file that is not in the record loses all of
    /// its unsynced data. A file that has fewer unsynced bytes than the record keeps loses nothing.
    pub fn power_loss_exact(
        &mut self,
        record: &[Survivor],
        tear: Option<(u64, &mut SectorOutcomeFn<'_>)>,
    ) -> Vec<Survivor> {
        let kept: BTreeMap<&str, u64> =
            record.iter().map(|s| (s.path.as_str(), s.kept_bytes)).collect();
        self.power_loss(&mut |path, _| kept.get(path).copied().unwrap_or(0), tear)
    }

    fn create(&mut self, path: &str) -> FileNo {
        let file = self.next_file_no;
        self.next_file_no += 1;
        self.inodes.insert(file, Inode::new_linked());
        self.dir_entries.insert(path.into(), file);
        self.dir_journal.push(JournalEntry::Create { path: path.into() });
        file
    }

    fn inode_mut(&mut self, file: FileNo) -> io::Result<&mut Inode> {
        match self.inodes.get_mut(&file) {
            Some(inode) => Ok(inode),
            None => io_error(ErrorKind::NotFound, format!("file {file} does not exist")),
        }
    }

    /// Applies a change to a file's contents and updates the count of used bytes.
    fn modify_inode(&mut self, file: FileNo, change: impl FnOnce(&mut Inode)) -> io::Result<()> {
        let inode = self.inode_mut(file)?;
        let before = inode.stored_bytes();
        change(inode);
        let after = inode.stored_bytes();
        let live = inode.is_live();
        if live {
            self.used_bytes = self.used_bytes - before + after;
        }
        Ok(())
    }

    fn check_space(&mut self, file: FileNo, extents: &[(u64, Chunks)]) -> io::Result<()> {
        let max_growth: u64 = extents.iter().map(|(_, chunks)| chunks.len()).sum();
        let free = self.space_left();
        let inode = self.inode_mut(file)?;
        if extents.iter().any(|(at, chunks)| at.checked_add(chunks.len()).is_none()) {
            return io_error(ErrorKind::InvalidInput, "a write beyond the largest offset".into());
        }
        // Overwrites need no new space. The exact growth is computed only if the upper bound does
        // not fit.
        if max_growth > free {
            let growth: u64 =
                extents.iter().map(|(at, r)| inode.extra_space_for_write(*at, r.len())).sum();
            if growth > free {
                return io_error(
                    ErrorKind::StorageFull,
                    format!("{growth} bytes, {free} are free"),
                );
            }
        }
        Ok(())
    }

    fn mark_unlinked(&mut self, file: FileNo) {
        let inode = self.inodes.get_mut(&file).expect("every directory entry has an inode");
        let was_live = inode.is_live();
        inode.is_linked = false;
        self.free_space_if_detached(file, was_live);
    }

    /// Frees a file's space if it has just lost its last name or its last open handle.
    fn free_space_if_detached(&mut self, file: FileNo, was_live: bool) {
        let inode = &self.inodes[&file];
        if was_live && !inode.is_live() {
            self.used_bytes -= inode.stored_bytes();
        }
        self.delete_if_unreachable(file);
    }

    /// Deletes an unlinked, closed file, unless undoing the journal could restore its name.
    fn delete_if_unreachable(&mut self, file: FileNo) {
        let dead = self.inodes.get(&file).is_some_and(|inode| !inode.is_live());
        if dead && !self.dir_journal.iter().any(|entry| entry.unlinked_file() == Some(file)) {
            self.inodes.remove(&file);
        }
    }

    /// Deletes all unreachable files and recomputes the used bytes.
    fn delete_unreachable(&mut self) {
        let journal = &self.dir_journal;
        self.inodes.retain(|file, inode| {
            inode.is_live() || journal.iter().any(|entry| entry.unlinked_file() == Some(*file))
        });
        self.used_bytes =
            self.inodes.values().filter(|i| i.is_live()).map(Inode::stored_bytes).sum();
    }
}

fn not_found_message(path: &str) -> String {
    format!("no file `{path}`")
}

#[cfg(not(without_compat))]
#[doc(hidden)]
pub use crate::compat::model_files::*;
