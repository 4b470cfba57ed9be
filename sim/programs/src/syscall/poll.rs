//! `poll`, `select` and `epoll`. Source: poll(2), select(2), epoll(7).

use std::rc::Rc;
use std::time::Duration;

use super::argument::{OutArray, PollFds};
use super::time::read_timeout;
use crate::abi::structs::{epoll_event, pollfd, timespec, timeval};
use crate::abi::time::TimeValue;
use crate::abi::{
    EpollOperation, Errno, Events, Fd, FdFlags, OpenFlags, PollEvents, Ptr, SigSet, SysResult,
};
use crate::context::{Context, Wakeup};
use crate::fd::{Epoll, FileKind, OpenFile};
use crate::process::signal;
use crate::sched::WaitQueue;

/// What a wait does when its process is stopped and continued.
#[derive(Clone, Copy)]
pub(super) enum AfterStop {
    Resumes,
    Fails,
}

/// Calls `check` until it counts a ready file or the timeout passes, with `mask` as the signal mask.
/// `check` also returns the queues that announce a change.
pub(super) async fn wait_until_ready(
    ctx: &Context,
    timeout: Option<Duration>,
    mask: Option<SigSet>,
    after_stop: AfterStop,
    mut check: impl FnMut() -> (usize, Vec<Rc<WaitQueue>>),
) -> SysResult<usize> {
    let deadline = timeout.map(|timeout| ctx.machine.clocks.after(timeout));
    let wait = async {
        loop {
            let (ready_count, queues) = check();
            if ready_count > 0 {
                return Ok(ready_count);
            }
            let wakeup = match after_stop {
                AfterStop::Resumes => ctx.wait(queues, deadline).await?,
                AfterStop::Fails => ctx.wait_without_restart(queues, deadline).await?,
            };
            if wakeup == Wakeup::TimedOut {
                return Ok(0);
            }
        }
    };
    let ready_count = signal::with_mask(ctx, mask, wait).await?;
    if ready_count == 0 && timeout == Some(Duration::ZERO) {
        // Event loops often look once before they block. Only a repeated poll is a busy wait.
        match ctx.thread.idle_polls.get() {
            0 => ctx.thread.idle_polls.set(1),
            _ => ctx.back_off().await,
        }
    }
    Ok(ready_count)
}

/// A timeout in milliseconds. A negative one is infinite.
fn millis(timeout: i32) -> Option<Duration> {
    u64::try_from(timeout).ok().map(Duration::from_millis)
}

/// Waits for the events in `entries`, and fills in their `revents`.
async fn poll_entries(
    ctx: &Context,
    entries: &mut [pollfd],
    timeout: Option<Duration>,
    mask: Option<SigSet>,
) -> SysResult<usize> {
    let check = || {
        let mut queues = Vec::new();
        for entry in entries.iter_mut() {
            let wanted = Events::from_bits_truncate(entry.events as u16 as u32)
                | Events::EPOLLERR
                | Events::EPOLLHUP;
            entry.revents = match ctx.file(Fd(entry.fd)) {
                Ok(file) => {
                    queues.append(&mut file.wait_queues(&ctx.thread));
                    (file.readiness(&ctx.thread) & wanted).bits() as i16
                }
                Err(_) if entry.fd < 0 => 0,
                Err(_) => libc::POLLNVAL,
            };
        }
        (entries.iter().filter(|entry| entry.revents != 0).count(), queues)
    };
    wait_until_ready(ctx, timeout, mask, AfterStop::Resumes, check).await
}

async fn poll_array(
    ctx: &Context,
    fds: PollFds,
    nfds: u32,
    timeout: Option<Duration>,
    mask: Option<SigSet>,
) -> SysResult<usize> {
    if nfds > ctx.process().limits.borrow().fd_limit().0 as u32 {
        return Err(Errno::EINVAL);
    }
    let mut entries = ctx.memory().read_array(fds.0, nfds as usize)?;
    let ready_count = poll_entries(ctx, &mut entries, timeout, mask).await;
    ctx.memory().write_array(fds.0, &entries)?;
    ready_count
}

pub async fn poll(ctx: &Context, fds: PollFds, nfds: u32, timeout: i32) -> SysResult<usize> {
    poll_array(ctx, fds, nfds, millis(timeout), None).await
}

pub async fn ppoll(
    ctx: &Context,
    fds: PollFds,
    nfds: u32,
    tmo_p: Ptr<timespec>,
    sigmask: Ptr<SigSet>,
) -> SysResult<usize> {
    let timeout = read_timeout(ctx, tmo_p)?;
    let poll = poll_array(ctx, fds, nfds, timeout, ctx.memory().read_if_not_null(sigmask)?);
    writing_remaining_time(ctx, timeout, tmo_p, poll).await
}

/// Runs `wait`, and then replaces the timeout with the time that is left, as Linux does.
async fn writing_remaining_time<T: TimeValue + crate::abi::structs::ToUser>(
    ctx: &Context,
    timeout: Option<Duration>,
    pointer: Ptr<T>,
    wait: impl Future<Output = SysResult<usize>>,
) -> SysResult<usize> {
    let clocks = &ctx.machine.clocks;
    let deadline = timeout.map(|timeout| clocks.after(timeout));
    let result = wait.await;
    if let Some(deadline) = deadline {
        // The timeout may be in read-only memory.
        let _ = ctx.memory().write(pointer, T::from_duration(clocks.remaining(deadline)));
    }
    result
}

pub async fn select(
    ctx: &Context,
    nfds: i32,
    readfds: Ptr<u64>,
    writefds: Ptr<u64>,
    exceptfds: Ptr<u64>,
    timeout: Ptr<timeval>,
) -> SysResult<usize> {
    // Only here may `tv_usec` be a second or more.
    let normalise = |time: timeval| timeval {
        tv_sec: time.tv_sec.saturating_add(time.tv_usec / 1_000_000),
        tv_usec: time.tv_usec % 1_000_000,
    };
    let duration = ctx
        .memory()
        .read_if_not_null(timeout)?
        .map(|time| normalise(time).to_duration())
        .transpose()?;
    let select = select_sets(ctx, nfds, [readfds, writefds, exceptfds], duration, None);
    writing_remaining_time(ctx, duration, timeout, select).await
}

/// `sigmask` points to the address and the size of the mask.
pub async fn pselect6(
    ctx: &Context,
    nfds: i32,
    readfds: Ptr<u64>,
    writefds: Ptr<u64>,
    exceptfds: Ptr<u64>,
    timeout: Ptr<timespec>,
    sigmask: Ptr<[u64; 2]>,
) -> SysResult<usize> {
    let duration = read_timeout(ctx, timeout)?;
    let [mask_address, _] = ctx.memory().read_if_not_null(sigmask)?.unwrap_or_default();
    let mask = ctx.memory().read_if_not_null(Ptr::new(mask_address))?;
    let select = select_sets(ctx, nfds, [readfds, writefds, exceptfds], duration, mask);
    writing_remaining_time(ctx, duration, timeout, select).await
}

/// The events that put a descriptor in each of the three sets of `select`.
const SELECT_EVENTS: [PollEvents; 3] = [
    PollEvents::POLLIN.union(PollEvents::POLLHUP).union(PollEvents::POLLERR),
    PollEvents::POLLOUT.union(PollEvents::POLLERR),
    PollEvents::POLLPRI,
];

async fn select_sets(
    ctx: &Context,
    nfds: i32,
    pointers: [Ptr<u64>; 3],
    timeout: Option<Duration>,
    mask: Option<SigSet>,
) -> SysResult<usize> {
    let nfds = usize::try_from(nfds.min(ctx.process().limits.borrow().fd_limit().0))
        .map_err(|_| Errno::EINVAL)?;
    let word_count = |pointer: Ptr<u64>| if pointer.is_null() { 0 } else { nfds.div_ceil(64) };
    // Each watched descriptor, with the index of its set.
    let mut watched: Vec<(usize, Rc<OpenFile>, usize)> = Vec::new();
    for (set_index, pointer) in pointers.into_iter().enumerate() {
        let words = ctx.memory().read_array(pointer, word_count(pointer))?;
        for fd in
            (0..nfds).filter(|fd| words.get(fd / 64).is_some_and(|word| word >> (fd % 64) & 1 == 1))
        {
            watched.push((fd, ctx.file(Fd(fd as i32))?, set_index));
        }
    }
    let mut ready_sets = pointers.map(|pointer| vec![0_u64; word_count(pointer)]);
    let check = || {
        let is_ready = |(_, file, set_index): &&(usize, Rc<OpenFile>, usize)| {
            file.readiness(&ctx.thread).bits() & SELECT_EVENTS[*set_index].bits() != 0
        };
        let ready = watched
            .iter()
            .filter(is_ready)
            .inspect(|(fd, _, set_index)| ready_sets[*set_index][fd / 64] |= 1 << (fd % 64));
        (
            ready.count(),
            watched.iter().flat_map(|(_, file, _)| file.wait_queues(&ctx.thread)).collect(),
        )
    };
    let ready_count = wait_until_ready(ctx, timeout, mask, AfterStop::Resumes, check).await?;
    for (pointer, words) in pointers.into_iter().zip(ready_sets) {
        ctx.memory().write_array(pointer, &words)?;
    }
    Ok(ready_count)
}

pub fn epoll_create(ctx: &Context, size: i32) -> SysResult<Fd> {
    if size <= 0 { Err(Errno::EINVAL) } else { epoll_create1(ctx, FdFlags::empty()) }
}

pub fn epoll_create1(ctx: &Context, flags: FdFlags) -> SysResult<Fd> {
    if !FdFlags::O_CLOEXEC.contains(flags) {
        return Err(Errno::EINVAL);
    }
    ctx.process().open(FileKind::Epoll(Rc::default()), flags.with_access(OpenFlags::O_RDWR))
}

fn epoll_instance(ctx: &Context, epfd: Fd) -> SysResult<Rc<Epoll>> {
    match &ctx.file(epfd)?.kind {
        FileKind::Epoll(epoll) => Ok(epoll.clone()),
        _ => Err(Errno::EINVAL),
    }
}

pub fn epoll_ctl(
    ctx: &Context,
    epfd: Fd,
    op: EpollOperation,
    fd: Fd,
    event: Ptr<epoll_event>,
) -> SysResult {
    let file = ctx.file(fd)?;
    let epoll = epoll_instance(ctx, epfd)?;
    match op {
        _ if !file.is_pollable() => Err(Errno::EPERM),
        _ if fd == epfd => Err(Errno::EINVAL),
        EpollOperation::EPOLL_CTL_ADD => {
            epoll.add(&ctx.thread, fd, &file, ctx.memory().read(event)?)
        }
        EpollOperation::EPOLL_CTL_MOD => {
            epoll.modify(&ctx.thread, fd, &file, ctx.memory().read(event)?)
        }
        EpollOperation::EPOLL_CTL_DEL => epoll.remove(&ctx.thread, fd, &file),
        _ => Err(Errno::EINVAL),
    }
}

pub async fn epoll_wait(
    ctx: &Context,
    epfd: Fd,
    events: OutArray<epoll_event>,
    maxevents: i32,
    timeout: i32,
) -> SysResult<usize> {
    wait_for_events(ctx, epfd, events, maxevents, millis(timeout), Ptr::NULL).await
}

pub async fn epoll_pwait(
    ctx: &Context,
    epfd: Fd,
    events: OutArray<epoll_event>,
    maxevents: i32,
    timeout: i32,
    sigmask: Ptr<SigSet>,
) -> SysResult<usize> {
    wait_for_events(ctx, epfd, events, maxevents, millis(timeout), sigmask).await
}

pub async fn epoll_pwait2(
    ctx: &Context,
    epfd: Fd,
    events: OutArray<epoll_event>,
    maxevents: i32,
    timeout: Ptr<timespec>,
    sigmask: Ptr<SigSet>,
) -> SysResult<usize> {
    wait_for_events(ctx, epfd, events, maxevents, read_timeout(ctx, timeout)?, sigmask).await
}

async fn wait_for_events(
    ctx: &Context,
    epfd: Fd,
    events: OutArray<epoll_event>,
    maxevents: i32,
    timeout: Option<Duration>,
    sigmask: Ptr<SigSet>,
) -> SysResult<usize> {
    if maxevents <= 0 {
        return Err(Errno::EINVAL);
    }
    let epoll = epoll_instance(ctx, epfd)?;
    let mut ready = Vec::new();
    let check = || {
        ready = epoll.take_events(&ctx.thread, maxevents as usize);
        (ready.len(), vec![epoll.waiters.clone()])
    };
    // Unlike `ppoll`, epoll ignores pending signals if the timeout is 0. Source: `ep_poll`.
    let mask = ctx.memory().read_if_not_null(sigmask)?.filter(|_| timeout != Some(Duration::ZERO));
    wait_until_ready(ctx, timeout, mask, AfterStop::Fails, check).await?;
    ctx.memory().write_array(events.0, &ready)?;
    Ok(ready.len())
}
