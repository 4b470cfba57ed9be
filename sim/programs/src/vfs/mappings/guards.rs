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
use host::NoteKind;
use syscalls::Sysno;

use super::shadow::{Shadow, mapped_shadows};
use crate::abi::{SigInfo, Signal};
use crate::context::Context;
use crate::process::forced_signal;
use crate::tracer::{Buffers, seccomp, sys};
use crate::vfs::Node;

/// With this much free space, stores are collected long before they could fill the disk.
const AMPLE_BYTES: u64 = 1 << 30;
/// Each range takes two of the 65,530 mappings that a real process may have by default.
const RANGES_MAX: usize = 16_384;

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
    /// An upper bound on the number of ranges in `addresses`.
    range_count: usize,
    /// Whether the program's own `mprotect`, which could undo a guard, stops it.
    intercepts_mprotect: bool,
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
    let is_current = |guards: &Guards| {
        guards.set_for == conditions && (conditions.is_some() || guards.addresses.is_empty())
    };
    if is_current(&space.guards.borrow()) {
        return Ok(());
    }
    if !std::mem::replace(&mut space.guards.borrow_mut().intercepts_mprotect, true) {
        seccomp::intercept_mprotect(&ctx.thread.tracee, space.pages)?;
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
        for pages in pages_to_guard(ctx, &shadow, guards_holes)
            .within(mapping.offset..mapping.offset_of(mapping.range.end))
        {
            let addresses = address_of(pages.start)..address_of(pages.end);
            if !may_add_range(ctx) {
                break;
            }
            protect(ctx, &addresses, libc::PROT_READ)?;
            space.guards.borrow_mut().addresses.insert(addresses);
        }
    }
    space.guards.borrow_mut().set_for = conditions;
    Ok(())
}

/// Counts one more guarded range, unless there are too many.
fn may_add_range(ctx: &Context) -> bool {
    let space = ctx.process().address_space();
    let mut guards = space.guards.borrow_mut();
    guards.range_count += 1;
    if guards.range_count < RANGES_MAX {
        return true;
    }
    guards.range_count = guards.addresses.iter().count();
    // With less room, the ranges would be counted too often.
    let has_room = guards.range_count < RANGES_MAX / 2;
    if !has_room {
        guards.range_count = RANGES_MAX;
        note_unguarded(ctx, "is too fragmented");
    }
    has_room
}

fn note_unguarded(ctx: &Context, why: &str) {
    let text = format!(
        "a mapped file of {} {why}, so some stores to it could not raise SIGBUS on the full disk",
        ctx.process().image().name()
    );
    ctx.machine.host.note(NoteKind::Unchecked, &text);
}

fn pages_to_guard(ctx: &Context, shadow: &Shadow, guards_holes: bool) -> RangeSet {
    let Node { mount, number } = &shadow.handle.node;
    let files = mount.files();
    let mut pages = RangeSet::default();
    if guards_holes {
        let contents = files.contents(*number);
        pages = contents.allocated().gaps(whole_pages(0..contents.size()));
        let hole_bytes = pages.len();
        // The program may have reserved these by storing zeroes, which looks the same as a load.
        shadow.resident_pages().iter().for_each(|touched| pages.remove(touched));
        if pages.len() < hole_bytes {
            note_unguarded(ctx, "has pages that were either read or zeroed");
        }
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
    if space.shared_ranges.borrow().overlaps(range.clone()) {
        space.guards.borrow_mut().set_for = None;
    }
    let guarded: Vec<_> = space.guards.borrow().addresses.within(range).collect();
    for addresses in guarded {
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
    if !may_add_range(ctx) {
        let space = ctx.process().address_space();
        let conditions = space.guards.borrow().set_for;
        lift(ctx, 0..u64::MAX)?;
        space.guards.borrow_mut().set_for = conditions;
    }
    unguard(ctx, page).map(|()| true)
}

pub fn has_any(ctx: &Context) -> bool {
    !ctx.process().address_space().guards.borrow().addresses.is_empty()
}

/// Lets a syscall fill the first `len` bytes of `buffers`. A page without space gives it `EFAULT`.
pub fn admit_output(ctx: &Context, buffers: &Buffers, len: usize) -> io::Result<()> {
    if !has_any(ctx) {
        return Ok(());
    }
    let space = ctx.process().address_space();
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
    if signal != Signal::SIGSEGV || !has_any(ctx) {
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
