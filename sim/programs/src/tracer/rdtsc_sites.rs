//! Redirects the `rdtsc` instructions that a program executes most to stubs that read the counter
//! from the `shared_pages`. Otherwise each one traps, and costs more than a syscall.
//!
//! `rdtsc` has two bytes and a jump has five. The last three bytes of the jump are therefore those
//! of the next instruction, which stays intact, and the stub must be placed where they point. This
//! is known as instruction punning (Chamith et al., PLDI 2017). A prefix before the jump shifts it
//! by a byte, which gives a second place to try.
#![allow(unsafe_code)]

use std::collections::BTreeMap;
use std::io;
use std::mem::offset_of;
use std::ops::{Range, RangeInclusive};

use bytemuck::{Pod, Zeroable};
use host::Rng;
use syscalls::Sysno;

use super::instructions::INT3;
use super::jump::{JMP_REL32, JUMP_BYTES, Jump};
use super::vdso::SimulatorPages;
use super::{Memory, Tracee, maps};
use crate::abi::{PAGE_BYTES, Ptr};

/// What a read takes. It varies, because entropy sources such as that of AWS-LC reject a regular clock.
const TICKS_PER_READ: RangeInclusive<u64> = 8..=23;
/// The reads that stubs serve until the time advances. The next one traps, so that a polling thread
/// lets time pass.
pub const STUB_READS_PER_UPDATE: u64 = 64;
/// A thread that keeps reading pauses for longer and longer, and gets one more read for this much of
/// each pause. Otherwise a computation that times its steps would take seconds of virtual time. The
/// counter runs ahead of the clock by about a quarter of a pause.
pub const PAUSE_NS_PER_READ: u64 = 64;
/// A site is redirected after this many traps. Redirecting costs about as much as that many.
const TRAPS_BEFORE_REDIRECT: u32 = 32;
const RDTSC: [u8; 2] = [0x0f, 0x31];
/// A prefix that has no effect on a jump.
const REX_W: u8 = 0x48;
/// A stub above its site must leave this much room for the heap, which then continues with `mmap`.
const HEAP_ROOM_BYTES: i32 = 256 << 20;
/// Code from here on is a library, above which the stack grows.
const LIBRARIES_START: u64 = 0x7000_0000_0000;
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
    /// Selects the duration of a read. It advances only by operations that leave the flags alone.
    random_state: u64,
    ticks_by_random_byte: [u8; 256],
}

impl TimeStampCounter {
    pub fn new(rng: &mut Rng) -> TimeStampCounter {
        let (fewest, most) = TICKS_PER_READ.into_inner();
        TimeStampCounter {
            random_state: rng.bits(),
            ticks_by_random_byte: std::array::from_fn(|_| rng.between(fewest, most) as u8),
            ..TimeStampCounter::zeroed()
        }
    }

    /// Does what a stub does, apart from using the budget.
    pub fn read(&mut self) -> u64 {
        self.random_state = self.random_state.wrapping_mul(9).wrapping_add(1).swap_bytes();
        let ticks = self.ticks_by_random_byte[usize::from(self.random_state as u8)];
        let result = self.next;
        self.next = result.wrapping_add(ticks.into());
        result
    }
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
    "mov [rdx + {result}], rax",
    "mov rax, [rdx + {random_state}]",
    "lea rax, [rax + 8 * rax + 1]",
    "bswap rax",
    "mov [rdx + {random_state}], rax",
    "movzx eax, al",
    "movzx ecx, byte ptr [rdx + rax + {ticks_by_random_byte}]",
    "mov rax, [rdx + {next}]",
    "lea rcx, [rax + rcx]",
    "mov [rdx + {next}], rcx",
    "mov rcx, [rdx + {result}]",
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
    random_state = const offset_of!(TimeStampCounter, random_state),
    ticks_by_random_byte = const offset_of!(TimeStampCounter, ticks_by_random_byte),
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
        if *traps != TRAPS_BEFORE_REDIRECT {
            return Ok(());
        }
        let memory = Memory(tracee.host_tid);
        let Ok(site) = memory.read(Ptr::<[u8; JUMP_BYTES + 1]>::new(address)) else {
            return Ok(());
        };
        // Code that is generated at run time may be moved.
        if !site.starts_with(&RDTSC) || !is_in_code_of_file(memory, address) {
            return Ok(());
        }
        let has_page = |jump: &Jump| {
            let page = jump.stub - jump.stub % PAGE_BYTES;
            self.sites_by_stub.range(page..page + PAGE_BYTES).next().is_some()
                || map_page(tracee, page, pages)
        };
        let Some(jump) = self.possible_jumps(address, site).into_iter().find(has_page) else {
            return Ok(());
        };
        let stub = jump.stub;
        let return_address = address + RDTSC.len() as u64;
        jump.install(memory, &stub_code(stub, return_address, pages.time_stamp_counter()))?;
        self.sites_by_stub.insert(stub, address);
        self.jumps.insert(address, jump);
        Ok(())
    }

    /// The jumps that change only the first two bytes of `site`, which is at `address`. Those that lead
    /// downwards come first.
    fn possible_jumps(&self, address: u64, site: [u8; JUMP_BYTES + 1]) -> Vec<Jump> {
        let jump = |start: [u8; 2], len: usize| {
            let code = [&start, &site[RDTSC.len()..len]].concat();
            let end = address + len as u64;
            let displacement = i32::from_le_bytes(*code.last_chunk()?);
            let stub = end.checked_add_signed(displacement.into())?;
            let is_out_of_the_way =
                displacement < 0 || displacement >= HEAP_ROOM_BYTES && address < LIBRARIES_START;
            let can_return = stub.abs_diff(address) + PAGE_BYTES < 1 << 31;
            // A breakpoint would be removed later.
            let is_patched = site[..len].contains(&INT3) || self.overlaps(address..end);
            (is_out_of_the_way && can_return && !is_patched && self.has_room_at(stub))
                .then(|| Jump { address, code, original_code: site[..len].to_vec(), stub })
        };
        let plain = (0..=u8::MAX).find_map(|low_byte| jump([JMP_REL32, low_byte], JUMP_BYTES));
        let mut jumps: Vec<_> =
            plain.into_iter().chain(jump([REX_W, JMP_REL32], site.len())).collect();
        jumps.sort_by_key(|jump| jump.stub > address);
        jumps
    }

    fn has_room_at(&self, stub: u64) -> bool {
        let len = stub_bytes();
        let mut neighbours = self.sites_by_stub.range(stub.saturating_sub(len - 1)..stub + len);
        stub % PAGE_BYTES + len <= PAGE_BYTES && neighbours.next().is_none()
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

    /// `rdtsc; shl rdx, 32`.
    const SHL: [u8; 6] = [0x0f, 0x31, 0x48, 0xc1, 0xe2, 0x20];
    /// `rdtsc; mov [rbp - 8], rax`, as in code that is not optimised.
    const STORE: [u8; 6] = [0x0f, 0x31, 0x48, 0x89, 0x45, 0xf8];
    const SITE: u64 = 0x5555_5555_0000;

    #[test]
    fn neighbouring_sites_get_disjoint_stubs_that_their_jumps_reach() {
        let mut sites = RdtscSites::default();
        let mut previous_end = 0;
        for address in [SITE, SITE + 9, SITE + 18] {
            let Jump { code, stub, .. } = sites.possible_jumps(address, SHL).remove(0);
            let displacement = i32::from_le_bytes([code[1], SHL[2], SHL[3], SHL[4]]);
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
    fn a_stub_is_not_placed_above_a_library_or_below_zero() {
        let are_above = |address| {
            let jumps = RdtscSites::default().possible_jumps(address, STORE);
            jumps.iter().map(|jump| jump.stub > address).collect::<Vec<_>>()
        };
        assert_eq!(are_above(SITE), [false, true]);
        assert_eq!(are_above(0x7fff_f700_0000), [false]);
        assert_eq!(are_above(0x40_0000), [true]);
    }
}
