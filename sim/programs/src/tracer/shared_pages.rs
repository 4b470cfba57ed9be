//! The memory that the simulator shares with all processes of a boot: the times that `vdso_code` and
//! `rdtsc_sites` read, and the state from which `fast_path_code` handles syscalls. One thread runs at
//! a time, so they need no locks, and updating them takes no syscall.
#![allow(unsafe_code)]

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io;
use std::mem::offset_of;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use bytemuck::{Pod, Zeroable};
use host::Rng;
use memmap2::MmapRaw;
use rustix::fs::{MemfdFlags, memfd_create};

use super::fast_path_code::FastPathData;
use super::rdtsc_sites::{PAUSE_NS_PER_READ, STUB_READS_PER_UPDATE, TimeStampCounter};
use super::vdso_code::{ClockData, READS_PER_UPDATE};
use crate::abi::PAGE_BYTES;

/// The size of the mapping.
pub const SHARED_BYTES: u64 = (size_of::<SharedData>() as u64).next_multiple_of(PAGE_BYTES);
/// The offset of the [`FastPathData`] in the mapping. The [`ClockData`] is at its start.
pub const FAST_PATH_OFFSET: u64 = offset_of!(SharedData, fast_path) as u64;
/// The offset of the [`TimeStampCounter`] in the mapping.
pub const TIME_STAMP_OFFSET: u64 = offset_of!(SharedData, time_stamp_counter) as u64;

#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
struct SharedData {
    clock: ClockData,
    time_stamp_counter: TimeStampCounter,
    fast_path: FastPathData,
}

pub struct SharedPages {
    file: File,
    mapping: RefCell<MmapRaw>,
    /// The part of the budget of clock reads that the running thread does not see, so that it stops early.
    withheld_reads: Cell<u64>,
    /// The number of clock reads once the whole budget is spent.
    granted_reads: Cell<u64>,
}

impl SharedPages {
    /// `rng` determines how long each read of a clock takes.
    pub fn new(mut rng: Rng) -> io::Result<SharedPages> {
        let file = File::from(memfd_create("wavetank", MemfdFlags::CLOEXEC)?);
        file.set_len(SHARED_BYTES)?;
        let mapping = RefCell::new(MmapRaw::map_raw(&file)?);
        let pages = SharedPages {
            file,
            mapping,
            withheld_reads: Cell::new(0),
            granted_reads: Cell::new(0),
        };
        pages.with_data(|data| {
            data.clock.random_state = rng.bits();
            data.time_stamp_counter = TimeStampCounter::new(&mut rng);
        });
        Ok(pages)
    }

    /// The file that processes map.
    pub fn file(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }

    /// `access` must not resume a thread.
    fn with_data<T>(&self, access: impl FnOnce(&mut SharedData) -> T) -> T {
        let mapping = self.mapping.borrow_mut();
        // SAFETY: the mapping is large enough and aligned, and any bytes are a valid value. The
        // borrow excludes other references, and every thread that shares the memory is stopped.
        access(unsafe { &mut *mapping.as_mut_ptr().cast() })
    }

    /// Sets the times that processes read, by clock id, and perhaps resets their budget of reads.
    pub fn publish_time(&self, now_ns: [u64; 8], resets_budget: bool) {
        self.with_data(|SharedData { clock, time_stamp_counter: counter, .. }| {
            clock.now_ns = now_ns;
            clock.spent_ns = 0;
            counter.next = counter.next.max(now_ns[libc::CLOCK_MONOTONIC as usize]);
            if resets_budget {
                let added = READS_PER_UPDATE.saturating_sub(clock.reads_left);
                self.granted_reads.update(|reads| reads + added);
                clock.reads_left = READS_PER_UPDATE;
                counter.reads_left = STUB_READS_PER_UPDATE;
            }
        });
    }

    /// How long the reads of the clocks have taken since they were published.
    pub fn time_spent_on_reads(&self) -> Duration {
        Duration::from_nanos(self.with_data(|data| data.clock.spent_ns))
    }

    /// Makes each read of `CLOCK_MONOTONIC` take `extra` longer.
    pub fn slow_monotonic_reads(&self, extra: Duration) {
        self.with_data(|data| data.clock.monotonic_extra_ns = extra.as_nanos() as u64);
    }

    pub fn clock_reads_left(&self) -> u64 {
        self.with_data(|data| data.clock.reads_left).saturating_add(self.withheld_reads.get())
    }

    /// The number of the next read of a clock, counted from 1.
    pub fn next_clock_read(&self) -> u64 {
        self.granted_reads.get().saturating_sub(self.clock_reads_left()) + 1
    }

    /// Makes the running thread stop at the read `number`, unless it stops at an earlier one anyway.
    pub fn stop_at_clock_read(&self, number: u64) {
        let Some(allowed) = number.checked_sub(self.next_clock_read()) else { return };
        self.with_data(|data| {
            let withheld = data.clock.reads_left.saturating_sub(allowed);
            data.clock.reads_left -= withheld;
            self.withheld_reads.update(|reads| reads + withheld);
        });
    }

    /// Undoes [`Self::stop_at_clock_read`]. Returns whether the next read would have stopped for that.
    pub fn release_clock_reads(&self) -> bool {
        let withheld = self.withheld_reads.take();
        withheld > 0
            && self.with_data(|data| {
                let visible = data.clock.reads_left;
                data.clock.reads_left = visible.saturating_add(withheld);
                visible == 0
            })
    }

    /// Raises the budget of `rdtsc` reads for a thread that has just paused for `pause`.
    pub fn allow_time_stamp_reads(&self, pause: Duration) {
        let reads = pause.as_nanos() as u64 / PAUSE_NS_PER_READ;
        self.with_data(|SharedData { time_stamp_counter: counter, .. }| {
            counter.reads_left = counter.reads_left.max(reads);
        });
    }

    /// The result of an `rdtsc` that has trapped.
    pub fn read_time_stamp(&self) -> u64 {
        self.with_data(|data| data.time_stamp_counter.read())
    }

    /// `access` must not resume a thread. A program's stray writes may have put anything there.
    pub fn with_fast_path<T>(&self, access: impl FnOnce(&mut FastPathData) -> T) -> T {
        self.with_data(|data| access(&mut data.fast_path))
    }
}
