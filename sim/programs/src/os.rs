//! The tracer's interface to the real operating system. All of the project's unsafe code is in this
//! file. Each function wraps one OS operation and is safe to call with any arguments.
//!
//! A program runs as a separate process, traced by the current thread. It stops on entry to each
//! syscall that `filter` selects, before the kernel executes it, and is resumed with a result. The
//! thread that started the process is its tracer, and when that thread exits its tracees are killed
//! (`PTRACE_O_EXITKILL`). Source: ptrace(2), seccomp(2).
#![allow(unsafe_code)]

use std::ffi::{CString, c_char, c_int, c_long, c_uint, c_void};
use std::io;
use std::os::unix::fs::FileExt;

pub use libc::user_regs_struct as Registers;

use crate::filter::Filter;

/// A thread's number in the operating system; programs never see it.
pub type Real = libc::pid_t;

/// Why a thread no longer runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// It is about to make a system call that we answer.
    Call,
    /// It is about to make a call that it was told to make, or has made it.
    Edge,
    /// Something that `OPTIONS` ask to be told: a `PTRACE_EVENT_*`.
    Event(c_int),
    /// A signal is about to reach it.
    Signal(c_int),
    /// It has ended, with this exit code.
    Exited(c_int),
    /// This signal has ended it.
    Killed(c_int),
}

/// What is told about a traced thread, also about those that it makes.
const OPTIONS: c_int = libc::PTRACE_O_TRACESYSGOOD
    | libc::PTRACE_O_TRACESECCOMP
    | libc::PTRACE_O_TRACECLONE
    | libc::PTRACE_O_TRACEFORK
    | libc::PTRACE_O_TRACEVFORK
    | libc::PTRACE_O_TRACEEXEC
    | libc::PTRACE_O_EXITKILL;

/// A program before its first instruction.
pub struct Image {
    pub path: CString,
    pub args: Vec<CString>,
    pub env: Vec<CString>,
}

/// The stack that every program has; where its memory begins depends on it.
const STACK: u64 = 8 << 20;

fn pointers(texts: &[CString]) -> Vec<*const c_char> {
    texts.iter().map(|text| text.as_ptr()).chain([std::ptr::null()]).collect()
}

/// Starts a process that this thread traces. It stands before its `execve`.
pub fn spawn(image: &Image, filter: &Filter) -> io::Result<Real> {
    let args = pointers(&image.args);
    let env = pointers(&image.env);
    // SAFETY: the child of a process with threads may only call what is safe in a signal's handler until it
    // executes; `become_program` does so, and reads memory that was prepared here.
    let child = unsafe { libc::fork() };
    match child {
        -1 => Err(io::Error::last_os_error()),
        0 => become_program(image, &args, &env, filter),
        child => {
            match wait(child)? {
                Status::Signal(libc::SIGSTOP) => {}
                Status::Exited(RANDOMISED) => {
                    return Err(io::Error::other(
                        "this machine does not let a program start without random addresses, as \
                         runs need to repeat; a container needs a profile that allows `personality`",
                    ));
                }
                other => return Err(io::Error::other(format!("a new process came to {other:?}"))),
            }
            ptrace(libc::PTRACE_SETOPTIONS, child, 0, OPTIONS as usize)?;
            go_on(child, false, 0)?;
            match wait(child)? {
                Status::Call => Ok(child),
                other => Err(io::Error::other(format!("a new process got as far as {other:?}"))),
            }
        }
    }
}

/// With what a new process ends if its addresses can't be kept from being random.
const RANDOMISED: c_int = 126;

/// What lies between `fork` and `execve`. Nothing of the machine's state may reach the program: neither open
/// files nor ignored signals, limits or the clock of the processor.
fn become_program(
    image: &Image,
    args: &[*const c_char],
    env: &[*const c_char],
    filter: &Filter,
) -> ! {
    let limit = |soft, hard| libc::rlimit { rlim_cur: soft, rlim_max: hard };
    // SAFETY: system calls with plain numbers, or with pointers to locals and to what `spawn` keeps alive. No
    // memory is allocated and no lock taken, as is asked of a child of a process with threads.
    unsafe {
        libc::setsid();
        libc::syscall(libc::SYS_close_range, 0, c_uint::MAX, 0);
        let mut none = std::mem::zeroed::<libc::sigset_t>();
        libc::sigemptyset(&mut none);
        libc::sigprocmask(libc::SIG_SETMASK, &none, std::ptr::null_mut());
        // What the simulator ignores, or whoever started it, its programs would ignore too.
        for signal in 1..=64 {
            libc::signal(signal, libc::SIG_DFL);
        }
        libc::setrlimit(libc::RLIMIT_STACK, &limit(STACK, libc::RLIM_INFINITY));
        libc::setrlimit(libc::RLIMIT_CORE, &limit(0, 0));
        // A sweep's worker limits its own memory; a program must run there as it does under `run`.
        let mut data = limit(0, 0);
        if libc::getrlimit(libc::RLIMIT_DATA, &mut data) == 0 {
            libc::setrlimit(libc::RLIMIT_DATA, &limit(data.rlim_max, data.rlim_max));
        }
        if libc::personality(libc::ADDR_NO_RANDOMIZE as _) == -1 {
            libc::_exit(RANDOMISED);
        }
        libc::prctl(libc::PR_SET_TSC, libc::PR_TSC_SIGSEGV);
        libc::ptrace(libc::PTRACE_TRACEME, 0, 0, 0);
        libc::kill(libc::getpid(), libc::SIGSTOP);
        if filter.apply() {
            libc::execve(image.path.as_ptr(), args.as_ptr(), env.as_ptr());
        }
        libc::_exit(127)
    }
}

fn ptrace(request: c_uint, thread: Real, at: usize, data: usize) -> io::Result<c_long> {
    // SAFETY: the kernel checks `thread` and `at`, which are the other process's. Where `data` is an
    // address of ours, the caller passes that of a local of the type that the request writes.
    let done = unsafe { libc::ptrace(request, thread, at, data) };
    if done == -1 { Err(io::Error::last_os_error()) } else { Ok(done) }
}

/// Waits until a thread stops or ends. This is real time; virtual time stands still.
pub fn wait(thread: Real) -> io::Result<Status> {
    let mut status = 0;
    loop {
        // SAFETY: `status` outlives the call.
        let done = unsafe { libc::waitpid(thread, &mut status, libc::__WALL) };
        if done != -1 {
            break;
        }
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
    Ok(match status {
        s if libc::WIFEXITED(s) => Status::Exited(libc::WEXITSTATUS(s)),
        s if libc::WIFSIGNALED(s) => Status::Killed(libc::WTERMSIG(s)),
        s if s >> 16 == libc::PTRACE_EVENT_SECCOMP => Status::Call,
        s if s >> 16 != 0 => Status::Event(s >> 16),
        s if libc::WSTOPSIG(s) == libc::SIGTRAP | 0x80 => Status::Edge,
        s => Status::Signal(libc::WSTOPSIG(s)),
    })
}

/// Lets a thread run, with a signal if one is to reach it; `to_edge`: only as far as its call, or its end.
pub fn go_on(thread: Real, to_edge: bool, signal: c_int) -> io::Result<()> {
    let request = if to_edge { libc::PTRACE_SYSCALL } else { libc::PTRACE_CONT };
    ptrace(request, thread, 0, signal as usize).map(drop)
}

/// A stopped thread's registers.
pub fn registers(thread: Real) -> io::Result<Registers> {
    // SAFETY: the type is plain numbers, for which zero is a value.
    let mut registers = unsafe { std::mem::zeroed::<Registers>() };
    ptrace(libc::PTRACE_GETREGS, thread, 0, &raw mut registers as usize)?;
    Ok(registers)
}

/// Sets them.
pub fn set_registers(thread: Real, registers: &Registers) -> io::Result<()> {
    ptrace(libc::PTRACE_SETREGS, thread, 0, &raw const *registers as usize).map(drop)
}

/// What the last event says: the number of a new thread.
pub fn message(thread: Real) -> io::Result<Real> {
    let mut message: libc::c_ulong = 0;
    ptrace(libc::PTRACE_GETEVENTMSG, thread, 0, &raw mut message as usize)?;
    Ok(message as Real)
}

/// Whether the signal that is about to reach a thread comes from the kernel itself, and not from `send`.
pub fn is_from_kernel(thread: Real) -> bool {
    // SAFETY: as in `registers`.
    let mut info = unsafe { std::mem::zeroed::<libc::siginfo_t>() };
    let known = ptrace(libc::PTRACE_GETSIGINFO, thread, 0, &raw mut info as usize);
    known.is_ok() && info.si_code > 0
}

/// Has the signal that is about to reach a thread say this: a `siginfo_t`.
pub fn tell(thread: Real, info: &[u8]) -> io::Result<()> {
    let mut whole = [0_u8; size_of::<libc::siginfo_t>()];
    let len = whole.len().min(info.len());
    whole[..len].copy_from_slice(&info[..len]);
    ptrace(libc::PTRACE_SETSIGINFO, thread, 0, whole.as_ptr() as usize).map(drop)
}

/// Copies from a process's memory; fewer bytes if the rest is not mapped.
pub fn read(thread: Real, at: u64, into: &mut [u8]) -> usize {
    let ours = libc::iovec { iov_base: into.as_mut_ptr().cast::<c_void>(), iov_len: into.len() };
    let theirs = libc::iovec { iov_base: at as *mut c_void, iov_len: into.len() };
    // SAFETY: ours is a live slice of that length; theirs is checked by the kernel.
    let done = unsafe { libc::process_vm_readv(thread, &ours, 1, &theirs, 1, 0) };
    usize::try_from(done).unwrap_or(0)
}

/// Copies into a process's memory; fewer bytes if the rest may not be written.
pub fn write(thread: Real, at: u64, from: &[u8]) -> usize {
    let ours = libc::iovec { iov_base: from.as_ptr() as *mut c_void, iov_len: from.len() };
    let theirs = libc::iovec { iov_base: at as *mut c_void, iov_len: from.len() };
    // SAFETY: as in `read`; the kernel only reads from ours.
    let done = unsafe { libc::process_vm_writev(thread, &ours, 1, &theirs, 1, 0) };
    usize::try_from(done).unwrap_or(0)
}

/// Writes where the process itself may only read: into its code.
pub fn patch(thread: Real, at: u64, from: &[u8]) -> io::Result<()> {
    let memory = std::fs::File::options().write(true).open(format!("/proc/{thread}/mem"))?;
    memory.write_all_at(from, at)
}

std::arch::global_asm!(
    ".pushsection .text.clock_page, \"ax\"",
    ".globl clock_page_code, clock_page_end",
    "clock_page_code:",
    // clock_gettime(edi: which, rsi: where to)
    ".balign 64",
    "cmp edi, 7",
    "ja 2f",
    "movabs r8, {page}",
    "cmp qword ptr [r8 + 16], 0",
    "je 2f",
    "dec qword ptr [r8 + 16]",
    "mov rax, [r8]",
    // Clocks 0 and 5 tell the time of day.
    "mov ecx, 0x21",
    "bt ecx, edi",
    "cmovc rax, [r8 + 8]",
    // Each reading is later than the last one, by a nanosecond.
    "add rax, {readings}",
    "sub rax, [r8 + 16]",
    "xor edx, edx",
    "mov ecx, 1000000000",
    "div rcx",
    "mov [rsi], rax",
    "mov [rsi + 8], rdx",
    "xor eax, eax",
    "ret",
    "2: mov eax, 228",
    "syscall",
    "ret",
    // gettimeofday(rdi: where to)
    ".balign 128",
    "movabs r8, {page}",
    "cmp qword ptr [r8 + 16], 0",
    "je 2f",
    "test rdi, rdi",
    "je 2f",
    "dec qword ptr [r8 + 16]",
    "mov rax, [r8 + 8]",
    "xor edx, edx",
    "mov ecx, 1000",
    "div rcx",
    "xor edx, edx",
    "mov ecx, 1000000",
    "div rcx",
    "mov [rdi], rax",
    "mov [rdi + 8], rdx",
    "xor eax, eax",
    "ret",
    "2: mov eax, 96",
    "syscall",
    "ret",
    // time(rdi: where to, if anywhere)
    ".balign 128",
    "movabs r8, {page}",
    "cmp qword ptr [r8 + 16], 0",
    "je 2f",
    "dec qword ptr [r8 + 16]",
    "mov rax, [r8 + 8]",
    "xor edx, edx",
    "mov ecx, 1000000000",
    "div rcx",
    "test rdi, rdi",
    "je 3f",
    "mov [rdi], rax",
    "3: ret",
    "2: mov eax, 201",
    "syscall",
    "ret",
    ".balign 128",
    "clock_page_end:",
    ".popsection",
    page = const crate::page::AT,
    readings = const crate::page::READINGS,
);

/// The code that tells a program the time without a call; `page` says where it goes.
pub fn clock_code() -> &'static [u8] {
    unsafe extern "C" {
        static clock_page_code: u8;
        static clock_page_end: u8;
    }
    // SAFETY: both are labels of the block above, one behind the other, and what lies between never changes.
    unsafe {
        let begin = &raw const clock_page_code;
        let end = &raw const clock_page_end;
        std::slice::from_raw_parts(begin, end.offset_from_unsigned(begin))
    }
}

/// Sends a thread a signal that was kept from it. It is traced, so its number is nobody else's.
pub fn remind(thread: Real, signal: c_int) {
    // SAFETY: plain numbers.
    unsafe { libc::syscall(libc::SYS_tkill, thread, signal) };
}

/// Sends a signal to a thread, or with 0 for it to whichever thread of the process takes it.
pub fn send(process: Real, thread: Real, signal: c_int) {
    // SAFETY: plain numbers.
    unsafe {
        match thread {
            0 => libc::kill(process, signal),
            _ => libc::syscall(libc::SYS_tgkill, process, thread, signal) as c_int,
        }
    };
}
