//! Syscalls that handle, send and wait for signals.

use std::rc::Rc;

use super::argument::Out;
use super::pass_to_real_kernel;
use super::process::is_selected;
use super::time::read_timeout;
use crate::abi::structs::{SigAction, timespec};
use crate::abi::{
    Errno, Fd, FdFlags, OpenFlags, Pid, Ptr, Resource, SigInfo, SigSet, Signal, SysResult,
};
use crate::context::{Blocking, Context};
use crate::fd::{FileKind, SignalFd};
use crate::process::INIT_PID;
use crate::process::{Process, Thread, signal};

pub fn rt_sigaction(
    ctx: &Context,
    signum: Signal,
    act: Ptr<SigAction>,
    oldact: Out<SigAction>,
) -> SysResult {
    let signals = &ctx.process().signals;
    let action = ctx.memory().read_if_not_null(act)?;
    pass_to_real_kernel(ctx)?;
    // A single step can reset the real action for SIGTRAP.
    if signum == Signal::SIGTRAP {
        ctx.memory().write_if_not_null(oldact.0, signals.action(signum))?;
    }
    action.inspect(|action| signals.set_action(signum, *action));
    Ok(())
}

pub fn rt_sigpending(ctx: &Context, set: Out<SigSet>) -> SysResult {
    ctx.memory().write(set.0, ctx.process().signals.pending_for(ctx.thread.tid))
}

pub async fn rt_sigtimedwait(
    ctx: &Context,
    set: Ptr<SigSet>,
    info: Out<SigInfo>,
    timeout: Ptr<timespec>,
) -> SysResult<i32> {
    let set = ctx.memory().read(set)?;
    let blocking = read_timeout(ctx, timeout)?.map_or(Blocking::Indefinitely, |timeout| {
        Blocking::Until(ctx.machine.clocks.after(timeout))
    });
    let arrivals = std::slice::from_ref(&ctx.process().signals.arrivals);
    ctx.thread.awaited_signals.set(set);
    let received = ctx.retry(arrivals, blocking, || signal::dequeue(ctx, set)).await;
    ctx.thread.awaited_signals.take();
    let received = received.map_err(Errno::without_restart)?;
    ctx.memory().write_if_not_null(info.0, received)?;
    Ok(received.si_signo)
}

pub async fn rt_sigsuspend(ctx: &Context, mask: Ptr<SigSet>) -> SysResult {
    signal::with_mask(ctx, Some(ctx.memory().read(mask)?), pause(ctx)).await
}

pub async fn pause(ctx: &Context) -> SysResult {
    loop {
        ctx.wait([], None).await.map_err(Errno::without_restart)?;
    }
}

pub fn restart_syscall(_: &Context) -> SysResult {
    Err(Errno::EINTR)
}

pub fn signalfd(ctx: &Context, fd: Fd, mask: Ptr<SigSet>, sizemask: usize) -> SysResult<Fd> {
    signalfd4(ctx, fd, mask, sizemask, FdFlags::empty())
}

pub fn signalfd4(
    ctx: &Context,
    fd: Fd,
    mask: Ptr<SigSet>,
    _sizemask: usize,
    flags: FdFlags,
) -> SysResult<Fd> {
    let mask = ctx.memory().read(mask)?;
    flags.validate()?;
    if fd == Fd(-1) {
        let signalfd = FileKind::SignalFd(SignalFd { mask: mask.into() });
        return ctx.process().open(signalfd, flags.with_access(OpenFlags::O_RDWR));
    }
    let FileKind::SignalFd(signalfd) = &ctx.file(fd)?.kind else { return Err(Errno::EINVAL) };
    signalfd.mask.set(mask);
    ctx.process().signals.arrivals.notify();
    Ok(fd)
}

pub fn kill(ctx: &Context, pid: i32, sig: Signal) -> SysResult {
    sig.validate()?;
    let caller = ctx.process().pid;
    let mut targets = ctx.machine.processes();
    targets.retain(|process| {
        is_selected(ctx, pid, process) && !(pid == -1 && [caller, INIT_PID].contains(&process.pid))
    });
    // Linux also accepts the id of any of a process's threads.
    if targets.is_empty() {
        targets.push(thread(ctx, None, pid as Pid)?.process.clone());
    }
    targets.retain(|process| check_permission(ctx, process, sig).is_ok());
    if targets.is_empty() {
        return Err(Errno::EPERM);
    }
    for process in targets {
        signal::send_to_process(
            &ctx.machine,
            &process,
            ctx.process().signal_info(sig, libc::SI_USER),
        );
    }
    Ok(())
}

fn check_permission(ctx: &Context, target: &Process, signal: Signal) -> SysResult {
    let continues_session = signal == Signal::SIGCONT && target.session == ctx.process().session;
    if continues_session || ctx.credentials().may_signal(&target.credentials.borrow()) {
        Ok(())
    } else {
        Err(Errno::EPERM)
    }
}

fn thread(ctx: &Context, tgid: Option<Pid>, tid: Pid) -> SysResult<Rc<Thread>> {
    let thread = ctx.machine.scheduler.thread(tid);
    thread.filter(|thread| tgid.is_none_or(|tgid| tgid == thread.process.pid)).ok_or(Errno::ESRCH)
}

/// Fails if `RLIMIT_SIGPENDING` leaves no room for a real-time signal.
fn check_queue(process: &Process, info: SigInfo) -> SysResult {
    let limit = process.limits.borrow().soft(Resource::RLIMIT_SIGPENDING);
    let is_full = info.signal().is_real_time() && process.signals.pending_count() as u64 >= limit;
    if is_full { Err(Errno::EAGAIN) } else { Ok(()) }
}

fn kill_thread(ctx: &Context, tgid: Option<Pid>, tid: Pid, info: SigInfo) -> SysResult {
    info.signal().validate()?;
    let thread = thread(ctx, tgid, tid)?;
    check_permission(ctx, &thread.process, info.signal())?;
    check_queue(&thread.process, info)?;
    signal::send_to_thread(&ctx.machine, &thread, info);
    Ok(())
}

pub fn tkill(ctx: &Context, tid: Pid, sig: Signal) -> SysResult {
    kill_thread(ctx, None, tid, ctx.process().signal_info(sig, libc::SI_TKILL))
}

pub fn tgkill(ctx: &Context, tgid: Pid, tid: Pid, sig: Signal) -> SysResult {
    kill_thread(ctx, Some(tgid), tid, ctx.process().signal_info(sig, libc::SI_TKILL))
}

fn read_info(ctx: &Context, sig: Signal, info: Ptr<SigInfo>) -> SysResult<SigInfo> {
    sig.validate()?;
    let mut info = ctx.memory().read(info)?;
    info.si_signo = sig.0;
    Ok(info)
}

pub fn rt_sigqueueinfo(ctx: &Context, tgid: Pid, sig: Signal, info: Ptr<SigInfo>) -> SysResult {
    let info = read_info(ctx, sig, info)?;
    // No process may pose as the kernel or as `kill` to another.
    if (info.si_code >= 0 || info.si_code == libc::SI_TKILL) && tgid != ctx.thread.tid {
        return Err(Errno::EPERM);
    }
    let process = ctx.machine.process(tgid).ok_or(Errno::ESRCH)?;
    check_permission(ctx, &process, sig)?;
    check_queue(&process, info)?;
    signal::send_to_process(&ctx.machine, &process, info);
    Ok(())
}

pub fn rt_tgsigqueueinfo(
    ctx: &Context,
    tgid: Pid,
    tid: Pid,
    sig: Signal,
    info: Ptr<SigInfo>,
) -> SysResult {
    kill_thread(ctx, Some(tgid), tid, read_info(ctx, sig, info)?)
}
