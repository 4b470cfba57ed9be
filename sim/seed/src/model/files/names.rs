//! Renames, and the rollback of the directory journal after a power loss.
//!
//! A journal operation survives completely or not at all, even if it moves a thousand names.
//!
//! Not modelled: operations that survive although earlier ones do not, as on file systems without a
//! journal.

use std::io::{self, ErrorKind};

use super::entry::JournalEntry;
use super::{Files, error, not_found_message};

impl Files {
    /// Renames a file, replacing any file called `to`. If both names end in `/`, renames every name
    /// with the prefix `from`, and no name other than `to` itself may have the prefix `to`.
    pub fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        if to.is_empty() {
            return error(ErrorKind::InvalidInput, "a file needs a name".into());
        }
        if from.ends_with('/') && to.ends_with('/') {
            return self.rename_all(from, to);
        }
        let Some(&file) = self.names.get(from) else {
            return error(ErrorKind::NotFound, not_found_message(from));
        };
        if from == to {
            return Ok(());
        }
        self.names.remove(from);
        let replaced = self.names.insert(to.into(), file);
        self.journal.push(JournalEntry::Rename { from: from.into(), to: to.into(), replaced });
        if let Some(replaced) = replaced {
            self.mark_unlinked(replaced);
        }
        Ok(())
    }

    fn rename_all(&mut self, from: &str, to: &str) -> io::Result<()> {
        if self.list(from).is_empty() {
            return error(ErrorKind::NotFound, not_found_message(from));
        }
        if from == to {
            return Ok(());
        }
        if to.starts_with(from) {
            return error(
                ErrorKind::InvalidInput,
                format!("cannot move `{from}` into its own subdirectory `{to}`"),
            );
        }
        if self.list(to).iter().any(|name| name != to) {
            return error(ErrorKind::DirectoryNotEmpty, format!("`{to}` is not empty"));
        }
        let replaced = self.names.remove(to);
        self.move_names(from, to);
        self.journal.push(JournalEntry::RenameAll { from: from.into(), to: to.into(), replaced });
        if let Some(replaced) = replaced {
            self.mark_unlinked(replaced);
        }
        Ok(())
    }

    fn move_names(&mut self, from: &str, to: &str) {
        for name in self.list(from) {
            let file = self.names.remove(&name).expect("`list` returned this name");
            self.names.insert(format!("{to}{}", &name[from.len()..]), file);
        }
    }

    /// Undoes all journal operations except the first `kept`, which survived the power loss.
    pub(super) fn undo_journal(&mut self, kept: usize) {
        self.journal_first += self.journal.len() as u64;
        for entry in std::mem::take(&mut self.journal).into_iter().skip(kept).rev() {
            match entry {
                JournalEntry::RenameAll { from, to, replaced } => {
                    self.move_names(&to, &from);
                    self.names.extend(replaced.map(|replaced| (to, replaced)));
                }
                JournalEntry::Create { path } => {
                    self.names.remove(&path);
                }
                JournalEntry::Remove { path, file } => {
                    self.names.insert(path, file);
                }
                JournalEntry::Rename { from, to, replaced } => {
                    let file =
                        self.names.remove(&to).expect("a renamed file is under its new name");
                    self.names.insert(from, file);
                    self.names.extend(replaced.map(|replaced| (to, replaced)));
                }
            }
        }
        for inode in self.inodes.values_mut() {
            inode.is_linked = false;
        }
        for file in self.names.values() {
            self.inodes.get_mut(file).expect("every directory entry has an inode").is_linked = true;
        }
    }
}
