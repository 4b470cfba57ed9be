//! Syscalls that create, duplicate, control and close file descriptors.

use std::rc::Rc;

use super::argument::{Address, Out};
use crate::abi::structs::flock as Flock;
use crate::abi::{
    CloseRangeFlags, Errno, EventFdFlags, FcntlCommand, Fd, FdFlags, FlockOperation, IoctlRequest,
    OpenFlags, Ptr, SysResult, Whence, field,
};
use crate::context::{Blocking, Context};
use crate::fd::{EventFd, FileKind, OpenFile, PIPE_BYTES, PipeEnd};
use crate::net::interfaces;
use crate::vfs::locks::{Lock, LockFamily, LockMode, Owner, WHOLE_FILE};

pub fn close(ctx: &Context, fd: Fd) -> SysResult {
    let file = ctx.process().files().remove(fd)?;
    ctx.machine.vfs.locks.on_close(ctx.process(), &file);
    Ok(())
}

pub fn close_range(ctx: &Context, first: u32, last: u32, flags: CloseRangeFlags) -> SysResult {
    if first > last {
        return Err(Errno::EINVAL);
    }
    let files = ctx.process().files();
    let mut fds = files.fds().into_iter().filter(|fd| (first..=last).contains(&(fd.0 as u32)));
    if flags.contains(CloseRangeFlags::CLOSE_RANGE_CLOEXEC) {
        fds.try_for_each(|fd| files.set_cloexec(fd, true))
    } else {
        fds.try_for_each(|fd| close(ctx, fd))
    }
}

pub fn dup(ctx: &Context, oldfd: Fd) -> SysResult<Fd> {
    ctx.process().add_fd(ctx.file_or_path(oldfd)?, false, Fd(0))
}

pub fn dup2(ctx: &Context, oldfd: Fd, newfd: Fd) -> SysResult<Fd> {
    if oldfd == newfd {
        ctx.file_or_path(oldfd).map(|_| newfd)
    } else {
        dup3(ctx, oldfd, newfd, FdFlags::empty())
    }
}

pub fn dup3(ctx: &Context, oldfd: Fd, newfd: Fd, flags: FdFlags) -> SysResult<Fd> {
    if oldfd == newfd || !FdFlags::O_CLOEXEC.contains(flags) {
        return Err(Errno::EINVAL);
    }
    if !is_within_limit(ctx, newfd) {
        return Err(Errno::EBADF);
    }
    let replaced =
        ctx.process().files().replace(newfd, ctx.file_or_path(oldfd)?, !flags.is_empty());
    replaced.inspect(|file| ctx.machine.vfs.locks.on_close(ctx.process(), file));
    Ok(newfd)
}

fn is_within_limit(ctx: &Context, fd: Fd) -> bool {
    (Fd(0)..ctx.process().limits.borrow().fd_limit()).contains(&fd)
}

pub async fn fcntl(ctx: &Context, fd: Fd, op: FcntlCommand, arg: Address) -> SysResult<i32> {
    let files = ctx.process().files();
    let file = files.get(fd)?;
    let int_arg = arg.0 as i32;
    match op {
        FcntlCommand::F_DUPFD | FcntlCommand::F_DUPFD_CLOEXEC
            if !is_within_limit(ctx, Fd(int_arg)) =>
        {
            Err(Errno::EINVAL)
        }
        FcntlCommand::F_DUPFD | FcntlCommand::F_DUPFD_CLOEXEC => {
            Ok(ctx.process().add_fd(file, op == FcntlCommand::F_DUPFD_CLOEXEC, Fd(int_arg))?.0)
        }
        FcntlCommand::F_GETFD => Ok(if files.cloexec(fd)? { libc::FD_CLOEXEC } else { 0 }),
        FcntlCommand::F_SETFD => files.set_cloexec(fd, int_arg & libc::FD_CLOEXEC != 0).map(|()| 0),
        FcntlCommand::F_GETFL => Ok(file.flags.get().bits() as i32),
        _ if file.has_flag(OpenFlags::O_PATH) => Err(Errno::EBADF),
        FcntlCommand::F_SETFL => {
            if int_arg & libc::O_ASYNC != 0 {
                ctx.ignore("fcntl(F_SETFL, O_ASYNC)");
            }
            let mut settable = OpenFlags::O_NONBLOCK | OpenFlags::O_APPEND | OpenFlags::O_NOATIME;
            settable.set(OpenFlags::O_DIRECT, matches!(file.kind, FileKind::Regular(_)));
            let requested = OpenFlags::from_bits_truncate(int_arg as u32) & settable;
            file.flags.update(|flags| flags.difference(settable) | requested);
            Ok(0)
        }
        FcntlCommand::F_GETLK
        | FcntlCommand::F_SETLK
        | FcntlCommand::F_SETLKW
        | FcntlCommand::F_OFD_GETLK
        | FcntlCommand::F_OFD_SETLK
        | FcntlCommand::F_OFD_SETLKW => {
            record_lock(ctx, &file, op, Ptr::new(arg.0)).await.map(|()| 0)
        }
        FcntlCommand::F_GETPIPE_SZ | FcntlCommand::F_SETPIPE_SZ => match &file.kind {
            FileKind::Pipe(pipe) if op == FcntlCommand::F_SETPIPE_SZ => {
                pipe.set_capacity(arg.0 as u32 as usize)
            }
            FileKind::Pipe(pipe) => Ok(pipe.capacity()),
            FileKind::Output(_) => Ok(PIPE_BYTES),
            _ => Err(Errno::EBADF),
        }
        .map(|bytes| bytes as i32),
        // SIGIO is never sent, and seals are not enforced.
        FcntlCommand::F_SETOWN
        | FcntlCommand::F_GETOWN
        | FcntlCommand::F_ADD_SEALS
        | FcntlCommand::F_GET_SEALS => Ok(0),
        _ => Err(ctx.refuse(format_args!("fcntl({op})"), Errno::EINVAL)),
    }
}

async fn record_lock(
    ctx: &Context,
    file: &Rc<OpenFile>,
    op: FcntlCommand,
    pointer: Ptr<Flock>,
) -> SysResult {
    let Flock { l_type, l_whence, l_start, l_len, .. } = ctx.memory().read(pointer)?;
    let FileKind::Regular(regular) = &file.kind else { return Ok(()) };
    let origin = match Whence(l_whence.into()) {
        Whence::SEEK_CUR => file.offset.get(),
        Whence::SEEK_END => regular.size(),
        _ => 0,
    };
    let start = (origin as i64).checked_add(l_start).ok_or(Errno::EINVAL)?;
    let other_end = if l_len == 0 { i64::MAX } else { start.saturating_add(l_len) };
    let range = u64::try_from(start.min(other_end)).map_err(|_| Errno::EINVAL)?
        ..start.max(other_end) as u64;
    let mode = match i32::from(l_type) {
        libc::F_RDLCK => LockMode::Shared,
        libc::F_WRLCK => LockMode::Exclusive,
        libc::F_UNLCK => LockMode::Unlocked,
        _ => return Err(Errno::EINVAL),
    };
    let owner = match op {
        FcntlCommand::F_GETLK | FcntlCommand::F_SETLK | FcntlCommand::F_SETLKW => {
            Owner::Process(Rc::downgrade(ctx.process()))
        }
        _ => Owner::Description(Rc::downgrade(file)),
    };
    let request =
        Lock { family: LockFamily::Record, file: regular.node().id(), owner, range, mode };
    match op {
        FcntlCommand::F_GETLK | FcntlCommand::F_OFD_GETLK => {
            report_conflict(ctx, &request, pointer)
        }
        _ if mode == LockMode::Shared && !file.flags.get().is_readable() => Err(Errno::EBADF),
        _ if mode == LockMode::Exclusive && !file.flags.get().is_writable() => Err(Errno::EBADF),
        FcntlCommand::F_SETLK | FcntlCommand::F_OFD_SETLK => {
            acquire(ctx, &request, Blocking::Never).await
        }
        _ => acquire(ctx, &request, Blocking::Indefinitely).await,
    }
}

fn report_conflict(ctx: &Context, request: &Lock, pointer: Ptr<Flock>) -> SysResult {
    let memory = ctx.memory();
    let Some(Lock { owner, range, mode, .. }) = ctx.machine.vfs.locks.conflict(request) else {
        return memory.write(field!(pointer, Flock.l_type), libc::F_UNLCK as i16);
    };
    let lock_type = if mode == LockMode::Shared { libc::F_RDLCK } else { libc::F_WRLCK };
    let len = if range.end == WHOLE_FILE.end { 0 } else { range.end - range.start };
    memory.write(field!(pointer, Flock.l_type), lock_type as i16)?;
    memory.write(field!(pointer, Flock.l_whence), libc::SEEK_SET as i16)?;
    memory.write(field!(pointer, Flock.l_start), range.start as i64)?;
    memory.write(field!(pointer, Flock.l_len), len as i64)?;
    memory.write(field!(pointer, Flock.l_pid), owner.pid().map_or(-1, |pid| pid as i32))
}

async fn acquire(ctx: &Context, request: &Lock, blocking: Blocking) -> SysResult {
    let locks = &ctx.machine.vfs.locks;
    ctx.retry(std::slice::from_ref(&locks.changes), blocking, || locks.apply(request)).await
}

pub async fn flock(ctx: &Context, fd: Fd, op: FlockOperation) -> SysResult {
    let file = ctx.file(fd)?;
    let mode = match op.difference(FlockOperation::LOCK_NB) {
        FlockOperation::LOCK_SH => LockMode::Shared,
        FlockOperation::LOCK_EX => LockMode::Exclusive,
        FlockOperation::LOCK_UN => LockMode::Unlocked,
        _ => return Err(Errno::EINVAL),
    };
    let Some(node) = file.node_id() else { return Ok(()) };
    let owner = Owner::Description(Rc::downgrade(&file));
    let request = Lock { family: LockFamily::Flock, file: node, owner, range: WHOLE_FILE, mode };
    let blocking =
        if op.contains(FlockOperation::LOCK_NB) { Blocking::Never } else { Blocking::Indefinitely };
    acquire(ctx, &request, blocking).await
}

pub fn ioctl(ctx: &Context, fd: Fd, op: IoctlRequest, argp: Address) -> SysResult {
    let file = ctx.file(fd)?;
    let int_arg = Ptr::<i32>::new(argp.0);
    match (op, &file.kind) {
        (IoctlRequest::FIONBIO, _) => {
            let mut flags = file.flags.get();
            flags.set(OpenFlags::O_NONBLOCK, ctx.memory().read(int_arg)? != 0);
            file.flags.set(flags);
            Ok(())
        }
        (IoctlRequest::FIOCLEX | IoctlRequest::FIONCLEX, _) => {
            ctx.process().files().set_cloexec(fd, op == IoctlRequest::FIOCLEX)
        }
        (IoctlRequest::FIONREAD, FileKind::Pipe(pipe)) => {
            ctx.memory().write(int_arg, pipe.buffered_bytes() as i32)
        }
        (IoctlRequest::FIONREAD, FileKind::Socket(socket)) => {
            ctx.memory().write(int_arg, socket.readable_bytes() as i32)
        }
        (IoctlRequest::FIONREAD, FileKind::Inotify(inotify)) => {
            ctx.memory().write(int_arg, inotify.readable_bytes() as i32)
        }
        (IoctlRequest::FIONREAD, FileKind::Regular(regular)) => {
            ctx.memory().write(int_arg, regular.size().wrapping_sub(file.offset.get()) as i32)
        }
        (IoctlRequest::TIOCOUTQ, FileKind::Socket(socket)) => {
            ctx.memory().write(int_arg, socket.unsent_bytes() as i32)
        }
        // SIGIO is never sent. nginx asks for it, and does not depend on it.
        (IoctlRequest::FIOASYNC, _) if file.is_pollable() => Ok(()),
        // Nothing is a terminal.
        (
            IoctlRequest::TCGETS
            | IoctlRequest::TCGETS2
            | IoctlRequest::TIOCGWINSZ
            | IoctlRequest::TIOCGPGRP,
            _,
        ) => Err(Errno::ENOTTY),
        (_, kind) => {
            let result = match kind {
                FileKind::Socket(_) => {
                    interfaces::ioctl(&ctx.machine.network, ctx.memory(), op, argp.0)
                }
                _ => Err(Errno::ENOTTY),
            };
            if result == Err(Errno::ENOTTY) {
                Err(ctx.refuse(format_args!("ioctl({op})"), Errno::ENOTTY))
            } else {
                result
            }
        }
    }
}

pub fn pipe(ctx: &Context, pipefd: Out<[i32; 2]>) -> SysResult {
    pipe2(ctx, pipefd, FdFlags::empty())
}

pub fn pipe2(ctx: &Context, pipefd: Out<[i32; 2]>, flags: FdFlags) -> SysResult {
    if flags.contains(FdFlags::O_DIRECT) {
        return Err(ctx.refuse("pipe2(O_DIRECT)", Errno::EINVAL));
    }
    let [reader, writer] = PipeEnd::pair().map(FileKind::Pipe);
    let ends = [
        (reader, flags.with_access(OpenFlags::empty())),
        (writer, flags.with_access(OpenFlags::O_WRONLY)),
    ];
    open_pair(ctx, ends, pipefd)
}

/// Opens both files or neither, and writes their descriptors.
pub(super) fn open_pair(
    ctx: &Context,
    files: [(FileKind, OpenFlags); 2],
    fds: Out<[i32; 2]>,
) -> SysResult {
    let opened = files.map(|(kind, flags)| ctx.process().open(kind, flags));
    let result = opened[0].and_then(|first| ctx.memory().write(fds.0, [first.0, opened[1]?.0]));
    if result.is_err() {
        opened.into_iter().flatten().try_for_each(|fd| close(ctx, fd))?;
    }
    result
}

pub fn eventfd(ctx: &Context, initval: u32) -> SysResult<Fd> {
    eventfd2(ctx, initval, EventFdFlags::empty())
}

pub fn eventfd2(ctx: &Context, initval: u32, flags: EventFdFlags) -> SysResult<Fd> {
    let eventfd = EventFd::new(initval.into(), flags.contains(EventFdFlags::EFD_SEMAPHORE));
    let flags = FdFlags::from_bits_truncate(flags.bits());
    ctx.process().open(FileKind::EventFd(eventfd), flags.with_access(OpenFlags::O_RDWR))
}
