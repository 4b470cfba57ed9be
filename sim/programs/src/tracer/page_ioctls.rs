//! The real kernel's ioctls for tracking written pages. Source: linux/userfaultfd.h, linux/fs.h.
#![allow(unsafe_code)]

use std::io;
use std::ops::Range;
use std::os::fd::{AsRawFd, BorrowedFd};

const UFFDIO_API: u64 = 0xc018_aa3f;
const UFFDIO_REGISTER: u64 = 0xc020_aa00;
const PAGEMAP_SCAN: u64 = 0xc060_6610;

const UFFD_API: u64 = 0xaa;
const UFFD_FEATURE_WP_HUGETLBFS_SHMEM: u64 = 1 << 12;
const UFFD_FEATURE_WP_ASYNC: u64 = 1 << 15;
const UFFDIO_REGISTER_MODE_WP: u64 = 1 << 1;
const PM_SCAN_WP_MATCHING: u64 = 1 << 0;
const PM_SCAN_CHECK_WPASYNC: u64 = 1 << 1;
const PAGE_IS_WRITTEN: u64 = 1 << 1;

/// How many regions one scan returns.
const REGIONS_PER_SCAN: usize = 256;

/// `struct pm_scan_arg`.
#[derive(Default)]
#[repr(C)]
struct ScanArguments {
    size: u64,
    flags: u64,
    start: u64,
    end: u64,
    walk_end: u64,
    vec: u64,
    vec_len: u64,
    max_pages: u64,
    category_inverted: u64,
    category_mask: u64,
    category_anyof_mask: u64,
    return_mask: u64,
}

/// # Safety
/// `T` must be the struct of `request`, and any pointer in it must be valid for that request.
unsafe fn ioctl<T>(fd: BorrowedFd<'_>, request: u64, argument: &mut T) -> io::Result<usize> {
    // SAFETY: the caller guarantees that the kernel accesses only live memory.
    let result = unsafe { libc::ioctl(fd.as_raw_fd(), request as _, std::ptr::from_mut(argument)) };
    usize::try_from(result).map_err(|_| io::Error::last_os_error())
}

pub fn enable_async_write_protection(userfaultfd: BorrowedFd<'_>) -> io::Result<()> {
    let mut api = [UFFD_API, UFFD_FEATURE_WP_HUGETLBFS_SHMEM | UFFD_FEATURE_WP_ASYNC, 0];
    // SAFETY: `struct uffdio_api` is three integers.
    unsafe { ioctl(userfaultfd, UFFDIO_API, &mut api) }.map(drop)
}

pub fn register(userfaultfd: BorrowedFd<'_>, addresses: &Range<u64>) -> io::Result<()> {
    let mut register =
        [addresses.start, addresses.end - addresses.start, UFFDIO_REGISTER_MODE_WP, 0];
    // SAFETY: `struct uffdio_register` is four integers, and the addresses are another process's.
    unsafe { ioctl(userfaultfd, UFFDIO_REGISTER, &mut register) }.map(drop)
}

/// Returns the pages that are not write-protected, and protects them. Fails if a mapping in the range
/// is not registered.
pub fn take_written_pages(
    pagemap: BorrowedFd<'_>,
    mut addresses: Range<u64>,
) -> io::Result<Vec<Range<u64>>> {
    let mut written = Vec::new();
    while !addresses.is_empty() {
        // Each is a `struct page_region`: start, end and categories.
        let mut regions = [[0_u64; 3]; REGIONS_PER_SCAN];
        let mut scan = ScanArguments {
            size: size_of::<ScanArguments>() as u64,
            flags: PM_SCAN_WP_MATCHING | PM_SCAN_CHECK_WPASYNC,
            start: addresses.start,
            end: addresses.end,
            vec: regions.as_mut_ptr() as u64,
            vec_len: REGIONS_PER_SCAN as u64,
            category_mask: PAGE_IS_WRITTEN,
            return_mask: PAGE_IS_WRITTEN,
            ..ScanArguments::default()
        };
        // SAFETY: `vec` points to `vec_len` regions, which outlive the call.
        let count = unsafe { ioctl(pagemap, PAGEMAP_SCAN, &mut scan) }?;
        written.extend(regions[..count].iter().map(|[start, end, _]| *start..*end));
        addresses.start = scan.walk_end;
    }
    Ok(written)
}
