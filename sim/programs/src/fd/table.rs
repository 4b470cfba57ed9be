//! The file descriptor table of a process.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use super::{FileKind, Listener, OpenFile, Output};
use crate::abi::{Errno, Fd, OpenFlags, SysResult};
use crate::debug::LogSource;
use crate::machine::Machine;
use crate::usage::CountedDescriptor;
use crate::vfs::Device;

#[derive(Clone)]
struct Descriptor {
    file: Rc<OpenFile>,
    cloexec: bool,
    _counted: CountedDescriptor,
}

#[derive(Clone, Default)]
pub struct FdTable {
    descriptors: RefCell<BTreeMap<Fd, Descriptor>>,
    /// No descriptor below this one is free.
    search_start: Cell<i32>,
    /// The number of descriptors in all tables of the host.
    host_count: Rc<Cell<u64>>,
}

impl FdTable {
    /// A table in which stdin is `/dev/null`, and stdout and stderr go to the host's output.
    pub fn with_standard_streams(machine: &Machine, listener: Option<Listener>) -> FdTable {
        let output =
            |source| FileKind::Output(Output::new(&machine.host, source, listener.clone()));
        let streams =
            [FileKind::Device(Device::Null), output(LogSource::Stdout), output(LogSource::Stderr)];
        let table = FdTable { host_count: machine.usage.descriptors.clone(), ..FdTable::default() };
        for (fd, kind) in (0..).zip(streams) {
            table.replace(Fd(fd), OpenFile::new(kind, OpenFlags::O_RDWR), false);
        }
        table
    }

    /// A copy without the descriptors that have `FD_CLOEXEC`, and the files of those.
    pub fn split_for_exec(&self) -> (FdTable, Vec<Rc<OpenFile>>) {
        let mut kept = self.descriptors.borrow().clone();
        let closed = kept
            .extract_if(.., |_, descriptor| descriptor.cloexec)
            .map(|(_, descriptor)| descriptor.file)
            .collect();
        let host_count = self.host_count.clone();
        (
            FdTable { descriptors: RefCell::new(kept), search_start: Cell::new(0), host_count },
            closed,
        )
    }

    pub fn get(&self, fd: Fd) -> SysResult<Rc<OpenFile>> {
        self.descriptors
            .borrow()
            .get(&fd)
            .map(|descriptor| descriptor.file.clone())
            .ok_or(Errno::EBADF)
    }

    pub fn lowest_free(&self, range: Range<Fd>) -> SysResult<Fd> {
        let descriptors = self.descriptors.borrow();
        let start = range.start.0.max(self.search_start.get());
        let used = descriptors.range(Fd(start)..).map(|(fd, _)| fd.0);
        let consecutive = used.zip(start..).take_while(|(used, next)| used == next).count();
        let fd = Fd(start + consecutive as i32);
        if start == self.search_start.get() {
            self.search_start.set(fd.0);
        }
        if fd < range.end { Ok(fd) } else { Err(Errno::EMFILE) }
    }

    /// Makes `fd` refer to `file`, and returns what it referred to before.
    pub fn replace(&self, fd: Fd, file: Rc<OpenFile>, cloexec: bool) -> Option<Rc<OpenFile>> {
        let descriptor =
            Descriptor { file, cloexec, _counted: CountedDescriptor::new(&self.host_count) };
        self.descriptors.borrow_mut().insert(fd, descriptor).map(|old| old.file)
    }

    pub fn remove(&self, fd: Fd) -> SysResult<Rc<OpenFile>> {
        self.search_start.update(|start| start.min(fd.0.max(0)));
        self.descriptors
            .borrow_mut()
            .remove(&fd)
            .map(|descriptor| descriptor.file)
            .ok_or(Errno::EBADF)
    }

    pub fn cloexec(&self, fd: Fd) -> SysResult<bool> {
        self.descriptors.borrow().get(&fd).map(|descriptor| descriptor.cloexec).ok_or(Errno::EBADF)
    }

    pub fn set_cloexec(&self, fd: Fd, cloexec: bool) -> SysResult {
        self.descriptors.borrow_mut().get_mut(&fd).ok_or(Errno::EBADF)?.cloexec = cloexec;
        Ok(())
    }

    pub fn has_file(&self, is_wanted: impl Fn(&OpenFile) -> bool) -> bool {
        self.descriptors.borrow().values().any(|descriptor| is_wanted(&descriptor.file))
    }

    /// The descriptors in use, in ascending order.
    pub fn fds(&self) -> Vec<Fd> {
        self.descriptors.borrow().keys().copied().collect()
    }
}
