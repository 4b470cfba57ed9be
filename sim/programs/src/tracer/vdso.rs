//! Clock reads without a syscall. Programs read the clock many times per request, and each syscall
//! costs a ptrace stop. The real vDSO returns real time, so its functions are patched to jump to
//! replacements that read a time written by the simulator. Virtual time does not advance while a
//! thread runs, so one write per turn is enough.
//!
//! After a fixed number of reads the replacements make a syscall, so that time advances for a
//! thread that spins on the clock. The other vDSO functions become plain syscalls.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use object::{Object, ObjectSymbol};
use syscalls::Sysno;

pub use super::vdso_code::READS_PER_UPDATE;
use super::vdso_code::{self, ClockData};
use super::{Memory, Tracee};
use crate::abi::{Errno, PAGE_BYTES, SysResult};

/// Enough for the arguments and environment of `execve`, which Linux limits to 2 MiB here.
pub const SCRATCH_BYTES: usize = 4 << 20;
/// An upper bound on the size of the real vDSO.
const VDSO_BYTES_MAX: usize = 4 * PAGE_BYTES as usize;
const SYSCALL_OPCODE: [u8; 2] = [0x0f, 0x05];

enum Replacement {
    /// Jump to this offset in `vdso_code`.
    Jump(u64),
    Syscall(Sysno),
    /// Fail with `ENOSYS`, so that the C library makes the syscall itself.
    Unavailable,
}

const REPLACEMENTS: [(&str, Replacement); 6] = [
    ("__vdso_clock_gettime", Replacement::Jump(vdso_code::CLOCK_GETTIME)),
    ("__vdso_gettimeofday", Replacement::Jump(vdso_code::GETTIMEOFDAY)),
    ("__vdso_time", Replacement::Jump(vdso_code::TIME)),
    ("__vdso_clock_getres", Replacement::Syscall(Sysno::clock_getres)),
    ("__vdso_getcpu", Replacement::Syscall(Sysno::getcpu)),
    ("__vdso_getrandom", Replacement::Unavailable),
];

/// The simulator's memory in a process: a page of code, a page with the time, and scratch space for
/// the arguments of injected syscalls. The kernel chooses the address, so that it does not collide
/// with a sanitizer's shadow memory.
#[derive(Clone, Copy, Debug)]
pub struct SimulatorPages(u64);

impl SimulatorPages {
    /// Maps the pages into a thread that is stopped in a syscall.
    pub fn map(tracee: &Tracee) -> SysResult<SimulatorPages> {
        let len = 2 * PAGE_BYTES + SCRATCH_BYTES as u64;
        let read_write = (libc::PROT_READ | libc::PROT_WRITE) as u64;
        let flags = (libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE) as u64;
        let start = tracee.inject(Sysno::mmap, &[0, len, read_write, flags, u64::MAX])?;
        Ok(SimulatorPages(start as u64))
    }

    /// Maps the pages into a process that has just called `execve`, and patches its vDSO.
    pub fn install(tracee: &Tracee, vdso: u64) -> SysResult<SimulatorPages> {
        let memory = Memory(tracee.host_tid);
        let functions = function_offsets(memory, vdso);
        // The new program has no known `syscall` instruction yet, so borrow a function's place.
        let borrowed = vdso + functions.get(REPLACEMENTS[0].0).ok_or(Errno::ENOEXEC)?;
        memory.patch([(borrowed, SYSCALL_OPCODE)])?;
        tracee.set_syscall_instruction(borrowed);
        let pages = SimulatorPages::map(tracee)?;
        let code = vdso_code::code();
        memory.write_bytes(pages.0, code)?;
        let read_execute = (libc::PROT_READ | libc::PROT_EXEC) as u64;
        tracee.inject(Sysno::mprotect, &[pages.0, PAGE_BYTES, read_execute])?;
        tracee.set_syscall_instruction(pages.syscall_instruction());
        memory.patch(REPLACEMENTS.iter().filter_map(|(name, replacement)| {
            let address = vdso + functions.get(name)?;
            Some((address, pages.stub(address, replacement)))
        }))?;
        Ok(pages)
    }

    /// The address of a `syscall` instruction, for injections.
    pub fn syscall_instruction(self) -> u64 {
        let offset = memchr::memmem::find(vdso_code::code(), &SYSCALL_OPCODE);
        self.0 + offset.expect("the code makes syscalls") as u64
    }

    /// The code that overwrites the vDSO function at `address`.
    fn stub(self, address: u64, replacement: &Replacement) -> Vec<u8> {
        match replacement {
            // jmp rel32. Some functions are only five bytes long.
            Replacement::Jump(offset) => {
                let distance = (self.0 + offset).wrapping_sub(address + 5) as i32;
                [&[0xe9][..], &distance.to_le_bytes()].concat()
            }
            // mov eax, number; syscall; ret
            Replacement::Syscall(number) => {
                [&[0xb8][..], &number.id().to_le_bytes(), &[0x0f, 0x05, 0xc3]].concat()
            }
            // mov rax, -ENOSYS; ret
            Replacement::Unavailable => {
                [&[0x48, 0xc7, 0xc0][..], &(-libc::ENOSYS).to_le_bytes(), &[0xc3]].concat()
            }
        }
    }

    /// Sets the time that the process reads, by clock id, and resets its budget of reads.
    pub fn publish_time(self, memory: Memory, now_ns: [u64; 8]) {
        let data = ClockData { now_ns, reads_left: READS_PER_UPDATE };
        // If the program has unmapped the page, it crashes at its next clock read.
        let _ = memory.write_bytes(self.0 + PAGE_BYTES, bytemuck::bytes_of(&data));
    }

    /// The address of [`SCRATCH_BYTES`] that the program does not use.
    pub fn scratch(self) -> u64 {
        self.0 + 2 * PAGE_BYTES
    }
}

/// The offsets of the functions in the vDSO, which is the same in every process.
fn function_offsets(memory: Memory, vdso: u64) -> &'static BTreeMap<&'static str, u64> {
    static OFFSETS: OnceLock<BTreeMap<&'static str, u64>> = OnceLock::new();
    OFFSETS.get_or_init(|| {
        let mut image = vec![0; VDSO_BYTES_MAX];
        let len = memory.read_into(vdso, &mut image);
        let Ok(file) = object::File::parse(&image[..len]) else { return BTreeMap::new() };
        let find = |name: &str| file.dynamic_symbols().find(|symbol| symbol.name() == Ok(name));
        REPLACEMENTS.iter().filter_map(|(name, _)| Some((*name, find(name)?.address()))).collect()
    })
}
