//! Catches the stores to shared mappings that cannot wait for a collection:
//!
//! - a store to a hole while the disk is nearly full, which may have to raise SIGBUS;
//! - a store to a page that the device lacks, which repairs it even if no byte changes.
//!
//! Such pages are *guarded*: made read-only in the real process until the first store, much as Linux
//! does with every clean page. Source: `ext4_page_mkwrite` in fs/ext4/inode.c.

use std::io;
use std::ops::Range;

use filesystem::{PAGE_BYTES, RangeSet};
use syscalls::Sysno;

use super::shadow::{Shadow, mapped_shadows};
use crate::abi::{SigInfo, Signal};
use crate::context::Context;
use crate::process::forced_signal;
use crate::tracer::{Buffers, sys};
use crate::vfs::Node;

/// With this much free space, stores are collected long before they could fill the disk.
const AMPLE_BYTES: u64 = 1 << 30;

/// What decides which pages need a guard.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Conditions {
    layout_version: u64,
    damage_count: u64,
    is_short_of_space: bool,
}

/// The guarded pages of an address space.
#[derive(Clone, Default)]
pub struct Guards {
    addresses: RangeSet,
    set_for: Option<Conditions>,
}

/// `None` if no page needs a guard.
fn conditions(ctx: &Context) -> Option<Conditions> {
    let vfs = &ctx.machine.vfs;
    let free_bytes = vfs.disk.files().free_bytes();
    let damage_count = vfs.disk.files().damage_count();
    let shadows = vfs.mappings.shadows.borrow();
    let writable = shadows.values().filter(|shadow| shadow.is_writable_on_disk());
    let hole_bytes = writable.map(|shadow| {
        shadow.handle.node.with(|file| {
            file.size().next_multiple_of(PAGE_BYTES).saturating_sub(file.allocated_bytes())
        })
    });
    let is_short_of_space = free_bytes < AMPLE_BYTES && free_bytes < hole_bytes.sum();
    let layout_version = vfs.mappings.layout_version.get();
    (is_short_of_space || damage_count > 0).then_some(Conditions {
        layout_version,
        damage_count,
        is_short_of_space,
    })
}

/// Brings the guards of the thread's process up to date, before its turn.
pub fn update(ctx: &Context) -> io::Result<()> {
    let space = ctx.process().address_space();
    if space.shared_ranges.borrow().is_empty() {
        return Ok(());
    }
    let conditions = conditions(ctx);
    if space.guards.borrow().set_for == conditions {
        return Ok(());
    }
    let mappings = &ctx.machine.vfs.mappings;
    let guards_holes = conditions.is_some_and(|it| it.is_short_of_space);
    if guards_holes {
        // These stores were made while there was space.
        mappings.collect_on_disk(&ctx.machine);
    } else {
        lift(ctx, 0..u64::MAX)?;
    }
    for mapping in mapped_shadows(ctx.process()).filter(|it| it.permissions == "rw-s") {
        let Some(shadow) = mappings.shadow_of(&mapping).filter(|it| it.is_writable_on_disk())
        else {
            continue;
        };
        let address_of = |offset| mapping.range.start + (offset - mapping.offset);
        for pages in pages_to_guard(&shadow, guards_holes)
            .within(mapping.offset..mapping.offset_of(mapping.range.end))
        {
            let addresses = address_of(pages.start)..address_of(pages.end);
            protect(ctx, &addresses, libc::PROT_READ)?;
            space.guards.borrow_mut().addresses.insert(addresses);
        }
    }
    space.guards.borrow_mut().set_for = conditions;
    Ok(())
}

fn pages_to_guard(shadow: &Shadow, guards_holes: bool) -> RangeSet {
    let Node { mount, number } = &shadow.handle.node;
    let files = mount.files();
    let mut pages = RangeSet::default();
    if guards_holes {
        let contents = files.contents(*number);
        pages = contents.allocated().gaps(whole_pages(0..contents.size()));
        // The program may have reserved these by storing zeroes, which no collection can see.
        shadow.resident_pages().iter().for_each(|touched| pages.remove(touched));
    }
    pages.extend(files.stale_on_device(*number).iter().map(whole_pages));
    pages
}

fn whole_pages(range: Range<u64>) -> Range<u64> {
    range.start / PAGE_BYTES * PAGE_BYTES..range.end.div_ceil(PAGE_BYTES).saturating_mul(PAGE_BYTES)
}

/// Removes the guards in `range`. The next turn restores those that are still needed.
pub fn lift(ctx: &Context, range: Range<u64>) -> io::Result<()> {
    let space = ctx.process().address_space();
    let guarded: Vec<_> = space.guards.borrow().addresses.within(range).collect();
    for addresses in guarded {
        space.guards.borrow_mut().set_for = None;
        unguard(ctx, addresses)?;
    }
    Ok(())
}

fn unguard(ctx: &Context, addresses: Range<u64>) -> io::Result<()> {
    protect(ctx, &addresses, libc::PROT_READ | libc::PROT_WRITE)?;
    ctx.process().address_space().guards.borrow_mut().addresses.remove(addresses);
    Ok(())
}

fn protect(ctx: &Context, addresses: &Range<u64>, protection: i32) -> io::Result<()> {
    let instruction = ctx.process().address_space().pages.syscall_instruction();
    let args = [addresses.start, addresses.end - addresses.start, protection as u64];
    ctx.thread.tracee.inject_at_any_stop(instruction, Sysno::mprotect, &args).map_err(|error| {
        io::Error::other(format!(
            "cannot watch a mapping for stores; check `vm.max_map_count`: {error}"
        ))
    })
}

/// Dirties a guarded page and removes its guard. Returns `false` if there is no space for it.
fn admit_store(ctx: &Context, address: u64) -> io::Result<bool> {
    let page = whole_pages(address..address + 1);
    let shared = ctx.process().address_space().shared_mappings(ctx.process().host_pid);
    if let Some(mapping) = shared.iter().find(|it| it.range.contains(&address))
        && let Some(shadow) = ctx.machine.vfs.mappings.shadow_of(mapping)
        && !shadow.dirty_page(mapping.offset_of(page.start))
    {
        return Ok(false);
    }
    unguard(ctx, page).map(|()| true)
}

/// Lets a syscall fill the first `len` bytes of `buffers`. A page without space gives it `EFAULT`.
pub fn admit_output(ctx: &Context, buffers: &Buffers, len: usize) -> io::Result<()> {
    let space = ctx.process().address_space();
    if space.guards.borrow().addresses.is_empty() {
        return Ok(());
    }
    for range in buffers.ranges(len) {
        let guarded: Vec<_> = space.guards.borrow().addresses.within(whole_pages(range)).collect();
        for page in guarded.into_iter().flat_map(|it| it.step_by(PAGE_BYTES as usize)) {
            admit_store(ctx, page)?;
        }
    }
    Ok(())
}

/// What has become of a store to a guarded page.
pub enum GuardedStore {
    /// The thread repeats the instruction, which now succeeds.
    Admitted,
    /// The thread has to get this SIGBUS.
    Failed(SigInfo),
}

/// Handles `signal` if a guard has raised it.
pub fn on_fault(ctx: &Context, signal: Signal) -> io::Result<Option<GuardedStore>> {
    let space = ctx.process().address_space();
    if signal != Signal::SIGSEGV || space.guards.borrow().addresses.is_empty() {
        return Ok(None);
    }
    let mut info = sys::signal_info(ctx.thread.tracee.host_tid)?;
    let address = info.fault_address();
    if !info.is_fault()
        || !space.guards.borrow().addresses.overlaps(address..address.saturating_add(1))
    {
        return Ok(None);
    }
    forced_signal::undo(ctx, signal, |mask| mask.contains(Signal::SIGILL))?;
    if admit_store(ctx, address)? {
        return Ok(Some(GuardedStore::Admitted));
    }
    info.si_signo = libc::SIGBUS;
    info.si_code = libc::BUS_ADRERR;
    Ok(Some(GuardedStore::Failed(info)))
}
