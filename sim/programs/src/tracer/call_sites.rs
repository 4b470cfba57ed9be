//! Redirects the `syscall` instructions that a program uses most to the fast path.
//!
//! `syscall` is too short for a jump, so an earlier instruction becomes a jump to a *stub*. The stub
//! executes copies of the instructions from there to the `syscall`, and enters the fast path. All
//! other instructions stay in place. Code that jumps to one of them therefore still works, and a
//! syscall that the fast path declines is made at its own address.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use iced_x86::{Instruction, Mnemonic};
use syscalls::Sysno;

use super::jump::{JMP_REL32, JUMP_BYTES, Jump};
use super::scan::{LOOKBACK_BYTES, instruction_by_consensus};
use super::{Memory, Tracee, maps};
use crate::abi::PAGE_BYTES;

/// A site is redirected after this many uses. Redirecting costs about as much as that many stops.
const USES_BEFORE_REDIRECT: u32 = 32;
/// The most code that a stub copies.
const COPIED_BYTES_MAX: usize = 32;
/// The code before a `syscall` that is examined.
pub const WINDOW_BYTES: usize = LOOKBACK_BYTES + 2 * COPIED_BYTES_MAX;
const NOP: u8 = 0x90;
/// The four moves with which Go's `Syscall6` begins. The jump replaces the first two, because none
/// is long enough.
const GO_SYSCALL6: [u8; 12] =
    [0x49, 0x89, 0xf2, 0x48, 0x89, 0xfa, 0x48, 0x89, 0xce, 0x48, 0x89, 0xdf];

/// The `syscall` instructions of an address space that the fast path could serve.
#[derive(Clone, Default)]
pub struct CallSites {
    uses_by_address: BTreeMap<u64, u32>,
    jumps: Vec<Jump>,
}

impl CallSites {
    pub fn is_any_redirected(&self) -> bool {
        !self.jumps.is_empty()
    }

    /// Whether a breakpoint at `address` would corrupt a jump, which may replace two instructions.
    pub fn is_inside_jump(&self, address: u64) -> bool {
        self.jumps.iter().any(|jump| jump.address != address && jump.range().contains(&address))
    }

    /// Removes the jumps whose stubs are in `range`.
    pub fn vacate(&mut self, memory: Memory, range: &Range<u64>) -> io::Result<()> {
        let mut jumps = self.jumps.extract_if(.., |jump| range.contains(&jump.stub));
        jumps.try_for_each(|jump| jump.remove(memory))
    }

    /// Counts a use of the `syscall` at `address`. Returns whether it is time to redirect it.
    pub fn count_use(&mut self, address: u64) -> bool {
        let uses = self.uses_by_address.entry(address).or_default();
        *uses = uses.saturating_add(1);
        *uses == USES_BEFORE_REDIRECT
    }

    /// Redirects the `syscall` at `address` to `fast_path`, if its code allows that. `window` is the
    /// program's code before it, and `tracee` is a thread that is in a syscall.
    pub fn redirect(
        &mut self,
        tracee: &Tracee,
        address: u64,
        window: &[u8; WINDOW_BYTES],
        fast_path: u64,
    ) -> io::Result<()> {
        let memory = Memory(tracee.host_tid);
        let Some(Detour { copied_len, replaced_len }) = Detour::find(window) else { return Ok(()) };
        let Some(stub) = map_stub_near(tracee, address) else { return Ok(()) };
        let jump_address = address - copied_len as u64;
        let distance = stub.wrapping_sub(jump_address + JUMP_BYTES as u64) as i64;
        let Ok(distance) = i32::try_from(distance) else { return Ok(()) };
        let mut code = [&[JMP_REL32][..], &distance.to_le_bytes()].concat();
        code.resize(replaced_len, NOP);
        let copied = &window[WINDOW_BYTES - copied_len..];
        let stub_code = [
            copied,
            // mov r11, address
            &[0x49, 0xbb],
            &address.to_le_bytes(),
            // mov rcx, fast_path
            &[0x48, 0xb9],
            &fast_path.to_le_bytes(),
            // jmp rcx
            &[0xff, 0xe1],
        ];
        let original_code = copied[..replaced_len].to_vec();
        let jump = Jump { address: jump_address, code, original_code, stub };
        jump.install(memory, &stub_code.concat())?;
        self.jumps.push(jump);
        Ok(())
    }
}

/// The place of a jump to a stub.
#[derive(Debug, PartialEq, Eq)]
struct Detour {
    /// The bytes from the jump to the `syscall`.
    copied_len: usize,
    /// The bytes that the jump and its padding replace.
    replaced_len: usize,
}

impl Detour {
    fn find(window: &[u8; WINDOW_BYTES]) -> Option<Detour> {
        if window.ends_with(&GO_SYSCALL6) {
            return Some(Detour { copied_len: GO_SYSCALL6.len(), replaced_len: 6 });
        }
        let mut copied_len = 0;
        while copied_len < COPIED_BYTES_MAX {
            let end = WINDOW_BYTES - copied_len;
            let instruction = instruction_by_consensus(window, end - 1)?;
            if instruction.next_ip() != end as u64 || !can_be_copied(&instruction) {
                return None;
            }
            copied_len += instruction.len();
            if instruction.len() >= JUMP_BYTES {
                return Some(Detour { copied_len, replaced_len: instruction.len() });
            }
        }
        None
    }
}

/// Whether an instruction is of a kind that prepares arguments, and works at any address.
fn can_be_copied(instruction: &Instruction) -> bool {
    use Mnemonic::{Add, And, Lea, Mov, Movsxd, Movzx, Nop, Or, Shl, Sub, Xor};
    let kinds = [Add, And, Lea, Mov, Movsxd, Movzx, Nop, Or, Shl, Sub, Xor];
    kinds.contains(&instruction.mnemonic()) && !instruction.is_ip_rel_memory_operand()
}

/// Maps a page in the nearest gap below `address`. Returns `None` for code that was generated at run
/// time, which may be moved or rewritten.
fn map_stub_near(tracee: &Tracee, address: u64) -> Option<u64> {
    let mappings = maps::read(tracee.host_tid);
    let index = mappings.iter().position(|mapping| mapping.range.contains(&address))?;
    if !mappings[index].is_code_of_file() {
        return None;
    }
    let mut below = mappings[..=index].windows(2).rev();
    let after_gap = below.find(|pair| pair[0].range.end < pair[1].range.start);
    let hint = after_gap.map_or(&mappings[0], |pair| &pair[1]).range.start - PAGE_BYTES;
    let read_execute = (libc::PROT_READ | libc::PROT_EXEC) as u64;
    let flags = (libc::MAP_PRIVATE | libc::MAP_ANONYMOUS) as u64;
    let page = tracee.inject(Sysno::mmap, &[hint, PAGE_BYTES, read_execute, flags, u64::MAX]);
    page.ok().map(|page| page as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find_before(code: &[u8]) -> Option<(usize, usize)> {
        let mut window = [NOP; WINDOW_BYTES];
        window[WINDOW_BYTES - code.len()..].copy_from_slice(code);
        Detour::find(&window).map(|detour| (detour.copied_len, detour.replaced_len))
    }

    #[test]
    fn the_nearest_long_instruction_is_replaced() {
        // mov eax, 1
        assert_eq!(find_before(&[0xb8, 1, 0, 0, 0]), Some((5, 5)));
        // mov rax, 202; xor edx, edx
        assert_eq!(find_before(&[0x48, 0xc7, 0xc0, 202, 0, 0, 0, 0x31, 0xd2]), Some((9, 7)));
        assert_eq!(find_before(&GO_SYSCALL6), Some((12, 6)));
    }

    #[test]
    fn code_that_depends_on_its_address_is_left_alone() {
        // mov eax, 1; je +2; xor eax, eax
        assert_eq!(find_before(&[0xb8, 1, 0, 0, 0, 0x74, 2, 0x31, 0xc0]), None);
        // lea rsi, [rip + 8]
        assert_eq!(find_before(&[0x48, 0x8d, 0x35, 8, 0, 0, 0]), None);
        assert_eq!(find_before(&[]), None);
    }

    #[test]
    fn an_immediate_is_not_taken_for_an_instruction() {
        // mov rdi, 0x00000001_b8000000, whose last five bytes would be `mov eax, 1`
        assert_eq!(find_before(&[0x48, 0xbf, 0, 0, 0, 0xb8, 1, 0, 0, 0]), Some((10, 10)));
    }
}
