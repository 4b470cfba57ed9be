//! Syscalls that create, replace, end, identify and wait for processes and threads.

use std::path::Path;
use std::rc::Rc;

use super::argument::{Address, Out, PathPtr, StringArray};
use super::system::resource_usage;
use crate::abi::structs::{FromUser, rusage};
use crate::abi::{
    AtFlags, CloneFlags, Errno, Fd, IdType, Pid, Ptr, SigInfo, SysResult, WaitOptions, WaitStatus,
};
use crate::aio;
use crate::context::Context;
use crate::process::{Process, exec, exit, spawn};

/// The low byte of the flags of `fork`.
const SEND_SIGCHLD: CloneFlags = CloneFlags::from_bits_retain(libc::SIGCHLD as u32);

pub async fn clone(
    ctx: &Context,
    flags: CloneFlags,
    stack: Address,
    parent_tid: Out<Pid>,
    child_tid: Out<Pid>,
    tls: Address,
) -> SysResult<Pid> {
    spawn::clone(ctx, flags, stack.0, parent_tid.0, child_tid.0, tls.0).await
}

async fn clone_process(ctx: &Context, flags: CloneFlags) -> SysResult<Pid> {
    clone(ctx, flags | SEND_SIGCHLD, Address(0), Out(Ptr::NULL), Out(Ptr::NULL), Address(0)).await
}

pub async fn fork(ctx: &Context) -> SysResult<Pid> {
    clone_process(ctx, CloneFlags::empty()).await
}

pub async fn vfork(ctx: &Context) -> SysResult<Pid> {
    clone_process(ctx, CloneFlags::CLONE_VM | CloneFlags::CLONE_VFORK).await
}

pub async fn execve(
    ctx: &Context,
    pathname: PathPtr,
    argv: StringArray,
    envp: StringArray,
) -> SysResult {
    aio::finish_before_exit(ctx).await;
    exec::execute(ctx, &pathname.read(ctx)?, argv.read(ctx.memory())?, envp.read(ctx.memory())?)
}

pub async fn execveat(
    ctx: &Context,
    dirfd: Fd,
    pathname: PathPtr,
    argv: StringArray,
    envp: StringArray,
    flags: AtFlags,
) -> SysResult {
    flags.allow_only(AtFlags::AT_EMPTY_PATH | AtFlags::AT_SYMLINK_NOFOLLOW)?;
    aio::finish_before_exit(ctx).await;
    if pathname.resolve(ctx, dirfd, flags)?.entry.link_target().is_some() {
        return Err(Errno::ELOOP);
    }
    let mut path = pathname.read(ctx)?;
    if dirfd != Fd::AT_FDCWD {
        path = Path::new(&format!("/dev/fd/{}", dirfd.0)).join(path).components().collect();
    }
    exec::execute(ctx, &path, argv.read(ctx.memory())?, envp.read(ctx.memory())?)
}

pub async fn exit(ctx: &Context, status: i32) -> SysResult {
    if ctx.process().threads.borrow().len() == 1 {
        aio::finish_before_exit(ctx).await;
    }
    exit::exit_thread(ctx, status as u8)
}

pub async fn exit_group(ctx: &Context, status: i32) -> SysResult {
    aio::finish_before_exit(ctx).await;
    exit::exit_process(&ctx.machine, ctx.process(), WaitStatus::Exited(status as u8));
    Ok(())
}

/// Waits for a change of state in a child that `is_wanted`. Returns `None` if there is none and
/// `options` has `WNOHANG`.
async fn wait_for_child(
    ctx: &Context,
    is_wanted: impl Fn(&Process) -> bool,
    options: WaitOptions,
) -> SysResult<Option<(Rc<Process>, WaitStatus)>> {
    let parent = ctx.process();
    let is_reported = |status: &WaitStatus| {
        options.contains(match status {
            WaitStatus::Exited(_) | WaitStatus::Killed(_) => WaitOptions::WEXITED,
            WaitStatus::Stopped(_) => WaitOptions::WUNTRACED,
            WaitStatus::Continued => WaitOptions::WCONTINUED,
        })
    };
    let change = |child: Rc<Process>| {
        let status =
            child.exit_status.get().or(child.unreported_change.get()).filter(is_reported)?;
        Some((child, status))
    };
    loop {
        let children: Vec<_> =
            parent.children.borrow().iter().filter(|child| is_wanted(child)).cloned().collect();
        if children.is_empty() {
            return Err(Errno::ECHILD);
        }
        if let Some((child, status)) = children.into_iter().find_map(change) {
            if !options.contains(WaitOptions::WNOWAIT) {
                consume_change(parent, &child);
            }
            return Ok(Some((child, status)));
        }
        if options.contains(WaitOptions::WNOHANG) {
            return Ok(None);
        }
        ctx.wait([parent.child_changes.clone()], None).await?;
    }
}

fn consume_change(parent: &Process, child: &Process) {
    child.unreported_change.take();
    if child.has_exited() {
        parent.children.borrow_mut().retain(|other| other.pid != child.pid);
        parent
            .children_cpu_time
            .update(|time| time + child.cpu_time.get() + child.children_cpu_time.get());
    }
}

/// Whether `process` is among those that the `pid` argument of `wait4` or `kill` selects.
pub(super) fn is_selected(ctx: &Context, pid: i32, process: &Process) -> bool {
    match pid {
        -1 => true,
        0 => process.group.get() == ctx.process().group.get(),
        1.. => process.pid == pid as Pid,
        _ => process.group.get() == pid.unsigned_abs(),
    }
}

pub async fn wait4(
    ctx: &Context,
    pid: i32,
    wstatus: Out<i32>,
    options: WaitOptions,
    usage: Out<rusage>,
) -> SysResult<Pid> {
    let change =
        wait_for_child(ctx, |child| is_selected(ctx, pid, child), options | WaitOptions::WEXITED);
    let Some((child, status)) = change.await? else { return Ok(0) };
    ctx.memory().write_if_not_null(wstatus.0, status.encode())?;
    ctx.memory().write_if_not_null(usage.0, resource_usage(child.cpu_time.get()))?;
    Ok(child.pid)
}

pub async fn waitid(
    ctx: &Context,
    idtype: IdType,
    id: i32,
    infop: Out<SigInfo>,
    options: WaitOptions,
) -> SysResult {
    let pid = match idtype {
        IdType::P_ALL => -1,
        IdType::P_PID if id > 0 => id,
        IdType::P_PGID if id >= 0 => -id,
        _ => return Err(Errno::EINVAL),
    };
    let change = wait_for_child(ctx, |child| is_selected(ctx, pid, child), options).await?;
    let info = change
        .map_or(SigInfo::all_zero(), |(child, status)| SigInfo::from_child(child.pid, status));
    ctx.memory().write_if_not_null(infop.0, info)
}

pub fn getpid(ctx: &Context) -> SysResult<Pid> {
    Ok(ctx.process().pid)
}

pub fn gettid(ctx: &Context) -> SysResult<Pid> {
    Ok(ctx.thread.tid)
}

pub fn getppid(ctx: &Context) -> SysResult<Pid> {
    Ok(ctx.process().parent_pid())
}

/// The process `pid`, or the caller for 0.
pub(super) fn process_or_self(ctx: &Context, pid: Pid) -> SysResult<Rc<Process>> {
    if pid == 0 { Ok(ctx.process().clone()) } else { ctx.machine.process(pid).ok_or(Errno::ESRCH) }
}

pub fn getpgrp(ctx: &Context) -> SysResult<Pid> {
    getpgid(ctx, 0)
}

pub fn getpgid(ctx: &Context, pid: Pid) -> SysResult<Pid> {
    Ok(process_or_self(ctx, pid)?.group.get())
}

pub fn setpgid(ctx: &Context, pid: Pid, pgid: Pid) -> SysResult {
    let process = process_or_self(ctx, pid)?;
    process.group.set(if pgid == 0 { process.pid } else { pgid });
    Ok(())
}

pub fn getsid(ctx: &Context, pid: Pid) -> SysResult<Pid> {
    Ok(process_or_self(ctx, pid)?.session.get())
}

/// Unlike on Linux, this succeeds for the leader of a group. The first process is one only because
/// it has no parent.
pub fn setsid(ctx: &Context) -> SysResult<Pid> {
    let process = ctx.process();
    process.session.set(process.pid);
    process.group.set(process.pid);
    Ok(process.pid)
}

pub fn set_tid_address(ctx: &Context, tidptr: Address) -> SysResult<Pid> {
    ctx.thread.clear_child_tid.set(Ptr::new(tidptr.0));
    Ok(ctx.thread.tid)
}
