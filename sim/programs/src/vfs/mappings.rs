//! Memory-mapped files. The real kernel maps files of the real machine: the tracee opens, maps and
//! closes the file.
//!
//! A file on the simulated disk is mapped through an in-memory shadow copy. Write syscalls update
//! both. Writes through a shared mapping reach the disk every 100 ms, and when the program calls
//! `fsync` or `msync`, reads the file with a syscall, or exits. After a crash, newer writes carry
//! over to the next boot, as in a page cache.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use rustix::fs::{MemfdFlags, memfd_create};
use syscalls::Sysno;

use super::disk::{IO_CLASS, to_chunks};
use super::{DirtyPages, DiskFile, Inode};
use crate::abi::{Errno, MapFlags, PAGE_BYTES, Protection, SysResult};
use crate::context::Context;
use crate::machine::Machine;
use crate::process::Process;
use crate::sched::futex::FutexKey;
use crate::tracer::maps::{self, Mapping};

/// How much of a mapped file is compared at once. It fits in a CPU cache.
const SCAN_BYTES: usize = 128 << 10;
/// The simulator keeps a copy of each mapped file in memory.
const FILE_BYTES_MAX: u64 = 4 << 30;
const WRITE_BACK_INTERVAL: Duration = Duration::from_millis(100);
/// Each shadow is an open file of the simulator. At this number, and each time that it doubles, the
/// unused ones are closed immediately.
const MANY_SHADOWS: usize = 64;
/// The name of a shadow in `/proc/PID/maps`.
const SHADOW_NAME: &str = "wavetank-shadow";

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
    /// Makes the thread call the real `mmap` with one of its real descriptors.
    pub fn inject(self, ctx: &Context, real_fd: i64) -> SysResult<u64> {
        let args = [
            self.addr,
            self.length,
            self.prot.bits().into(),
            self.flags.bits().into(),
            real_fd as u64,
            self.offset,
        ];
        Ok(ctx.thread.tracee.inject(Sysno::mmap, &args)? as u64)
    }
}

/// Makes the thread map a file of the real machine, and returns the address.
pub fn map_real_file(
    ctx: &Context,
    path: &Path,
    is_writable: bool,
    request: MapRequest,
) -> SysResult<u64> {
    let scratch = ctx.process().address_space().pages.scratch();
    ctx.memory().write_bytes(scratch, &[path.as_os_str().as_bytes(), &[0]].concat())?;
    let access = if is_writable { libc::O_RDWR } else { libc::O_RDONLY };
    let real_fd =
        ctx.thread.tracee.inject(Sysno::open, &[scratch, (access | libc::O_CLOEXEC) as u64])?;
    let address = request.inject(ctx, real_fd);
    ctx.thread.tracee.inject(Sysno::close, &[real_fd as u64])?;
    address
}

/// Creates a file in the simulator's memory.
pub(super) fn memory_file(name: &str) -> std::io::Result<std::fs::File> {
    Ok(memfd_create(name, MemfdFlags::CLOEXEC)?.into())
}

/// The path by which a traced process can open a file of the simulator.
pub(super) fn path_for_tracees(file: &std::fs::File) -> PathBuf {
    format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()).into()
}

/// A shared mapping of a file on the simulated disk.
#[derive(Clone, Debug)]
pub struct SharedMapping {
    range: Range<u64>,
    inode_number: u64,
    offset: u64,
}

/// The in-memory copy of a mapped file.
struct Shadow {
    memory: std::fs::File,
    file: host::File,
    inode: Rc<Inode>,
    /// The content that the simulated disk has. `None` if no mapping can write.
    written_back: RefCell<Option<Vec<u8>>>,
}

impl Shadow {
    /// Returns the pages that differ from the disk, and assumes that they will be written.
    fn take_dirty_extents(&self) -> Vec<(u64, Vec<u8>)> {
        let mut written_back = self.written_back.borrow_mut();
        let mut buffer = vec![0; SCAN_BYTES];
        let mut extents: Vec<(u64, Vec<u8>)> = Vec::new();
        let blocks = written_back.iter_mut().flat_map(|content| content.chunks_mut(SCAN_BYTES));
        for (start, old) in (0..).step_by(SCAN_BYTES).zip(blocks) {
            let new = &mut buffer[..old.len()];
            if self.memory.read_exact_at(new, start).is_err() || old == new {
                continue;
            }
            let page_bytes = PAGE_BYTES as usize;
            let pages = (start..)
                .step_by(page_bytes)
                .zip(old.chunks(page_bytes).zip(new.chunks(page_bytes)));
            for (offset, (_, page)) in pages.filter(|(_, (old, new))| old != new) {
                match extents.last_mut() {
                    Some((start, data)) if *start + data.len() as u64 == offset => {
                        data.extend_from_slice(page)
                    }
                    _ => extents.push((offset, page.to_vec())),
                }
            }
            old.copy_from_slice(new);
        }
        extents
    }
}

/// The shadows of a host's mapped files, by inode number.
#[derive(Default)]
pub struct Mappings {
    shadows: RefCell<BTreeMap<u64, Rc<Shadow>>>,
    is_write_back_running: Cell<bool>,
}

impl Mappings {
    fn shadow(&self, inode_number: u64) -> Option<Rc<Shadow>> {
        self.shadows.borrow().get(&inode_number).cloned()
    }

    /// Maps a file of the simulated disk. Returns the address, and a path with the file's content.
    /// `may_write` says whether the file is open for writing, so that `mprotect` could allow it.
    pub async fn map(
        &self,
        ctx: &Context,
        file: &DiskFile,
        request: MapRequest,
        may_write: bool,
    ) -> SysResult<(u64, PathBuf)> {
        if file.size().await? > FILE_BYTES_MAX {
            return Err(ctx.refuse("mmap of a file of more than 4 GiB", Errno::ENOMEM));
        }
        let shadow = match self.shadow(file.inode.number) {
            Some(shadow) => shadow,
            None => self.create_shadow(&ctx.machine, file).await?,
        };
        let is_shared = request.flags.contains(MapFlags::MAP_SHARED);
        if is_shared && may_write && shadow.written_back.borrow().is_none() {
            let mut content = vec![0; shadow.memory.metadata()?.len() as usize];
            shadow.memory.read_exact_at(&mut content, 0)?;
            shadow.written_back.replace(Some(content));
        }
        let path = path_for_tracees(&shadow.memory);
        let address = map_real_file(ctx, &path, true, request)?;
        if is_shared {
            let mapping = SharedMapping {
                range: address..address + request.length,
                inode_number: file.inode.number,
                offset: request.offset,
            };
            ctx.process().address_space().shared_mappings.borrow_mut().push(mapping);
        }
        Ok((address, path))
    }

    async fn create_shadow(&self, machine: &Rc<Machine>, file: &DiskFile) -> SysResult<Rc<Shadow>> {
        let content = file.file.read_at(0, file.size().await?).await?;
        let mut memory = memory_file(SHADOW_NAME)?;
        content.parts().try_for_each(|part| memory.write_all(part))?;
        let shadow = Shadow {
            memory,
            file: file.file.clone(),
            inode: file.inode.clone(),
            written_back: RefCell::default(),
        };
        // Another thread may have mapped the file during the read.
        let shadow =
            self.shadows.borrow_mut().entry(file.inode.number).or_insert(Rc::new(shadow)).clone();
        if !self.is_write_back_running.replace(true) {
            machine.tasks.spawn_detached(write_back_periodically(machine.clone()));
        }
        let count = self.shadows.borrow().len();
        if count >= MANY_SHADOWS && count.is_power_of_two() {
            self.write_back_all().await?;
            self.drop_unmapped(machine);
        }
        Ok(shadow)
    }

    /// Fails if a file that can be written through a mapping would grow too large.
    pub fn check_size(&self, inode_number: u64, size: u64) -> SysResult {
        let is_writable = |shadow: Rc<Shadow>| shadow.written_back.borrow().is_some();
        let is_too_large =
            size > FILE_BYTES_MAX && self.shadow(inode_number).is_some_and(is_writable);
        if is_too_large { Err(Errno::EFBIG) } else { Ok(()) }
    }

    /// Applies a write syscall to the file's shadow.
    pub fn on_write(&self, inode_number: u64, offset: u64, data: &[u8]) {
        let Some(shadow) = self.shadow(inode_number) else { return };
        let _ = shadow.memory.write_all_at(data, offset);
        if let Some(content) = &mut *shadow.written_back.borrow_mut() {
            let range = offset as usize..offset as usize + data.len();
            content.resize(content.len().max(range.end), 0);
            content[range].copy_from_slice(data);
        }
    }

    pub fn on_truncate(&self, inode_number: u64, size: u64) {
        let Some(shadow) = self.shadow(inode_number) else { return };
        let _ = shadow.memory.set_len(size);
        if let Some(content) = &mut *shadow.written_back.borrow_mut() {
            content.resize(size as usize, 0);
        }
    }

    /// Writes to the simulated disk what was written through the mappings of one file.
    pub async fn write_back(&self, inode_number: u64) -> SysResult {
        let Some(shadow) = self.shadow(inode_number) else { return Ok(()) };
        let extents: Vec<_> = shadow
            .take_dirty_extents()
            .iter()
            .map(|(offset, data)| (*offset, to_chunks(data)))
            .collect();
        if !extents.is_empty() {
            shadow.file.write_at(IO_CLASS, extents).await?;
        }
        Ok(())
    }

    pub async fn write_back_all(&self) -> SysResult {
        let inode_numbers: Vec<u64> = self.shadows.borrow().keys().copied().collect();
        for inode_number in inode_numbers {
            self.write_back(inode_number).await?;
        }
        Ok(())
    }

    /// Takes what has not been written back, at the end of a boot.
    pub fn dirty_pages(&self) -> DirtyPages {
        let mut pages = DirtyPages::default();
        self.shadows
            .borrow()
            .values()
            .for_each(|shadow| pages.add(&shadow.inode, shadow.take_dirty_extents()));
        pages
    }

    /// Writes back the files that are mapped in `range`, and fsyncs them if `is_synchronous`.
    pub async fn msync(&self, ctx: &Context, range: Range<u64>, is_synchronous: bool) -> SysResult {
        let mappings = ctx.process().address_space().shared_mappings.borrow().clone();
        let overlapping = mappings
            .iter()
            .filter(|mapping| mapping.range.start < range.end && range.start < mapping.range.end);
        for inode_number in overlapping.map(|mapping| mapping.inode_number).collect::<BTreeSet<_>>()
        {
            self.write_back(inode_number).await?;
            let writable =
                self.shadow(inode_number).filter(|shadow| shadow.written_back.borrow().is_some());
            if let Some(shadow) = writable.filter(|_| is_synchronous) {
                ctx.machine.vfs.disk.fsync(&shadow.file, &shadow.inode, false).await?;
            }
        }
        Ok(())
    }

    /// The identity of the futex word at `address`.
    pub fn futex_key(&self, process: &Process, address: u64, is_private: bool) -> FutexKey {
        let space = process.address_space();
        if is_private {
            return FutexKey::Private { address_space: space.id, address };
        }
        let mappings = space.shared_mappings.borrow();
        // The latest mapping at an address is the current one, unless it has been unmapped.
        let mapping = mappings.iter().rev().find(|mapping| mapping.range.contains(&address));
        match mapping.filter(|_| mapped_shadows(process).any(|real| real.range.contains(&address)))
        {
            Some(mapping) => FutexKey::File {
                inode: mapping.inode_number,
                offset: mapping.offset + (address - mapping.range.start),
            },
            None => FutexKey::Shared { address },
        }
    }

    /// Closes the shadows that no process maps. `munmap` is not intercepted, so this asks the real
    /// kernel.
    fn drop_unmapped(&self, machine: &Machine) {
        let processes = machine.live_processes();
        let mapped: BTreeSet<u64> = processes
            .iter()
            .flat_map(|process| mapped_shadows(process))
            .map(|real| real.inode)
            .collect();
        let is_mapped = |shadow: &Shadow| {
            shadow.memory.metadata().is_ok_and(|file| mapped.contains(&file.ino()))
        };
        let mut shadows = self.shadows.borrow_mut();
        // A shadow with another reference is about to be mapped.
        shadows.retain(|_, shadow| Rc::strong_count(shadow) > 1 || is_mapped(shadow));
        for process in processes {
            process
                .address_space()
                .shared_mappings
                .borrow_mut()
                .retain(|mapping| shadows.contains_key(&mapping.inode_number));
        }
    }
}

fn mapped_shadows(process: &Process) -> impl Iterator<Item = Mapping> + use<> {
    maps::read(process.host_pid).into_iter().filter(|mapping| mapping.name.contains(SHADOW_NAME))
}

/// Runs while there are shadows.
async fn write_back_periodically(machine: Rc<Machine>) {
    let mappings = &machine.vfs.mappings;
    let mut last_turns = 0;
    while !mappings.shadows.borrow().is_empty() {
        machine.clocks.host.sleep(WRITE_BACK_INTERVAL).await;
        if std::mem::replace(&mut last_turns, machine.turns.get()) == machine.turns.get() {
            continue;
        }
        if mappings.write_back_all().await.is_err() {
            break;
        }
        mappings.drop_unmapped(&machine);
    }
    mappings.is_write_back_running.set(false);
}
