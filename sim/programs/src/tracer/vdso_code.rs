//! The machine code that replaces the vDSO's clock functions. It is position-independent, and finds
//! its [`ClockData`] one page after its own start. See `vdso`.
#![allow(unsafe_code)]

use std::mem::offset_of;

use bytemuck::{Pod, Zeroable};

/// How many times a host's processes may read the clocks before one has to make a syscall.
pub const READS_PER_UPDATE: u64 = 200;

/// The offsets of the functions in [`code`].
pub const CLOCK_GETTIME: u64 = 0;
pub const GETTIMEOFDAY: u64 = 128;
pub const TIME: u64 = 256;

/// The times that the code returns.
#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
pub struct ClockData {
    /// The time in nanoseconds by clock id, or 0 for a clock that needs a syscall.
    pub now_ns: [u64; 8],
    pub reads_left: u64,
}

std::arch::global_asm!(
    ".pushsection .text.wavetank_vdso, \"ax\"",
    ".globl wavetank_vdso_start, wavetank_vdso_end",
    ".hidden wavetank_vdso_start, wavetank_vdso_end",
    ".balign 128",
    "wavetank_vdso_start:",
    ".Lvdso_start:",
    // int clock_gettime(clockid_t edi, struct timespec *rsi)
    "cmp edi, 7",
    "ja 2f",
    "mov ecx, edi",
    "call .Lread_clock",
    "jz 2f",
    "mov [rsi], rax",
    "mov [rsi + 8], rdx",
    "xor eax, eax",
    "ret",
    "2: mov eax, {sys_clock_gettime}",
    "syscall",
    "ret",
    // int gettimeofday(struct timeval *rdi, struct timezone *rsi)
    ".balign 128",
    "test rdi, rdi",
    "jz 2f",
    "test rsi, rsi",
    "jnz 2f",
    "xor ecx, ecx",
    "call .Lread_clock",
    "jz 2f",
    "mov [rdi], rax",
    "mov rax, rdx",
    "xor edx, edx",
    "mov ecx, 1000",
    "div rcx",
    "mov [rdi + 8], rax",
    "xor eax, eax",
    "ret",
    "2: mov eax, {sys_gettimeofday}",
    "syscall",
    "ret",
    // time_t time(time_t *rdi)
    ".balign 128",
    "xor ecx, ecx",
    "call .Lread_clock",
    "jz 2f",
    "test rdi, rdi",
    "jz 3f",
    "mov [rdi], rax",
    "3: ret",
    "2: mov eax, {sys_time}",
    "syscall",
    "ret",
    // Reads clock rcx into rax (seconds) and rdx (nanoseconds). Sets ZF if a syscall is needed.
    ".Lread_clock:",
    "lea r8, [rip + .Lvdso_start + 4096]",
    "mov rax, [r8 + 8 * rcx]",
    "test rax, rax",
    "jz 2f",
    "cmp qword ptr [r8 + {reads_left}], 0",
    "jz 2f",
    // Each read is one nanosecond later than the last.
    "dec qword ptr [r8 + {reads_left}]",
    "add rax, {reads_per_update}",
    "sub rax, [r8 + {reads_left}]",
    "xor edx, edx",
    "mov ecx, 1000000000",
    "div rcx",
    "test ecx, ecx",
    "2: ret",
    "wavetank_vdso_end:",
    ".popsection",
    reads_left = const offset_of!(ClockData, reads_left),
    reads_per_update = const READS_PER_UPDATE,
    sys_clock_gettime = const libc::SYS_clock_gettime,
    sys_gettimeofday = const libc::SYS_gettimeofday,
    sys_time = const libc::SYS_time,
);

pub fn code() -> &'static [u8] {
    unsafe extern "C" {
        static wavetank_vdso_start: u8;
        static wavetank_vdso_end: u8;
    }
    // SAFETY: the two labels delimit the block above, which never changes.
    unsafe {
        let start = &raw const wavetank_vdso_start;
        let end = &raw const wavetank_vdso_end;
        std::slice::from_raw_parts(start, end.offset_from_unsigned(start))
    }
}
