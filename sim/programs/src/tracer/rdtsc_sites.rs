//! Redirects the `rdtsc` instructions that a program executes most to stubs that read the counter
//! from the `shared_pages`. Otherwise each one traps, and costs more than a syscall.
//!
//! `rdtsc` has two bytes and a jump has five. The last three bytes of the jump are therefore those
//! of the next instruction, which stays intact, and the stub must be placed where they point. This
//! is known as instruction punning (Chamith et al., PLDI 2017).
#![allow(unsafe_code)]

use std::collections::BTreeMap;
use std::io;
use std::mem::offset_of;
use std::ops::Range;

use bytemuck::{Pod, Zeroable};
use syscalls::Sysno;

use super::instructions::INT3;
use super::jump::{JMP_REL32, JUMP_BYTES, Jump};
use super::vdso::SimulatorPages;
use super::{Memory, Tracee, maps};
use crate::abi::PAGE_BYTES;

/// The least advance of the time stamp counter between two reads, about what `rdtsc` takes.
pub const TICKS_PER_READ: u64 = 8;
/// The reads that stubs serve until the time advances. The next one traps, so that a polling thread
/// lets time pass.
pub const STUB_READS_PER_UPDATE: u64 = 64;
/// A thread that keeps reading pauses for longer and longer, and gets one more read for this much of
/// each pause. Otherwise a computation that times its steps would take seconds of virtual time. The
/// counter runs ahead of the clock by at most an eighth of a pause.
pub const PAUSE_NS_PER_READ: u64 = 8 * TICKS_PER_READ;
/// A site is redirected after this many traps. Redirecting costs about as much as that many.
const TRAPS_BEFORE_REDIRECT: u32 = 32;
const RDTSC: [u8; 2] = [0x0f, 0x31];
/// The length of `mov rdx, imm64`, with which a stub begins.
const PROLOGUE_BYTES: u64 = 10;

/// The time stamp counter of a host. It runs at 1 GHz, and increases with every read.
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
    PROLOGUE_BYTES + (stub_body().len() + JUMP_BYTES) as u64
}

/// The `rdtsc` instructions of an address space.
#[derive(Clone, Default)]
pub struct RdtscSites {
    traps_by_address: BTreeMap<u64, u32>,
    /// By the address of the site. Each includes the bytes that it shares with the next instruction.
    jumps: BTreeMap<u64, Jump>,
    /// The address of each stub's site, by the stub's address. No stub crosses the end of a page.
    sites_by_stub: BTreeMap<u64, u64>,
}

impl RdtscSites {
    /// Whether `range` has a byte of a jump, and must therefore not be patched.
    pub fn overlaps(&self, range: Range<u64>) -> bool {
        let nearest = self.jumps.range(..range.end).next_back();
        nearest.is_some_and(|(_, jump)| range.start < jump.range().end)
    }

    /// Whether `address` is a byte of a jump other than the first.
    pub fn is_inside_jump(&self, address: u64) -> bool {
        self.overlaps(address..address + 1) && !self.jumps.contains_key(&address)
    }

    /// If `address` is in a stub, returns the address at which that continues the program.
    pub fn return_address(&self, address: u64) -> Option<u64> {
        let (stub, site) = self.sites_by_stub.range(..=address).next_back()?;
        (address < stub + stub_bytes()).then_some(site + RDTSC.len() as u64)
    }

    /// Forgets the sites in a range that has been mapped again.
    pub fn forget(&mut self, range: &Range<u64>) {
        self.traps_by_address.retain(|address, _| !range.contains(address));
        self.jumps.retain(|address, _| !range.contains(address));
    }

    /// Removes the stubs in `range`, and their jumps.
    pub fn vacate(&mut self, memory: Memory, range: &Range<u64>) -> io::Result<()> {
        self.sites_by_stub.retain(|stub, _| !range.contains(stub));
        let mut jumps = self.jumps.extract_if(.., |_, jump| range.contains(&jump.stub));
        jumps.try_for_each(|(_, jump)| jump.remove(memory))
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
        if *traps != TRAPS_BEFORE_REDIRECT || self.overlaps(address..address + JUMP_BYTES as u64) {
            return Ok(());
        }
        let memory = Memory(tracee.host_tid);
        let Ok(original_code) = memory.read_bytes(address, JUMP_BYTES) else { return Ok(()) };
        let Some(&[first, second, third]) = original_code.strip_prefix(&RDTSC) else {
            return Ok(());
        };
        // A breakpoint would be removed later, and code that is generated at run time may be moved.
        if original_code.contains(&INT3) || !is_in_code_of_file(memory, address) {
            return Ok(());
        }
        let Some((low_byte, stub)) = self.place_stub(address, [first, second, third]) else {
            return Ok(());
        };
        let page = stub - stub % PAGE_BYTES;
        let is_mapped = self.sites_by_stub.range(page..page + PAGE_BYTES).next().is_some();
        if !is_mapped && !map_page(tracee, page, pages) {
            return Ok(());
        }
        let code = vec![JMP_REL32, low_byte, first, second, third];
        let jump = Jump { address, code, original_code, stub };
        let return_address = address + RDTSC.len() as u64;
        jump.install(memory, &stub_code(stub, return_address, pages.time_stamp_counter()))?;
        self.sites_by_stub.insert(stub, address);
        self.jumps.insert(address, jump);
        Ok(())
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
        let lowest = (address + JUMP_BYTES as u64).checked_add_signed(displacement.into())?;
        let len = stub_bytes();
        let is_free = |stub: u64| {
            let mut neighbours = self.sites_by_stub.range(stub.saturating_sub(len - 1)..stub + len);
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
            assert_eq!(
                (address + JUMP_BYTES as u64).wrapping_add_signed(displacement.into()),
                stub
            );
            assert!(stub >= previous_end);
            previous_end = stub + stub_bytes();
            sites.sites_by_stub.insert(stub, address);
        }
    }

    #[test]
    fn a_stub_is_not_placed_above_the_code_or_below_zero() {
        let sites = RdtscSites::default();
        assert_eq!(sites.place_stub(SITE, [0x89, 0xd2, 0x48]), None);
        assert_eq!(sites.place_stub(0x40_0000, SHL), None);
    }
}
