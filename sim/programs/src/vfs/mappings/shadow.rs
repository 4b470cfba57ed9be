//! The copy of a mapped file that processes really map, and how stores to it are found.
//!
//! A page has changed if it differs from the file's cached contents. To avoid comparing all pages,
//! the real kernel reports those that each mapping has written (see `tracer::write_tracker`). That
//! record disappears with the mapping. For a mapping that has come or gone, and on a kernel that cannot
//! track writes, every page of it that is not a hole is therefore compared. The result is the same.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::rc::Rc;

use filesystem::{PAGE_BYTES, RangeSet};
use rustix::fs::{FallocateFlags, SeekFrom, fallocate, seek};

use super::real::copy_to_memory_file;
use crate::machine::Machine;
use crate::process::Process;
use crate::tracer::maps::{self, Mapping};
use crate::vfs::{Handle, Node, WriteErrors};

/// The name of a shadow in `/proc/PID/maps`.
const SHADOW_NAME: &str = "wavetank-shadow";
/// How much is compared at once. It fits in a CPU cache.
const COMPARED_BYTES: u64 = 128 << 10;

/// The mappings of shadows in a process.
pub fn mapped_shadows(process: &Process) -> impl Iterator<Item = Mapping> + use<> {
    let has_any = process.address_space().has_mapped_shadow.get();
    let shadows =
        if has_any { maps::read_matching(process.host_pid, SHADOW_NAME) } else { Vec::new() };
    shadows.into_iter()
}

/// The mappings of shadows on a kernel, while none of its threads runs. Reading them takes a
/// millisecond for a large process, so it is done at most once, and only if they are needed.
pub struct ShadowMappings<'a> {
    machine: &'a Machine,
    all: OnceCell<Vec<(Rc<Process>, Mapping)>>,
}

impl ShadowMappings<'_> {
    pub fn of(machine: &Machine) -> ShadowMappings<'_> {
        ShadowMappings { machine, all: OnceCell::new() }
    }

    pub fn all(&self) -> &[(Rc<Process>, Mapping)] {
        let with_owner = |process: Rc<Process>| {
            mapped_shadows(&process).map(move |mapping| (process.clone(), mapping))
        };
        self.all.get_or_init(|| {
            let machines = self.machine.vfs.kernel.machines();
            machines.iter().flat_map(|it| it.live_processes()).flat_map(with_owner).collect()
        })
    }
}

/// A shared mapping.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct View {
    /// The ids of address spaces repeat in other containers, unlike the pids of the real machine.
    address_space: (i32, u64),
    address: u64,
    offset: u64,
    len: u64,
}

impl View {
    fn file_range(&self) -> Range<u64> {
        self.offset..self.offset + self.len
    }
}

pub struct Shadow {
    pub handle: Handle,
    pub memory: File,
    /// The inode number of `memory`.
    pub real_inode: u64,
    /// Whether a mapping can change the file, now or after `mprotect`.
    pub is_writable: Cell<bool>,
    /// The spared host that the stores are from, unless any other can make some too.
    pub spared_user: Cell<Option<usize>>,
    /// The shared mappings at the last collection.
    views: RefCell<BTreeSet<View>>,
    /// The parts of the file that a mapping has covered since then, perhaps without being tracked.
    untracked: RefCell<RangeSet>,
    /// The errors that `msync` has reported.
    pub errors: WriteErrors,
}

impl Shadow {
    pub fn new(handle: Handle) -> io::Result<Shadow> {
        let mut files = handle.node.mount.files();
        files.note_mapped(handle.node.number);
        let memory = copy_to_memory_file(SHADOW_NAME, files.contents(handle.node.number))?;
        drop(files);
        let errors = WriteErrors::new(&handle.node);
        Ok(Shadow {
            spared_user: Cell::new(handle.node.mount.spared_user),
            handle,
            real_inode: memory.metadata()?.ino(),
            memory,
            is_writable: Cell::new(false),
            views: RefCell::default(),
            untracked: RefCell::default(),
            errors,
        })
    }

    pub fn is_mapped_by(&self, mapping: &Mapping) -> bool {
        mapping.inode == self.real_inode && mapping.name.contains(SHADOW_NAME)
    }

    pub fn is_writable_on_disk(&self) -> bool {
        self.is_writable.get() && self.handle.node.mount.device.is_some()
    }

    /// Makes the page at `offset` dirty without changing it. Returns `false` if there is no space for it.
    pub fn dirty_page(&self, offset: u64) -> bool {
        let Node { mount, number } = &self.handle.node;
        let end = self.handle.node.with(|inode| inode.size()).min(offset + PAGE_BYTES);
        if end <= offset {
            return true;
        }
        let now = mount.now();
        let data = mount.files().contents(*number).read(offset..end).to_bytes();
        let written = mount
            .files()
            .change_as(self.spared_user.get(), |it| it.write(*number, offset, data, now));
        match written {
            Ok(bytes) => mount.on_mapped_write(*number, bytes),
            Err(_) => mount.device.iter().for_each(|device| device.on_out_of_space()),
        }
        written.is_ok()
    }

    pub fn punch_hole(&self, range: Range<u64>) {
        let mode = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let _ = fallocate(&self.memory, mode, range.start, range.end - range.start);
    }

    /// Makes the next collection compare all pages in `range`.
    pub fn mark_untracked(&self, range: Range<u64>) {
        self.untracked.borrow_mut().insert(range);
    }

    /// Copies what disk faults have changed in the file. A comparison would take it for a store.
    pub fn copy_damage(&self) {
        let Node { mount, number } = &self.handle.node;
        let mut files = mount.files();
        for range in files.take_replaced(*number).iter() {
            let data = files.contents(*number).read(range.clone()).to_bytes();
            let _ = self.memory.write_all_at(&data, range.start);
        }
    }

    /// The pages that are not holes. Any page that a process has touched is among them.
    pub fn resident_pages(&self) -> RangeSet {
        let mut pages = RangeSet::default();
        let mut offset = 0;
        while let Ok(start) = seek(&self.memory, SeekFrom::Data(offset))
            && let Ok(end) = seek(&self.memory, SeekFrom::Hole(start))
        {
            offset = end.next_multiple_of(PAGE_BYTES);
            pages.insert(start..offset);
        }
        pages
    }

    /// Writes the pages that processes have changed to the file.
    pub fn collect(&self, mapped: &ShadowMappings<'_>) {
        self.copy_damage();
        if !self.is_writable.get() {
            return;
        }
        let resident = self.resident_pages();
        let mut suspect = self.untracked.take();
        let mut views = BTreeSet::new();
        let is_view = |mapping: &Mapping| mapping.inode == self.real_inode && mapping.is_shared();
        for (process, mapping) in mapped.all().iter().filter(|(_, mapping)| is_view(mapping)) {
            let space = process.address_space();
            let tracker = space.write_tracker.borrow();
            let Range { start, end } = mapping.range;
            let view = View {
                address_space: (process.host_pid, space.id),
                address: start,
                offset: mapping.offset,
                len: end - start,
            };
            match tracker.as_ref().and_then(|it| it.take_written(mapping, &resident)) {
                Some(written) => suspect.extend(written.iter()),
                None => suspect.insert(view.file_range()),
            }
            views.insert(view);
        }
        suspect.extend(self.views.borrow().symmetric_difference(&views).map(View::file_range));
        self.views.replace(views);
        suspect
            .iter()
            .flat_map(|range| resident.within(range))
            .for_each(|range| self.collect_range(range));
    }

    /// Like [`Shadow::collect`], for the pages that overlap `range`.
    pub fn collect_range(&self, range: Range<u64>) {
        self.copy_damage();
        let Node { mount, number } = &self.handle.node;
        let size = self.handle.node.with(|inode| inode.size());
        let end = range.end.next_multiple_of(PAGE_BYTES).min(size);
        for start in (range.start / PAGE_BYTES * PAGE_BYTES..end).step_by(COMPARED_BYTES as usize) {
            let cached = mount
                .files()
                .contents(*number)
                .read(start..end.min(start + COMPARED_BYTES))
                .to_bytes();
            let mut mapped = vec![0; cached.len()];
            if self.memory.read_exact_at(&mut mapped, start).is_err() || mapped == cached {
                continue;
            }
            let pages = mapped.chunks(PAGE_BYTES as usize).zip(cached.chunks(PAGE_BYTES as usize));
            let pages =
                (0..).step_by(PAGE_BYTES as usize).zip(pages).filter(|(_, (new, old))| new != old);
            let changed: RangeSet = pages.map(|(at, (new, _))| at..at + new.len() as u64).collect();
            let now = mount.now();
            for run in changed.iter() {
                let data = mapped[run.start as usize..run.end as usize].to_vec();
                mount.files().change_as(self.spared_user.get(), |files| {
                    files.store(*number, start + run.start, data.into(), now);
                });
            }
            mount.on_mapped_write(*number, changed.len());
        }
    }
}
