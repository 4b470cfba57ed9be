//! Chooses the address of a new mapping wherever the real kernel's choice would depend on the machine.
//! It is the top of the highest gap that fits, as in Linux without randomisation and huge pages.
//!
//! Whether Linux aligns a large mapping for huge pages depends on its version, and for a file on the
//! file system: ext4 does, overlayfs and tmpfs do not. A confined kernel searches from a random base,
//! so there every mapping is placed.

use std::ops::Range;

use super::confined::is_confined;
use super::{HostPid, SyscallArgs, maps};
use crate::abi::PAGE_BYTES;

/// From `vm.mmap_min_addr` to `TASK_SIZE`.
pub(super) const USER_SPACE: Range<u64> = 1 << 16..(1 << 47) - PAGE_BYTES;
/// Where `MAP_32BIT` searches, from the bottom.
const LOW_AREA: Range<u64> = 1 << 30..2 << 30;
const HUGE_PAGE_BYTES: u64 = 2 << 20;
const STACK_GUARD_BYTES: u64 = 1 << 20;
const STACK_GAP_BYTES_MIN: u64 = 128 << 20;

/// The shortest mapping that the real kernel may put elsewhere than [`Placement`] does.
pub(super) fn placed_bytes_min() -> u64 {
    // A length is rounded up to pages.
    if is_confined() { 0 } else { HUGE_PAGE_BYTES - PAGE_BYTES + 1 }
}

/// Places the mappings of one address space.
#[derive(Clone, Copy)]
pub struct Placement {
    /// Mappings grow down from here.
    base: u64,
}

impl Placement {
    /// `stack_limit` is the soft `RLIMIT_STACK` at the time of `execve`.
    pub fn new(stack_limit: u64) -> Placement {
        let gap = stack_limit.saturating_add(STACK_GUARD_BYTES);
        let gap = gap.clamp(STACK_GAP_BYTES_MIN, USER_SPACE.end / 6 * 5);
        Placement { base: (USER_SPACE.end - gap).next_multiple_of(PAGE_BYTES) }
    }

    /// The address for `len` bytes. `used` is in order of address.
    pub(super) fn find(self, used: &[Range<u64>], len: u64) -> Option<u64> {
        Some(gaps(used, USER_SPACE.start..self.base, len).last()?.end - len)
    }

    /// Rewrites the arguments of `mmap` to name an address. Returns `None` if they need not, or if
    /// there is no room.
    pub fn mmap(self, thread: HostPid, args: SyscallArgs) -> Option<SyscallArgs> {
        let [hint, length, prot, flags, fd, offset] = args;
        let has = |flag: i32| flags & flag as u64 != 0;
        if has(libc::MAP_FIXED | libc::MAP_FIXED_NOREPLACE) || length < placed_bytes_min() {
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
        } else {
            self.find(&used, len)?
        };
        Some([address, length, prot, flags | libc::MAP_FIXED_NOREPLACE as u64, fd, offset])
    }

    /// Rewrites the arguments of an `mremap` that has to move its mapping.
    pub fn mremap(self, thread: HostPid, args: SyscallArgs) -> Option<SyscallArgs> {
        let [old_address, old_size, new_size, flags, ..] = args;
        let len = new_size.checked_next_multiple_of(PAGE_BYTES)?;
        let address = self.find(&used_ranges(thread), len)?;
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
