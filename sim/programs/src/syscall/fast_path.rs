//! Syscalls that a thread makes without stopping. A stop costs two context switches, and many
//! syscalls neither block nor need anything that is unknown at the start of the turn:
//!
//! - reading from and writing to a TCP connection with another host;
//! - `FUTEX_WAKE_PRIVATE`;
//! - an `epoll_wait` with a timeout of 0 that finds nothing;
//! - `gettid`.
//!
//! Before a turn, [`prepare`] puts that knowledge in shared memory. Code in the program computes the
//! results from it, and logs the syscalls (`tracer::fast_path_code`, `tracer::call_sites`). After the
//! turn, [`replay`] runs their ordinary handlers. Nothing else has run in between, so they find the
//! state that was prepared. A handler that disagrees with the logged result ends the run.

use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Poll, Waker};

use syscalls::Sysno;

use super::{SYSCALL_CPU_TIME, execute, name, observe};
use crate::abi::{Fd, OpenFlags, Signal, SysResult};
use crate::context::{Blocking, Context};
use crate::fd::FileKind;
use crate::process::forced_signal;
use crate::tracer::call_sites::WINDOW_BYTES;
use crate::tracer::fast_path_code::{
    self, BUFFER_BYTES, CALLS_MAX, FastPathData, LoggedCall, NONE, SOCKETS_MAX, SocketState,
};
use crate::tracer::instructions::decode;
use crate::tracer::{SyscallArgs, sys};

/// The unread data of all sockets may fill this much of the buffer. The rest is for writes.
const UNREAD_BYTES_MAX: usize = BUFFER_BYTES / 2;

/// The files that a thread has used last, and will probably use in its next turn.
#[derive(Default)]
pub struct RecentFiles {
    /// The most recent one is last.
    sockets: Vec<Fd>,
    polled_epoll: Option<Fd>,
}

impl RecentFiles {
    fn add_socket(&mut self, fd: Fd) {
        self.sockets.retain(|other| *other != fd);
        if self.sockets.len() == SOCKETS_MAX {
            self.sockets.remove(0);
        }
        self.sockets.push(fd);
    }
}

/// Notes the syscall at which the thread has stopped. If the fast path might have handled it, its
/// file is prepared from now on, and its call site is eventually redirected.
pub fn on_stop(ctx: &Context) -> io::Result<()> {
    let tracee = &ctx.thread.tracee;
    let (number, args) = tracee.syscall();
    if !note_use(ctx, number, args) {
        return Ok(());
    }
    let address = tracee.syscall_address();
    let space = ctx.process().address_space();
    let mut sites = space.call_sites.borrow_mut();
    if !sites.count_use(address) {
        return Ok(());
    }
    // Such a thread may be between two instructions that the jump would replace.
    if ctx.process().threads().iter().any(|thread| thread.is_held_in_code.get()) {
        return Ok(());
    }
    let start = address.saturating_sub(WINDOW_BYTES as u64);
    if space.rdtsc_sites.borrow().overlaps(start..address) {
        return Ok(());
    }
    let mut window = [0; WINDOW_BYTES];
    if ctx.memory().read_into(start, &mut window) < WINDOW_BYTES {
        return Ok(());
    }
    space.hide_traps(start, &mut window);
    sites.redirect(tracee, address, &window, space.pages.fast_path().start)
}

/// Remembers the file of a syscall. Returns whether the syscall is of a kind for the fast path.
fn note_use(ctx: &Context, number: u64, args: SyscallArgs) -> bool {
    let fd = Fd(args[0] as i32);
    match Sysno::new(number as usize) {
        Some(Sysno::read | Sysno::write | Sysno::recvfrom | Sysno::sendto) => {
            let is_socket = ctx.file(fd).is_ok_and(|file| matches!(file.kind, FileKind::Socket(_)));
            if is_socket {
                ctx.thread.recent_files.borrow_mut().add_socket(fd);
            }
            is_socket
        }
        Some(Sysno::epoll_wait | Sysno::epoll_pwait) if args[3] as i32 == 0 => {
            ctx.thread.recent_files.borrow_mut().polled_epoll = Some(fd);
            true
        }
        Some(Sysno::futex) => args[1] as i32 == libc::FUTEX_WAKE | libc::FUTEX_PRIVATE_FLAG,
        Some(Sysno::gettid) => true,
        _ => false,
    }
}

/// Enables the fast path for the thread's next turn, for as many syscalls as the scheduler would let
/// it make without a switch. While no other thread can run, only the size of the log limits them.
pub fn prepare(ctx: &Context) {
    let Context { machine, thread } = ctx;
    let space = ctx.process().address_space();
    let calls_before_switch = machine.scheduler.syscalls_before_switch().min(CALLS_MAX as u64);
    let calls = if is_alone(ctx) { CALLS_MAX as u64 } else { calls_before_switch };
    // The thread could unblock a pending signal during its turn, which would interrupt the replay.
    let has_pending_signal = ctx.process().signals.pending_for(thread.tid).0 != 0;
    if calls == 0 || !space.call_sites.borrow().is_any_redirected() || has_pending_signal {
        return;
    }
    // A fault can hold a thread only at a stop, and computation is paid for only there.
    if machine.host.has_thread_fault() || machine.computation.is_charged() {
        return;
    }
    machine.shared_pages.with_fast_path(|data| {
        data.calls_left = calls;
        data.calls_left_at_wake = calls_before_switch;
        data.tid = thread.tid.into();
        data.idle_epoll_fd = idle_epoll(ctx).map_or(NONE, |fd| fd.0 as u64);
        let waiter_count = machine.futexes.list_private_waiters(space.id, &mut data.futex_waiters);
        // The caller of a wake can be found only while the thread is stopped in it.
        let waiter_count = waiter_count.filter(|_| !machine.vfs.disk.wants_caller_soon());
        data.futex_waiter_count = waiter_count.map_or(NONE, |count| count as u64);
        prepare_sockets(ctx, data);
    });
}

/// Whether the scheduler has no other thread to switch to. A store could wake one that spins.
fn is_alone(ctx: &Context) -> bool {
    !ctx.machine.scheduler.has_runnable() && ctx.machine.watchdog.spinning.borrow().is_empty()
}

/// The epoll instance that the thread polls, if the next poll would find nothing and take no time.
fn idle_epoll(ctx: &Context) -> Option<Fd> {
    let fd = ctx.thread.recent_files.borrow().polled_epoll?;
    let FileKind::Epoll(epoll) = &ctx.file(fd).ok()?.kind else { return None };
    (ctx.thread.idle_polls.get() == 0 && !epoll.has_events(&ctx.thread)).then_some(fd)
}

/// Describes the thread's recent sockets, and forgets those that the fast path cannot serve.
fn prepare_sockets(ctx: &Context, data: &mut FastPathData) {
    let files = ctx.process().files();
    let mut described = [std::ptr::null(); SOCKETS_MAX];
    let mut count = 0;
    let mut buffer_len = 0;
    ctx.thread.recent_files.borrow_mut().sockets.retain(|fd| {
        let Ok(file) = files.get(*fd) else { return false };
        let FileKind::Socket(socket) = &file.kind else { return false };
        // Two descriptors of one socket would each get all of its data.
        if described.contains(&Rc::as_ptr(socket)) {
            return false;
        }
        let Some(preview) = socket.preview(&mut data.buffer[buffer_len..UNREAD_BYTES_MAX]) else {
            return false;
        };
        let unread_len = preview.unread_len.unwrap_or(0);
        let fails_when_empty = preview.unread_len.is_some() && file.blocking() == Blocking::Never;
        data.sockets[count] = SocketState {
            fd: fd.0 as u64,
            unread_offset: buffer_len as u64,
            unread_len: unread_len as u64,
            fails_when_empty: fails_when_empty.into(),
            send_room: preview.send_room as u64,
        };
        described[count] = Rc::as_ptr(socket);
        count += 1;
        buffer_len += unread_len;
        true
    });
    data.socket_count = count as u64;
    data.buffer_len = buffer_len as u64;
}

/// The number of syscalls that the running thread has made on the fast path in this turn.
pub fn calls_in_this_turn(ctx: &Context) -> u64 {
    ctx.machine.shared_pages.with_fast_path(|data| data.log_len)
}

/// Whether the thread is in the middle of the fast path, whose state all threads share.
pub fn is_running_in(ctx: &Context) -> io::Result<bool> {
    let code = ctx.process().address_space().pages.fast_path();
    Ok(code.contains(&ctx.thread.tracee.registers()?.rip))
}

/// If `signal` is a fault on a buffer that the program passed to the fast path, makes the thread
/// repeat the syscall with a stop. Returns whether it was.
pub fn recover_from_fault(ctx: &Context, signal: Signal) -> io::Result<bool> {
    if !matches!(signal, Signal::SIGSEGV | Signal::SIGBUS) || !is_running_in(ctx)? {
        return Ok(false);
    }
    let tracee = &ctx.thread.tracee;
    let mut registers = tracee.registers()?;
    if !decode(ctx.memory(), registers.rip).is_string_instruction() {
        return Ok(false);
    }
    let code = ctx.process().address_space().pages.fast_path();
    registers.rip = code.start + fast_path_code::decline_offset();
    sys::set_registers(tracee.host_tid, &registers)?;
    forced_signal::undo(ctx, signal, |mask| mask.contains(Signal::SIGILL))?;
    Ok(true)
}

/// Disables the fast path at the end of a turn, and runs the handlers of the logged syscalls.
/// Returns their number.
pub fn replay(ctx: &Context) -> io::Result<u64> {
    let count = ctx.machine.shared_pages.with_fast_path(|data| {
        data.calls_left = 0;
        let count = std::mem::take(&mut data.log_len);
        let log = data.log.get(..count as usize).ok_or_else(|| mismatch(ctx, "syscall"))?;
        let wakes_nothing =
            |call: &&LoggedCall| call.number != Sysno::futex as u64 || call.result == 0;
        let made_alone =
            if is_alone(ctx) { log.iter().take_while(wakes_nothing).count() } else { 0 };
        ctx.machine.scheduler.count_syscalls(count - made_alone as u64);
        log.iter().try_for_each(|call| replay_call(ctx, call, &data.buffer)).map(|()| count)
    })?;
    if count > 0 {
        ctx.machine.turns.update(|turns| turns + count);
        ctx.add_cpu_time(count as u32 * SYSCALL_CPU_TIME);
    }
    Ok(count)
}

fn replay_call(ctx: &Context, call: &LoggedCall, buffer: &[u8]) -> io::Result<()> {
    let LoggedCall { number, mut args, result, buffer_offset } = *call;
    note_use(ctx, number, args);
    let syscall = Sysno::new(number as usize);
    let is_read = matches!(syscall, Some(Sysno::read | Sysno::recvfrom));
    let is_write = matches!(syscall, Some(Sysno::write | Sysno::sendto));
    let mut data: &[u8] = &[];
    if is_read || is_write {
        let rest = buffer.get(buffer_offset as usize..).unwrap_or_default();
        data = rest.get(..result.max(0) as usize).ok_or_else(|| mismatch(ctx, name(number)))?;
        // The program may have reused its own buffer, so `--strace` shows the copy.
        args[1] = ctx.process().address_space().pages.fast_path_buffer() + buffer_offset;
    }
    let execution = async {
        if is_read || is_write {
            transfer(ctx, args, is_write.then_some(data)).await
        } else {
            execute(ctx, number, args).await
        }
    };
    let replay = pin!(observe(ctx, number, args, execution));
    match replay.poll(&mut std::task::Context::from_waker(Waker::noop())) {
        Poll::Ready(replayed) if replayed.unwrap_or_else(|errno| -i64::from(errno.0)) == result => {
            Ok(())
        }
        _ => Err(mismatch(ctx, name(number))),
    }
}

/// Reads from a socket, or writes `written` to it, without touching the program's memory.
async fn transfer(ctx: &Context, args: SyscallArgs, written: Option<&[u8]>) -> SysResult<i64> {
    let file = ctx.file(Fd(args[0] as i32))?;
    let len = match written {
        Some(data) => file.write(ctx, data, None, OpenFlags::empty()).await?,
        None => file.read(ctx, args[2] as usize, None).await?.len(),
    };
    Ok(len as i64)
}

fn mismatch(ctx: &Context, syscall: &str) -> io::Error {
    io::Error::other(format!(
        "the simulator's record of a {syscall} by {} is wrong: either the program has overwritten \
         memory that is not its own, or this is a bug in Wavetank",
        ctx.process().image().path
    ))
}
