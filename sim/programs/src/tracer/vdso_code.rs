//! The machine code that replaces the vDSO's clock functions. It is position-independent, and finds
//! its [`ClockData`] one page after its own start. See `vdso`.
//!
//! A read takes 16 to 47 ns. Every 5th, 7th, 9th or 11th takes 1 to 2 us more, as if it were
//! interrupted. The odd distances make that hit both ends of a measurement in turn, so a loop that
//! doubles its work until it takes a microsecond ends within 11 rounds.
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
    /// The time that reads have taken since `now_ns` was set.
    pub spent_ns: u64,
    /// What a read of `CLOCK_MONOTONIC` takes in addition, for the running process.
    pub monotonic_extra_ns: u64,
    pub reads_until_interrupt: u64,
    /// The state of a linear congruential generator.
    pub random_state: u64,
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
    "mov ecx, {realtime_coarse}",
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
    "dec qword ptr [r8 + {reads_left}]",
    // The multiplier is that of Knuth's MMIX. Only the high bits are random enough.
    "mov r9, 6364136223846793005",
    "imul r9, [r8 + {random_state}]",
    "inc r9",
    "mov [r8 + {random_state}], r9",
    "mov rdx, r9",
    "shr rdx, 59",
    "add rdx, 16",
    "sub qword ptr [r8 + {reads_until_interrupt}], 1",
    "ja 3f",
    "shr r9, 40",
    "mov r10d, r9d",
    "and r10d, 6",
    "add r10d, 5",
    "mov [r8 + {reads_until_interrupt}], r10",
    "shr r9d, 3",
    "and r9d, 1023",
    "lea rdx, [rdx + r9 + 1024]",
    "3: cmp ecx, {monotonic}",
    "jne 5f",
    "add rdx, [r8 + {monotonic_extra_ns}]",
    "5: add [r8 + {spent_ns}], rdx",
    // The two coarse clocks do not show it.
    "sub ecx, {realtime_coarse}",
    "cmp ecx, 1",
    "jbe 4f",
    "add rax, [r8 + {spent_ns}]",
    "4: xor edx, edx",
    "mov ecx, 1000000000",
    "div rcx",
    "test ecx, ecx",
    "2: ret",
    "wavetank_vdso_end:",
    ".popsection",
    reads_left = const offset_of!(ClockData, reads_left),
    spent_ns = const offset_of!(ClockData, spent_ns),
    reads_until_interrupt = const offset_of!(ClockData, reads_until_interrupt),
    random_state = const offset_of!(ClockData, random_state),
    monotonic_extra_ns = const offset_of!(ClockData, monotonic_extra_ns),
    monotonic = const libc::CLOCK_MONOTONIC,
    realtime_coarse = const libc::CLOCK_REALTIME_COARSE,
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
