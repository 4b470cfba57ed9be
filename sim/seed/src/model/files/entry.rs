//! Entries of the directory's journal.

/// An inode number. It identifies a file for its whole lifetime, is shared by all open handles and
/// is never reused.
pub type FileNo = u64;

/// A directory operation, with the information needed to undo it.
#[derive(Clone, Debug)]
pub(super) enum JournalEntry {
    Create {
        path: String,
    },
    Rename {
        from: String,
        to: String,
        replaced_file: Option<FileNo>,
    },
    /// Renames the prefix `from` to `to` in all names. Both end in `/`, and there were no files
    /// below `to`.
    RenamePrefix {
        from: String,
        to: String,
        replaced_file: Option<FileNo>,
    },
    Remove {
        path: String,
        file: FileNo,
    },
}

impl JournalEntry {
    /// The file that this operation left without a name.
    pub(super) fn unlinked_file(&self) -> Option<FileNo> {
        match self {
            JournalEntry::Create { .. } => None,
            JournalEntry::Rename { replaced_file, .. }
            | JournalEntry::RenamePrefix { replaced_file, .. } => *replaced_file,
            JournalEntry::Remove { file, .. } => Some(*file),
        }
    }

    pub(super) fn affects_path(&self, name: &str) -> bool {
        match self {
            JournalEntry::Create { path } | JournalEntry::Remove { path, .. } => path == name,
            JournalEntry::Rename { from, to, .. } => from == name || to == name,
            JournalEntry::RenamePrefix { from, to, .. } => {
                name.starts_with(from) || name.starts_with(to)
            }
        }
    }
}
