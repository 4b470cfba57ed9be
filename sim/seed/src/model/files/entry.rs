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
        replaced: Option<FileNo>,
    },
    /// Renames the prefix `from` to `to` in all names. Both end in `/`, and there were no files
    /// below `to`.
    RenameAll {
        from: String,
        to: String,
        replaced: Option<FileNo>,
    },
    Remove {
        path: String,
        file: FileNo,
    },
}

impl JournalEntry {
    /// The file that this operation left without a name.
    pub(super) fn detached(&self) -> Option<FileNo> {
        match self {
            JournalEntry::Create { .. } => None,
            JournalEntry::Rename { replaced, .. } | JournalEntry::RenameAll { replaced, .. } => {
                *replaced
            }
            JournalEntry::Remove { file, .. } => Some(*file),
        }
    }

    pub(super) fn touches(&self, name: &str) -> bool {
        match self {
            JournalEntry::Create { path } | JournalEntry::Remove { path, .. } => path == name,
            JournalEntry::Rename { from, to, .. } => from == name || to == name,
            JournalEntry::RenameAll { from, to, .. } => {
                name.starts_with(from) || name.starts_with(to)
            }
        }
    }
}
