//! Operations on directory entries. Their errors have Linux's order of precedence. Source:
//! fs/namei.c.

use rustix::io::Errno;

use super::{FileSystem, Result};
use crate::inode::{Dentry, Inode, InodeNumber, Timestamp};
use crate::operation::Change;

/// The most names that a file can have. `EXT4_LINK_MAX`.
const LINKS_MAX: usize = 65_000;

/// What a rename does if the new name exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RenameMode {
    /// It replaces the file.
    Replace,
    /// It fails.
    NoReplace,
    /// It swaps the two files.
    Exchange,
}

impl FileSystem {
    fn check_free(&self, dentry: &Dentry) -> Result {
        if self.cached.link_count(dentry.directory) == 0 {
            return Err(Errno::NOENT);
        }
        if self.cached.lookup(dentry).is_some() { Err(Errno::EXIST) } else { Ok(()) }
    }

    /// Creates a file of any type.
    pub fn create(&mut self, dentry: &Dentry, inode: Inode, now: Timestamp) -> Result<InodeNumber> {
        self.check_free(dentry)?;
        let number = self.create_unnamed(inode, false);
        self.perform(number, Change::Create(dentry.clone()), now);
        Ok(number)
    }

    /// Gives a file another name.
    pub fn link(&mut self, inode: InodeNumber, dentry: &Dentry, now: Timestamp) -> Result {
        self.check_free(dentry)?;
        if self.cached[inode].is_directory() {
            return Err(Errno::PERM);
        }
        if self.cached[inode].links().is_empty() && !self.linkable.remove(&inode) {
            return Err(Errno::NOENT);
        }
        if self.cached[inode].links().len() >= LINKS_MAX {
            return Err(Errno::MLINK);
        }
        self.perform(inode, Change::Link(dentry.clone()), now);
        Ok(())
    }

    /// Removes the name of a file, or an empty directory.
    pub fn remove(&mut self, dentry: &Dentry, now: Timestamp) -> Result {
        let inode = self.cached.lookup(dentry).ok_or(Errno::NOENT)?;
        if self.cached[inode].entries().next().is_some() {
            return Err(Errno::NOTEMPTY);
        }
        self.perform(inode, Change::Unlink(dentry.clone()), now);
        self.delete_if_unused(inode);
        Ok(())
    }

    /// Returns the errors of a rename that precede its permission checks. Otherwise returns the
    /// inode that moves, and the one that has the new name.
    pub fn look_up_rename(
        &self,
        from: &Dentry,
        to: &Dentry,
        mode: RenameMode,
    ) -> Result<(InodeNumber, Option<InodeNumber>)> {
        let inode = self.cached.lookup(from).ok_or(Errno::NOENT)?;
        let target = self.cached.lookup(to);
        match (mode, target) {
            (RenameMode::NoReplace, Some(_)) => return Err(Errno::EXIST),
            (RenameMode::Exchange, None) => return Err(Errno::NOENT),
            (_, None) => self.check_free(to)?,
            _ => {}
        }
        if self.is_inside(to, inode) {
            return Err(Errno::INVAL);
        }
        if target.is_some_and(|target| self.is_inside(from, target)) {
            return Err(if mode == RenameMode::Exchange { Errno::INVAL } else { Errno::NOTEMPTY });
        }
        Ok((inode, target))
    }

    /// Whether `dentry` is in `directory`, at any depth.
    fn is_inside(&self, dentry: &Dentry, directory: InodeNumber) -> bool {
        let mut ancestry = std::iter::once(dentry).chain(self.cached.ancestry(dentry.directory));
        ancestry.any(|above| above.directory == directory)
    }

    /// Renames a file or a directory.
    pub fn rename(
        &mut self,
        from: &Dentry,
        to: &Dentry,
        mode: RenameMode,
        now: Timestamp,
    ) -> Result {
        let (inode, target) = self.look_up_rename(from, to, mode)?;
        let [from, to] = [from, to].map(Dentry::clone);
        match target {
            Some(target) if target == inode => {}
            Some(other) if mode == RenameMode::Exchange => {
                self.perform(inode, Change::Exchange { from, to, other }, now);
            }
            Some(target) => {
                match (self.cached[inode].is_directory(), self.cached[target].is_directory()) {
                    (true, false) => return Err(Errno::NOTDIR),
                    (false, true) => return Err(Errno::ISDIR),
                    _ if self.cached[target].entries().next().is_some() => {
                        return Err(Errno::NOTEMPTY);
                    }
                    _ => {}
                }
                self.start_writeback(inode, "rename");
                self.perform(inode, Change::Rename { from, to, replaced: Some(target) }, now);
                self.delete_if_unused(target);
            }
            None => self.perform(inode, Change::Rename { from, to, replaced: None }, now),
        }
        Ok(())
    }
}
