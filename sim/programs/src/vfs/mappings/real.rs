//! Makes a traced process map a file that exists for the real kernel.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use filesystem::Contents;
use rustix::fs::{MemfdFlags, memfd_create};
use syscalls::Sysno;

use crate::abi::{Errno, MapFlags, Protection, SysResult};
use crate::context::Context;
use crate::quota::COMMITTED_BYTES_MAX;
use crate::tracer::real_files;
use crate::tracer::seccomp::NATIVE_MAPPING_BYTES_MAX;

/// The arguments of `mmap`, apart from the file.
#[derive(Clone, Copy)]
pub struct MapRequest {
    pub addr: u64,
    pub length: u64,
    pub prot: Protection,
    pub flags: MapFlags,
    pub offset: u64,
}

impl MapRequest {
    /// Makes the thread call the real `mmap` with one of its real descriptors. The result must not
    /// depend on the real machine's memory, and pages must not be filled before they are counted.
    pub fn inject(self, ctx: &Context, real_fd: i64) -> SysResult<u64> {
        if self.flags.contains(MapFlags::MAP_SHARED) {
            ctx.process().address_space().on_shared_memory_mapped();
        }
        if self.flags.contains(MapFlags::MAP_HUGETLB) {
            // The host has no huge pages reserved, which is the default.
            return Err(Errno::ENOMEM);
        }
        let is_committed = self.prot.contains(Protection::PROT_WRITE)
            && self.flags.intersects(MapFlags::MAP_PRIVATE | MapFlags::MAP_ANONYMOUS)
            && !self.flags.contains(MapFlags::MAP_NORESERVE);
        if is_committed && self.length > COMMITTED_BYTES_MAX {
            return Err(Errno::ENOMEM);
        }
        let mut flags = self.flags.difference(MapFlags::MAP_POPULATE | MapFlags::MAP_LOCKED);
        if self.length > NATIVE_MAPPING_BYTES_MAX {
            flags |= MapFlags::MAP_NORESERVE;
        }
        let args = [
            self.addr,
            self.length,
            self.prot.bits().into(),
            flags.bits().into(),
            real_fd as u64,
            self.offset,
        ];
        let address = ctx.thread.tracee.inject(Sysno::mmap, &args)? as u64;
        if flags.contains(MapFlags::MAP_FIXED) {
            ctx.on_unmapped(address, self.length);
        }
        Ok(address)
    }
}

/// Makes the thread map a read-only file of the real machine, and returns the address.
pub fn map_real_file(ctx: &Context, path: &Path, request: MapRequest) -> SysResult<u64> {
    let process = ctx.process();
    let pages = process.address_space().pages;
    request.inject(ctx, process.open_real_files.descriptor(&ctx.thread.tracee, pages, path)?)
}

/// Makes the thread map a [`memory_file`], and returns the address. The file does not stay open,
/// because its memory has to be freed and its path is reused.
pub fn map_memory_file(ctx: &Context, file: &File, request: MapRequest) -> SysResult<u64> {
    let tracee = &ctx.thread.tracee;
    let pages = ctx.process().address_space().pages;
    let real_fd = real_files::open(tracee, pages, &path_for_tracees(file), libc::O_RDWR)?;
    let address = request.inject(ctx, real_fd);
    tracee.inject(Sysno::close, &[real_fd as u64])?;
    address
}

/// Creates a file in the simulator's memory.
pub fn memory_file(name: &str) -> io::Result<File> {
    Ok(memfd_create(name, MemfdFlags::CLOEXEC)?.into())
}

/// The path by which a traced process can open a file of the simulator.
pub fn path_for_tracees(file: &File) -> PathBuf {
    format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()).into()
}

/// Creates a file in the simulator's memory with the same contents and holes.
pub fn copy_to_memory_file(name: &str, contents: &Contents) -> io::Result<File> {
    let file = memory_file(name)?;
    file.set_len(contents.size())?;
    contents.extents(0..contents.size()).try_for_each(|(at, data)| file.write_all_at(&data, at))?;
    Ok(file)
}
