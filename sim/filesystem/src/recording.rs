//! A record of everything that happened to a file system. Replaying it under any crash model gives
//! the pending operations at any point.

use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::inode::{Dentry, FileType, Inode, InodeNumber};
use crate::operation::{Change, Operation, OperationId};
use crate::ordering::PersistenceModel;
use crate::persistence::{Persistence, SyncRequest};
use crate::tree::Tree;

/// An operation in a program's terms, with the paths that its files had at the time.
#[derive(Clone, Debug)]
pub(crate) struct Label {
    /// The name of the syscall.
    pub syscall: &'static str,
    pub paths: Vec<PathBuf>,
    /// Another argument, such as a range.
    pub detail: Option<String>,
    /// The file or directory whose fsync makes the operation durable.
    pub to_sync: PathBuf,
    pub is_directory_operation: bool,
}

impl Label {
    /// `tree` is the state before `operation`.
    pub fn of(operation: &Operation, tree: &Tree) -> Label {
        let path_of = |inode| tree.path_of(inode).unwrap_or_else(|| "(unnamed file)".into());
        let file_type = tree[operation.inode].file_type();
        let show = |range: &Range<u64>| Some(format!("{range:?}"));
        let (syscall, detail) = match &operation.change {
            Change::Write(write) => ("write", show(&write.span())),
            Change::Resize { to, .. } => ("truncate", Some(to.to_string())),
            Change::Allocate(range) | Change::PunchHole(range) => ("fallocate", show(range)),
            Change::SetAttributes(new) => {
                let is_chmod = new.permissions != tree[operation.inode].attributes.permissions;
                let mode = format!("{:04o}", new.permissions);
                if is_chmod { ("chmod", Some(mode)) } else { ("utimensat", None) }
            }
            Change::StartWriteback { syscall, .. } => (*syscall, None),
            Change::Create(_) if file_type == FileType::Directory => ("mkdir", None),
            Change::Create(_) if file_type == FileType::Symlink => ("symlink", None),
            Change::Create(_) => ("create", None),
            Change::Link(_) => ("link", None),
            Change::Unlink(_) if file_type == FileType::Directory => ("rmdir", None),
            Change::Unlink(_) => ("unlink", None),
            Change::Rename { .. } | Change::RenamePrefix(_) => ("rename", None),
            Change::Exchange { .. } => ("rename", Some("RENAME_EXCHANGE".into())),
        };
        let dentries: Vec<&Dentry> = match &operation.change {
            Change::RenamePrefix(rename) => vec![&rename.from, &rename.to],
            _ => operation.entry_updates().into_iter().map(|it| it.0).collect(),
        };
        let names_inode = dentries.is_empty() || matches!(operation.change, Change::Link(_));
        let entry_paths =
            dentries.iter().map(|dentry| path_of(dentry.directory).join(&dentry.name));
        Label {
            syscall,
            paths: names_inode
                .then(|| path_of(operation.inode))
                .into_iter()
                .chain(entry_paths)
                .collect(),
            detail,
            to_sync: path_of(dentries.last().map_or(operation.inode, |dentry| dentry.directory)),
            is_directory_operation: !dentries.is_empty(),
        }
    }
}

/// Shows `path` relative to `base` if it is below that. Control characters and bytes that are not
/// UTF-8 are escaped.
pub(crate) fn relative_path(path: &Path, base: &Path) -> String {
    let mut text = String::new();
    for chunk in
        path.strip_prefix(base).unwrap_or(path).as_os_str().as_encoded_bytes().utf8_chunks()
    {
        for character in chunk.valid().chars() {
            if character.is_control() {
                text.extend(character.escape_default())
            } else {
                text.push(character)
            }
        }
        text += &chunk.invalid().escape_ascii().to_string();
    }
    if text.is_empty() { ".".into() } else { text }
}

#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// With a name, the inode is installed.
    NewInode {
        number: InodeNumber,
        inode: Inode,
        name: Option<Dentry>,
    },
    Operation(Operation, Label),
    Synced(SyncRequest),
    SyncFailed {
        inode: InodeNumber,
        pages: Range<u64>,
        end: OperationId,
    },
    Printed {
        is_stdout: bool,
        bytes: Vec<u8>,
    },
    Exited(i32),
}

/// A number of steps of a recording. The power can fail after any.
pub type CrashPoint = usize;

/// The history of a file system, and of the output of the program that used it.
#[derive(Clone, Debug)]
pub struct Recording {
    pub(crate) base: Tree,
    pub(crate) steps: Vec<Step>,
}

impl Recording {
    pub(crate) fn new(base: Tree) -> Recording {
        Recording { base, steps: Vec::new() }
    }

    /// Records a write to stdout or stderr.
    pub fn add_output(&mut self, is_stdout: bool, bytes: &[u8]) {
        self.steps.push(Step::Printed { is_stdout, bytes: bytes.to_vec() });
    }

    /// Records the exit of the program.
    pub fn add_exit(&mut self, code: i32) {
        self.steps.push(Step::Exited(code));
    }

    /// The point after the last step.
    pub fn end(&self) -> CrashPoint {
        self.steps.len()
    }

    /// The number of file system operations.
    pub fn operation_count(&self) -> usize {
        let changes = self.operations().map(|(_, operation, _)| &operation.change);
        changes.filter(|change| !matches!(change, Change::StartWriteback { .. })).count()
    }

    /// The paths in the operations.
    pub fn changed_paths(&self) -> impl Iterator<Item = &Path> {
        self.operations().flat_map(|(_, _, label)| label.paths.iter().map(PathBuf::as_path))
    }

    /// The operations, each with the point right after it.
    pub(crate) fn operations(&self) -> impl Iterator<Item = (CrashPoint, &Operation, &Label)> {
        self.steps.iter().zip(1..).filter_map(|(step, point)| match step {
            Step::Operation(operation, label) => Some((point, operation, label)),
            _ => None,
        })
    }

    /// What is durable and what is pending at `point`.
    pub(crate) fn replay(
        &self,
        model: impl Into<PersistenceModel>,
        point: CrashPoint,
    ) -> Persistence {
        let mut persistence = Persistence::new(self.base.clone(), model.into());
        self.steps[..point].iter().for_each(|step| step.replay(&mut persistence));
        persistence
    }
}

impl Step {
    pub fn replay(&self, persistence: &mut Persistence) {
        match self {
            Step::NewInode { number, inode, name: Some(dentry) } => {
                persistence.durable.install_entry(dentry, *number, inode.clone());
            }
            Step::NewInode { number, inode, name: None } => {
                persistence.durable.insert(*number, inode.clone());
            }
            Step::Operation(operation, _) => persistence.push(operation.clone()),
            Step::Synced(request) => persistence.sync(request),
            Step::SyncFailed { inode, pages, end } => {
                persistence.fail_sync(*inode, pages.clone(), *end);
            }
            Step::Printed { .. } | Step::Exited(_) => {}
        }
    }

    /// Whether the step is something that a user sees, and may take for a promise.
    pub fn is_output(&self) -> bool {
        matches!(self, Step::Printed { .. } | Step::Exited(_))
    }
}
