//! The seals of memfds. Source: "File sealing" in fcntl(2).

use std::cell::RefCell;
use std::collections::BTreeMap;

use libc::{F_SEAL_FUTURE_WRITE, F_SEAL_GROW, F_SEAL_SEAL, F_SEAL_SHRINK, F_SEAL_WRITE};

use super::{Node, NodeId};
use crate::abi::{Errno, SysResult};
use crate::context::Context;

const WRITE_SEALS: i32 = F_SEAL_WRITE | F_SEAL_FUTURE_WRITE;

/// By file, for those that were created with `MFD_ALLOW_SEALING`.
#[derive(Default)]
pub struct Seals(RefCell<BTreeMap<NodeId, i32>>);

impl Seals {
    pub fn allow(&self, node: &Node) {
        self.0.borrow_mut().insert(node.id(), 0);
    }

    /// Fails for a file on the disk.
    pub fn get(&self, node: &Node) -> SysResult<i32> {
        let seals = self.0.borrow().get(&node.id()).copied().unwrap_or(F_SEAL_SEAL);
        if node.mount.device.is_none() { Ok(seals) } else { Err(Errno::EINVAL) }
    }

    pub fn add(&self, ctx: &Context, node: &Node, added: i32) -> SysResult {
        let seals = self.get(node)?;
        if added & !(F_SEAL_SEAL | F_SEAL_SHRINK | F_SEAL_GROW | WRITE_SEALS) != 0 {
            return Err(Errno::EINVAL);
        }
        self.check(node, F_SEAL_SEAL)?;
        if added & F_SEAL_WRITE != 0
            && ctx.machine.vfs.mappings.is_mapped_writable(&ctx.machine, node)
        {
            return Err(Errno::EBUSY);
        }
        self.0.borrow_mut().insert(node.id(), seals | added);
        Ok(())
    }

    fn check(&self, node: &Node, seals: i32) -> SysResult {
        if self.get(node).unwrap_or(0) & seals == 0 { Ok(()) } else { Err(Errno::EPERM) }
    }

    pub fn check_write(&self, node: &Node) -> SysResult {
        self.check(node, WRITE_SEALS)
    }

    pub fn check_resize(&self, node: &Node, size: u64) -> SysResult {
        match node.with(|inode| inode.size()) {
            old if old < size => self.check(node, F_SEAL_GROW),
            old if old > size => self.check(node, F_SEAL_SHRINK),
            _ => Ok(()),
        }
    }
}
