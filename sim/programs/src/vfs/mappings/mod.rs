//! Memory-mapped files.
//!
//! Processes map a file of a mount through a shadow, which is a copy in the real kernel's memory.
//! Syscalls that change the file change both. Stores to a shared mapping are *collected* from the
//! shadow, and become writes to the file: before a read or a sync, every 100 ms, and when the boot
//! ends. A power loss cannot keep a store that has not been collected yet.

pub mod guards;
mod real;
mod shadow;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use filesystem::PAGE_BYTES;

pub use real::{
    MapRequest, copy_to_memory_file, map_memory_file, map_real_file, memory_file, path_for_tracees,
};

use super::{Node, NodeId, RegularFile, regular};
use crate::abi::{Errno, MapFlags, SysResult};
use crate::context::Context;
use crate::machine::Machine;
use crate::process::{Process, Thread};
use crate::tracer::maps::{self, Mapping};
use crate::tracer::write_tracker::WriteTracker;
use shadow::{Shadow, ShadowMappings};

const COLLECTION_INTERVAL: Duration = Duration::from_millis(100);
/// Stores to a tmpfs are collected when the file is read, so only its unused shadows have to be found.
/// That costs a millisecond for each process, which would be most of what an idle PostgreSQL costs.
const TMPFS_INTERVALS_PER_COLLECTION: u64 = 100;
/// Each shadow is an open file of the simulator. At this number, and each time that it doubles, the
/// unused ones are closed immediately.
const MANY_SHADOWS: usize = 64;

/// The shadows of the mapped files on a kernel.
#[derive(Default)]
pub struct Mappings {
    shadows: RefCell<BTreeMap<NodeId, Rc<Shadow>>>,
    /// Increases when a mapping may have gained pages that need [`guards`].
    layout_version: Cell<u64>,
}

impl Mappings {
    fn shadow(&self, node: &Node) -> Option<Rc<Shadow>> {
        self.shadows.borrow().get(&node.id()).cloned()
    }

    fn shadow_of(&self, mapping: &Mapping) -> Option<Rc<Shadow>> {
        let shadows = self.shadows.borrow();
        shadows.values().find(|shadow| shadow.is_mapped_by(mapping)).cloned()
    }

    fn all_shadows(&self) -> Vec<Rc<Shadow>> {
        self.shadows.borrow().values().cloned().collect()
    }

    /// Maps a file. Returns the address, and a real path with the file's content. `may_write` says
    /// whether the file is open for writing, so that `mprotect` could allow stores.
    pub async fn map(
        &self,
        ctx: &Context,
        file: &RegularFile,
        request: MapRequest,
        may_write: bool,
    ) -> SysResult<(u64, PathBuf)> {
        let Node { mount, number } = file.node();
        if let Some(device) = mount.device.as_ref().filter(|_| self.shadow(file.node()).is_none()) {
            device.submit_read(*number, 0..file.size(), false).await?;
        }
        let shadow =
            self.shadow(file.node()).map_or_else(|| self.create_shadow(&ctx.machine, file), Ok)?;
        if !ctx.machine.vfs.is_collector_running.replace(true) {
            ctx.machine.tasks.spawn_detached(collect_periodically(ctx.machine.clone()));
        }
        let path = path_for_tracees(&shadow.memory);
        let address = map_memory_file(ctx, &shadow.memory, request)?;
        ctx.process().address_space().has_mapped_shadow.set(true);
        if request.flags.contains(MapFlags::MAP_SHARED) {
            shadow.is_writable.update(|was_writable| was_writable || may_write);
            if may_write && mount.spared_user != shadow.spared_user.get() {
                shadow.spared_user.set(None);
            }
            let end = request.offset.saturating_add(request.length.next_multiple_of(PAGE_BYTES));
            shadow.mark_untracked(request.offset..end);
            ctx.process()
                .address_space()
                .shared_ranges
                .borrow_mut()
                .insert(address..address + request.length);
            self.track_writes(&ctx.thread);
            self.layout_version.update(|version| version + 1);
        }
        Ok((address, path))
    }

    fn create_shadow(&self, machine: &Rc<Machine>, file: &RegularFile) -> SysResult<Rc<Shadow>> {
        let count = self.shadows.borrow().len();
        if count >= MANY_SHADOWS && count.is_power_of_two() {
            self.drop_unmapped(machine);
        }
        let shadow = Rc::new(Shadow::new(file.handle.clone())?);
        self.shadows.borrow_mut().insert(file.node().id(), shadow.clone());
        Ok(shadow)
    }

    /// Lets the real kernel track the stores of a thread's process, if any file on the disk needs it.
    fn track_writes(&self, thread: &Thread) {
        let space = thread.process.address_space();
        if space.write_tracker.borrow().is_none()
            && self.shadows.borrow().values().any(|shadow| shadow.is_writable_on_disk())
        {
            let tracker = WriteTracker::attach(&thread.tracee, thread.process.host_pid);
            space.write_tracker.replace(tracker.map(Rc::new));
        }
    }

    /// Prepares for the stores of a new process, which has a copy of its parent's mappings.
    pub fn on_fork(&self, child: &Thread) {
        let space = child.process.address_space();
        space.write_tracker.take();
        if !space.shared_ranges.borrow().is_empty() {
            self.shadows.borrow().values().for_each(|shadow| shadow.mark_untracked(0..u64::MAX));
            self.track_writes(child);
        }
    }

    /// Follows a successful `mremap`.
    pub fn on_remap(&self, process: &Process, old_address: u64, new_range: Range<u64>) {
        let space = process.address_space();
        let mut shared = space.shared_ranges.borrow_mut();
        if shared.overlaps(old_address..old_address + 1) {
            shared.insert(new_range);
            self.layout_version.update(|version| version + 1);
            self.shadows.borrow().values().for_each(|shadow| shadow.mark_untracked(0..u64::MAX));
        }
    }

    /// Applies a write syscall to the file's shadow.
    pub fn on_write(&self, node: &Node, offset: u64, data: &[u8]) {
        let Some(shadow) = self.shadow(node) else { return };
        // A write beyond the end leaves a hole.
        if offset + data.len() as u64 == node.with(|inode| inode.size()) {
            self.layout_version.update(|version| version + 1);
        }
        let _ = shadow.memory.write_all_at(data, offset);
    }

    /// Gives the file's shadow the file's size.
    pub fn on_resize(&self, node: &Node) {
        let Some(shadow) = self.shadow(node) else { return };
        self.layout_version.update(|version| version + 1);
        let old_size = shadow.memory.metadata().map_or(0, |it| it.len());
        let size = node.with(|inode| inode.size());
        let _ = shadow.memory.set_len(size);
        // Stores beyond the old end were never a part of the file.
        if size > old_size {
            shadow.punch_hole(old_size..size);
        }
    }

    /// Shows in the mappings what a failed sync has reverted.
    pub fn on_sync(&self, node: &Node) {
        self.shadow(node).inspect(|shadow| shadow.copy_damage());
    }

    pub fn on_hole(&self, node: &Node, range: Range<u64>) {
        self.shadow(node).inspect(|shadow| shadow.punch_hole(range));
    }

    /// Whether any process can store to the file.
    pub fn is_mapped_writable(&self, machine: &Machine, node: &Node) -> bool {
        let Some(shadow) = self.shadow(node) else { return false };
        ShadowMappings::of(machine)
            .all()
            .iter()
            .any(|(_, it)| shadow.is_mapped_by(it) && it.permissions == "rw-s")
    }

    /// Collects the stores to the pages of a file that overlap `range`.
    pub fn collect_range(&self, node: &Node, range: Range<u64>) {
        self.shadow(node).filter(|it| it.is_writable.get()).inspect(|it| it.collect_range(range));
    }

    /// Collects the stores to a file.
    pub fn collect(&self, machine: &Machine, node: &Node) {
        self.shadow(node).inspect(|shadow| shadow.collect(&ShadowMappings::of(machine)));
    }

    /// Collects the stores to all files on the disk.
    pub fn collect_on_disk(&self, machine: &Machine) {
        self.collect_on_disk_among(&ShadowMappings::of(machine));
    }

    fn collect_on_disk_among(&self, mapped: &ShadowMappings<'_>) {
        let on_disk =
            self.all_shadows().into_iter().filter(|it| it.handle.node.mount.device.is_some());
        on_disk.for_each(|shadow| shadow.collect(mapped));
    }

    /// Collects the stores to the files that no process maps any more, and closes their shadows.
    /// `munmap` is not tracked, so this asks the real kernel.
    pub fn drop_unmapped(&self, machine: &Machine) {
        self.drop_unmapped_among(&ShadowMappings::of(machine));
    }

    fn drop_unmapped_among(&self, mapped: &ShadowMappings<'_>) {
        let inodes: BTreeSet<u64> = mapped.all().iter().map(|(_, mapping)| mapping.inode).collect();
        for shadow in self.all_shadows().iter().filter(|it| !inodes.contains(&it.real_inode)) {
            shadow.collect(mapped);
            self.shadows.borrow_mut().remove(&shadow.handle.node.id());
        }
    }

    /// Lets a file that loses a name be freed immediately, if it is no longer mapped.
    pub fn on_unlink(&self, machine: &Machine, node: &Node) {
        if self.shadow(node).is_some() {
            self.drop_unmapped(machine);
        }
    }

    /// `msync`, for a range of whole pages.
    pub async fn msync(&self, ctx: &Context, range: Range<u64>, is_synchronous: bool) -> SysResult {
        let mut unmapped_bytes = range.end - range.start;
        for mapping in maps::read(ctx.process().host_pid) {
            let part = range.start.max(mapping.range.start)..range.end.min(mapping.range.end);
            unmapped_bytes -= part.end.saturating_sub(part.start);
            let is_synced = is_synchronous && !part.is_empty() && mapping.is_shared();
            if let Some(shadow) = is_synced.then(|| self.shadow_of(&mapping)).flatten() {
                let node = &ctx.machine.vfs.with_own_device(&shadow.handle.node);
                regular::sync_range(
                    ctx,
                    node,
                    mapping.offset_of(part.start)..mapping.offset_of(part.end),
                    false,
                )
                .await?;
                shadow.errors.check_file()?;
            }
        }
        if unmapped_bytes == 0 { Ok(()) } else { Err(Errno::ENOMEM) }
    }
}

/// Runs while there are shadows.
async fn collect_periodically(machine: Rc<Machine>) {
    let mappings = &machine.vfs.mappings;
    let mut last_turns = 0;
    let mut interval_count = 0;
    while !mappings.shadows.borrow().is_empty() {
        machine.clocks.host.sleep(COLLECTION_INTERVAL).await;
        interval_count += 1;
        let is_due = interval_count % TMPFS_INTERVALS_PER_COLLECTION == 0
            || mappings.shadows.borrow().values().any(|it| it.handle.node.mount.device.is_some());
        if is_due && std::mem::replace(&mut last_turns, machine.turns.get()) != machine.turns.get()
        {
            let mapped = ShadowMappings::of(&machine);
            mappings.drop_unmapped_among(&mapped);
            mappings.collect_on_disk_among(&mapped);
        }
    }
    machine.vfs.is_collector_running.set(false);
}
