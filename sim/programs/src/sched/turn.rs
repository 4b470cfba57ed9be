//! One turn of a thread: it runs until it stops at a syscall, receives a signal, is held, or is found to be
//! waiting without a syscall.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use host::simulated::causes::{self, TimerUse};

use super::holds;
use super::watchdog::{Decision, TurnWatch, Watchdog};
use crate::abi::{SigInfo, Signal, WaitStatus};
use crate::computation::{charge, ignored};
use crate::context::{Context, Wakeup};
use crate::machine::Machine;
use crate::process::{exit, forced_signal, signal};
use crate::syscall::{self, fast_path};
use crate::tracer::instructions::Trap;
use crate::tracer::spin::{Hit, SpinLoop};
use crate::tracer::{Resume, Stop, WATCHDOG_SIGNAL, affinity};
use crate::vfs::guards::{self, GuardedStore};

/// After this many `rdtsc` in a turn, the thread is assumed to wait for time to pass. It is odd, so
/// that the wait does not always fall between two measurements.
const CLOCK_TRAPS_PER_TURN: u32 = 17;
/// The same for other emulated instructions. The dynamic loader executes hundreds of `cpuid`.
const OTHER_TRAPS_PER_TURN: u32 = 4096;
/// A spinning thread runs again after this time even if nothing has changed, because it may have
/// been stopped while it held a lock. The time doubles up to the maximum.
const SPIN_PAUSE_MIN: Duration = Duration::from_micros(10);
const SPIN_PAUSE_MAX: Duration = Duration::from_millis(10);
const SPINS_PER_TIME_SLICE: u32 = 4;
/// A preemption, or the proof of a long loop, costs much real time, so the pauses after it grow
/// faster and longer.
const LONG_PAUSE_MIN: Duration = Duration::from_millis(1);
const LONG_PAUSE_MAX: Duration = Duration::from_secs(1);
/// .NET times `pause` instructions that it expects to take this long. From any shorter result it
/// extrapolates to billions of them, and then scales every spin lock by that. Source:
/// `MeasureNsPerYield` in yieldprocessornormalizedshared.cpp of dotnet/runtime.
const DOTNET_CLOCK_READ: Duration = Duration::from_micros(4);

/// Why a turn ends.
enum TurnEnd {
    Syscall,
    /// The thread is about to read a clock, which has to show this much charged computation.
    OwesTime(Duration),
    /// The real kernel is about to deliver a signal that is meant for the program.
    Signal(Signal),
    /// An instruction fails in a way that only the simulated kernel knows of.
    Fault(SigInfo),
    /// The thread keeps executing emulated instructions.
    Polling,
    /// `is_same_loop` says that the thread has not left the loop since its last pause.
    Spinning {
        spin: Rc<SpinLoop>,
        is_same_loop: bool,
    },
    Preempted,
    PreemptedFor(Duration),
    /// A fault holds the thread between two syscalls.
    Held,
    Killed(Signal),
    Exited(u8),
}

/// Runs the thread's turn. Afterwards it is runnable, blocked or gone. An error ends the run.
pub fn run(ctx: &Context, resume: Resume) -> io::Result<()> {
    let Context { machine, thread } = ctx;
    machine.debugger.before_turn(machine);
    machine.clocks.publish(&machine.shared_pages);
    let is_dotnet = ctx.process().address_space().has_dotnet_runtime.get();
    machine.shared_pages.slow_monotonic_reads(if is_dotnet {
        DOTNET_CLOCK_READ
    } else {
        Duration::ZERO
    });
    if thread.idle_polls.get() > 0 {
        machine.shared_pages.allow_time_stamp_reads(ctx.last_back_off());
    }
    // An injected syscall would disturb the delivery of a signal.
    let has_signal = match resume {
        Resume::Continue(signal) => signal != Signal::NONE,
        other => other == Resume::Return(-i64::from(libc::EINTR)),
    };
    if !has_signal {
        guards::update(ctx)?;
    }
    fast_path::prepare(ctx);
    charge::plan_clock_stop(ctx);
    let end = run_until_end(ctx, resume)?;
    machine.shared_pages.release_clock_reads();
    if !matches!(end, TurnEnd::Syscall) {
        // Or the next thread of the process would be charged for this turn.
        charge::add_to_debt(ctx);
    }
    machine.clocks.count_reads(&machine.shared_pages);
    thread.is_held_in_code.set(matches!(end, TurnEnd::Held));
    let fast_path_calls = fast_path::replay(ctx)?;
    if fast_path_calls > 0 || matches!(end, TurnEnd::Syscall | TurnEnd::OwesTime(_)) {
        thread.spin_pause.take();
        thread.was_preempted.set(false);
        machine.watchdog.on_syscall();
    }
    match end {
        TurnEnd::Syscall if fast_path_calls == 0 => ignored::on_syscall(ctx),
        // The thread has waited, and has not computed.
        TurnEnd::Spinning { .. } | TurnEnd::Polling => ignored::discard(ctx),
        _ => ignored::end_burst(ctx),
    }
    match end {
        TurnEnd::Syscall => enter_syscall(ctx)?,
        TurnEnd::OwesTime(cost) => {
            deschedule(ctx, async move |ctx: &Context| charge::pay(ctx, cost).await)
        }
        TurnEnd::Signal(signal) => {
            let signal = signal::deliver(ctx, signal)?;
            machine.scheduler.make_runnable(thread, Resume::Continue(signal));
        }
        TurnEnd::Fault(info) => {
            signal::force(ctx, info);
            machine.scheduler.make_runnable(thread, Resume::Continue(Signal::NONE));
        }
        TurnEnd::Polling => deschedule(ctx, Context::back_off),
        TurnEnd::Spinning { spin, is_same_loop } => deschedule_spinning(ctx, spin, is_same_loop),
        TurnEnd::Preempted => long_pause(ctx),
        TurnEnd::PreemptedFor(duration) => pause(ctx, duration),
        TurnEnd::Held => deschedule(ctx, holds::wait),
        TurnEnd::Killed(signal) => exit::on_killed_by_real_kernel(ctx, signal),
        TurnEnd::Exited(code) => {
            exit::exit_process(machine, ctx.process(), WaitStatus::Exited(code))
        }
    }
    Ok(())
}

/// Resumes the thread, and handles the stops that do not end its turn.
fn run_until_end(ctx: &Context, resume: Resume) -> io::Result<TurnEnd> {
    let Context { machine, thread } = ctx;
    let mut signal = thread.tracee.prepare(resume)?;
    let mut decision = match thread.spin_loop.take().filter(|_| signal == Signal::NONE) {
        Some(spin) => machine.watchdog.after_pause(ctx, spin)?,
        None => Decision::Continue,
    };
    if let Some(steps) = thread.steps_before_hold.take().filter(|_| signal == Signal::NONE) {
        signal::resend_sigcont(ctx);
        let Some(stop) = charge::excluding(ctx, || holds::step(ctx, steps))? else {
            return Ok(TurnEnd::Held);
        };
        decision = Decision::Handle(stop);
    }
    let is_same_loop = matches!(decision, Decision::Spinning(_));
    let mut watch = TurnWatch::new(machine);
    let mut traps = 0;
    loop {
        let stop = match std::mem::replace(&mut decision, Decision::Continue) {
            Decision::Continue => {
                signal::resend_sigcont(ctx);
                machine.debugger.run_thread(ctx, std::mem::replace(&mut signal, Signal::NONE))?
            }
            Decision::Handle(stop) => stop,
            Decision::Spinning(spin) => {
                charge::on_spinning(ctx, &spin.instructions, &watch.charged_ticks);
                return Ok(TurnEnd::Spinning { spin, is_same_loop });
            }
            Decision::LetTimePass(duration) => return Ok(TurnEnd::PreemptedFor(duration)),
            Decision::Preempt => return Ok(TurnEnd::Preempted),
        };
        match stop {
            Stop::Syscall if !charge::retry_if_clock_read(ctx)? => return Ok(TurnEnd::Syscall),
            Stop::Syscall => {
                if let Some(cost) = charge::cost_of_clock_read(ctx) {
                    return Ok(TurnEnd::OwesTime(cost));
                }
            }
            // A tick depends on the real machine, so it must not end the turn or draw a number.
            Stop::Signal(WATCHDOG_SIGNAL) => {
                affinity::count_tick();
                decision = machine.watchdog.on_tick(ctx, &mut watch)?
            }
            Stop::Signal(signal) => {
                if let Some(hit) = recognise_loop_breakpoint(ctx, signal)? {
                    decision = machine.watchdog.on_breakpoint(ctx, &hit)?;
                    continue;
                }
                let Some(traps_per_turn) = emulate_instruction(ctx, signal)? else {
                    if fast_path::recover_from_fault(ctx, signal)? {
                        continue;
                    }
                    return Ok(match guards::on_fault(ctx, signal)? {
                        Some(GuardedStore::Admitted) => continue,
                        Some(GuardedStore::Failed(info)) => TurnEnd::Fault(info),
                        None => TurnEnd::Signal(signal),
                    });
                };
                traps += 1;
                if traps >= traps_per_turn {
                    return Ok(TurnEnd::Polling);
                }
            }
            Stop::Killed(signal) => return Ok(TurnEnd::Killed(signal)),
            Stop::Exited(code) => return Ok(TurnEnd::Exited(code)),
            Stop::SyscallBoundary | Stop::Event(_) => {
                return Err(io::Error::other(format!("a program stopped with {stop:?}")));
            }
        }
    }
}

fn enter_syscall(ctx: &Context) -> io::Result<()> {
    if ctx.process().signals.has_sent_sigcont.take() {
        Watchdog::arm_timer(&ctx.thread)?;
    }
    fast_path::on_stop(ctx)?;
    syscall::dispatch(ctx);
    Ok(())
}

/// Emulates the instruction that raised `signal`, if it is a trapped one. Returns how many such
/// traps a turn may have.
fn emulate_instruction(ctx: &Context, signal: Signal) -> io::Result<Option<u32>> {
    let process = ctx.process();
    let tracee = &ctx.thread.tracee;
    let space = process.address_space();
    let trap = Trap::recognise(tracee, signal, &space.patches.borrow())?;
    let Some(mut trap) = trap else { return Ok(None) };
    let address = trap.address();
    let reads_clock = trap.reads_clock();
    let stub_return_address = space.rdtsc_sites.borrow().return_address(address);
    if let Some(return_address) = stub_return_address {
        // A signal may arrive next, and a stub has no unwind information.
        trap.continue_at(return_address);
    }
    trap.emulate(tracee, || ctx.machine.shared_pages.read_time_stamp(), || process.random_u64())?;
    hide_trap(ctx, signal)?;
    if stub_return_address.is_some() {
        // A stub traps only when its budget of reads is spent, so the turn ends now.
        return Ok(Some(0));
    }
    if !reads_clock {
        return Ok(Some(OTHER_TRAPS_PER_TURN));
    }
    space.rdtsc_sites.borrow_mut().on_trap(tracee, address, space.pages)?;
    Ok(Some(CLOCK_TRAPS_PER_TURN))
}

fn recognise_loop_breakpoint(ctx: &Context, signal: Signal) -> io::Result<Option<Hit>> {
    let space = ctx.process().address_space();
    let hit = space.loop_breakpoints.borrow().recognise(&ctx.thread.tracee, signal)?;
    if hit.is_some() {
        hide_trap(ctx, signal)?;
    }
    Ok(hit)
}

fn hide_trap(ctx: &Context, signal: Signal) -> io::Result<()> {
    // A thread that blocks SIGILL is taken to have blocked every signal.
    forced_signal::undo(ctx, signal, |mask| mask.contains(Signal::SIGILL))
}

/// Blocks a thread that is not in a syscall until `wait` completes.
fn deschedule(ctx: &Context, wait: impl AsyncFnOnce(&Context) + 'static) {
    let waiting = ctx.clone();
    causes::use_timers_for(TimerUse::Spinning);
    let resume = async move {
        wait(&waiting).await;
        Resume::Continue(Signal::NONE)
    };
    ctx.machine.scheduler.block(&ctx.thread, Box::pin(resume));
}

fn deschedule_spinning(ctx: &Context, spin: Rc<SpinLoop>, is_same_loop: bool) {
    let previous_pause = ctx.thread.spin_pause.get();
    if previous_pause.is_zero() {
        // This thread may be waiting for a lock that another spinning thread holds.
        wake_threads(&ctx.machine, ctx.machine.watchdog.spinning.take().into_keys());
    }
    ctx.thread.spin_loop.set(Some(spin.clone()));
    if !is_same_loop && has_used_time_slice(ctx) {
        return pause(ctx, SPIN_PAUSE_MAX);
    }
    // Threads that write to the same memory would otherwise wake each other while no time passes.
    let was_woken_in_vain = ctx.thread.was_pause_cut_short.get() && is_same_loop;
    if !was_woken_in_vain {
        let may_pause_long = spin.is_long() && !spin.may_hold_lock;
        ctx.machine.watchdog.spinning.borrow_mut().insert(ctx.thread.tid, spin);
        if may_pause_long {
            return long_pause(ctx);
        }
    }
    pause(ctx, (2 * previous_pause).clamp(SPIN_PAUSE_MIN, SPIN_PAUSE_MAX));
}

/// Counts a new spin, and returns whether the thread has had many in a short time. Busy threads that
/// contend for a mutex do that, and must let time pass too.
fn has_used_time_slice(ctx: &Context) -> bool {
    let now = ctx.machine.clocks.now();
    let (since, count) = ctx.thread.recent_spins.get();
    let recent = if now.since(since) < SPIN_PAUSE_MAX { (since, count + 1) } else { (now, 1) };
    ctx.thread.recent_spins.set(recent);
    recent.1 >= SPINS_PER_TIME_SLICE
}

fn long_pause(ctx: &Context) {
    pause(ctx, (10 * ctx.thread.spin_pause.get()).clamp(LONG_PAUSE_MIN, LONG_PAUSE_MAX));
}

/// Blocks a busy thread for `duration`, or until it is woken. The time counts as CPU time.
fn pause(ctx: &Context, duration: Duration) {
    ctx.thread.spin_pause.set(duration);
    deschedule(ctx, async move |ctx: &Context| {
        let clocks = &ctx.machine.clocks;
        let start = clocks.now();
        // A signal ends the pause, and the thread receives it when it continues.
        let wakeup = ctx.wait([], Some(clocks.after(duration))).await;
        ctx.thread.was_pause_cut_short.set(wakeup == Ok(Wakeup::Notified));
        ctx.machine.watchdog.spinning.borrow_mut().remove(&ctx.thread.tid);
        ctx.add_cpu_time(clocks.now().since(start));
    });
}

/// Wakes the spinning threads whose loops may now end.
pub fn wake_spinning_threads(machine: &Machine) {
    wake_threads(machine, machine.watchdog.take_threads_with_new_input());
}

fn wake_threads(machine: &Machine, tids: impl IntoIterator<Item = u32>) {
    for thread in tids.into_iter().filter_map(|tid| machine.scheduler.thread(tid)) {
        thread.wakeups.notify();
    }
}
