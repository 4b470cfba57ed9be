//! System V shared memory, which PostgreSQL uses to detect another server on its data files. A
//! segment is a file in the simulator's memory that processes map. It lasts until the program
//! restarts. Source: shmget(2), shmop(2), shmctl(2).
//!
//! Not supported: owners, permissions, semaphores and message queues.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use syscalls::Sysno;

use super::mappings::{MapRequest, map_memory_file, memory_file};
use crate::abi::structs::ShmInfo;
use crate::abi::{Errno, MapFlags, Protection, SysResult};
use crate::context::Context;
use crate::process::Process;

struct Segment {
    /// `IPC_PRIVATE` once the segment has been removed.
    key: i32,
    size: u64,
    memory: std::fs::File,
    /// The processes that have attached it, and the addresses.
    attachments: Vec<(Weak<Process>, u64)>,
}

impl Segment {
    fn attachment_count(&self) -> usize {
        let processes = self.attachments.iter().filter_map(|(process, _)| process.upgrade());
        processes.filter(|process| !process.has_exited()).count()
    }
}

/// The segments of a host, by id.
#[derive(Default)]
pub struct Segments(RefCell<BTreeMap<i32, Segment>>);

impl Segments {
    pub fn get_or_create(&self, key: i32, size: u64, flags: i32) -> SysResult<i32> {
        let may_create = flags & libc::IPC_CREAT != 0;
        let is_exclusive = flags & libc::IPC_EXCL != 0;
        let mut segments = self.0.borrow_mut();
        match segments.iter().find(|(_, segment)| key != libc::IPC_PRIVATE && segment.key == key) {
            Some(_) if may_create && is_exclusive => return Err(Errno::EEXIST),
            Some((_, segment)) if size > segment.size => return Err(Errno::EINVAL),
            Some((id, _)) => return Ok(*id),
            None if key != libc::IPC_PRIVATE && !may_create => return Err(Errno::ENOENT),
            None => {}
        }
        let memory = memory_file("segment")?;
        memory.set_len(size)?;
        let id = segments.last_key_value().map_or(0, |(id, _)| id + 1);
        segments.insert(id, Segment { key, size, memory, attachments: Vec::new() });
        Ok(id)
    }

    pub fn attach(&self, ctx: &Context, id: i32, addr: u64, is_read_only: bool) -> SysResult<u64> {
        let mut segments = self.0.borrow_mut();
        let segment = segments.get_mut(&id).ok_or(Errno::EINVAL)?;
        let mut request = MapRequest {
            addr,
            length: segment.size,
            prot: Protection::PROT_READ,
            flags: MapFlags::MAP_SHARED,
            offset: 0,
        };
        request.prot.set(Protection::PROT_WRITE, !is_read_only);
        request.flags.set(MapFlags::MAP_FIXED, addr != 0);
        let address = map_memory_file(ctx, &segment.memory, request)?;
        segment.attachments.push((Rc::downgrade(ctx.process()), address));
        Ok(address)
    }

    /// Detaches the segment at `address`, which the caller may have inherited from its parent.
    pub fn detach(&self, ctx: &Context, address: u64) -> SysResult {
        let mut segments = self.0.borrow_mut();
        let is_there =
            |segment: &&mut Segment| segment.attachments.iter().any(|(_, other)| *other == address);
        let segment = segments.values_mut().find(is_there).ok_or(Errno::EINVAL)?;
        let caller = Rc::as_ptr(ctx.process());
        segment
            .attachments
            .retain(|(process, other)| process.as_ptr() != caller || *other != address);
        ctx.process().address_space().on_unmap(&(address..address + segment.size));
        ctx.thread.tracee.inject(Sysno::munmap, &[address, segment.size]).map(drop)
    }

    pub fn remove(&self, id: i32) -> SysResult {
        let mut segments = self.0.borrow_mut();
        let segment = segments.get_mut(&id).ok_or(Errno::EINVAL)?;
        segment.key = libc::IPC_PRIVATE;
        if segment.attachment_count() == 0 {
            segments.remove(&id);
        }
        Ok(())
    }

    pub fn info(&self, id: i32) -> SysResult<ShmInfo> {
        let segments = self.0.borrow();
        let segment = segments.get(&id).ok_or(Errno::EINVAL)?;
        let shm_nattch = segment.attachment_count() as u64;
        Ok(ShmInfo { key: segment.key, shm_segsz: segment.size, shm_nattch, ..ShmInfo::default() })
    }
}
