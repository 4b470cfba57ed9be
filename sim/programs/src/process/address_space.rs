//! What the simulated kernel knows about a process's memory. The real kernel manages the mappings.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use filesystem::RangeSet;
use host::NoteKind;

use crate::aio::AioContexts;
use crate::context::Context;
use crate::fd::OpenFile;
use crate::tracer::call_sites::CallSites;
use crate::tracer::instructions::{INT3, Patches};
use crate::tracer::maps::{self, Mapping};
use crate::tracer::rdtsc_sites::RdtscSites;
use crate::tracer::spin::LoopBreakpoints;
use crate::tracer::vdso::SimulatorPages;
use crate::tracer::write_tracker::WriteTracker;
use crate::tracer::{CodeScan, HostPid, Memory};
use crate::vfs::guards::Guards;

/// An address space. A child of `vfork` shares its parent's until it calls `execve`.
#[derive(Clone, Default)]
pub struct AddressSpace {
    /// Unique among the live address spaces of a host.
    pub id: u64,
    pub pages: SimulatorPages,
    pub patches: RefCell<Patches>,
    pub loop_breakpoints: RefCell<LoopBreakpoints>,
    pub call_sites: RefCell<CallSites>,
    pub rdtsc_sites: RefCell<RdtscSites>,
    /// Whether a file of a mount has been mapped.
    pub has_mapped_shadow: Cell<bool>,
    /// The addresses of the shared mappings of such files. Some may have been unmapped since.
    pub shared_ranges: RefCell<RangeSet>,
    /// All shared mappings, unless they may have changed.
    shared_mappings: RefCell<Option<Rc<[Mapping]>>>,
    /// The descriptions that mappings keep open, and with them their locks. Each has its addresses.
    pub mapped_files: RefCell<Vec<(RangeSet, Rc<OpenFile>)>>,
    /// The paths that the program knows for the mapped files of its image, by their real paths.
    file_names: RefCell<BTreeMap<PathBuf, String>>,
    pub aio: AioContexts,
    pub guards: RefCell<Guards>,
    pub write_tracker: RefCell<Option<Rc<WriteTracker>>>,
    /// The code of the files that contain the runtime of a sanitizer.
    pub sanitizer_code: RefCell<Vec<Range<u64>>>,
    /// Whether the process has mapped memory in which it can generate code.
    pub generates_code: Cell<bool>,
    pub has_go_runtime: Cell<bool>,
    pub has_dotnet_runtime: Cell<bool>,
}

impl AddressSpace {
    pub fn new(id: u64, pages: SimulatorPages) -> AddressSpace {
        let shared_mappings = RefCell::new(Some(Rc::default()));
        AddressSpace { id, pages, shared_mappings, ..AddressSpace::default() }
    }

    /// The shared mappings of `process`, which has this address space. Their permissions may be stale.
    pub fn shared_mappings(&self, process: HostPid) -> Rc<[Mapping]> {
        let read = || maps::read(process).into_iter().filter(Mapping::is_shared).collect();
        self.shared_mappings.borrow_mut().get_or_insert_with(read).clone()
    }

    pub fn name_file(&self, real_path: &Path, path: &str) {
        self.file_names.borrow_mut().insert(real_path.into(), path.into());
    }

    pub fn name_of_file(&self, real_path: &Path) -> Option<String> {
        self.file_names.borrow().get(real_path).cloned()
    }

    pub fn on_file_mapped(&self, addresses: Range<u64>, file: Rc<OpenFile>) {
        self.mapped_files.borrow_mut().push(([addresses].into_iter().collect(), file));
    }

    pub fn file_mapped_in(&self, range: Range<u64>) -> Option<Rc<OpenFile>> {
        let files = self.mapped_files.borrow();
        files
            .iter()
            .find(|(addresses, _)| addresses.overlaps(range.clone()))
            .map(|(_, file)| file.clone())
    }

    pub fn on_shared_memory_mapped(&self) {
        self.shared_mappings.take();
    }

    /// Records that `range` is unmapped, moved or replaced.
    pub fn on_unmap(&self, range: &Range<u64>) {
        let overlaps = |it: &Mapping| it.range.start < range.end && range.start < it.range.end;
        self.shared_mappings.borrow_mut().take_if(|mappings| mappings.iter().any(overlaps));
        self.mapped_files.borrow_mut().retain_mut(|(addresses, _)| {
            addresses.remove(range.clone());
            !addresses.is_empty()
        });
        self.aio.on_unmap(range);
    }

    /// Whether a breakpoint at `address` would corrupt the jump of a redirected instruction.
    pub fn is_inside_jump(&self, address: u64) -> bool {
        let rdtsc_sites = self.rdtsc_sites.borrow();
        self.call_sites.borrow().is_inside_jump(address) || rdtsc_sites.is_inside_jump(address)
    }

    /// Gives up the stubs in a range that the program is about to map. It may have found the range
    /// free before the stubs were placed.
    pub fn vacate(&self, memory: Memory, range: Range<u64>) -> io::Result<()> {
        self.call_sites.borrow_mut().vacate(memory, &range)?;
        self.rdtsc_sites.borrow_mut().vacate(memory, &range)
    }

    /// Restores the program's own bytes in `data`, which was read from `address`.
    pub fn hide_traps(&self, address: u64, data: &mut [u8]) {
        let patches = self.patches.borrow();
        let breakpoints = self.loop_breakpoints.borrow();
        for (at, byte) in (address..).zip(data).filter(|(_, byte)| **byte == INT3) {
            *byte = patches.original_byte(at).or(breakpoints.original_byte(at)).unwrap_or(INT3);
        }
    }

    /// Prepares a private, executable mapping that starts at `offset` in a scanned file.
    pub fn on_code_mapped(
        &self,
        ctx: &Context,
        scan: &CodeScan,
        mapping: Range<u64>,
        offset: u64,
    ) -> io::Result<()> {
        if scan.has_go_runtime {
            self.has_go_runtime.set(true);
        }
        if scan.has_dotnet_runtime {
            self.has_dotnet_runtime.set(true);
        }
        if scan.has_sanitizer {
            self.sanitizer_code.borrow_mut().push(mapping.clone());
        }
        if scan.has_leak_sanitizer {
            let text =
                "LeakSanitizer cannot run under ptrace and is turned off, so leaks are not found";
            ctx.machine.host.note(NoteKind::Unchecked, text);
        }
        self.loop_breakpoints.borrow_mut().forget(&mapping);
        self.rdtsc_sites.borrow_mut().forget(&mapping);
        self.patches.borrow_mut().apply(ctx.memory(), scan, mapping, offset)
    }
}
