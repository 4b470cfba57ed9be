//! Syscalls that create, duplicate, control and close file descriptors.

use linux_raw_sys::general::{F_GETOWN_EX, F_OWNER_PGRP, F_OWNER_PID};

use super::argument::{Address, Out};
use super::locks::record_lock;
use crate::abi::{
    CloseRangeFlags, Errno, EventFdFlags, FcntlCommand, Fd, FdFlags, IoctlRequest, OpenFlags, Ptr,
    SysResult,
};
use crate::context::Context;
use crate::fd::{EventFd, FileKind, PIPE_BYTES, PipeEnd};
use crate::net::interfaces;

const GET_OWNER_EX: i32 = F_GETOWN_EX as i32;

pub fn close(ctx: &Context, fd: Fd) -> SysResult {
    let file = ctx.process().files().remove(fd)?;
    ctx.machine.vfs.locks.on_close(ctx.process(), &file);
    Ok(())
}

pub fn close_range(ctx: &Context, first: u32, last: u32, flags: CloseRangeFlags) -> SysResult {
    if first > last || !CloseRangeFlags::all().contains(flags) {
        return Err(Errno::EINVAL);
    }
    if flags.contains(CloseRangeFlags::CLOSE_RANGE_UNSHARE) {
        ctx.process().unshare_files();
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
            file.set_async(ctx, int_arg & libc::O_ASYNC != 0);
            if int_arg & libc::O_DIRECT != 0 && matches!(file.kind, FileKind::Pipe(_)) {
                return Err(ctx.refuse("fcntl(F_SETFL, O_DIRECT) on a pipe", Errno::EINVAL));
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
        FcntlCommand::F_GET_SEALS if let FileKind::Regular(regular) = &file.kind => {
            ctx.machine.vfs.seals.get(regular.node())
        }
        FcntlCommand::F_ADD_SEALS if let FileKind::Regular(regular) = &file.kind => {
            ctx.machine.vfs.seals.add(ctx, regular.node(), int_arg).map(|()| 0)
        }
        FcntlCommand::F_GETOWN => Ok(file.sigio.owner.get()),
        FcntlCommand::F_SETOWN => {
            file.sigio.owner.set(int_arg);
            Ok(0)
        }
        // The C library implements `F_GETOWN` with this.
        FcntlCommand(GET_OWNER_EX) => {
            let owner = file.sigio.owner.get();
            let kind = if owner < 0 { F_OWNER_PGRP } else { F_OWNER_PID };
            ctx.memory().write(Ptr::new(arg.0), [kind, owner.unsigned_abs()]).map(|()| 0)
        }
        _ => Err(ctx.refuse(format_args!("fcntl({op})"), Errno::EINVAL)),
    }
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
        (IoctlRequest::FIOASYNC, _) if file.is_pollable() => {
            ctx.memory().read(int_arg).map(|value| file.set_async(ctx, value != 0))
        }
        // Nothing is a terminal.
        (
            IoctlRequest::TCGETS
            | IoctlRequest::TCGETS2
            | IoctlRequest::TIOCGWINSZ
            | IoctlRequest::TIOCGPGRP,
            _,
        ) => Err(Errno::ENOTTY),
        (_, FileKind::Socket(_)) => interfaces::ioctl(ctx, op, argp.0),
        _ => Err(ctx.refuse(format_args!("ioctl({op})"), Errno::ENOTTY)),
    }
}

pub fn pipe(ctx: &Context, pipefd: Out<[i32; 2]>) -> SysResult {
    pipe2(ctx, pipefd, FdFlags::empty())
}

pub fn pipe2(ctx: &Context, pipefd: Out<[i32; 2]>, flags: FdFlags) -> SysResult {
    if flags.contains(FdFlags::O_DIRECT) {
        return Err(ctx.refuse("pipe2(O_DIRECT)", Errno::EINVAL));
    }
    flags.validate()?;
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
    if !EventFdFlags::all().contains(flags) {
        return Err(Errno::EINVAL);
    }
    let eventfd = EventFd::new(initval.into(), flags.contains(EventFdFlags::EFD_SEMAPHORE));
    let flags = FdFlags::from_bits_truncate(flags.bits());
    ctx.process().open(FileKind::EventFd(eventfd), flags.with_access(OpenFlags::O_RDWR))
}
