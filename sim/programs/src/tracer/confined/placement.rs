//! Chooses the addresses of new mappings as Linux does without randomisation: the top of the highest
//! gap that fits. The real kernel would search from a random base, which no syscall can change.
//!
//! Not modelled: kernels and file systems that align large mappings differently from Linux 6.12 on
//! ext4. There the addresses repeat too, but are not those of an unconfined run.

use std::ops::Range;

use crate::abi::PAGE_BYTES;
use crate::tracer::{HostPid, SyscallArgs, maps};

/// From `vm.mmap_min_addr` to `TASK_SIZE`.
pub(super) const USER_SPACE: Range<u64> = 1 << 16..(1 << 47) - PAGE_BYTES;
/// Where `MAP_32BIT` searches, from the bottom.
const LOW_AREA: Range<u64> = 1 << 30..2 << 30;
const HUGE_PAGE_BYTES: u64 = 2 << 20;
const STACK_GUARD_BYTES: u64 = 1 << 20;
const STACK_GAP_BYTES_MIN: u64 = 128 << 20;

/// What a mapping contains, which decides whether it is aligned for huge pages.
#[derive(Clone, Copy)]
pub(super) enum Backing {
    PrivateMemory,
    DiskFile { offset: u64 },
    Other,
}

impl Backing {
    pub(super) fn of_file(path: &str, offset: u64) -> Backing {
        match rustix::fs::statfs(path) {
            Ok(mount) if mount.f_type != libc::TMPFS_MAGIC => Backing::DiskFile { offset },
            _ => Backing::Other,
        }
    }

    /// The offset within a huge page at which a mapping of `len` bytes starts, if it is aligned.
    fn huge_page_offset(self, len: u64) -> Option<u64> {
        match self {
            Backing::PrivateMemory => len.is_multiple_of(HUGE_PAGE_BYTES).then_some(0),
            Backing::DiskFile { offset } => {
                let unaligned_bytes = offset.wrapping_neg() % HUGE_PAGE_BYTES;
                (len >= unaligned_bytes + HUGE_PAGE_BYTES).then_some(offset % HUGE_PAGE_BYTES)
            }
            Backing::Other => None,
        }
    }
}

/// Places the mappings of one address space.
#[derive(Clone, Copy)]
pub struct Placement {
    /// Mappings grow down from here.
    base: u64,
}

impl Placement {
    /// `stack_limit` is the soft `RLIMIT_STACK` at the time of `execve`.
    pub(super) fn new(stack_limit: u64) -> Placement {
        let gap = stack_limit.saturating_add(STACK_GUARD_BYTES);
        let gap = gap.clamp(STACK_GAP_BYTES_MIN, USER_SPACE.end / 6 * 5);
        Placement { base: (USER_SPACE.end - gap).next_multiple_of(PAGE_BYTES) }
    }

    /// The address for `len` bytes. `used` is in order of address.
    pub(super) fn find(self, used: &[Range<u64>], len: u64, backing: Backing) -> Option<u64> {
        let offset = backing.huge_page_offset(len);
        let padded_len = len.checked_add(offset.map_or(0, |_| HUGE_PAGE_BYTES))?;
        let gap = gaps(used, USER_SPACE.start..self.base, padded_len).last()?;
        let start = gap.end - len;
        Some(start - offset.map_or(0, |offset| (start - offset) % HUGE_PAGE_BYTES))
    }

    /// Rewrites the arguments of `mmap` to name an address. Returns `None` if they do already, or if
    /// there is no room.
    pub fn mmap(self, thread: HostPid, args: SyscallArgs) -> Option<SyscallArgs> {
        let [hint, length, prot, flags, fd, offset] = args;
        let has = |flag: i32| flags & flag as u64 != 0;
        if has(libc::MAP_FIXED | libc::MAP_FIXED_NOREPLACE) {
            return None;
        }
        let len = length.checked_next_multiple_of(PAGE_BYTES)?;
        let used = used_ranges(thread);
        let hint = hint - hint % PAGE_BYTES;
        let area_end = if has(libc::MAP_32BIT) { LOW_AREA.end } else { USER_SPACE.end };
        let wanted = hint.max(USER_SPACE.start);
        let first_fit = |area| gaps(&used, area, len).next().map(|gap| gap.start);
        let address = if hint != 0 && first_fit(wanted..area_end) == Some(wanted) {
            wanted
        } else if has(libc::MAP_32BIT) {
            first_fit(LOW_AREA)?
        } else if !has(libc::MAP_ANONYMOUS) {
            self.find(&used, len, Backing::of_file(&format!("/proc/{thread}/fd/{fd}"), offset))?
        } else if hint == 0 && !has(libc::MAP_SHARED) {
            self.find(&used, len, Backing::PrivateMemory)?
        } else {
            self.find(&used, len, Backing::Other)?
        };
        Some([address, length, prot, flags | libc::MAP_FIXED_NOREPLACE as u64, fd, offset])
    }

    /// Rewrites the arguments of an `mremap` that has to move its mapping.
    pub fn mremap(self, thread: HostPid, args: SyscallArgs) -> Option<SyscallArgs> {
        let [old_address, old_size, new_size, flags, ..] = args;
        let mappings = maps::read(thread);
        let old = mappings.iter().find(|mapping| mapping.range.contains(&old_address))?;
        let backing = if old.inode == 0 {
            Backing::PrivateMemory
        } else {
            Backing::of_file(&old.name, old.offset_of(old_address))
        };
        let used: Vec<_> = mappings.into_iter().map(|mapping| mapping.range).collect();
        let address = self.find(&used, new_size.checked_next_multiple_of(PAGE_BYTES)?, backing)?;
        Some([old_address, old_size, new_size, flags | libc::MREMAP_FIXED as u64, address, 0])
    }
}

fn used_ranges(thread: HostPid) -> Vec<Range<u64>> {
    maps::read(thread).into_iter().map(|mapping| mapping.range).collect()
}

/// The free parts of `area` that have at least `len` bytes, in order of address.
fn gaps(used: &[Range<u64>], area: Range<u64>, len: u64) -> impl Iterator<Item = Range<u64>> {
    let starts = [0].into_iter().chain(used.iter().map(|range| range.end));
    let ends = used.iter().map(|range| range.start).chain([u64::MAX]);
    starts
        .zip(ends)
        .map(move |(start, end)| start.max(area.start)..end.min(area.end))
        .filter(move |gap| gap.end.checked_sub(gap.start).is_some_and(|free| free >= len))
}
