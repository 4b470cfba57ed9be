//! File metadata for `stat` and `statx`. One user owns everything.
//!
//! Not modelled: separate access, change and birth times.

use std::time::Duration;

use super::path::{self, Entry};
use super::real::{RealFile, inode_number};
use super::{Inode, InodeKind, ReadOnlyFile, RealKind};
use crate::abi::structs::{FromUser, stat, statx, statx_timestamp};
use crate::abi::{Errno, PAGE_BYTES, SysResult, USER_ID};
use crate::context::Context;
use crate::fd::{FileKind, OpenFile};

/// The device of generated files, pipes and sockets.
const GENERATED_DEVICE: u64 = 2;
const REAL_DEVICE: u64 = 3;

pub struct Metadata {
    device: u64,
    pub inode_number: u64,
    /// The type and the permissions.
    pub mode: u32,
    link_count: u32,
    size: u64,
    modified: Duration,
}

impl Metadata {
    fn generated(mode: u32) -> Metadata {
        Metadata {
            device: GENERATED_DEVICE,
            inode_number: 1,
            mode,
            link_count: 1,
            size: 0,
            modified: Duration::ZERO,
        }
    }

    fn of_real(file: &RealFile) -> Metadata {
        let file_type = match file.kind {
            RealKind::File => libc::S_IFREG,
            RealKind::Directory => libc::S_IFDIR,
            RealKind::Link(_) => libc::S_IFLNK,
        };
        Metadata {
            device: REAL_DEVICE,
            inode_number: inode_number(&file.path),
            mode: file_type | file.permissions,
            link_count: 1,
            size: file.size,
            modified: Duration::from_secs(file.mtime_s),
        }
    }

    fn of_inode(inode: &Inode) -> Metadata {
        Metadata {
            device: inode.device(),
            inode_number: inode.number,
            mode: inode.kind.file_type() | inode.permissions(),
            link_count: inode.link_count(),
            size: if let InodeKind::Link(target) = &inode.kind {
                target.len() as u64
            } else {
                PAGE_BYTES
            },
            modified: inode.modified.get(),
        }
    }

    /// The metadata of an entry. The size of a regular file on the simulated disk is wrong.
    pub fn without_size(entry: &Entry) -> Option<Metadata> {
        Some(match entry {
            Entry::Disk(inode) => Metadata::of_inode(inode),
            Entry::Real(file) => Metadata::of_real(file),
            Entry::Generated(_) => Metadata::generated(libc::S_IFREG | 0o444),
            Entry::GeneratedDirectory(_) => Metadata::generated(libc::S_IFDIR | 0o555),
            Entry::GeneratedLink(_) | Entry::Anonymous(..) => {
                Metadata::generated(libc::S_IFLNK | 0o777)
            }
            Entry::Device(_) => Metadata::generated(libc::S_IFCHR | 0o666),
            Entry::Missing => return None,
        })
    }

    /// The metadata at a resolved path.
    pub async fn of_path(ctx: &Context, path: &str) -> SysResult<Metadata> {
        let entry = path::lookup(ctx, path);
        let mut metadata =
            Metadata::without_size(&entry).ok_or_else(|| path::not_found(ctx, path))?;
        match entry {
            Entry::Disk(inode) if inode.kind == InodeKind::File => {
                metadata.size = ctx.machine.vfs.disk.open(&inode).await?.len().await?;
            }
            // Files in /proc and /sys have no size on Linux.
            Entry::Generated(generate) if path.starts_with("/etc/") => {
                metadata.size = generate(ctx).len() as u64
            }
            _ => {}
        }
        Ok(metadata)
    }

    pub async fn of_file(ctx: &Context, file: &OpenFile) -> SysResult<Metadata> {
        Ok(match &file.kind {
            FileKind::Disk(file) => {
                Metadata { size: file.size().await?, ..Metadata::of_inode(&file.inode) }
            }
            FileKind::ReadOnly(ReadOnlyFile::Real(_, real)) => Metadata::of_real(real),
            FileKind::ReadOnly(file) => {
                Metadata { size: file.size(), ..Metadata::generated(libc::S_IFREG | 0o444) }
            }
            FileKind::Directory(directory) => match &directory.inode {
                Some(inode) => Metadata::of_inode(inode),
                None => Metadata::without_size(&path::lookup(ctx, &directory.path()))
                    .ok_or(Errno::ENOENT)?,
            },
            FileKind::Socket(_) => Metadata::generated(libc::S_IFSOCK | 0o777),
            FileKind::Pipe(_) | FileKind::Output(_) => Metadata::generated(libc::S_IFIFO | 0o600),
            _ => Metadata::generated(libc::S_IFCHR | 0o666),
        })
    }

    fn blocks(&self) -> u64 {
        self.size.div_ceil(512)
    }

    pub fn to_stat(&self) -> stat {
        let seconds = self.modified.as_secs();
        let nanos = self.modified.subsec_nanos().into();
        stat {
            st_dev: self.device,
            st_ino: self.inode_number,
            st_nlink: self.link_count.into(),
            st_mode: self.mode,
            st_uid: USER_ID,
            st_gid: USER_ID,
            st_size: self.size as i64,
            st_blksize: PAGE_BYTES as i64,
            st_blocks: self.blocks() as i64,
            st_atime: seconds,
            st_atime_nsec: nanos,
            st_mtime: seconds,
            st_mtime_nsec: nanos,
            st_ctime: seconds,
            st_ctime_nsec: nanos,
            ..stat::all_zero()
        }
    }

    pub fn to_statx(&self) -> statx {
        let time = statx_timestamp {
            tv_sec: self.modified.as_secs() as i64,
            tv_nsec: self.modified.subsec_nanos(),
            __reserved: 0,
        };
        statx {
            stx_mask: libc::STATX_BASIC_STATS,
            stx_blksize: PAGE_BYTES as u32,
            stx_nlink: self.link_count,
            stx_uid: USER_ID,
            stx_gid: USER_ID,
            stx_mode: self.mode as u16,
            stx_ino: self.inode_number,
            stx_size: self.size,
            stx_blocks: self.blocks(),
            stx_atime: time,
            stx_btime: time,
            stx_ctime: time,
            stx_mtime: time,
            stx_dev_minor: self.device as u32,
            ..statx::all_zero()
        }
    }
}
