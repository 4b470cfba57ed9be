//! Reports failed write-back once to each open file description. Source:
//! Documentation/core-api/errseq.rst in Linux.

use std::cell::Cell;

use filesystem::{ErrorCursor, InodeNumber, SUPERBLOCK};

use super::Node;
use crate::abi::{Errno, SysResult};

/// The errors that one description has reported.
pub struct WriteErrors {
    node: Node,
    of_file: Cell<ErrorCursor>,
    of_file_system: Cell<ErrorCursor>,
}

impl WriteErrors {
    pub fn new(node: &Node) -> WriteErrors {
        let cursor = |inode| node.mount.files().error_cursor(inode).into();
        WriteErrors {
            node: node.clone(),
            of_file: cursor(node.number),
            of_file_system: cursor(SUPERBLOCK),
        }
    }

    /// Fails with `EIO` if the file has had an error since the last call.
    pub fn check_file(&self) -> SysResult {
        self.check(self.node.number, &self.of_file)
    }

    /// The same for all files of the mount, as `syncfs` reports them.
    pub fn check_file_system(&self) -> SysResult {
        self.check(SUPERBLOCK, &self.of_file_system)
    }

    fn check(&self, inode: InodeNumber, cursor: &Cell<ErrorCursor>) -> SysResult {
        let mount = &self.node.mount;
        let mut advanced = cursor.get();
        let has_failed = mount.files().take_write_error(inode, &mut advanced);
        cursor.set(advanced);
        if !has_failed {
            return Ok(());
        }
        mount.device.iter().for_each(|device| device.on_write_error_reported());
        Err(Errno::EIO)
    }
}
