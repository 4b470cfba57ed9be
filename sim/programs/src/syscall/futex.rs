//! `futex` and robust lists. Source: futex(2).
//!
//! Not modelled: priority inheritance beyond plain locking.

use super::argument::{Address, Out};
use crate::abi::structs::{robust_list_head, timespec};
use crate::abi::time::TimeValue;
use crate::abi::{Errno, FutexCommand, FutexOperation, Pid, Ptr, SysResult};
use crate::computation::serving;
use crate::context::{Context, Wakeup};
use crate::debug::caller;
use crate::sched::futex::{ANY_BITSET, FutexKey};
use crate::sched::{Deadline, TimerClock};

/// `timeout` is a count for the operations that do not wait. The man page then calls it `val2`.
pub async fn futex(
    ctx: &Context,
    uaddr: Address,
    futex_op: FutexOperation,
    val: u32,
    timeout: Ptr<timespec>,
    uaddr2: Address,
    val3: u32,
) -> SysResult<usize> {
    check_arguments(uaddr, futex_op, val3)?;
    let futexes = &ctx.machine.futexes;
    let key_of = |address: Address| FutexKey::of(ctx.process(), address.0, futex_op.is_private);
    let key = key_of(uaddr);
    let word = Ptr::<u32>::new(uaddr.0);
    let expect =
        |value: u32| if ctx.memory().read(word)? == value { Ok(()) } else { Err(Errno::EAGAIN) };
    if !futex_op.is_private {
        // Linux identifies a shared futex by its page, even for a wake.
        ctx.memory().read(word)?;
    }
    let val2 = timeout.address as u32 as usize;
    match futex_op.command {
        FutexCommand::FUTEX_WAIT | FutexCommand::FUTEX_WAIT_BITSET => {
            let deadline = deadline(ctx, futex_op, timeout)?;
            let bitset =
                if futex_op.command == FutexCommand::FUTEX_WAIT { ANY_BITSET } else { val3 };
            expect(val)?;
            wait(ctx, key, bitset, deadline).await.map(|()| 0)
        }
        FutexCommand::FUTEX_WAKE => Ok(wake(ctx, key, ANY_BITSET, val)),
        FutexCommand::FUTEX_WAKE_BITSET => Ok(wake(ctx, key, val3, val)),
        FutexCommand::FUTEX_REQUEUE | FutexCommand::FUTEX_CMP_REQUEUE => {
            if !futex_op.is_private {
                ctx.memory().read(Ptr::<u32>::new(uaddr2.0))?;
            }
            if futex_op.command == FutexCommand::FUTEX_CMP_REQUEUE {
                expect(val3)?;
            }
            Ok(futexes.wake(key, ANY_BITSET, val as usize)
                + futexes.requeue(key, key_of(uaddr2), val2))
        }
        FutexCommand::FUTEX_WAKE_OP => {
            let second_limit = if apply_wake_op(ctx, Ptr::new(uaddr2.0), val3)? {
                wake_limit(val2 as u32)
            } else {
                0
            };
            Ok(futexes.wake(key, ANY_BITSET, wake_limit(val))
                + futexes.wake(key_of(uaddr2), ANY_BITSET, second_limit))
        }
        FutexCommand::FUTEX_LOCK_PI | FutexCommand::FUTEX_LOCK_PI2 => {
            let deadline = deadline(ctx, futex_op, timeout)?;
            while !try_lock_pi(ctx, word, key)? {
                wait(ctx, key, ANY_BITSET, deadline).await?;
            }
            Ok(0)
        }
        FutexCommand::FUTEX_TRYLOCK_PI => {
            try_lock_pi(ctx, word, key)?.then_some(0).ok_or(Errno::EAGAIN)
        }
        FutexCommand::FUTEX_UNLOCK_PI => {
            if ctx.memory().read(word)? & libc::FUTEX_TID_MASK != ctx.thread.tid {
                return Err(Errno::EPERM);
            }
            ctx.memory().write(word, 0)?;
            futexes.wake(key, ANY_BITSET, 1);
            Ok(0)
        }
        command => Err(ctx.refuse(format_args!("futex({command})"), Errno::ENOSYS)),
    }
}

fn check_arguments(uaddr: Address, futex_op: FutexOperation, val3: u32) -> SysResult {
    use FutexCommand as Command;
    let is_wake = [Command::FUTEX_WAKE, Command::FUTEX_WAKE_BITSET].contains(&futex_op.command);
    if is_wake && futex_op.uses_realtime_clock {
        return Err(Errno::ENOSYS);
    }
    let has_bitset =
        [Command::FUTEX_WAIT_BITSET, Command::FUTEX_WAKE_BITSET].contains(&futex_op.command);
    if !uaddr.0.is_multiple_of(4) || (has_bitset && val3 == 0) {
        return Err(Errno::EINVAL);
    }
    Ok(())
}

fn wake(ctx: &Context, key: FutexKey, bitset: u32, val: u32) -> usize {
    ctx.machine.futexes.wake_from(key, bitset, wake_limit(val), || caller::of_wakeup(ctx))
}

/// Linux compares the count with the limit only after it has woken a waiter.
fn wake_limit(val: u32) -> usize {
    (val as i32).max(1) as usize
}

/// The timeout is relative for `FUTEX_WAIT`, and absolute otherwise.
fn deadline(
    ctx: &Context,
    futex_op: FutexOperation,
    timeout: Ptr<timespec>,
) -> SysResult<Option<Deadline>> {
    let Some(timeout) = ctx.memory().read_if_not_null(timeout)? else { return Ok(None) };
    let clocks = &ctx.machine.clocks;
    let time = timeout.to_duration()?;
    let is_realtime =
        futex_op.uses_realtime_clock || futex_op.command == FutexCommand::FUTEX_LOCK_PI;
    Ok(Some(match futex_op.command {
        FutexCommand::FUTEX_WAIT => clocks.after(time),
        _ if is_realtime => Deadline { clock: TimerClock::Realtime, time },
        _ => Deadline { clock: TimerClock::Monotonic, time },
    }))
}

async fn wait(ctx: &Context, key: FutexKey, bitset: u32, deadline: Option<Deadline>) -> SysResult {
    let queued = ctx.machine.futexes.enqueue(ctx.process(), key, bitset);
    loop {
        let wakeup = ctx.wait([queued.waiter.queue.clone()], deadline).await;
        match wakeup {
            _ if queued.waiter.is_woken.get() => {
                serving::on_wakeup(ctx);
                ctx.thread.woken_by.replace(queued.waiter.woken_by.take());
                return Ok(());
            }
            Ok(Wakeup::Notified) => {}
            Ok(Wakeup::TimedOut) => return Err(Errno::ETIMEDOUT),
            Err(errno) if deadline.is_some() => return Err(errno.without_restart()),
            Err(errno) => return Err(errno),
        }
    }
}

/// Takes a lock whose word holds its owner's tid. If it is taken, marks it as contended.
fn try_lock_pi(ctx: &Context, word: Ptr<u32>, key: FutexKey) -> SysResult<bool> {
    let value = ctx.memory().read(word)?;
    match value & libc::FUTEX_TID_MASK {
        0 => {
            let waiters =
                if ctx.machine.futexes.has_waiters(key) { libc::FUTEX_WAITERS } else { 0 };
            ctx.memory().write(word, ctx.thread.tid | waiters | value & libc::FUTEX_OWNER_DIED)?;
            Ok(true)
        }
        owner if owner == ctx.thread.tid => Err(Errno::EDEADLK),
        _ => ctx.memory().write(word, value | libc::FUTEX_WAITERS).map(|()| false),
    }
}

/// Changes a word as `FUTEX_WAKE_OP` encodes it, and returns whether its old value passed the
/// comparison.
fn apply_wake_op(ctx: &Context, word: Ptr<u32>, encoded: u32) -> SysResult<bool> {
    let signed_12_bits = |bits: u32| (bits << 20) as i32 >> 20;
    let op = (encoded >> 28) as i32;
    let mut oparg = signed_12_bits(encoded >> 12);
    let cmparg = signed_12_bits(encoded);
    if op & libc::FUTEX_OP_OPARG_SHIFT != 0 {
        oparg = 1 << (oparg & 31);
    }
    let old = ctx.memory().read(word)? as i32;
    let new = match op & !libc::FUTEX_OP_OPARG_SHIFT {
        libc::FUTEX_OP_SET => oparg,
        libc::FUTEX_OP_ADD => old.wrapping_add(oparg),
        libc::FUTEX_OP_OR => old | oparg,
        libc::FUTEX_OP_ANDN => old & !oparg,
        libc::FUTEX_OP_XOR => old ^ oparg,
        _ => return Err(Errno::ENOSYS),
    };
    ctx.memory().write(word, new as u32)?;
    match (encoded >> 24 & 15) as i32 {
        libc::FUTEX_OP_CMP_EQ => Ok(old == cmparg),
        libc::FUTEX_OP_CMP_NE => Ok(old != cmparg),
        libc::FUTEX_OP_CMP_LT => Ok(old < cmparg),
        libc::FUTEX_OP_CMP_LE => Ok(old <= cmparg),
        libc::FUTEX_OP_CMP_GT => Ok(old > cmparg),
        libc::FUTEX_OP_CMP_GE => Ok(old >= cmparg),
        _ => Err(Errno::ENOSYS),
    }
}

pub fn set_robust_list(ctx: &Context, head: Ptr<robust_list_head>, _len: usize) -> SysResult {
    ctx.thread.robust_list.set(head);
    Ok(())
}

pub fn get_robust_list(
    ctx: &Context,
    pid: Pid,
    head_ptr: Out<u64>,
    len_ptr: Out<usize>,
) -> SysResult {
    let thread =
        if pid == 0 { Some(ctx.thread.clone()) } else { ctx.machine.scheduler.thread(pid) };
    ctx.memory().write(head_ptr.0, thread.ok_or(Errno::ESRCH)?.robust_list.get().address)?;
    ctx.memory().write(len_ptr.0, size_of::<robust_list_head>())
}
