//! File metadata for `stat` and `statx`.

use filesystem::{Attributes, FileType, Timestamp};

use super::path::{Entry, Place};
use super::real::{RealFile, inode_number};
use super::{ANY_OWNER, GENERATED_DEVICE, Node, REAL_DEVICE, RealKind};
use crate::abi::structs::{FromUser, stat, statx, statx_timestamp};
use crate::abi::{Errno, PAGE_BYTES, SysResult, USER_ID};
use crate::context::Context;
use crate::fd::FileKind;

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

pub struct Metadata {
    device: u64,
    pub inode_number: u64,
    /// The type and the permissions.
    pub mode: u32,
    link_count: u32,
    size: u64,
    allocated_bytes: u64,
    attributes: Attributes,
    changed: Timestamp,
    born: Timestamp,
}

impl Metadata {
    /// The metadata of a file that is not on a mount.
    fn synthetic(mode: u32, size: u64, time: Timestamp) -> Metadata {
        Metadata {
            device: GENERATED_DEVICE,
            inode_number: 1,
            mode,
            link_count: 1,
            size,
            allocated_bytes: size.next_multiple_of(BLOCK_BYTES),
            attributes: Attributes {
                is_mtime_explicit: false,
                permissions: mode,
                uid: USER_ID,
                gid: USER_ID,
                accessed: time,
                modified: time,
            },
            changed: time,
            born: time,
        }
    }

    fn of_real(file: &RealFile) -> Metadata {
        let file_type = match file.kind {
            RealKind::File => libc::S_IFREG,
            RealKind::Directory => libc::S_IFDIR,
            RealKind::Link(_) => libc::S_IFLNK,
        };
        let metadata = Metadata::synthetic(file_type | file.permissions, file.size, file.mtime);
        match &file.lower {
            Some(lower) => Metadata {
                device: lower.mount.id,
                inode_number: lower.number,
                attributes: lower.attributes,
                ..metadata
            },
            None => {
                Metadata { device: REAL_DEVICE, inode_number: inode_number(&file.path), ..metadata }
            }
        }
    }

    fn of_node(node: &Node) -> Metadata {
        let link_count = node.link_count();
        let inode_number = node.mount.files().st_ino(node.number);
        node.with(|inode| {
            let file_type = match inode.file_type() {
                FileType::Regular => libc::S_IFREG,
                FileType::Directory => libc::S_IFDIR,
                FileType::Symlink => libc::S_IFLNK,
                FileType::Fifo => libc::S_IFIFO,
                FileType::Socket => libc::S_IFSOCK,
            };
            Metadata {
                device: node.mount.id,
                inode_number,
                mode: file_type | inode.attributes.permissions,
                // As in overlayfs, 1 says that the subdirectories are not counted.
                link_count: if inode.lower().is_some() { link_count.min(1) } else { link_count },
                size: inode.size(),
                allocated_bytes: if inode.is_directory() {
                    inode.size()
                } else {
                    inode.allocated_bytes()
                },
                attributes: inode.attributes,
                changed: inode.changed,
                born: inode.born,
            }
        })
    }

    /// Replaces [`ANY_OWNER`] with the container's user.
    fn seen_by(mut self, ctx: &Context) -> Metadata {
        if let Some(container) = &ctx.machine.vfs.container {
            let Attributes { uid, gid, .. } = &mut self.attributes;
            for (id, own) in [(uid, container.user.user.real), (gid, container.user.group.real)] {
                *id = if *id == ANY_OWNER { own } else { *id };
            }
        }
        self
    }

    pub fn of(ctx: &Context, place: &Place) -> SysResult<Metadata> {
        let (mode, size) = match &place.entry {
            Entry::Mounted(handle) => return Ok(Metadata::of_node(&handle.node).seen_by(ctx)),
            Entry::Real(file) => return Ok(Metadata::of_real(file).seen_by(ctx)),
            Entry::Missing => return Err(Errno::ENOENT),
            Entry::Generated(generate) if place.path.starts_with("/etc") => {
                (libc::S_IFREG | 0o444, generate(ctx).len() as u64)
            }
            // Files in /proc and /sys have no size on Linux.
            Entry::Generated(_) => (libc::S_IFREG | 0o444, 0),
            Entry::GeneratedDirectory(_) => (libc::S_IFDIR | 0o555, 0),
            Entry::GeneratedLink(_) | Entry::DescriptorLink(..) => (libc::S_IFLNK | 0o777, 0),
            Entry::Device(_) => (libc::S_IFCHR | 0o666, 0),
            Entry::Anonymous(file) => match &file.kind {
                FileKind::ReadOnly(file) => (libc::S_IFREG | 0o444, file.size()),
                FileKind::Socket(socket) => (libc::S_IFSOCK | socket.permissions.get(), 0),
                FileKind::Pipe(_) | FileKind::Output(_) => (libc::S_IFIFO | 0o600, 0),
                _ => (libc::S_IFCHR | 0o666, 0),
            },
        };
        let inode_number = match &place.entry {
            Entry::Anonymous(file) => ctx.machine.vfs.anonymous_inode_number(file),
            _ => inode_number(&place.path.to_string_lossy()),
        };
        let mut metadata =
            Metadata { inode_number, ..Metadata::synthetic(mode, size, Timestamp::default()) };
        let system = ctx.machine.vfs.system_owner();
        let pid = place
            .path
            .strip_prefix("/proc")
            .ok()
            .and_then(|rest| rest.iter().next()?.to_str()?.parse().ok());
        let owner = match place.entry {
            Entry::Anonymous(_) => Some(ctx.process().clone()),
            _ => pid.and_then(|pid| ctx.machine.process(pid)),
        };
        metadata.attributes.uid = owner.as_ref().map_or(system, |process| process.ucred().uid);
        metadata.attributes.gid = owner.map_or(system, |process| process.ucred().gid);
        Ok(metadata)
    }

    pub fn to_stat(&self) -> stat {
        let Attributes { uid, gid, accessed, modified, .. } = self.attributes;
        stat {
            st_dev: self.device,
            st_ino: self.inode_number,
            st_nlink: self.link_count.into(),
            st_mode: self.mode,
            st_uid: uid,
            st_gid: gid,
            st_size: self.size as i64,
            st_blksize: PAGE_BYTES as i64,
            st_blocks: (self.allocated_bytes / BLOCK_BYTES) as i64,
            st_atime: accessed.seconds as u64,
            st_atime_nsec: accessed.nanos.into(),
            st_mtime: modified.seconds as u64,
            st_mtime_nsec: modified.nanos.into(),
            st_ctime: self.changed.seconds as u64,
            st_ctime_nsec: self.changed.nanos.into(),
            ..stat::all_zero()
        }
    }

    pub fn to_statx(&self) -> statx {
        let time = |time: Timestamp| statx_timestamp {
            tv_sec: time.seconds,
            tv_nsec: time.nanos,
            __reserved: 0,
        };
        statx {
            stx_mask: libc::STATX_BASIC_STATS | libc::STATX_BTIME,
            stx_blksize: PAGE_BYTES as u32,
            stx_nlink: self.link_count,
            stx_uid: self.attributes.uid,
            stx_gid: self.attributes.gid,
            stx_mode: self.mode as u16,
            stx_ino: self.inode_number,
            stx_size: self.size,
            stx_blocks: self.allocated_bytes / BLOCK_BYTES,
            stx_atime: time(self.attributes.accessed),
            stx_btime: time(self.born),
            stx_ctime: time(self.changed),
            stx_mtime: time(self.attributes.modified),
            stx_dev_minor: self.device as u32,
            ..statx::all_zero()
        }
    }
}
