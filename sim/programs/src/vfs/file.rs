//! Opening files, and regular files once they are open.
//!
//! Not supported: `O_TMPFILE`.

use std::os::unix::fs::FileExt;
use std::rc::Rc;

use super::disk::{IO_CLASS, to_chunks};
use super::path::{self, Entry, LastComponent};
use super::real::RealFile;
use super::{Directory, Inode, InodeKind, Vfs};
use crate::abi::{Errno, Fd, Mode, OpenFlags, SysResult};
use crate::context::Context;
use crate::fd::FileKind;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Device {
    Null,
    Zero,
    Random,
}

/// An open file on the simulated disk.
pub struct DiskFile {
    pub file: host::File,
    pub inode: Rc<Inode>,
}

impl DiskFile {
    pub async fn open(vfs: &Vfs, inode: Rc<Inode>) -> SysResult<DiskFile> {
        Ok(DiskFile { file: vfs.disk.open(&inode).await?, inode })
    }

    pub async fn size(&self) -> SysResult<u64> {
        Ok(self.file.len().await?)
    }

    pub async fn read(&self, vfs: &Vfs, offset: u64, len: u64) -> SysResult<Vec<u8>> {
        vfs.mappings.write_back(self.inode.number).await?;
        Ok(self.file.read_at(offset, len).await?.to_bytes().to_vec())
    }

    /// Writes at `offset`, or at the end. Returns the offset after the data.
    pub async fn write(&self, vfs: &Vfs, offset: Option<u64>, data: &[u8]) -> SysResult<u64> {
        let old_size = self.size().await?;
        let start = offset.unwrap_or(old_size);
        vfs.mappings.check_size(self.inode.number, start.saturating_add(data.len() as u64))?;
        let start = match offset {
            None => self.file.append(IO_CLASS, to_chunks(data)).await?,
            Some(offset) => {
                self.file.write_at(IO_CLASS, vec![(offset, to_chunks(data))]).await?;
                offset
            }
        };
        let end = start + data.len() as u64;
        vfs.disk.on_write(&self.inode, end > old_size);
        vfs.mappings.on_write(self.inode.number, start, data);
        Ok(end)
    }

    pub async fn truncate(&self, vfs: &Vfs, size: u64) -> SysResult {
        vfs.mappings.check_size(self.inode.number, size)?;
        self.file.truncate(size).await?;
        vfs.disk.on_write(&self.inode, true);
        vfs.mappings.on_truncate(self.inode.number, size);
        Ok(())
    }
}

/// An open file whose content does not change.
pub enum ReadOnlyFile {
    Generated(Vec<u8>),
    Real(std::fs::File, Rc<RealFile>),
}

impl ReadOnlyFile {
    pub fn size(&self) -> u64 {
        match self {
            ReadOnlyFile::Generated(content) => content.len() as u64,
            ReadOnlyFile::Real(_, real) => real.size,
        }
    }

    pub fn read(&self, offset: u64, limit: usize) -> SysResult<Vec<u8>> {
        let offset = offset.min(self.size());
        let len = limit.min((self.size() - offset) as usize);
        match self {
            ReadOnlyFile::Generated(content) => Ok(content[offset as usize..][..len].to_vec()),
            ReadOnlyFile::Real(file, _) => {
                let mut data = vec![0; len];
                let len = file.read_at(&mut data, offset)?;
                data.truncate(len);
                Ok(data)
            }
        }
    }
}

/// Opens a file, as `openat` does.
pub async fn open(
    ctx: &Context,
    dirfd: Fd,
    path: &str,
    flags: OpenFlags,
    mode: Mode,
) -> SysResult<Fd> {
    if flags.contains(OpenFlags::O_TMPFILE) {
        return Err(ctx.refuse("open(O_TMPFILE)", Errno::EOPNOTSUPP));
    }
    let vfs = &ctx.machine.vfs;
    let is_exclusive = flags.contains(OpenFlags::O_CREAT | OpenFlags::O_EXCL);
    let last = LastComponent::keep_if(is_exclusive || flags.contains(OpenFlags::O_NOFOLLOW));
    let path = path::resolve(ctx, dirfd, path, last)?;
    let kind = match path::lookup(ctx, &path) {
        Entry::Missing if flags.contains(OpenFlags::O_CREAT) => {
            path::check_can_create(ctx, &path)?;
            let permissions = mode.permissions() & !ctx.process().umask.get();
            let inode = vfs.disk.create(&path, InodeKind::File, permissions).await?;
            FileKind::Disk(DiskFile::open(vfs, inode).await?)
        }
        Entry::Missing => return Err(path::not_found(ctx, &path)),
        _ if is_exclusive => return Err(Errno::EEXIST),
        entry if entry.is_directory() && flags.is_writable() => return Err(Errno::EISDIR),
        entry if entry.is_directory() => FileKind::Directory(Directory::at(vfs, &path)),
        _ if flags.contains(OpenFlags::O_DIRECTORY) => return Err(Errno::ENOTDIR),
        // `O_PATH` opens the link itself, which is only good for `fstat`.
        entry if entry.link_target().is_some() && flags.contains(OpenFlags::O_PATH) => {
            FileKind::Directory(Directory::at(vfs, &path))
        }
        entry if entry.link_target().is_some() => return Err(Errno::ELOOP),
        Entry::Disk(inode) => open_inode(ctx, inode, flags).await?,
        Entry::Real(real) if flags.is_writable() => {
            FileKind::Disk(copy_to_disk(vfs, &real, flags).await?)
        }
        Entry::Real(real) => {
            FileKind::ReadOnly(ReadOnlyFile::Real(std::fs::File::open(&real.real_path)?, real))
        }
        Entry::Generated(generate) => FileKind::ReadOnly(ReadOnlyFile::Generated(generate(ctx))),
        Entry::Device(device) => FileKind::Device(device),
        Entry::Anonymous(file, _) => {
            return ctx.process().add_fd(file, flags.contains(OpenFlags::O_CLOEXEC), Fd(0));
        }
        Entry::GeneratedDirectory(_) | Entry::GeneratedLink(_) => unreachable!("handled above"),
    };
    ctx.process().open(kind, flags)
}

async fn open_inode(ctx: &Context, inode: Rc<Inode>, flags: OpenFlags) -> SysResult<FileKind> {
    let vfs = &ctx.machine.vfs;
    match inode.kind {
        InodeKind::Fifo => Ok(FileKind::Pipe(vfs.fifos.open(ctx, inode.number, flags).await?)),
        InodeKind::File => {
            let file = DiskFile::open(vfs, inode).await?;
            if flags.is_writable() && flags.contains(OpenFlags::O_TRUNC) {
                file.truncate(vfs, 0).await?;
            }
            Ok(FileKind::Disk(file))
        }
        _ => Err(Errno::ENXIO),
    }
}

/// Gives the host its own copy of a real file that a program opens for writing.
async fn copy_to_disk(vfs: &Vfs, real: &RealFile, flags: OpenFlags) -> SysResult<DiskFile> {
    let content = if flags.contains(OpenFlags::O_TRUNC) {
        Vec::new()
    } else {
        std::fs::read(&real.real_path)?
    };
    let inode = vfs.disk.create(&real.path, InodeKind::File, 0o644).await?;
    let file = DiskFile::open(vfs, inode).await?;
    file.write(vfs, None, &content).await?;
    Ok(file)
}
