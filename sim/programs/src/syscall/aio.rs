//! The syscalls of Linux AIO. Source: io_setup(2), io_submit(2), io_getevents(2), io_cancel(2),
//! io_destroy(2), and fs/aio.c in Linux where those are out of date.

use std::rc::Rc;
use std::time::Duration;

use syscalls::Sysno;

use super::argument::{Address, IocbArray, Out, OutArray};
use super::iocb;
use super::poll::{AfterStop, wait_until_ready};
use crate::abi::structs::{IoEvent, Iocb, timespec};
use crate::abi::{Errno, Ptr, SigSet, SysResult, field};
use crate::aio::{self, AioContext};
use crate::context::Context;

/// With more events than this, the size of a ring would overflow.
const RING_EVENTS_MAX: u32 = 1 << 22;

fn context_of(ctx: &Context, ctx_id: Address) -> SysResult<Rc<AioContext>> {
    ctx.process().address_space().aio.get(ctx_id.0)
}

pub async fn io_setup(ctx: &Context, nr_events: u32, ctx_idp: Out<u64>) -> SysResult {
    if ctx.memory().read(ctx_idp.0)? != 0 || !(1..=RING_EVENTS_MAX).contains(&nr_events) {
        return Err(Errno::EINVAL);
    }
    if aio::reserved_events(&ctx.machine) + nr_events > aio::EVENTS_MAX {
        return Err(Errno::EAGAIN);
    }
    let context = AioContext::new(ctx, nr_events)?;
    let id = context.id();
    ctx.process().address_space().aio.insert(context);
    let stored = ctx.memory().write(ctx_idp.0, id);
    if stored.is_err() {
        io_destroy(ctx, Address(id)).await?;
    }
    stored
}

pub async fn io_destroy(ctx: &Context, ctx_id: Address) -> SysResult {
    let context = context_of(ctx, ctx_id)?;
    let ring = context.ring_addresses();
    ctx.thread.tracee.inject(Sysno::munmap, &[ring.start, ring.end - ring.start])?;
    // This closes the context.
    ctx.on_unmapped(ring.start, ring.end - ring.start);
    // The program may free its buffers when the syscall returns.
    context.wait_for_disk().await;
    Ok(())
}

/// Stops at the first request that is invalid. Its error is reported only if it is the first of all.
pub async fn io_submit(
    ctx: &Context,
    ctx_id: Address,
    nr: i64,
    iocbpp: IocbArray,
) -> SysResult<usize> {
    let count = usize::try_from(nr).map_err(|_| Errno::EINVAL)?;
    let context = context_of(ctx, ctx_id)?;
    for index in 0..count {
        let submit = async {
            let address = ctx.memory().read(iocbpp.0.element(index))?;
            iocb::submit(ctx, &context, Ptr::new(address)).await
        };
        match submit.await {
            Ok(()) => {}
            Err(errno) if index == 0 => return Err(errno),
            Err(_) => return Ok(index),
        }
    }
    Ok(count)
}

/// Only a poll can be cancelled, and its event goes to the ring instead of `_result`.
pub fn io_cancel(ctx: &Context, ctx_id: Address, iocb: Ptr<Iocb>, _result: Address) -> SysResult {
    let has_key = ctx.memory().read(field!(iocb, Iocb.aio_key))? == iocb::KEY;
    let is_cancelled =
        has_key && context_of(ctx, ctx_id)?.cancel_poll(|request| request.iocb == iocb.address);
    Err(if is_cancelled { Errno::EINPROGRESS } else { Errno::EINVAL })
}

/// The arguments that `io_getevents` and `io_pgetevents` share.
struct EventQuery {
    ctx_id: Address,
    min_nr: i64,
    nr: i64,
    events: Ptr<IoEvent>,
    timeout: Ptr<timespec>,
}

pub async fn io_getevents(
    ctx: &Context,
    ctx_id: Address,
    min_nr: i64,
    nr: i64,
    events: OutArray<IoEvent>,
    timeout: Ptr<timespec>,
) -> SysResult<usize> {
    let query = EventQuery { ctx_id, min_nr, nr, events: events.0, timeout };
    wait_for_events(ctx, query, None, AfterStop::Fails).await
}

/// `usig` points to the address and the size of the signal mask.
pub async fn io_pgetevents(
    ctx: &Context,
    ctx_id: Address,
    min_nr: i64,
    nr: i64,
    events: OutArray<IoEvent>,
    timeout: Ptr<timespec>,
    usig: Ptr<[u64; 2]>,
) -> SysResult<usize> {
    let [mask_address, mask_bytes] = ctx.memory().read_if_not_null(usig)?.unwrap_or_default();
    if mask_address != 0 && mask_bytes != size_of::<SigSet>() as u64 {
        return Err(Errno::EINVAL);
    }
    let mask = ctx.memory().read_if_not_null(Ptr::new(mask_address))?;
    let query = EventQuery { ctx_id, min_nr, nr, events: events.0, timeout };
    wait_for_events(ctx, query, mask, AfterStop::Resumes).await
}

/// Unlike other syscalls, these accept any `timespec`. A negative one never expires.
fn lenient_duration(time: timespec) -> Option<Duration> {
    let nanos = time.tv_sec.saturating_mul(1_000_000_000).saturating_add(time.tv_nsec);
    u64::try_from(nanos).ok().map(Duration::from_nanos)
}

async fn wait_for_events(
    ctx: &Context,
    query: EventQuery,
    mask: Option<SigSet>,
    after_stop: AfterStop,
) -> SysResult<usize> {
    let timeout = ctx.memory().read_if_not_null(query.timeout)?.and_then(lenient_duration);
    let context = context_of(ctx, query.ctx_id)?;
    if !(0..=query.nr).contains(&query.min_nr) {
        return Err(Errno::EINVAL);
    }
    // A call that needs no event is a poll, and repeated ones have to let time pass.
    let timeout = if query.min_nr == 0 { Some(Duration::ZERO) } else { timeout };
    let mut count = 0;
    let mut failure = None;
    let check = || {
        match context.take_events(query.events.element(count), query.nr as usize - count) {
            Ok(taken) => count += taken,
            Err(errno) => failure = Some(errno),
        }
        let is_done = failure.is_some() || count >= query.min_nr.max(1) as usize;
        (usize::from(is_done), vec![context.changes.clone()])
    };
    let waited = wait_until_ready(ctx, timeout, mask, after_stop, check).await;
    // Events that have left the ring are reported, whatever ended the wait.
    match failure.or(waited.err()) {
        Some(errno) if count == 0 => Err(errno),
        _ => Ok(count),
    }
}
