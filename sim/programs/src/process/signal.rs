//! Signals. Source: signal(7).
//!
//! The real kernel keeps the signal masks and runs the handlers. The simulated kernel decides when
//! a signal is sent and to which thread, and carries out default actions itself. It also keeps the
//! `siginfo_t` of each pending signal, because the real one would name the simulator as the sender.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::rc::Rc;

use syscalls::Sysno;

use super::INIT_PID;
use super::{Process, Thread, exit};
use crate::abi::structs::SigAction;
use crate::abi::{DefaultAction, Errno, Pid, Ptr, SigInfo, SigSet, Signal, SysResult, WaitStatus};
use crate::context::Context;
use crate::machine::Machine;
use crate::sched::WaitQueue;
use crate::tracer::sys;

/// What a process does with a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disposition {
    Handle,
    Default(DefaultAction),
}

const IGNORED: Disposition = Disposition::Default(DefaultAction::Ignore);

/// The thread for which a signal is pending, or `None` for any thread of the process.
type Target = Option<Pid>;

/// The signal state of a process.
#[derive(Default)]
pub struct SignalState {
    actions: RefCell<BTreeMap<Signal, SigAction>>,
    /// The signals that are pending in the real kernel. No queue is empty.
    pending: RefCell<BTreeMap<(Signal, Target), VecDeque<SigInfo>>>,
    /// Notified when a signal becomes pending.
    pub arrivals: Rc<WaitQueue>,
    /// Whether the real process was sent SIGCONT since its last syscall. That discards a pending
    /// tick of the watchdog, which is a SIGSTOP.
    pub has_sent_sigcont: Cell<bool>,
}

impl SignalState {
    pub fn for_child(&self) -> SignalState {
        SignalState { actions: self.actions.clone(), ..SignalState::default() }
    }

    /// Applies `execve` by the only remaining thread, which becomes the thread `leader`. Ignored and
    /// pending signals stay so, except those of POSIX timers. Source: `flush_itimer_signals` in
    /// kernel/signal.c.
    pub fn on_exec(&self, leader: Pid) {
        self.actions.borrow_mut().retain(|_, action| action.sa_handler == libc::SIG_IGN as u64);
        self.pending.borrow_mut().retain(|_, queue| {
            queue.retain(|info| info.si_code != libc::SI_TIMER);
            !queue.is_empty()
        });
        let pending = self.pending.take().into_iter();
        let renamed =
            pending.map(|((signal, target), queue)| ((signal, target.and(Some(leader))), queue));
        self.pending.replace(renamed.collect());
    }

    pub fn action(&self, signal: Signal) -> SigAction {
        self.actions.borrow().get(&signal).copied().unwrap_or_default()
    }

    pub fn set_action(&self, signal: Signal, action: SigAction) {
        self.actions.borrow_mut().insert(signal, action);
        if self.disposition(signal) == IGNORED {
            self.pending.borrow_mut().retain(|(pending, _), _| *pending != signal);
        }
    }

    fn has_flag(&self, signal: Signal, flag: i32) -> bool {
        self.action(signal).sa_flags & u64::from(flag as u32) != 0
    }

    fn disposition(&self, signal: Signal) -> Disposition {
        match self.action(signal).sa_handler as usize {
            libc::SIG_DFL => Disposition::Default(signal.default_action()),
            libc::SIG_IGN => IGNORED,
            _ => Disposition::Handle,
        }
    }

    /// Whether children are reaped without a wait. Source: wait(2).
    pub fn ignores_children(&self) -> bool {
        self.action(Signal::SIGCHLD).sa_handler == libc::SIG_IGN as u64
            || self.has_flag(Signal::SIGCHLD, libc::SA_NOCLDWAIT)
    }

    /// The signals that are pending for the process, or for the thread `tid`.
    pub fn pending_for(&self, tid: Pid) -> SigSet {
        let pending = self.pending.borrow();
        let relevant =
            pending.keys().filter(|(_, target)| target.is_none_or(|target| target == tid));
        relevant.fold(SigSet::default(), |set, (signal, _)| set.with(*signal))
    }

    /// The number of pending signals.
    pub fn pending_count(&self) -> usize {
        self.pending.borrow().values().map(VecDeque::len).sum()
    }

    /// Records a signal. Returns `false` if it merges with one that is already pending.
    fn push_pending(&self, target: Target, info: SigInfo) -> bool {
        let mut pending = self.pending.borrow_mut();
        let queue = pending.entry((info.signal(), target)).or_default();
        let is_new = queue.is_empty() || info.signal().is_real_time();
        queue.extend(is_new.then_some(info));
        is_new
    }

    fn pop_pending(&self, tid: Pid, signal: Signal) -> Option<SigInfo> {
        let mut pending = self.pending.borrow_mut();
        let key = [(signal, Some(tid)), (signal, None)]
            .into_iter()
            .find(|key| pending.contains_key(key))?;
        let info = pending.get_mut(&key)?.pop_front();
        pending.retain(|_, queue| !queue.is_empty());
        info
    }

    pub fn discard_pending_for(&self, tid: Pid) {
        self.pending.borrow_mut().retain(|(_, target), _| *target != Some(tid));
    }

    /// If the signal of timer `id` is still pending, adds `count` to its overrun and returns the sum.
    pub fn add_timer_overrun(&self, id: i32, count: u32) -> Option<u32> {
        let mut pending = self.pending.borrow_mut();
        let mut infos = pending.values_mut().flatten();
        let info = infos.find(|info| info.si_code == libc::SI_TIMER && info.si_timerid() == id)?;
        Some(info.add_overrun(count))
    }
}

impl Thread {
    fn blocked_signals(&self) -> SigSet {
        let real = || sys::signal_mask(self.tracee.host_tid).unwrap_or_default();
        self.temporary_mask.get().unwrap_or_else(real)
    }

    /// A pending signal that interrupts the thread's syscall.
    pub fn deliverable_signal(&self) -> Option<Signal> {
        let signals = &self.process.signals;
        let pending = Some(signals.pending_for(self.tid)).filter(|set| set.0 != 0)?;
        let blocked = self.blocked_signals();
        pending
            .iter()
            .find(|signal| !blocked.contains(*signal) && signals.disposition(*signal) != IGNORED)
    }

    /// Whether the syscall that a signal has interrupted should restart.
    pub fn restarts_syscall(&self) -> bool {
        let signals = &self.process.signals;
        self.deliverable_signal().is_none_or(|signal| {
            signals.disposition(signal) != Disposition::Handle
                || signals.has_flag(signal, libc::SA_RESTART)
        })
    }
}

pub fn send_to_process(machine: &Rc<Machine>, process: &Rc<Process>, info: SigInfo) {
    send(machine, process, None, info);
}

pub fn send_to_thread(machine: &Rc<Machine>, thread: &Rc<Thread>, info: SigInfo) {
    send(machine, &thread.process, Some(thread), info);
}

/// Sends a signal to the calling thread, as a failed write does with SIGPIPE.
pub fn raise(ctx: &Context, signal: Signal) {
    let info = ctx.process().signal_info(signal, libc::SI_USER);
    send_to_thread(&ctx.machine, &ctx.thread, info);
}

/// Sends the signal of a fault to the calling thread. It is fatal unless a handler can run.
pub fn force(ctx: &Context, info: SigInfo) {
    let has_handler = ctx.process().signals.disposition(info.signal()) == Disposition::Handle;
    if has_handler && !ctx.thread.blocked_signals().contains(info.signal()) {
        send_to_thread(&ctx.machine, &ctx.thread, info);
    } else {
        exit::kill_by_signal(&ctx.machine, &ctx.thread, info);
    }
}

fn send(machine: &Rc<Machine>, process: &Rc<Process>, target: Option<&Rc<Thread>>, info: SigInfo) {
    let signal = info.signal();
    if process.has_exited() || signal == Signal::NONE {
        return;
    }
    // SIGCONT and the stop signals cancel each other.
    let is_stop = |signal: Signal| signal.default_action() == DefaultAction::Stop;
    let cancels = |a: Signal, b: Signal| a == Signal::SIGCONT && is_stop(b);
    process
        .signals
        .pending
        .borrow_mut()
        .retain(|(pending, _), _| !cancels(signal, *pending) && !cancels(*pending, signal));
    if signal == Signal::SIGCONT && process.is_stopped.replace(false) {
        process.threads().iter().for_each(|thread| machine.scheduler.wake(thread));
        report_change(machine, process, WaitStatus::Continued);
    }
    let can_be_blocked = !matches!(signal, Signal::SIGKILL | Signal::SIGSTOP);
    let awaits = |thread: &Thread| can_be_blocked && thread.awaited_signals.get().contains(signal);
    let accepts = |thread: &Rc<Thread>| {
        !can_be_blocked || awaits(thread) || !thread.blocked_signals().contains(signal)
    };
    let candidates = target.map_or_else(|| process.threads(), |thread| vec![thread.clone()]);
    let Some(thread) = candidates.into_iter().find(accepts) else {
        return make_pending(process, target.map(|thread| &**thread), info);
    };
    match process.signals.disposition(signal) {
        // Only SIGKILL ends a process before it continues.
        Disposition::Default(DefaultAction::Terminate | DefaultAction::CoreDump)
            if process.is_stopped.get() && signal != Signal::SIGKILL =>
        {
            make_pending(process, Some(&thread), info)
        }
        Disposition::Default(action) if !awaits(&thread) => {
            take_default_action(machine, &thread, action, info)
        }
        _ => make_pending(process, Some(&thread), info),
    }
}

fn make_pending(process: &Process, thread: Option<&Thread>, info: SigInfo) {
    if process.signals.push_pending(thread.map(|thread| thread.tid), info) {
        send_real(process, thread, info.signal());
    }
    thread.inspect(|thread| thread.wakeups.notify());
    process.signals.arrivals.notify();
}

fn send_real(process: &Process, thread: Option<&Thread>, signal: Signal) {
    process.signals.has_sent_sigcont.update(|has_sent| has_sent || signal == Signal::SIGCONT);
    match thread {
        Some(thread) => sys::tkill(thread.tracee.host_tid, signal),
        None => sys::kill(process.host_pid, signal),
    }
}

/// Sends the thread's pending SIGCONT again, because each tick of the watchdog discards the real one.
pub fn resend_sigcont(ctx: &Context) {
    for thread in [Some(&*ctx.thread), None] {
        let key = (Signal::SIGCONT, thread.map(|thread| thread.tid));
        if ctx.process().signals.pending.borrow().contains_key(&key) {
            send_real(ctx.process(), thread, Signal::SIGCONT);
        }
    }
}

fn take_default_action(
    machine: &Rc<Machine>,
    thread: &Rc<Thread>,
    action: DefaultAction,
    info: SigInfo,
) {
    // Pid 1 ignores what it has no handler for, except SIGKILL from outside. Source: pid_namespaces(7).
    // Its own `abort` would go on to a SIGSEGV, so the more telling signal is let through.
    let is_forced = info.signal() == Signal::SIGKILL && info.si_pid == 0
        || info.signal().is_crash() && (info.is_from_kernel() || info.si_pid == INIT_PID);
    if thread.process.pid == INIT_PID && !is_forced {
        return;
    }
    match action {
        DefaultAction::Ignore => {}
        DefaultAction::Stop => {
            if !thread.process.is_stopped.replace(true) {
                thread.process.stop_count.update(|count| count + 1);
                // Its waiters must not use up the wakes that are meant for running processes.
                machine.futexes.evict_shared_waiters(&thread.process);
                report_change(machine, &thread.process, WaitStatus::Stopped(info.signal()));
            }
        }
        DefaultAction::Terminate | DefaultAction::CoreDump => {
            exit::kill_by_signal(machine, thread, info)
        }
    }
}

fn report_change(machine: &Rc<Machine>, process: &Process, status: WaitStatus) {
    process.unreported_change.set(Some(status));
    notify_parent(machine, process, status);
}

/// Wakes the parent's `wait4`, and sends it SIGCHLD.
pub(super) fn notify_parent(machine: &Rc<Machine>, child: &Process, status: WaitStatus) {
    let Some(parent) = child.live_parent() else { return };
    parent.child_changes.notify();
    if child.has_exited() || !parent.signals.has_flag(Signal::SIGCHLD, libc::SA_NOCLDSTOP) {
        let mut info = SigInfo::from_child(child.pid, status);
        info.si_uid = child.credentials.borrow().user.real;
        if child.has_exited() {
            info.si_signo = child.exit_signal.0;
        }
        send_to_process(machine, &parent, info);
    }
}

/// Handles a signal that the real kernel is about to deliver to the thread. Returns the signal to
/// resume the thread with.
pub fn deliver(ctx: &Context, signal: Signal) -> io::Result<Signal> {
    let signals = &ctx.process().signals;
    let host_tid = ctx.thread.tracee.host_tid;
    let real_info = sys::signal_info(host_tid)?;
    let is_fault = real_info.is_from_kernel();
    let info = if is_fault { Some(real_info) } else { signals.pop_pending(ctx.thread.tid, signal) };
    // The simulated kernel has discarded the signal, or it comes from outside the simulation.
    let Some(info) = info else { return Ok(Signal::NONE) };
    ctx.machine.debugger.log.signal(ctx, &info);
    match signals.disposition(signal) {
        Disposition::Handle => {
            sys::set_signal_info(host_tid, &info)?;
            if signals.has_flag(signal, libc::SA_RESETHAND) {
                signals.actions.borrow_mut().remove(&signal);
            }
            return Ok(signal);
        }
        // A fault cannot be ignored.
        _ if is_fault => exit::kill_by_signal(&ctx.machine, &ctx.thread, info),
        Disposition::Default(action) => {
            take_default_action(&ctx.machine, &ctx.thread, action, info)
        }
    }
    Ok(Signal::NONE)
}

/// Takes a pending signal of `set` without running its handler. Fails with `EAGAIN` if there is none.
pub fn dequeue(ctx: &Context, set: SigSet) -> SysResult<SigInfo> {
    let signals = &ctx.process().signals;
    let pending = signals.pending_for(ctx.thread.tid);
    let signal = pending.iter().find(|signal| set.contains(*signal)).ok_or(Errno::EAGAIN)?;
    let [set, timeout] = write_set_and_zero_timeout(ctx, SigSet::of(signal))?;
    let tracee = &ctx.thread.tracee;
    if tracee.inject(Sysno::rt_sigtimedwait, &[set, 0, timeout, 8]).is_err() {
        tracee.take_deferred_signal(signal);
    }
    signals.pop_pending(ctx.thread.tid, signal).ok_or(Errno::EAGAIN)
}

/// Runs a wait with `mask` as the signal mask, if there is one, as `ppoll` does. A signal makes it
/// fail with `EINTR`.
pub async fn with_mask<T>(
    ctx: &Context,
    mask: Option<SigSet>,
    wait: impl Future<Output = SysResult<T>>,
) -> SysResult<T> {
    ctx.thread.temporary_mask.set(mask);
    let result = wait.await.map_err(Errno::without_restart);
    ctx.thread.temporary_mask.set(None);
    if let (Some(mask), Err(Errno::EINTR)) = (mask, &result) {
        // The handler must run under the temporary mask, and its return must restore the old one.
        // An interrupted `ppoll` makes the real kernel arrange that.
        resend_sigcont(ctx);
        let [mask, timeout] = write_set_and_zero_timeout(ctx, mask)?;
        let _ = ctx.thread.tracee.inject(Sysno::ppoll, &[0, 0, timeout, mask, 8]);
    }
    result
}

/// Writes a `sigset_t` and a zero `timespec` to scratch space, and returns their addresses.
fn write_set_and_zero_timeout(ctx: &Context, set: SigSet) -> SysResult<[u64; 2]> {
    let scratch = ctx.process().address_space().pages.scratch();
    ctx.memory().write(Ptr::new(scratch), [set.0, 0, 0])?;
    Ok([scratch, scratch + 8])
}
