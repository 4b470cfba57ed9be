//! Entries of the directory's journal.

/// Names a file for as long as it exists, the same for all who have it open; never used twice.
pub type FileNo = u64;

/// How to undo an operation on the directory.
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
    /// All names that begin with `from` begin with `to` now. Both end in `/`, and nothing was below `to`.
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
