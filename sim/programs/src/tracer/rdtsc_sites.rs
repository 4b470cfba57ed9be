//! Redirects the `rdtsc` instructions that a program executes most to stubs that read the counter
//! from the `shared_pages`. Otherwise each one traps, and costs more than a syscall.
//!
//! `rdtsc` has two bytes and a jump has five. The last three bytes of the jump are therefore those
//! of the next instruction, which stays intact, and the stub must be placed where they point. This
//! is known as instruction punning (Chamith et al., PLDI 2017).
#![allow(unsafe_code)]

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::mem::offset_of;
use std::ops::Range;

use bytemuck::{Pod, Zeroable};
use syscalls::Sysno;

use super::instructions::INT3;
use super::vdso::SimulatorPages;
use super::{Memory, Tracee, maps};
use crate::abi::{PAGE_BYTES, Ptr};

/// The least advance of the time stamp counter between two reads, about what `rdtsc` takes.
pub const TICKS_PER_READ: u64 = 8;
/// The reads that stubs serve until the time advances. Later ones trap, so that a polling thread
/// lets time pass.
pub const STUB_READS_PER_UPDATE: u64 = 64;
/// A site is redirected after this many traps. Redirecting costs about as much as that many.
const TRAPS_BEFORE_REDIRECT: u32 = 32;
const RDTSC: [u8; 2] = [0x0f, 0x31];
const JMP_REL32: u8 = 0xe9;
const JUMP_BYTES: u64 = 5;
/// The length of `mov rdx, imm64`, with which a stub begins.
const PROLOGUE_BYTES: u64 = 10;

/// The time stamp counter of a host.
#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
pub struct TimeStampCounter {
    /// The result of the next read.
    pub next: u64,
    pub reads_left: u64,
    /// Where a stub splits its result into halves, because a shift would change the flags.
    result: u64,
}

// The body of a stub. It starts with the address of the `TimeStampCounter` in rdx. Like `rdtsc`, it
// changes only rax and rdx, and no flags.
std::arch::global_asm!(
    ".pushsection .text.wavetank_rdtsc, \"ax\"",
    ".globl wavetank_rdtsc_start, wavetank_rdtsc_end",
    ".hidden wavetank_rdtsc_start, wavetank_rdtsc_end",
    "wavetank_rdtsc_start:",
    "mov rax, rcx",
    "mov rcx, [rdx + {reads_left}]",
    "jrcxz 2f",
    "lea rcx, [rcx - 1]",
    "mov [rdx + {reads_left}], rcx",
    "mov rcx, rax",
    "mov rax, [rdx + {next}]",
    "lea rax, [rax + {ticks_per_read}]",
    "xchg rax, [rdx + {next}]",
    "mov [rdx + {result}], rax",
    "mov edx, [rdx + {result} + 4]",
    "mov eax, eax",
    "jmp 3f",
    "2: mov rcx, rax",
    "rdtsc",
    "3:",
    "wavetank_rdtsc_end:",
    ".popsection",
    next = const offset_of!(TimeStampCounter, next),
    result = const offset_of!(TimeStampCounter, result),
    reads_left = const offset_of!(TimeStampCounter, reads_left),
    ticks_per_read = const TICKS_PER_READ,
);

fn stub_body() -> &'static [u8] {
    unsafe extern "C" {
        static wavetank_rdtsc_start: u8;
        static wavetank_rdtsc_end: u8;
    }
    let start = &raw const wavetank_rdtsc_start;
    let len = (&raw const wavetank_rdtsc_end).addr() - start.addr();
    // SAFETY: the two labels delimit the block above, which never changes.
    unsafe { std::slice::from_raw_parts(start, len) }
}

fn stub_bytes() -> u64 {
    PROLOGUE_BYTES + stub_body().len() as u64 + JUMP_BYTES
}

/// The `rdtsc` instructions of an address space.
#[derive(Clone, Default)]
pub struct RdtscSites {
    traps_by_address: BTreeMap<u64, u32>,
    /// The addresses of the redirected sites.
    redirected: BTreeSet<u64>,
    /// The addresses of the stubs. None crosses the end of a page.
    stubs: BTreeSet<u64>,
}

impl RdtscSites {
    /// Whether `range` has a byte of a jump, and must therefore not be patched.
    pub fn overlaps(&self, range: Range<u64>) -> bool {
        let earliest = range.start.saturating_sub(JUMP_BYTES - 1);
        self.redirected.range(earliest..range.end).next().is_some()
    }

    /// Whether `address` is a byte of a jump other than the first.
    pub fn is_inside_jump(&self, address: u64) -> bool {
        self.overlaps(address..address + 1) && !self.redirected.contains(&address)
    }

    /// Forgets the sites in a range that has been mapped again.
    pub fn forget(&mut self, range: &Range<u64>) {
        self.traps_by_address.retain(|address, _| !range.contains(address));
        self.redirected.retain(|address| !range.contains(address));
    }

    /// Counts a trap of `tracee` at `address`. Redirects the site once it is hot, if it can.
    pub fn on_trap(
        &mut self,
        tracee: &Tracee,
        address: u64,
        pages: SimulatorPages,
    ) -> io::Result<()> {
        let traps = self.traps_by_address.entry(address).or_default();
        *traps = traps.saturating_add(1);
        if *traps != TRAPS_BEFORE_REDIRECT || self.overlaps(address..address + JUMP_BYTES) {
            return Ok(());
        }
        let memory = Memory(tracee.host_tid);
        let Ok(code) = memory.read_array(Ptr::<u8>::new(address), JUMP_BYTES as usize) else {
            return Ok(());
        };
        // A breakpoint would be removed later, and code that is generated at run time may be moved.
        if !code.starts_with(&RDTSC) || code.contains(&INT3) || !is_in_code_of_file(memory, address)
        {
            return Ok(());
        }
        let Some((low_byte, stub)) = self.place_stub(address, [code[2], code[3], code[4]]) else {
            return Ok(());
        };
        let page = stub - stub % PAGE_BYTES;
        let is_mapped = self.stubs.range(page..page + PAGE_BYTES).next().is_some();
        if !is_mapped && !map_page(tracee, page, pages) {
            return Ok(());
        }
        self.stubs.insert(stub);
        self.redirected.insert(address);
        let code = stub_code(stub, address + RDTSC.len() as u64, pages.time_stamp_counter());
        memory.patch([(stub, code), (address, vec![JMP_REL32, low_byte])])
    }

    /// Finds room for the stub of a jump at `address`, whose displacement ends in `high_bytes`.
    /// Returns the displacement's first byte and the stub's address.
    fn place_stub(&self, address: u64, high_bytes: [u8; 3]) -> Option<(u8, u64)> {
        let [first, second, third] = high_bytes;
        let displacement = i32::from_le_bytes([0, first, second, third]);
        // A page above the code could be in the way of the heap or the stack.
        if displacement >= 0 || displacement == i32::MIN {
            return None;
        }
        let lowest = (address + JUMP_BYTES).checked_add_signed(displacement.into())?;
        let len = stub_bytes();
        let is_free = |stub: u64| {
            let mut neighbours = self.stubs.range(stub.saturating_sub(len - 1)..stub + len);
            stub % PAGE_BYTES + len <= PAGE_BYTES && neighbours.next().is_none()
        };
        (0..=u8::MAX).map(|low| (low, lowest + u64::from(low))).find(|(_, stub)| is_free(*stub))
    }
}

fn is_in_code_of_file(memory: Memory, address: u64) -> bool {
    let mappings = maps::read(memory.0);
    mappings.iter().any(|mapping| mapping.range.contains(&address) && mapping.is_code_of_file())
}

/// Maps an executable page at `address`. Returns whether the address was free.
fn map_page(tracee: &Tracee, address: u64, pages: SimulatorPages) -> bool {
    let read_execute = (libc::PROT_READ | libc::PROT_EXEC) as u64;
    let flags = (libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED_NOREPLACE) as u64;
    let args = [address, PAGE_BYTES, read_execute, flags, u64::MAX];
    tracee.inject_between_instructions(pages.syscall_instruction(), Sysno::mmap, &args).is_ok()
}

/// The code of a stub at `address`, which reads the counter at `counter`.
fn stub_code(address: u64, return_address: u64, counter: u64) -> Vec<u8> {
    let displacement = return_address.wrapping_sub(address + stub_bytes()) as i32;
    let mov_rdx = [0x48, 0xba];
    let jump = [JMP_REL32];
    [&mov_rdx[..], &counter.to_le_bytes(), stub_body(), &jump, &displacement.to_le_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The start of `shl rdx, 32`.
    const SHL: [u8; 3] = [0x48, 0xc1, 0xe2];
    const SITE: u64 = 0x5555_5555_0000;

    #[test]
    fn neighbouring_sites_get_disjoint_stubs_that_their_jumps_reach() {
        let mut sites = RdtscSites::default();
        let mut previous_end = 0;
        for address in [SITE, SITE + 9, SITE + 18] {
            let (low, stub) = sites.place_stub(address, SHL).unwrap();
            let displacement = i32::from_le_bytes([low, SHL[0], SHL[1], SHL[2]]);
            assert_eq!((address + JUMP_BYTES).wrapping_add_signed(displacement.into()), stub);
            assert!(stub >= previous_end);
            previous_end = stub + stub_bytes();
            sites.stubs.insert(stub);
        }
    }

    #[test]
    fn a_stub_is_not_placed_above_the_code_or_below_zero() {
        let sites = RdtscSites::default();
        assert_eq!(sites.place_stub(SITE, [0x89, 0xd2, 0x48]), None);
        assert_eq!(sites.place_stub(0x40_0000, SHL), None);
    }
}
