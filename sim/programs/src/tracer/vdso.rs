//! Clock reads without a syscall. Programs read the clock many times per request, and each syscall
//! costs a ptrace stop. The real vDSO returns real time, so its functions are patched to jump to
//! replacements that read the time from the `shared_pages`. Virtual time does not advance while a
//! thread runs, so one write per turn is enough.
//!
//! After a fixed number of reads the replacements make a syscall, so that time advances for a
//! thread that spins on the clock. The other vDSO functions become plain syscalls.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::OnceLock;

use object::{Object, ObjectSymbol};
use syscalls::Sysno;

use super::maps::Mapping;
use super::shared_pages::{FAST_PATH_OFFSET, SHARED_BYTES, TIME_STAMP_OFFSET};
use super::{Memory, SyscallArgs, Tracee, child, fast_path_code, vdso_code};
use crate::abi::{Errno, PAGE_BYTES, SysResult};

/// Enough for the arguments and environment of `execve`, which Linux limits to 2 MiB here.
pub const SCRATCH_BYTES: usize = 4 << 20;
const SCRATCH_OFFSET: u64 = PAGE_BYTES + SHARED_BYTES;
/// An upper bound on the size of the real vDSO.
const VDSO_BYTES_MAX: usize = 4 * PAGE_BYTES as usize;
/// The room for the real vDSO and its data, which grow with the kernel's version. The simulator's
/// pages come right below them, and fill the rest, so that no later address depends on their size.
const VDSO_ROOM_BYTES: u64 = 32 * PAGE_BYTES;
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

/// The simulator's memory in a process: a page of code, the shared pages, and scratch space for
/// the arguments of injected syscalls. It is among the other mappings, so that it does not collide
/// with a sanitizer's shadow memory.
#[derive(Clone, Copy, Debug, Default)]
pub struct SimulatorPages(u64);

impl SimulatorPages {
    /// The pages of a process from [`child::spawn`], which shares the simulator's memory until its
    /// `execve`. They consist only of `scratch`, an empty vector that must outlive their use.
    pub fn before_first_exec(scratch: &mut Vec<u8>) -> SimulatorPages {
        scratch.reserve(SCRATCH_BYTES);
        SimulatorPages(scratch.as_mut_ptr() as u64 - SCRATCH_OFFSET)
    }

    fn map(tracee: &Tracee, mappings: &[Mapping]) -> SysResult<SimulatorPages> {
        let vdso = mappings.iter().filter(|it| it.is_part_of_vdso());
        let vdso_bytes = vdso.map(|it| it.range.end - it.range.start).sum();
        let len =
            SCRATCH_OFFSET + SCRATCH_BYTES as u64 + VDSO_ROOM_BYTES.saturating_sub(vdso_bytes);
        let read_write = (libc::PROT_READ | libc::PROT_WRITE) as u64;
        let flags = (libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE) as u64;
        let start = tracee.inject(Sysno::mmap, &[0, len, read_write, flags, u64::MAX])? as u64;
        let flags = (libc::MAP_SHARED | libc::MAP_FIXED) as u64;
        let shared_fd = child::INHERITED_FD as u64;
        tracee.inject(
            Sysno::mmap,
            &[start + PAGE_BYTES, SHARED_BYTES, read_write, flags, shared_fd],
        )?;
        Ok(SimulatorPages(start))
    }

    /// Maps the pages into a process that has just called `execve`, and patches its vDSO.
    pub fn install(tracee: &Tracee, vdso: u64, mappings: &[Mapping]) -> SysResult<SimulatorPages> {
        let memory = Memory(tracee.host_tid);
        let functions = function_offsets(memory, vdso);
        borrow_syscall_instruction(tracee, vdso)?;
        let pages = SimulatorPages::map(tracee, mappings)?;
        memory.write_bytes(pages.0, vdso_code::code())?;
        memory.write_bytes(pages.fast_path().start, fast_path_code::code())?;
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

    /// The addresses of all of the simulator's code.
    pub fn code(self) -> Range<u64> {
        self.0..self.0 + PAGE_BYTES
    }

    /// The start of the clock's function that makes this syscall at `address`, if it does so only
    /// because the budget of reads is spent.
    pub fn clock_function(self, number: u64, args: SyscallArgs, address: u64) -> Option<u64> {
        let offset = match Sysno::new(number as usize)? {
            Sysno::clock_gettime if matches!(args[0] as u32, 0 | 1 | 4..=7) => {
                vdso_code::CLOCK_GETTIME
            }
            Sysno::gettimeofday if args[0] != 0 && args[1] == 0 => vdso_code::GETTIMEOFDAY,
            Sysno::time => vdso_code::TIME,
            _ => return None,
        };
        (self.0..self.0 + vdso_code::code().len() as u64)
            .contains(&address)
            .then_some(self.0 + offset)
    }

    /// The addresses of the fast path's code.
    pub fn fast_path(self) -> Range<u64> {
        let start = self.0 + fast_path_code::OFFSET_IN_PAGE;
        start..start + fast_path_code::code().len() as u64
    }

    /// The address of the fast path's buffer.
    pub fn fast_path_buffer(self) -> u64 {
        let offset = std::mem::offset_of!(fast_path_code::FastPathData, buffer) as u64;
        self.0 + PAGE_BYTES + FAST_PATH_OFFSET + offset
    }

    /// The address of the host's time stamp counter.
    pub fn time_stamp_counter(self) -> u64 {
        self.0 + PAGE_BYTES + TIME_STAMP_OFFSET
    }

    /// The address of [`SCRATCH_BYTES`] that the program does not use.
    pub fn scratch(self) -> u64 {
        self.0 + SCRATCH_OFFSET
    }
}

/// Prepares a new program for injections. It has no known `syscall` instruction yet, so this writes
/// one over a function that will be replaced, and returns its address.
pub(super) fn borrow_syscall_instruction(tracee: &Tracee, vdso: u64) -> SysResult<u64> {
    let memory = Memory(tracee.host_tid);
    let offset = function_offsets(memory, vdso).get(REPLACEMENTS[0].0).ok_or(Errno::ENOEXEC)?;
    memory.patch([(vdso + offset, SYSCALL_OPCODE)])?;
    tracee.set_syscall_instruction(vdso + offset);
    Ok(vdso + offset)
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
