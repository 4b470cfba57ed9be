//! The ring of completion events, which is in the program's memory at the address that is the id of
//! its context. libaio and others consume events from it without a syscall, by advancing `head`.

use std::cell::Cell;
use std::ops::Range;

use crate::abi::structs::{AioRingHeader, IoEvent};
use crate::abi::{MapFlags, PAGE_BYTES, Protection, Ptr, SysResult, field};
use crate::context::Context;
use crate::tracer::Memory;
use crate::vfs::MapRequest;

/// Tells a program that it may read the ring itself.
const MAGIC: u32 = 0xa10a_10a1;
const HEADER_BYTES: u64 = size_of::<AioRingHeader>() as u64;
const EVENT_BYTES: u64 = size_of::<IoEvent>() as u64;

pub struct Ring {
    pub memory: Memory,
    header: Ptr<AioRingHeader>,
    slot_count: u32,
    /// The slot of the next event. The program can overwrite the copy in the header.
    tail: Cell<u32>,
}

impl Ring {
    /// Maps a ring for at least `event_count` events into the calling process. It has the size that
    /// Linux chooses, which decides when `io_submit` fails with `EAGAIN`.
    pub fn map(ctx: &Context, event_count: u32) -> SysResult<Ring> {
        let wanted_slots = 2 * u64::from(event_count).max(4 * ctx.machine.program.cores) + 2;
        let length = (HEADER_BYTES + wanted_slots * EVENT_BYTES).next_multiple_of(PAGE_BYTES);
        let request = MapRequest {
            addr: 0,
            length,
            prot: Protection::PROT_READ | Protection::PROT_WRITE,
            flags: MapFlags::MAP_PRIVATE | MapFlags::MAP_ANONYMOUS,
            offset: 0,
        };
        let header = Ptr::new(request.inject(ctx, -1)?);
        let slot_count = ((length - HEADER_BYTES) / EVENT_BYTES) as u32;
        let empty = AioRingHeader {
            nr: slot_count,
            magic: MAGIC,
            compat_features: 1,
            header_length: HEADER_BYTES as u32,
            ..AioRingHeader::default()
        };
        ctx.memory().write(header, empty)?;
        Ok(Ring { memory: ctx.memory(), header, slot_count, tail: Cell::new(0) })
    }

    pub fn addresses(&self) -> Range<u64> {
        self.header.address..self.slot(self.slot_count).address
    }

    fn slot(&self, index: u32) -> Ptr<IoEvent> {
        Ptr::new(self.header.address + HEADER_BYTES).element(index as usize)
    }

    fn head(&self) -> SysResult<u32> {
        Ok(self.memory.read(field!(self.header, AioRingHeader.head))? % self.slot_count)
    }

    fn unread_from(&self, head: u32) -> u32 {
        (self.tail.get() + self.slot_count - head) % self.slot_count
    }

    /// How many more events fit. One slot stays empty, or a full ring would look like an empty one.
    pub fn free_slots(&self) -> SysResult<usize> {
        Ok((self.slot_count - 1 - self.unread_from(self.head()?)) as usize)
    }

    /// Appends an event, for which the caller has kept a slot free.
    pub fn push(&self, event: IoEvent) -> SysResult {
        self.memory.write(self.slot(self.tail.get()), event)?;
        self.tail.update(|tail| (tail + 1) % self.slot_count);
        self.memory.write(field!(self.header, AioRingHeader.tail), self.tail.get())
    }

    /// Moves up to `limit` events to the array `to`, and returns their number. After a failure, the
    /// events are still in the ring.
    pub fn pop_into(&self, to: Ptr<IoEvent>, limit: usize) -> SysResult<usize> {
        let head = self.head()?;
        let count = limit.min(self.unread_from(head) as usize);
        if count == 0 {
            return Ok(0);
        }
        let before_wrap = count.min((self.slot_count - head) as usize);
        let mut events = self.memory.read_array(self.slot(head), before_wrap)?;
        events.extend(self.memory.read_array(self.slot(0), count - before_wrap)?);
        self.memory.write_array(to, &events)?;
        let head = (head + count as u32) % self.slot_count;
        self.memory.write(field!(self.header, AioRingHeader.head), head)?;
        Ok(count)
    }
}
