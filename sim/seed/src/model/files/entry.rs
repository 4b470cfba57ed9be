//! Entries of the directory's journal.

/// An inode number. It identifies a file for its whole lifetime, is shared by all open handles and
/// is never reused.
pub type FileNo = u64;

/// A directory operation, with the information needed to undo it.
#[derive(Clone, Debug)]
pub(super) enum Entry {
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

impl Entry {
    /// The file that this operation left without a name.
    pub(super) fn detached(&self) -> Option<FileNo> {
        match self {
            Entry::Create { .. } => None,
            Entry::Rename { replaced, .. } | Entry::RenameAll { replaced, .. } => *replaced,
            Entry::Remove { file, .. } => Some(*file),
        }
    }

    pub(super) fn touches(&self, name: &str) -> bool {
        match self {
            Entry::Create { path } | Entry::Remove { path, .. } => path == name,
            Entry::Rename { from, to, .. } => from == name || to == name,
            Entry::RenameAll { from, to, .. } => name.starts_with(from) || name.starts_with(to),
        }
    }
}
