//! Renames, and the rollback of the directory journal after a power loss.
//!
//! A journal operation survives completely or not at all, even if it moves a thousand names.
//!
//! Not modelled: operations that survive although earlier ones do not, as on file systems without a
//! journal.

use std::io::{self, ErrorKind};

use super::entry::JournalEntry;
use super::{Files, io_error, not_found_message};

impl Files {
    /// Renames a file, replacing any file called `to`. If both names end in `/`, renames every name
    /// with the prefix `from`, and no name other than `to` itself may have the prefix `to`.
    pub fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        if to.is_empty() {
            return io_error(ErrorKind::InvalidInput, "a file needs a name".into());
        }
        if from.ends_with('/') && to.ends_with('/') {
            return self.rename_prefix(from, to);
        }
        let Some(&file) = self.dir_entries.get(from) else {
            return io_error(ErrorKind::NotFound, not_found_message(from));
        };
        if from == to {
            return Ok(());
        }
        self.dir_entries.remove(from);
        let replaced_file = self.dir_entries.insert(to.into(), file);
        self.dir_journal.push(JournalEntry::Rename {
            from: from.into(),
            to: to.into(),
            replaced_file,
        });
        if let Some(replaced) = replaced_file {
            self.mark_unlinked(replaced);
        }
        Ok(())
    }

    fn rename_prefix(&mut self, from: &str, to: &str) -> io::Result<()> {
        if self.list(from).is_empty() {
            return io_error(ErrorKind::NotFound, not_found_message(from));
        }
        if from == to {
            return Ok(());
        }
        if to.starts_with(from) {
            return io_error(
                ErrorKind::InvalidInput,
                format!("cannot move `{from}` into its own subdirectory `{to}`"),
            );
        }
        if self.list(to).iter().any(|name| name != to) {
            return io_error(ErrorKind::DirectoryNotEmpty, format!("`{to}` is not empty"));
        }
        let replaced_file = self.dir_entries.remove(to);
        self.move_prefixed_entries(from, to);
        self.dir_journal.push(JournalEntry::RenamePrefix {
            from: from.into(),
            to: to.into(),
            replaced_file,
        });
        if let Some(replaced) = replaced_file {
            self.mark_unlinked(replaced);
        }
        Ok(())
    }

    fn move_prefixed_entries(&mut self, from: &str, to: &str) {
        for name in self.list(from) {
            let file = self.dir_entries.remove(&name).expect("`list` returned this name");
            self.dir_entries.insert(format!("{to}{}", &name[from.len()..]), file);
        }
    }

    /// Undoes all journal operations except the first `kept`, which survived the power loss.
    pub(super) fn undo_journal(&mut self, kept: usize) {
        self.journal_first_seq += self.dir_journal.len() as u64;
        for entry in std::mem::take(&mut self.dir_journal).into_iter().skip(kept).rev() {
            match entry {
                JournalEntry::RenamePrefix { from, to, replaced_file } => {
                    self.move_prefixed_entries(&to, &from);
                    self.dir_entries.extend(replaced_file.map(|replaced| (to, replaced)));
                }
                JournalEntry::Create { path } => {
                    self.dir_entries.remove(&path);
                }
                JournalEntry::Remove { path, file } => {
                    self.dir_entries.insert(path, file);
                }
                JournalEntry::Rename { from, to, replaced_file } => {
                    let file =
                        self.dir_entries.remove(&to).expect("a renamed file is under its new name");
                    self.dir_entries.insert(from, file);
                    self.dir_entries.extend(replaced_file.map(|replaced| (to, replaced)));
                }
            }
        }
        for inode in self.inodes.values_mut() {
            inode.is_linked = false;
        }
        for file in self.dir_entries.values() {
            self.inodes.get_mut(file).expect("every directory entry has an inode").is_linked = true;
        }
    }
}
