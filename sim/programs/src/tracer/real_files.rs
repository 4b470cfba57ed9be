//! The files that a traced process has open in the real kernel, so that it can map them.
//!
//! The dynamic loader maps each library four times or more. Opening and closing the file around each
//! `mmap` would take seven ptrace stops, and with the file still open it takes one.

use std::cell::RefCell;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use syscalls::Sysno;

use super::child::INHERITED_FD;
use super::vdso::SimulatorPages;
use super::{Memory, Tracee};
use crate::abi::SysResult;

/// With this many open files, all are closed in one syscall.
const OPEN_FILES_MAX: usize = 32;

/// Makes a thread open a real file, which `execve` closes. Returns the real descriptor.
pub fn open(tracee: &Tracee, pages: SimulatorPages, path: &Path, access: i32) -> SysResult<i64> {
    let name = [path.as_os_str().as_bytes(), &[0]].concat();
    Memory(tracee.host_tid).write_bytes(pages.scratch(), &name)?;
    tracee.inject(Sysno::open, &[pages.scratch(), (access | libc::O_CLOEXEC) as u64])
}

/// The read-only files of one process, by real path. A child inherits a copy.
#[derive(Clone, Default)]
pub struct OpenRealFiles(RefCell<Vec<(PathBuf, i64)>>);

impl OpenRealFiles {
    /// The real descriptor of a file, which `tracee` opens if it has to.
    pub fn descriptor(
        &self,
        tracee: &Tracee,
        pages: SimulatorPages,
        path: &Path,
    ) -> SysResult<i64> {
        let mut files = self.0.borrow_mut();
        if let Some((_, fd)) = files.iter().rfind(|(other, _)| other == path) {
            return Ok(*fd);
        }
        if files.len() == OPEN_FILES_MAX {
            files.clear();
            tracee.inject(Sysno::close_range, &[INHERITED_FD as u64 + 1, u32::MAX.into()])?;
        }
        let fd = open(tracee, pages, path, libc::O_RDONLY)?;
        files.push((path.into(), fd));
        Ok(fd)
    }

    pub fn on_exec(&self) {
        self.0.take();
    }
}
