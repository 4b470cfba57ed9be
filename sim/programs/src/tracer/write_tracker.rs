//! Finds the pages that a traced process has written in its shared mappings.
//!
//! The mappings are registered with a userfaultfd in asynchronous write-protect mode. The real kernel
//! then resolves a write fault by itself and remembers the page, and `PAGEMAP_SCAN` lists those pages
//! and protects them again. This needs Linux 6.7. Source: userfaultfd(2), PAGEMAP_SCAN(2const).

use std::fs::File;
use std::os::fd::{AsFd, OwnedFd};

use filesystem::RangeSet;
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};
use syscalls::Sysno;

use super::maps::Mapping;
use super::{HostPid, Tracee, page_ioctls};

/// The flag that lets a process without privileges create a userfaultfd.
const UFFD_USER_MODE_ONLY: u64 = 1;

/// Tracks the writes in one address space.
pub struct WriteTracker {
    userfaultfd: OwnedFd,
    pagemap: File,
}

impl WriteTracker {
    /// `tracee` is a thread of `process` that is in a syscall. Returns `None` if the real kernel or
    /// a container does not allow this.
    pub fn attach(tracee: &Tracee, process: HostPid) -> Option<WriteTracker> {
        // A userfaultfd belongs to the address space in which it is created.
        let remote = tracee.inject(Sysno::userfaultfd, &[UFFD_USER_MODE_ONLY]).ok()?;
        let pidfd =
            Pid::from_raw(process).and_then(|pid| pidfd_open(pid, PidfdFlags::empty()).ok());
        let local = pidfd
            .and_then(|pidfd| pidfd_getfd(pidfd, remote as i32, PidfdGetfdFlags::empty()).ok());
        tracee.inject(Sysno::close, &[remote as u64]).ok()?;
        let userfaultfd = local?;
        page_ioctls::enable_async_write_protection(userfaultfd.as_fd()).ok()?;
        Some(WriteTracker {
            userfaultfd,
            pagemap: File::open(format!("/proc/{process}/pagemap")).ok()?,
        })
    }

    /// Returns the pages among `pages` that may have been written through `mapping` since the last
    /// call. Both are offsets in the mapped file. Returns `None` if the mapping was not tracked.
    pub fn take_written(&self, mapping: &Mapping, pages: &RangeSet) -> Option<RangeSet> {
        let scan = || {
            let mut written = RangeSet::default();
            let address_of = |offset| mapping.range.start + (offset - mapping.offset);
            for part in pages.within(mapping.offset..mapping.offset_of(mapping.range.end)) {
                let addresses = address_of(part.start)..address_of(part.end);
                let found =
                    page_ioctls::take_written_pages(self.pagemap.as_fd(), addresses).ok()?;
                written.extend(
                    found.iter().map(|it| mapping.offset_of(it.start)..mapping.offset_of(it.end)),
                );
            }
            Some(written)
        };
        let written = scan();
        if written.is_none()
            && page_ioctls::register(self.userfaultfd.as_fd(), &mapping.range).is_ok()
        {
            // This protects the pages for the next call.
            scan();
        }
        written
    }
}
