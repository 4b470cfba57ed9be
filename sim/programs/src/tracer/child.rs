//! Starts a real process, and resets everything that it would inherit from the simulator.
#![allow(unsafe_code)]

use std::ffi::{CStr, c_int, c_long, c_uint, c_void};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::sync::OnceLock;

use super::confined::is_confined;
use super::seccomp::Filter;
use super::sys::{self, HostPid, RunUntil, Stop};
use super::{real_limits, reap};
use crate::abi::Signal;

/// The only real descriptor of a traced process, apart from those of `real_files`.
pub const INHERITED_FD: RawFd = 0;
/// The stack of a new process until its `execve`.
const SPAWN_STACK_BYTES: usize = 64 << 10;

/// The step that failed in the child, as the rest of a sentence that starts with "cannot".
type Failure = (&'static str, io::Error);
pub(super) const START_STEP: &str = "start a process (see `ulimit -u`)";
pub(super) const TRACE_STEP: &str = "call `ptrace`";

/// What a new process needs for [`prepare`].
struct ChildSetup<'a> {
    directory: &'a CStr,
    inherited: RawFd,
    filter: &'a Filter,
    is_confined: bool,
    simulator: c_long,
    failure: OnceLock<Failure>,
}

/// Starts a process that this thread traces, in a new session, with `directory` as its real working
/// directory and `inherited` as [`INHERITED_FD`]. It is stopped at an intercepted syscall, ready for
/// an injected `execve`, and must not run in any other way.
///
/// Until then it shares the simulator's memory, as a child of `posix_spawn` does. The cost of a
/// `fork` would grow with the simulated disks.
pub fn spawn(directory: &CStr, inherited: BorrowedFd<'_>, filter: &Filter) -> io::Result<HostPid> {
    let setup = ChildSetup {
        directory,
        inherited: inherited.as_raw_fd(),
        filter,
        is_confined: is_confined(),
        // SAFETY: it has no arguments.
        simulator: unsafe { libc::syscall(libc::SYS_getpid) },
        failure: OnceLock::new(),
    };
    let mut stack = Vec::<u128>::with_capacity(SPAWN_STACK_BYTES / size_of::<u128>());
    let stack_top = stack.spare_capacity_mut().as_mut_ptr_range().end;
    let flags = libc::CLONE_VM | libc::SIGCHLD;
    // SAFETY: the child calls only async-signal-safe functions. `setup` and `stack` live until it is
    // stopped or gone, and this thread only waits in the meantime.
    let child = unsafe {
        libc::clone(child_main, stack_top.cast(), flags, (&raw const setup).cast_mut().cast())
    };
    let describe =
        |(step, error): &Failure| io::Error::other(format!("the simulator cannot {step}: {error}"));
    check(START_STEP, child).map_err(|failure| describe(&failure))?;
    let stop = run_to_first_syscall(child);
    match stop {
        Ok(Stop::Syscall) => return Ok(child),
        Ok(Stop::Exited(_) | Stop::Killed(_)) => {}
        _ => {
            sys::kill(child, Signal::SIGKILL);
            reap(child);
        }
    }
    Err(match setup.failure.get() {
        Some(failure) => describe(failure),
        None => io::Error::other(format!(
            "a new process stopped with {:?}; is `ptrace` allowed?",
            stop?
        )),
    })
}

fn run_to_first_syscall(child: HostPid) -> io::Result<Stop> {
    let stop = sys::wait(child)?;
    if stop != Stop::Signal(Signal::SIGSTOP) {
        return Ok(stop);
    }
    sys::set_options(child)?;
    sys::resume(child, RunUntil::NextStop, Signal::NONE)?;
    sys::wait(child)
}

fn check(step: &'static str, result: impl Into<c_long>) -> Result<(), Failure> {
    if result.into() == -1 { Err((step, io::Error::last_os_error())) } else { Ok(()) }
}

extern "C" fn child_main(setup: *mut c_void) -> c_int {
    // SAFETY: `spawn` keeps the value alive.
    let setup = unsafe { &*setup.cast::<ChildSetup<'_>>() };
    if let Err(failure) = prepare(setup) {
        setup.failure.get_or_init(|| failure);
    }
    libc::EXIT_FAILURE
}

/// Runs in the new process. It must not allocate or lock, and returns only after a failure.
fn prepare(setup: &ChildSetup<'_>) -> Result<(), Failure> {
    real_limits::reset().map_err(|error| ("set the resource limits of a program", error))?;
    // SAFETY: these are syscalls with integers, or with pointers to locals and to data that `spawn`
    // keeps alive.
    unsafe {
        // `PTRACE_O_EXITKILL` holds only after the first stop. An orphan would stay stopped there.
        check("follow the simulator's exit", libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL))?;
        if libc::syscall(libc::SYS_getppid) != setup.simulator {
            return Err(("start a program", io::Error::from_raw_os_error(libc::ESRCH)));
        }
        check("start a session", libc::setsid())?;
        check("enter the project's directory", libc::chdir(setup.directory.as_ptr()))?;
        check("pass a file to a program", libc::dup2(setup.inherited, INHERITED_FD))?;
        check("pass a file to a program", libc::fcntl(INHERITED_FD, libc::F_SETFD, 0))?;
        check(
            "call `close_range`",
            libc::syscall(libc::SYS_close_range, INHERITED_FD + 1, c_uint::MAX, 0),
        )?;
        let default_action = [0_u64; 4];
        for signal in (1..=64).filter(|signal| ![libc::SIGKILL, libc::SIGSTOP].contains(signal)) {
            check(
                "reset a signal",
                libc::syscall(libc::SYS_rt_sigaction, signal, &default_action, 0, 8),
            )?;
        }
        check(
            "unblock signals",
            libc::syscall(libc::SYS_rt_sigprocmask, libc::SIG_SETMASK, &0_u64, 0, 8),
        )?;
        if !setup.is_confined {
            check(
                "disable address randomisation",
                libc::personality(libc::ADDR_NO_RANDOMIZE as _),
            )?;
        }
        check(
            "make `rdtsc` trap, which replay needs",
            libc::prctl(libc::PR_SET_TSC, libc::PR_TSC_SIGSEGV),
        )?;
        check(TRACE_STEP, libc::ptrace(libc::PTRACE_TRACEME, 0, 0, 0))?;
        check("stop a program", libc::kill(libc::getpid(), libc::SIGSTOP))?;
        if !setup.filter.apply() {
            return Err(("install a seccomp filter", io::Error::last_os_error()));
        }
        // Any intercepted syscall will do.
        check("intercept a syscall", libc::syscall(libc::SYS_getppid))
    }
}
