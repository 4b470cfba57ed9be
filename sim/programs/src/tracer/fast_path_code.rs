//! The machine code that handles a few frequent syscalls inside a program, and the data from which
//! it does so. See `syscall::fast_path`.
//!
//! It is entered instead of a `syscall` instruction, with that instruction's address in `r11`. It
//! continues either after the instruction with a result in `rax`, or at the instruction as if it had
//! not run. Like a syscall it preserves everything but `rcx` and `r11`, and it uses no stack.
#![allow(unsafe_code)]

use std::mem::offset_of;

use bytemuck::{Pod, Zeroable};

use super::SyscallArgs;
use super::memory::USER_ADDRESS_BITS;
use super::shared_pages::FAST_PATH_OFFSET;
use crate::abi::PAGE_BYTES;

/// Where [`code`] must be in the page that precedes the shared pages.
pub const OFFSET_IN_PAGE: u64 = 1024;
/// The most syscalls that are handled in one turn.
pub const CALLS_MAX: usize = 31;
pub const SOCKETS_MAX: usize = 12;
pub const FUTEX_WAITERS_MAX: usize = 128;
pub const BUFFER_BYTES: usize = 8192;
/// The value of a field that has no descriptor or no count.
pub const NONE: u64 = u64::MAX;

/// What the simulated kernel knows at the start of a turn, and what the thread has done with it.
#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
pub struct FastPathData {
    /// How many more syscalls may be handled.
    pub calls_left: u64,
    /// A futex wake that finds a waiter first lowers `calls_left` to this. The scheduler then has a
    /// thread to switch to.
    pub calls_left_at_wake: u64,
    pub tid: u64,
    /// An epoll instance that has no events, or [`NONE`].
    pub idle_epoll_fd: u64,
    pub socket_count: u64,
    /// The number of `futex_waiters`, or [`NONE`] if they do not fit.
    pub futex_waiter_count: u64,
    /// The used part of `buffer`.
    pub buffer_len: u64,
    pub log_len: u64,
    saved_rbx: u64,
    saved_flags: u64,
    pub sockets: [SocketState; SOCKETS_MAX],
    /// The address on which each waiter of a private futex waits.
    pub futex_waiters: [u64; FUTEX_WAITERS_MAX],
    /// The handled syscalls. The entry after the last one holds the registers while the code runs.
    pub log: [LoggedCall; CALLS_MAX + 1],
    /// The unread data of the sockets, followed by the data that has been written to them.
    pub buffer: [u8; BUFFER_BYTES],
}

/// A connection that can be read and written without any other effect on its host.
#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
pub struct SocketState {
    pub fd: u64,
    /// Where the unread data starts in the buffer.
    pub unread_offset: u64,
    pub unread_len: u64,
    /// 1 if a read fails with `EAGAIN` once there is no unread data.
    pub fails_when_empty: u64,
    /// The free bytes in the send buffer.
    pub send_room: u64,
}

/// A syscall that has been handled.
#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
pub struct LoggedCall {
    pub number: u64,
    pub args: SyscallArgs,
    pub result: i64,
    /// Where the data that was read or written is in the buffer.
    pub buffer_offset: u64,
}

std::arch::global_asm!(
    ".pushsection .text.wavetank_fast_path, \"ax\"",
    ".globl wavetank_fast_path_start, wavetank_fast_path_decline, wavetank_fast_path_end",
    ".hidden wavetank_fast_path_start, wavetank_fast_path_decline, wavetank_fast_path_end",
    "wavetank_fast_path_start:",
    // Saves the registers. From here on, rbx points to the data and r9 to the next log entry.
    ".Lfast_path_start:",
    "lea rcx, [rip + .Lfast_path_start + {distance_to_data}]",
    "mov [rcx + {saved_rbx}], rbx",
    "mov rbx, rcx",
    "mov rcx, rax",
    "lahf",
    "seto al",
    "mov [rbx + {saved_flags}], rax",
    "imul rax, [rbx + {log_len}], {logged_call_bytes}",
    "lea rax, [rbx + rax + {log}]",
    "mov [rax + {number}], rcx",
    "mov [rax + {args}], rdi",
    "mov [rax + {args} + 8], rsi",
    "mov [rax + {args} + 16], rdx",
    "mov [rax + {args} + 24], r10",
    "mov [rax + {args} + 32], r8",
    "mov [rax + {args} + 40], r9",
    "mov r9, rax",
    "cmp qword ptr [rbx + {calls_left}], 0",
    "je .Ldecline",
    "cmp rcx, {sys_read}",
    "je .Lfind_socket",
    "cmp rcx, {sys_write}",
    "je .Lfind_socket",
    "cmp rcx, {sys_futex}",
    "je .Lfutex",
    "cmp rcx, {sys_epoll_pwait}",
    "je .Lepoll_pwait",
    "cmp rcx, {sys_epoll_wait}",
    "je .Lepoll_wait",
    "cmp rcx, {sys_recvfrom}",
    "je .Lrecvfrom",
    "cmp rcx, {sys_sendto}",
    "je .Lsendto",
    "cmp rcx, {sys_gettid}",
    "jne .Ldecline",
    "mov rax, [rbx + {tid}]",
    // Returns rax, and logs the syscall.
    ".Lreturn:",
    "inc qword ptr [rbx + {log_len}]",
    "dec qword ptr [rbx + {calls_left}]",
    "add r11, 2",
    "jmp .Lrestore",
    // Leaves the syscall to the simulator.
    "wavetank_fast_path_decline:",
    ".Ldecline:",
    "mov rax, [r9 + {number}]",
    ".Lrestore:",
    "mov [r9 + {result}], rax",
    "mov rax, [rbx + {saved_flags}]",
    "add al, 0x7f",
    "sahf",
    "mov rax, [r9 + {result}]",
    "mov rdi, [r9 + {args}]",
    "mov rsi, [r9 + {args} + 8]",
    "mov rdx, [r9 + {args} + 16]",
    "mov r10, [r9 + {args} + 24]",
    "mov r8, [r9 + {args} + 32]",
    "mov r9, [r9 + {args} + 40]",
    "mov rbx, [rbx + {saved_rbx}]",
    "mov rcx, r11",
    "jmp r11",
    // epoll_pwait(edi, rsi, maxevents edx, timeout r10d, sigmask r8), once, if it does not block.
    ".Lepoll_pwait:",
    "test r8, r8",
    "jnz .Ldecline",
    ".Lepoll_wait:",
    "test r10d, r10d",
    "jnz .Ldecline",
    "test edx, edx",
    "jle .Ldecline",
    "mov edi, edi",
    "cmp rdi, [rbx + {idle_epoll_fd}]",
    "jne .Ldecline",
    "mov qword ptr [rbx + {idle_epoll_fd}], -1",
    "xor eax, eax",
    "jmp .Lreturn",
    // futex(rdi, FUTEX_WAKE_PRIVATE, limit edx). A woken waiter's address becomes -1.
    ".Lfutex:",
    "cmp esi, {futex_wake_private}",
    "jne .Ldecline",
    "test edx, edx",
    "jle .Ldecline",
    "test dil, 3",
    "jnz .Ldecline",
    "mov rcx, [rbx + {futex_waiter_count}]",
    "mov rax, rcx",
    "or rax, rdi",
    "js .Ldecline",
    "xor eax, eax",
    "2: cmp eax, edx",
    "je .Lreturn",
    "sub rcx, 1",
    "jb .Lreturn",
    "cmp rdi, [rbx + 8 * rcx + {futex_waiters}]",
    "jne 2b",
    "mov r8, [rbx + {calls_left_at_wake}]",
    "test r8, r8",
    "jz .Ldecline",
    "cmp r8, [rbx + {calls_left}]",
    "cmova r8, [rbx + {calls_left}]",
    "mov [rbx + {calls_left}], r8",
    "mov qword ptr [rbx + 8 * rcx + {futex_waiters}], -1",
    "inc eax",
    "jmp 2b",
    // Without flags in r10d or an address in r8, these are `write` and `read`.
    ".Lsendto:",
    "and r10d, ~{msg_nosignal}",
    ".Lrecvfrom:",
    "mov r10d, r10d",
    "or r10, r8",
    "jnz .Ldecline",
    // read or write(edi, buffer rsi, count rdx). Points rax to the socket's state.
    ".Lfind_socket:",
    "test rdx, rdx",
    "jle .Ldecline",
    "lea rax, [rsi + rdx]",
    "shr rax, {user_address_bits}",
    "jnz .Ldecline",
    "imul rax, [rbx + {socket_count}], {socket_state_bytes}",
    "2: sub rax, {socket_state_bytes}",
    "jb .Ldecline",
    "cmp edi, [rbx + rax + {sockets} + {fd}]",
    "jne 2b",
    "lea rax, [rbx + rax + {sockets}]",
    "cmp rcx, {sys_write}",
    "je .Lwrite",
    "cmp rcx, {sys_sendto}",
    "je .Lwrite",
    "mov r8, [rax + {unread_offset}]",
    "mov [r9 + {buffer_offset}], r8",
    "cmp rdx, [rax + {unread_len}]",
    "cmova rdx, [rax + {unread_len}]",
    "test rdx, rdx",
    "jz .Lnothing_to_read",
    // A copy faults if the program's buffer is invalid, so nothing has changed before it. The
    // simulator then continues at `.Ldecline`.
    "mov rdi, rsi",
    "lea rsi, [rbx + r8 + {buffer}]",
    "mov rcx, rdx",
    "rep movsb",
    "add [rax + {unread_offset}], rdx",
    "sub [rax + {unread_len}], rdx",
    "mov rax, rdx",
    "jmp .Lreturn",
    ".Lnothing_to_read:",
    "cmp qword ptr [rax + {fails_when_empty}], 0",
    "je .Ldecline",
    "mov rax, -{eagain}",
    "jmp .Lreturn",
    ".Lwrite:",
    "cmp rdx, [rax + {send_room}]",
    "ja .Ldecline",
    "mov r8, [rbx + {buffer_len}]",
    "mov [r9 + {buffer_offset}], r8",
    "lea r10, [r8 + rdx]",
    "cmp r10, {buffer_bytes}",
    "ja .Ldecline",
    "lea rdi, [rbx + r8 + {buffer}]",
    "mov rcx, rdx",
    "rep movsb",
    "mov [rbx + {buffer_len}], r10",
    "sub [rax + {send_room}], rdx",
    "mov rax, rdx",
    "jmp .Lreturn",
    "wavetank_fast_path_end:",
    ".popsection",
    distance_to_data = const PAGE_BYTES - OFFSET_IN_PAGE + FAST_PATH_OFFSET,
    calls_left = const offset_of!(FastPathData, calls_left),
    calls_left_at_wake = const offset_of!(FastPathData, calls_left_at_wake),
    tid = const offset_of!(FastPathData, tid),
    idle_epoll_fd = const offset_of!(FastPathData, idle_epoll_fd),
    socket_count = const offset_of!(FastPathData, socket_count),
    futex_waiter_count = const offset_of!(FastPathData, futex_waiter_count),
    buffer_len = const offset_of!(FastPathData, buffer_len),
    log_len = const offset_of!(FastPathData, log_len),
    saved_rbx = const offset_of!(FastPathData, saved_rbx),
    saved_flags = const offset_of!(FastPathData, saved_flags),
    sockets = const offset_of!(FastPathData, sockets),
    futex_waiters = const offset_of!(FastPathData, futex_waiters),
    log = const offset_of!(FastPathData, log),
    buffer = const offset_of!(FastPathData, buffer),
    fd = const offset_of!(SocketState, fd),
    unread_offset = const offset_of!(SocketState, unread_offset),
    unread_len = const offset_of!(SocketState, unread_len),
    fails_when_empty = const offset_of!(SocketState, fails_when_empty),
    send_room = const offset_of!(SocketState, send_room),
    number = const offset_of!(LoggedCall, number),
    args = const offset_of!(LoggedCall, args),
    result = const offset_of!(LoggedCall, result),
    buffer_offset = const offset_of!(LoggedCall, buffer_offset),
    socket_state_bytes = const size_of::<SocketState>(),
    logged_call_bytes = const size_of::<LoggedCall>(),
    buffer_bytes = const BUFFER_BYTES,
    futex_wake_private = const libc::FUTEX_WAKE | libc::FUTEX_PRIVATE_FLAG,
    msg_nosignal = const libc::MSG_NOSIGNAL,
    user_address_bits = const USER_ADDRESS_BITS,
    eagain = const libc::EAGAIN,
    sys_read = const libc::SYS_read,
    sys_write = const libc::SYS_write,
    sys_recvfrom = const libc::SYS_recvfrom,
    sys_sendto = const libc::SYS_sendto,
    sys_futex = const libc::SYS_futex,
    sys_epoll_wait = const libc::SYS_epoll_wait,
    sys_epoll_pwait = const libc::SYS_epoll_pwait,
    sys_gettid = const libc::SYS_gettid,
);

unsafe extern "C" {
    static wavetank_fast_path_start: u8;
    static wavetank_fast_path_decline: u8;
    static wavetank_fast_path_end: u8;
}

pub fn code() -> &'static [u8] {
    let start = &raw const wavetank_fast_path_start;
    let len = (&raw const wavetank_fast_path_end).addr() - start.addr();
    // SAFETY: the two labels delimit the block above, which never changes.
    unsafe { std::slice::from_raw_parts(start, len) }
}

/// The offset in [`code`] at which a thread continues after a copy has faulted.
pub fn decline_offset() -> u64 {
    ((&raw const wavetank_fast_path_decline).addr() - code().as_ptr().addr()) as u64
}
