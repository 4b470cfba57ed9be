//! Mappings of files and of executable memory, and System V shared memory. The real kernel handles
//! all other memory without the simulator.

use std::ops::Range;

use host::NoteKind;
use syscalls::Sysno;

use super::argument::{Address, Out};
use super::pass_to_real_kernel;
use crate::abi::structs::ShmInfo;
use crate::abi::{Errno, Fd, MapFlags, MsyncFlags, PAGE_BYTES, Protection, ShmCommand, SysResult};
use crate::context::Context;
use crate::fd::FileKind;
use crate::quota::COMMITTED_BYTES_MAX;
use crate::tracer::seccomp::NATIVE_MAPPING_BYTES_MAX;
use crate::tracer::{CodeScan, maps, scan_file};
use crate::vfs::{Device, MapRequest, ReadOnlyFile, guards, map_real_file};

/// The pages that `length` bytes from `addr` on touch. It is at least one.
fn pages(addr: Address, length: u64) -> SysResult<Range<u64>> {
    if !addr.0.is_multiple_of(PAGE_BYTES) {
        return Err(Errno::EINVAL);
    }
    let end = addr.0.saturating_add(length.max(1)).checked_next_multiple_of(PAGE_BYTES);
    Ok(addr.0..end.unwrap_or(u64::MAX))
}

pub async fn mmap(
    ctx: &Context,
    addr: Address,
    length: u64,
    prot: Protection,
    flags: MapFlags,
    fd: Fd,
    offset: u64,
) -> SysResult<Address> {
    let request = MapRequest { addr: addr.0, length, prot, flags, offset };
    let is_code = prot.contains(Protection::PROT_EXEC);
    if flags.contains(MapFlags::MAP_FIXED) {
        guards::lift(ctx, pages(addr, length)?)?;
        ctx.process().address_space().vacate(ctx.memory(), pages(addr, length)?)?;
    }
    if flags.contains(MapFlags::MAP_ANONYMOUS) {
        let address = request.inject(ctx, -1)?;
        if is_code {
            note_generated_code(ctx);
        }
        return Ok(Address(address));
    }
    let file = ctx.file(fd)?;
    if flags.contains(MapFlags::MAP_SYNC) {
        // No disk here is persistent memory.
        return Err(Errno::EOPNOTSUPP);
    }
    let access = file.flags.get();
    let stores_to_file =
        flags.contains(MapFlags::MAP_SHARED) && prot.contains(Protection::PROT_WRITE);
    if !access.is_readable() || stores_to_file && !access.is_writable() {
        return Err(Errno::EACCES);
    }
    let path = file.location().and_then(|it| it.path()).filter(|_| is_code);
    if path.is_some_and(|path| ctx.machine.vfs.forbids_exec(&path)) {
        return Err(Errno::EPERM);
    }
    let is_private_code = is_code && !flags.contains(MapFlags::MAP_SHARED);
    let (address, scan) = match &file.kind {
        FileKind::ReadOnly(ReadOnlyFile::Real(_, real)) => {
            let address = map_real_file(ctx, &real.real_path, request)?;
            if real.lower.is_some() {
                ctx.process().address_space().name_file(&real.real_path, &real.path);
            }
            (address, is_private_code.then(|| scan_file(&real.real_path)))
        }
        FileKind::Regular(regular) => {
            if stores_to_file {
                ctx.machine.vfs.seals.check_write(regular.node())?;
            }
            let (address, content) =
                ctx.machine.vfs.mappings.map(ctx, regular, request, access.is_writable()).await?;
            ctx.process()
                .address_space()
                .on_file_mapped(pages(Address(address), length)?, file.clone());
            let scan = || CodeScan::of(&std::fs::read(content).unwrap_or_default()).into();
            (address, is_private_code.then(scan))
        }
        FileKind::Device(Device::Zero) => (
            MapRequest { flags: flags | MapFlags::MAP_ANONYMOUS, ..request }.inject(ctx, -1)?,
            None,
        ),
        _ => return Err(Errno::ENODEV),
    };
    match scan.filter(|scan| scan.is_elf) {
        Some(scan) => {
            let range = address..address + length;
            ctx.process().address_space().on_code_mapped(ctx, &scan, range, offset)?
        }
        None if is_code => note_generated_code(ctx),
        None => {}
    }
    Ok(Address(address))
}

pub fn mremap(
    ctx: &Context,
    old_address: Address,
    old_size: u64,
    new_size: u64,
    flags: i32,
) -> SysResult<Address> {
    let space = ctx.process().address_space();
    let file = space.file_mapped_in(pages(old_address, old_size)?);
    guards::lift(ctx, pages(old_address, old_size)?)?;
    let moved = pass_to_real_kernel(ctx);
    let is_plausible = (NATIVE_MAPPING_BYTES_MAX..COMMITTED_BYTES_MAX).contains(&new_size);
    if moved == Err(Errno::ENOMEM) && is_plausible && flags & libc::MREMAP_MAYMOVE != 0 {
        ctx.machine.quota.note_real_limit("amount of memory");
    }
    let address = moved? as u64;
    ctx.on_unmapped(old_address.0, old_size);
    ctx.on_unmapped(address, new_size);
    if old_size == 0 {
        // This maps shared memory a second time.
        space.on_shared_memory_mapped();
    }
    if let Some(file) = file {
        space.on_file_mapped(pages(Address(address), new_size)?, file);
    }
    ctx.machine.vfs.mappings.on_remap(ctx.process(), old_address.0, address..address + new_size);
    Ok(Address(address))
}

/// The seccomp filter passes this on only with `PROT_EXEC`, or in a process that has had guards.
pub fn mprotect(ctx: &Context, addr: Address, len: u64, prot: Protection) -> SysResult {
    guards::lift(ctx, pages(addr, len)?)?;
    pass_to_real_kernel(ctx)?;
    if !prot.contains(Protection::PROT_EXEC) {
        return Ok(());
    }
    // The loader makes the stack executable for a library that asks for it.
    let may_be_new_code =
        |mapping: &maps::Mapping| mapping.range.contains(&addr.0) && mapping.name != "[stack]";
    if !ctx.process().address_space().generates_code.get()
        && maps::read(ctx.process().host_pid).iter().any(may_be_new_code)
    {
        note_generated_code(ctx);
    }
    Ok(())
}

/// The seccomp filter passes on the advice whose effect would depend on the real kernel.
pub fn madvise(ctx: &Context, addr: Address, length: u64, advice: i32) -> SysResult<i64> {
    use libc::*;
    let space = ctx.process().address_space();
    let is_in_file = space.shared_ranges.borrow().overlaps(pages(addr, length)?);
    match advice {
        // Linux frees the pages only under memory pressure, so the seed decides. The first call validates.
        MADV_FREE if ctx.process().random_u64().is_multiple_of(2) => {
            pass_to_real_kernel(ctx)?;
            ctx.thread.tracee.inject(Sysno::madvise, &[addr.0, length, MADV_DONTNEED as u64])
        }
        MADV_POPULATE_READ | MADV_POPULATE_WRITE if !is_in_file => check_mapped(ctx, addr, length),
        MADV_REMOVE if !is_in_file => pass_to_real_kernel(ctx),
        MADV_REMOVE => Err(ctx.refuse("madvise(MADV_REMOVE) of a file", Errno::EOPNOTSUPP)),
        MADV_SEQUENTIAL | MADV_WILLNEED | MADV_MERGEABLE | MADV_UNMERGEABLE | MADV_HUGEPAGE
        | MADV_NOHUGEPAGE | MADV_COLD | MADV_PAGEOUT | MADV_FREE => check_mapped(ctx, addr, length),
        _ => Err(ctx.refuse(format_args!("madvise({advice})"), Errno::EINVAL)),
    }
}

/// Fails with `ENOMEM` unless the whole range is mapped. The real `msync` does nothing else here.
fn check_mapped(ctx: &Context, addr: Address, length: u64) -> SysResult<i64> {
    ctx.thread.tracee.inject(Sysno::msync, &[addr.0, length, libc::MS_ASYNC as u64])
}

/// Every page counts as resident.
pub fn mincore(ctx: &Context, addr: Address, length: u64, vec: Address) -> SysResult {
    check_mapped(ctx, addr, length)?;
    ctx.memory().write_bytes(vec.0, &vec![1; length.div_ceil(PAGE_BYTES) as usize])
}

fn note_generated_code(ctx: &Context) {
    if !ctx.process().address_space().generates_code.replace(true) {
        let image = ctx.process().image();
        let name = image.executable.rsplit('/').next().unwrap_or_default();
        ctx.machine.host.note(NoteKind::ReplayRisk, &crate::inspect::generated_code_warning(name));
    }
}

pub async fn msync(ctx: &Context, addr: Address, length: u64, flags: MsyncFlags) -> SysResult {
    let has_conflict = flags.contains(MsyncFlags::MS_SYNC | MsyncFlags::MS_ASYNC);
    if !addr.0.is_multiple_of(PAGE_BYTES) || !MsyncFlags::all().contains(flags) || has_conflict {
        return Err(Errno::EINVAL);
    }
    let end = addr.0.checked_add(length).and_then(|end| end.checked_next_multiple_of(PAGE_BYTES));
    let range = addr.0..end.ok_or(Errno::ENOMEM)?;
    ctx.machine.vfs.mappings.msync(ctx, range, flags.contains(MsyncFlags::MS_SYNC)).await
}

pub fn shmget(ctx: &Context, key: i32, size: u64, shmflg: i32) -> SysResult<i32> {
    ctx.machine.vfs.shm.get_or_create(key, size, shmflg)
}

pub fn shmat(ctx: &Context, shmid: i32, shmaddr: Address, shmflg: i32) -> SysResult<Address> {
    ctx.machine.vfs.shm.attach(ctx, shmid, shmaddr.0, shmflg & libc::SHM_RDONLY != 0).map(Address)
}

pub fn shmdt(ctx: &Context, shmaddr: Address) -> SysResult {
    ctx.machine.vfs.shm.detach(ctx, shmaddr.0)
}

pub fn shmctl(ctx: &Context, shmid: i32, op: ShmCommand, buf: Out<ShmInfo>) -> SysResult {
    match op {
        ShmCommand::IPC_RMID => ctx.machine.vfs.shm.remove(shmid),
        ShmCommand::IPC_STAT => ctx.memory().write(buf.0, ctx.machine.vfs.shm.info(shmid)?),
        _ => Err(ctx.refuse(format_args!("shmctl({op})"), Errno::EINVAL)),
    }
}

/// Threads can switch here. On Linux it waits for other CPUs, and often widens the window of a race.
pub fn munmap(ctx: &Context, addr: Address, length: u64) -> SysResult {
    guards::lift(ctx, pages(addr, length)?)?;
    pass_to_real_kernel(ctx)?;
    ctx.on_unmapped(addr.0, length);
    Ok(())
}
