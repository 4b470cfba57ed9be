//! `flock`, and the commands of `fcntl` that lock records.

use std::rc::Rc;

use crate::abi::structs::flock as Flock;
use crate::abi::{Errno, FcntlCommand, Fd, FlockOperation, Ptr, SysResult, Whence, field};
use crate::context::{Blocking, Context};
use crate::fd::OpenFile;
use crate::vfs::locks::{Lock, LockFamily, LockMode, Owner, WHOLE_FILE};

pub(super) async fn record_lock(
    ctx: &Context,
    file: &Rc<OpenFile>,
    op: FcntlCommand,
    pointer: Ptr<Flock>,
) -> SysResult {
    let Flock { l_type, l_whence, l_start, l_len, .. } = ctx.memory().read(pointer)?;

    let origin = match Whence(l_whence.into()) {
        Whence::SEEK_CUR => file.offset.get(),
        Whence::SEEK_END => file.size().unwrap_or(0),
        Whence::SEEK_SET => 0,
        _ => return Err(Errno::EINVAL),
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
    let request = Lock {
        family: LockFamily::Record,
        file: ctx.machine.vfs.locks.id_to_lock(ctx, file),
        owner,
        range,
        mode,
    };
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
    // A process of another container has no pid here.
    let is_visible = |process: &_| ctx.machine.processes().iter().any(|it| Rc::ptr_eq(it, process));
    let pid = owner.process().map_or(-1, |it| if is_visible(&it) { it.pid as i32 } else { 0 });
    memory.write(field!(pointer, Flock.l_pid), pid)
}

async fn acquire(ctx: &Context, request: &Lock, blocking: Blocking) -> SysResult {
    let locks = &ctx.machine.vfs.locks;
    if blocking == Blocking::Never {
        return locks.apply(request);
    }
    let request = locks.add_waiter(request.clone());
    let attempt =
        || if locks.would_deadlock(&request) { Err(Errno::EDEADLK) } else { locks.apply(&request) };
    ctx.retry(std::slice::from_ref(&locks.changes), blocking, attempt).await
}

pub async fn flock(ctx: &Context, fd: Fd, op: FlockOperation) -> SysResult {
    let file = ctx.file(fd)?;
    let mode = match op.difference(FlockOperation::LOCK_NB) {
        FlockOperation::LOCK_SH => LockMode::Shared,
        FlockOperation::LOCK_EX => LockMode::Exclusive,
        FlockOperation::LOCK_UN => LockMode::Unlocked,
        _ => return Err(Errno::EINVAL),
    };
    let locks = &ctx.machine.vfs.locks;
    let node = locks.id_to_lock(ctx, &file);
    let owner = Owner::Description(Rc::downgrade(&file));
    let request = Lock { family: LockFamily::Flock, file: node, owner, range: WHOLE_FILE, mode };
    // A conversion gives up the old lock first, even if it then fails.
    if locks.conflict(&request).is_some() {
        locks.apply(&Lock { mode: LockMode::Unlocked, ..request.clone() })?;
    }
    let blocking =
        if op.contains(FlockOperation::LOCK_NB) { Blocking::Never } else { Blocking::Indefinitely };
    acquire(ctx, &request, blocking).await
}
