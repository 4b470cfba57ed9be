//! The tracer's interface to the real kernel. Each function wraps one operation and is safe to call
//! with any arguments.
//!
//! A program runs as a separate process, traced by the current thread. It stops on entry to each
//! syscall that the seccomp filter selects. When the tracing thread exits, its tracees are killed
//! (`PTRACE_O_EXITKILL`). Source: ptrace(2), seccomp(2).
#![allow(unsafe_code)]

use std::ffi::{c_int, c_uint, c_void};
use std::io;
use std::sync::OnceLock;
use std::time::Duration;

use bytemuck::Zeroable;
pub use libc::user_regs_struct as Registers;

use super::SyscallArgs;
use crate::abi::{SigInfo, SigSet, Signal};

/// A process or thread id on the real machine. Programs never see it.
pub type HostPid = libc::pid_t;

/// Why a thread is no longer running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The seccomp filter intercepted a syscall.
    Syscall,
    /// The thread is entering or leaving an injected syscall.
    SyscallBoundary,
    /// A `PTRACE_EVENT_*`.
    Event(c_int),
    /// A signal is about to be delivered.
    Signal(Signal),
    Exited(u8),
    Killed(Signal),
}

/// How far a resumed thread runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunUntil {
    NextStop,
    SyscallBoundary,
    NextInstruction,
}

const PTRACE_OPTIONS: c_int = libc::PTRACE_O_TRACESYSGOOD
    | libc::PTRACE_O_TRACESECCOMP
    | libc::PTRACE_O_TRACECLONE
    | libc::PTRACE_O_TRACEFORK
    | libc::PTRACE_O_TRACEVFORK
    | libc::PTRACE_O_TRACEEXEC
    | libc::PTRACE_O_EXITKILL;

/// The register set of `XSAVE`. Source: elf.h.
const NT_X86_XSTATE: usize = 0x202;
/// An upper bound on the size of that set, including AMX tiles.
const XSTATE_BYTES_MAX: usize = 16 << 10;

/// The register set that has the shadow stack pointer.
const NT_X86_SHSTK: usize = 0x204;

/// Makes a new process report the events that the tracer needs.
pub(super) fn set_options(process: HostPid) -> io::Result<()> {
    ptrace(libc::PTRACE_SETOPTIONS, process, 0, PTRACE_OPTIONS as usize)
}

fn ptrace(request: c_uint, thread: HostPid, address: usize, data: usize) -> io::Result<()> {
    // SAFETY: the kernel validates `thread` and `address`. Where `data` is a pointer, the callers in
    // this file pass that of a live value of the size that the request accesses.
    let result = unsafe { libc::ptrace(request, thread, address, data) };
    if result == -1 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Blocks until `thread` stops or exits. No virtual time passes.
pub fn wait(thread: HostPid) -> io::Result<Stop> {
    waitpid(thread).map(|(_, stop)| stop)
}

/// Blocks until any thread in the real process group `group` stops or exits.
pub fn wait_in_group(group: HostPid) -> io::Result<(HostPid, Stop)> {
    waitpid(-group)
}

fn waitpid(target: HostPid) -> io::Result<(HostPid, Stop)> {
    let mut status = 0;
    let thread = loop {
        // SAFETY: `status` outlives the call.
        let thread = unsafe { libc::waitpid(target, &mut status, libc::__WALL) };
        if thread != -1 {
            break thread;
        }
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    };
    let stop = match status >> 16 {
        _ if libc::WIFEXITED(status) => Stop::Exited(libc::WEXITSTATUS(status) as u8),
        _ if libc::WIFSIGNALED(status) => Stop::Killed(Signal(libc::WTERMSIG(status))),
        0 if libc::WSTOPSIG(status) == libc::SIGTRAP | 0x80 => Stop::SyscallBoundary,
        0 => Stop::Signal(Signal(libc::WSTOPSIG(status))),
        libc::PTRACE_EVENT_SECCOMP => Stop::Syscall,
        event => Stop::Event(event),
    };
    Ok((thread, stop))
}

/// Resumes a stopped thread, delivering `signal` if it stopped for one.
pub fn resume(thread: HostPid, until: RunUntil, signal: Signal) -> io::Result<()> {
    let request = match until {
        RunUntil::NextStop => libc::PTRACE_CONT,
        RunUntil::SyscallBoundary => libc::PTRACE_SYSCALL,
        RunUntil::NextInstruction => libc::PTRACE_SINGLESTEP,
    };
    ptrace(request, thread, 0, signal.0 as usize)
}

pub fn registers(thread: HostPid) -> io::Result<Registers> {
    // SAFETY: the type consists of integers.
    let mut registers = unsafe { std::mem::zeroed::<Registers>() };
    ptrace(libc::PTRACE_GETREGS, thread, 0, &raw mut registers as usize)?;
    Ok(registers)
}

pub fn set_registers(thread: HostPid, registers: &Registers) -> io::Result<()> {
    ptrace(libc::PTRACE_SETREGS, thread, 0, &raw const *registers as usize)
}

/// A syscall at which the seccomp filter has stopped a thread.
#[derive(Clone, Copy)]
pub struct InterceptedSyscall {
    pub number: u64,
    pub args: SyscallArgs,
    /// The address after the `syscall` instruction.
    pub return_address: u64,
}

fn syscall_info(thread: HostPid) -> io::Result<libc::ptrace_syscall_info> {
    // SAFETY: the type consists of integers.
    let mut info = unsafe { std::mem::zeroed::<libc::ptrace_syscall_info>() };
    ptrace(libc::PTRACE_GET_SYSCALL_INFO, thread, size_of_val(&info), &raw mut info as usize)?;
    Ok(info)
}

/// At a [`Stop::SyscallBoundary`], the number of the syscall if the thread is entering it.
pub fn entered_syscall(thread: HostPid) -> io::Result<Option<u64>> {
    let info = syscall_info(thread)?;
    // SAFETY: every member of the union consists of integers.
    let number = unsafe { info.u.entry.nr };
    Ok((info.op == libc::PTRACE_SYSCALL_INFO_ENTRY).then_some(number))
}

/// This is cheaper than reading all registers.
pub fn intercepted_syscall(thread: HostPid) -> io::Result<InterceptedSyscall> {
    let info = syscall_info(thread)?;
    // SAFETY: every member of the union consists of integers.
    let syscall = unsafe { info.u.seccomp };
    Ok(InterceptedSyscall {
        number: syscall.nr,
        args: syscall.args,
        return_address: info.instruction_pointer,
    })
}

/// Writes the register at `offset` in [`Registers`].
pub fn set_register(thread: HostPid, offset: usize, value: u64) -> io::Result<()> {
    ptrace(libc::PTRACE_POKEUSER, thread, offset, value as usize)
}

/// The floating-point and vector registers in the format of `XSAVE`. The first 512 bytes have the
/// format of `FXSAVE`.
pub fn vector_registers(thread: HostPid) -> io::Result<Vec<u8>> {
    let mut state = vec![0_u8; XSTATE_BYTES_MAX];
    let mut buffer = libc::iovec { iov_base: state.as_mut_ptr().cast(), iov_len: state.len() };
    ptrace(libc::PTRACE_GETREGSET, thread, NT_X86_XSTATE, &raw mut buffer as usize)?;
    state.truncate(buffer.iov_len);
    Ok(state)
}

/// Whether the CPU checks the thread's returns against a shadow stack.
pub fn has_shadow_stack(thread: HostPid) -> bool {
    let mut pointer = 0_u64;
    let mut buffer = libc::iovec { iov_base: (&raw mut pointer).cast(), iov_len: size_of::<u64>() };
    ptrace(libc::PTRACE_GETREGSET, thread, NT_X86_SHSTK, &raw mut buffer as usize).is_ok()
}

/// The detail of the event that `thread` has just reported: the id of a new thread, or the data of
/// the seccomp filter that stopped it.
pub fn event_message(thread: HostPid) -> io::Result<u64> {
    let mut message: libc::c_ulong = 0;
    ptrace(libc::PTRACE_GETEVENTMSG, thread, 0, &raw mut message as usize)?;
    Ok(message)
}

/// The signal that is about to be delivered.
pub fn signal_info(thread: HostPid) -> io::Result<SigInfo> {
    let mut info = SigInfo::zeroed();
    ptrace(libc::PTRACE_GETSIGINFO, thread, 0, &raw mut info as usize)?;
    Ok(info)
}

pub fn set_signal_info(thread: HostPid, info: &SigInfo) -> io::Result<()> {
    ptrace(libc::PTRACE_SETSIGINFO, thread, 0, &raw const *info as usize)
}

pub fn signal_mask(thread: HostPid) -> io::Result<SigSet> {
    let mut mask = SigSet::default();
    ptrace(libc::PTRACE_GETSIGMASK, thread, size_of::<SigSet>(), &raw mut mask as usize)?;
    Ok(mask)
}

pub fn set_signal_mask(thread: HostPid, mask: SigSet) -> io::Result<()> {
    ptrace(libc::PTRACE_SETSIGMASK, thread, size_of::<SigSet>(), &raw const mask as usize)
}

/// Copies from a process's memory. Returns fewer bytes than requested if the rest is not mapped.
pub fn read_memory(process: HostPid, address: u64, into: &mut [u8]) -> usize {
    let local = libc::iovec { iov_base: into.as_mut_ptr().cast::<c_void>(), iov_len: into.len() };
    let remote = libc::iovec { iov_base: address as *mut c_void, iov_len: into.len() };
    // SAFETY: `local` is a live slice, and the kernel validates `remote`.
    let copied = unsafe { libc::process_vm_readv(process, &local, 1, &remote, 1, 0) };
    usize::try_from(copied).unwrap_or(0)
}

/// Copies into a process's memory. Returns fewer bytes than given if the rest is not writable.
pub fn write_memory(process: HostPid, address: u64, from: &[u8]) -> usize {
    let local = libc::iovec { iov_base: from.as_ptr() as *mut c_void, iov_len: from.len() };
    let remote = libc::iovec { iov_base: address as *mut c_void, iov_len: from.len() };
    // SAFETY: `local` is a live slice that the kernel only reads, and it validates `remote`.
    let copied = unsafe { libc::process_vm_writev(process, &local, 1, &remote, 1, 0) };
    usize::try_from(copied).unwrap_or(0)
}

/// Sends a signal to one thread. Its id cannot have been reused, because it is still traced.
pub fn tkill(thread: HostPid, signal: Signal) {
    // SAFETY: the arguments are integers.
    unsafe { libc::syscall(libc::SYS_tkill, thread, signal.0) };
}

/// Sends a signal to a traced process.
pub fn kill(process: HostPid, signal: Signal) {
    // SAFETY: the arguments are integers.
    unsafe { libc::kill(process, signal.0) };
}

/// The real CPU time that a process has used.
pub fn cpu_time(process: HostPid) -> Duration {
    // Source: `make_process_cpuclock` in include/linux/posix-timers.h, with `CPUCLOCK_SCHED`.
    let clock = !process << 3 | 2;
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` outlives the call. It is a raw syscall because madsim replaces the C function.
    unsafe { libc::syscall(libc::SYS_clock_gettime, clock, &mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Whether `personality(ADDR_NO_RANDOMIZE)` is allowed.
pub fn can_disable_randomisation() -> bool {
    // SAFETY: the arguments are integers, and the calling thread gets its personality back.
    unsafe {
        let previous = libc::personality(libc::ADDR_NO_RANDOMIZE as _);
        previous != -1 && libc::personality(previous as _) != -1
    }
}

/// Whether the kernel has `PR_SET_MM_MAP`, which comes with `CONFIG_CHECKPOINT_RESTORE`.
pub fn can_set_memory_map() -> bool {
    let mut size: c_uint = 0;
    // SAFETY: `size` outlives the call.
    unsafe { libc::prctl(libc::PR_SET_MM, libc::PR_SET_MM_MAP_SIZE, &mut size, 0_u64, 0_u64) == 0 }
}

/// Whether neither is implemented, as in qemu-user.
pub fn lacks_ptrace_and_seccomp() -> bool {
    // No thread has the id 0, so Linux answers `ESRCH`.
    let errno = resume(0, RunUntil::NextStop, Signal::NONE).err().and_then(|it| it.raw_os_error());
    // SAFETY: the argument is an integer.
    errno == Some(libc::ENOSYS) && unsafe { libc::prctl(libc::PR_GET_SECCOMP) } == -1
}

/// The real kernel's version, as `uname -r` prints it.
pub fn kernel_release() -> String {
    // SAFETY: the type consists of bytes, and `names` outlives the call.
    let release = unsafe {
        let mut names = std::mem::zeroed::<libc::utsname>();
        libc::uname(&mut names);
        names.release
    };
    release.iter().take_while(|byte| **byte != 0).map(|byte| char::from(*byte as u8)).collect()
}

/// A set of real CPUs, as `sched_setaffinity` takes it.
pub struct CpuSet([u64; CpuSet::WORDS]);

impl CpuSet {
    /// Enough for 1,024 CPUs, like `cpu_set_t`.
    const WORDS: usize = 16;

    pub fn only(cpu: usize) -> CpuSet {
        CpuSet(std::array::from_fn(|word| u64::from(word == cpu / 64) << (cpu % 64)))
    }
}

/// The CPU on which the calling thread runs, and those on which it may. Returns `None` on a machine
/// with more CPUs than a [`CpuSet`] holds.
pub fn current_cpu_and_affinity() -> Option<(usize, CpuSet)> {
    let mut cpu: c_uint = 0;
    let mut allowed = CpuSet([0; CpuSet::WORDS]);
    // SAFETY: both variables outlive the calls. They are raw syscalls because madsim replaces
    // `sched_getaffinity`.
    let has_succeeded = unsafe {
        libc::syscall(libc::SYS_getcpu, &mut cpu, 0, 0) == 0
            && libc::syscall(libc::SYS_sched_getaffinity, 0, size_of::<CpuSet>(), &mut allowed.0)
                > 0
    };
    has_succeeded.then_some((cpu as usize, allowed))
}

/// Restricts a thread to `cpus`. A failure only costs speed, and is ignored.
pub fn set_affinity(thread: HostPid, cpus: &CpuSet) {
    // SAFETY: `cpus` outlives the call.
    unsafe { libc::syscall(libc::SYS_sched_setaffinity, thread, size_of::<CpuSet>(), &cpus.0) };
}

/// The action for SIGSEGV that [`on_segmentation_fault`] has replaced.
static PREVIOUS_FAULT_ACTION: OnceLock<libc::sigaction> = OnceLock::new();

/// Makes `rdtsc` trap in the calling thread, until [`allow_rdtsc`] or until the thread executes one.
/// A failure only costs speed, and is ignored.
pub fn trap_rdtsc() {
    PREVIOUS_FAULT_ACTION.get_or_init(|| {
        // SAFETY: the type consists of integers, both values outlive the call, and the handler has
        // the signature that `SA_SIGINFO` requires.
        unsafe {
            let [mut action, mut previous] = std::mem::zeroed::<[libc::sigaction; 2]>();
            action.sa_sigaction = on_segmentation_fault as *const () as usize;
            action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
            libc::sigaction(libc::SIGSEGV, &action, &mut previous);
            previous
        }
    });
    // SAFETY: the arguments are integers.
    unsafe { libc::prctl(libc::PR_SET_TSC, libc::PR_TSC_SIGSEGV) };
}

pub fn allow_rdtsc() {
    // SAFETY: the arguments are integers.
    unsafe { libc::prctl(libc::PR_SET_TSC, libc::PR_TSC_ENABLE) };
}

/// Lets a thread repeat the instruction with `rdtsc` allowed. Any other fault then comes again, and
/// goes to the previous handler, which is usually the one with which Rust reports a stack overflow.
extern "C" fn on_segmentation_fault(
    signal: c_int,
    info: *mut libc::siginfo_t,
    context: *mut c_void,
) {
    type Handler = extern "C" fn(c_int, *mut libc::siginfo_t, *mut c_void);
    let mut mode = libc::PR_TSC_ENABLE;
    // SAFETY: `mode` outlives the call.
    unsafe { libc::prctl(libc::PR_GET_TSC, &mut mode) };
    if mode == libc::PR_TSC_SIGSEGV {
        return allow_rdtsc();
    }
    let Some(previous) = PREVIOUS_FAULT_ACTION.get() else { return };
    // SAFETY: `previous` came from the kernel, and with `SA_SIGINFO` its handler has this signature.
    unsafe {
        if previous.sa_flags & libc::SA_SIGINFO != 0 && previous.sa_sigaction > libc::SIG_IGN {
            std::mem::transmute::<usize, Handler>(previous.sa_sigaction)(signal, info, context);
        } else {
            libc::sigaction(signal, previous, std::ptr::null_mut());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_traps_rdtsc_can_still_execute_it() {
        trap_rdtsc();
        // SAFETY: the instruction has no preconditions.
        assert_ne!(unsafe { std::arch::x86_64::_rdtsc() }, 0);
    }
}
