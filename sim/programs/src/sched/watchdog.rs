//! Deschedules threads that run without making syscalls.
//!
//! A real CPU timer interrupts each process every few milliseconds. At those ticks the watchdog
//! tries to prove that the thread is spinning (see `tracer::spin`), with a budget that grows with
//! the time that the thread has run. A proof deschedules it at a point that is the same in every
//! run. Without one the thread keeps running, so a long computation replays too.
//!
//! The last resort, for a loop that waits in a way that cannot be proved, is preemption after
//! [`PREEMPT_AFTER`]. That depends on the real machine, and the report says so.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::rc::Rc;
use std::time::Duration;

use host::{NoteKind, Rng};
use syscalls::Sysno;

use super::holds;
use crate::abi::structs::{SigEvent, itimerspec, timespec};
use crate::abi::time::TimeValue;
use crate::abi::{Pid, Ptr, SysResult};
use crate::computation::{charge, ignored};
use crate::context::Context;
use crate::machine::Machine;
use crate::process::Thread;
use crate::syscall::fast_path;
use crate::tracer::instructions::register_values;
use crate::tracer::spin::{self, CounterJump, Hit, Probe, SpinLoop, Start};
use crate::tracer::{Registers, Stop, WATCHDOG_SIGNAL, sys};

/// The period of the timer. The kernel rounds it up to its own tick.
const TICK: Duration = Duration::from_millis(2);
/// The instructions that a proof may step for each millisecond that the thread has run. A step
/// takes about 20 us, so proofs that fail add less than a tenth to a long computation.
const STEPS_PER_CPU_MS: usize = 2;
/// The same if two ticks found the same registers, as they soon do in a fixed point.
const STEPS_PER_CPU_MS_IF_REPEATING: usize = 50;
/// The budget of the first proof, if the thread has stayed in the same stack frame for a tick.
const STEPS_IF_STATIONARY: usize = 400;
const STATIONARY_STACK_BYTES: u64 = 512;
/// The largest budget of a proof.
const STEPS_MAX: usize = 32_768;
/// Extra steps for proving a known loop again, in case it now takes a longer path.
const REPROOF_EXTRA_STEPS: usize = 32;
const PREEMPT_AFTER: Duration = Duration::from_secs(2);
/// The same if computation is charged. Long bursts are then what the run is about, and a preemption
/// would keep it from replaying.
const PREEMPT_CHARGED_AFTER: Duration = Duration::from_secs(20);
/// The time slice of a thread that has been preempted since its last syscall.
const PREEMPT_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// A loop that doubles its work has read the clock at least this often before it takes seconds.
const CLOCK_READS_OF_CALIBRATION: u64 = 16;
/// When a loop that works until the clock shows a time is preempted. It would end by itself, but may
/// take a thousand times as long as on a real machine.
const PREEMPT_TIMED_WORK_AFTER: Duration = Duration::from_secs(5);
/// The run is abandoned if no thread of the host makes a syscall for this much CPU time.
const GIVE_UP_AFTER: Duration = Duration::from_secs(30);

/// What to do with a thread that the watchdog has examined.
pub enum Decision {
    Continue,
    /// The thread stopped during a proof, and the stop has to be handled.
    Handle(Stop),
    /// The thread is in a loop that only another thread or a signal can end.
    Spinning(Rc<SpinLoop>),
    Preempt,
    /// Preempts the thread for about the time that it has really computed.
    LetTimePass(Duration),
}

impl Decision {
    fn is_exit(&self) -> bool {
        matches!(self, Decision::Handle(Stop::Exited(_) | Stop::Killed(_)))
    }
}

/// The watchdog's observations during one turn of a thread, since its last syscall.
#[derive(Default)]
pub struct TurnWatch {
    /// The syscalls that the thread had made on the fast path at the last tick.
    fast_path_calls: u64,
    /// The process's real CPU time and the thread's stack pointer at the first tick.
    first_tick: Option<(Duration, u64)>,
    last_tick_cpu_time: Duration,
    /// The time since the first tick after which the next proof is tried.
    next_proof_at: Duration,
    /// A hash of the registers at each tick.
    states: BTreeSet<u64>,
    has_repeated_state: bool,
    /// The host's budget of clock reads at the start.
    clock_reads_left: u64,
    pub charged_ticks: charge::Ticks,
}

impl TurnWatch {
    pub fn new(machine: &Machine) -> TurnWatch {
        TurnWatch {
            clock_reads_left: machine.shared_pages.clock_reads_left(),
            ..TurnWatch::default()
        }
    }

    /// Whether the thread seems to time its computation, which then ends only if time passes.
    fn is_timing_itself(&self, machine: &Machine) -> bool {
        let reads = self.clock_reads_left.saturating_sub(machine.shared_pages.clock_reads_left());
        // Charged computation lets time pass by itself.
        reads >= CLOCK_READS_OF_CALIBRATION && !machine.computation.is_charged()
    }

    fn record_state(&mut self, registers: &Registers, vector_registers: &[u8]) {
        let mut hasher = DefaultHasher::new();
        (registers.rip, register_values(*registers), vector_registers).hash(&mut hasher);
        self.has_repeated_state |= !self.states.insert(hasher.finish());
    }

    /// The budget for a proof at this tick, `elapsed` after the first. It is 0 if none is due.
    fn step_budget(&mut self, elapsed: Duration, is_stationary: bool) -> usize {
        if elapsed < self.next_proof_at {
            return 0;
        }
        let steps_per_ms =
            if self.has_repeated_state { STEPS_PER_CPU_MS_IF_REPEATING } else { STEPS_PER_CPU_MS };
        let mut budget = (elapsed.as_millis() as usize * steps_per_ms).min(STEPS_MAX);
        if self.next_proof_at.is_zero() && is_stationary {
            budget = budget.max(STEPS_IF_STATIONARY);
        }
        self.next_proof_at = 2 * elapsed + TICK;
        budget
    }
}

/// The watchdog of a host.
pub struct Watchdog {
    /// Chooses the instruction of a loop at which its thread is descheduled.
    rng: RefCell<Rng>,
    /// The instructions of the loops found so far, each with its loop's period. They only make
    /// later proofs start earlier.
    known_loops: RefCell<BTreeMap<u64, usize>>,
    /// The descheduled threads that wait for memory to change.
    pub spinning: RefCell<BTreeMap<Pid, Rc<SpinLoop>>>,
    /// The real CPU time since the last syscall or proof on the host.
    unexplained_cpu_time: Cell<Duration>,
}

impl Watchdog {
    pub fn new(rng: Rng) -> Watchdog {
        Watchdog {
            rng: RefCell::new(rng),
            known_loops: RefCell::default(),
            spinning: RefCell::default(),
            unexplained_cpu_time: Cell::default(),
        }
    }

    /// Starts the timer in the process of `thread`, which is new or has just called `execve`.
    pub fn start_timer(thread: &Thread) -> SysResult {
        let memory = thread.process.memory();
        let event = Ptr::<SigEvent>::new(thread.process.address_space().pages.scratch());
        let id = Ptr::<i32>::new(event.element(1).address);
        let sigev_signo = WATCHDOG_SIGNAL.0;
        memory.write(event, SigEvent { sigev_signo, ..SigEvent::default() })?;
        let clock = libc::CLOCK_PROCESS_CPUTIME_ID as u64;
        thread.tracee.inject(Sysno::timer_create, &[clock, event.address, id.address])?;
        thread.process.watchdog_timer.set(memory.read(id)?);
        Watchdog::arm_timer(thread)
    }

    /// Sets the timer again. The kernel may stop a timer whose pending signal is discarded.
    pub fn arm_timer(thread: &Thread) -> SysResult {
        let setting = Ptr::<itimerspec>::new(thread.process.address_space().pages.scratch());
        let tick = timespec::from_duration(TICK);
        thread.process.memory().write(setting, itimerspec { it_interval: tick, it_value: tick })?;
        let id = thread.process.watchdog_timer.get() as u64;
        thread.tracee.inject(Sysno::timer_settime, &[id, 0, setting.address]).map(drop)
    }

    pub fn on_syscall(&self) {
        self.unexplained_cpu_time.take();
    }

    /// Handles a tick of the timer. An error ends the run.
    pub fn on_tick(&self, ctx: &Context, watch: &mut TurnWatch) -> io::Result<Decision> {
        if ctx.machine.host.raw_backend().is_run_cancelled() {
            return Err(io::Error::other("the run was cancelled"));
        }
        ctx.machine.quota.check_memory(ctx.process().image().name());
        if ctx.machine.quota.is_exceeded() {
            return Ok(Decision::Preempt);
        }
        let fast_path_calls = fast_path::calls_in_this_turn(ctx);
        if fast_path_calls != watch.fast_path_calls {
            *watch = TurnWatch { fast_path_calls, ..TurnWatch::new(&ctx.machine) };
            self.on_syscall();
            ignored::end_burst(ctx);
        }
        let registers = ctx.thread.tracee.registers()?;
        let cpu_time = sys::cpu_time(ctx.process().host_pid);
        ignored::on_tick(ctx, cpu_time);
        charge::on_tick(ctx, registers.rip, &mut watch.charged_ticks);
        let is_first_tick = watch.first_tick.is_none();
        let (first_cpu_time, first_rsp) =
            *watch.first_tick.get_or_insert((cpu_time, registers.rsp));
        let previous_cpu_time = std::mem::replace(&mut watch.last_tick_cpu_time, cpu_time);
        if is_first_tick {
            return self.probe_known_loop(ctx, registers.rip);
        }
        self.unexplained_cpu_time.update(|time| time + cpu_time.saturating_sub(previous_cpu_time));
        if watch.is_timing_itself(&ctx.machine) {
            ctx.thread.timed_work.update(|time| time + cpu_time.saturating_sub(previous_cpu_time));
        }
        let elapsed = cpu_time.saturating_sub(first_cpu_time);
        watch.record_state(&registers, &sys::vector_registers(ctx.thread.tracee.host_tid)?);
        let is_stationary = registers.rsp.abs_diff(first_rsp) <= STATIONARY_STACK_BYTES;
        match watch.step_budget(elapsed, is_stationary) {
            0 => self.last_resort(ctx, elapsed),
            budget => self.probe(ctx, Start::Arbitrary, budget),
        }
    }

    /// Starts a proof early if `rip` is in a known loop. If it fails, the code also serves other
    /// purposes, and the loop is forgotten.
    fn probe_known_loop(&self, ctx: &Context, rip: u64) -> io::Result<Decision> {
        let period = self.known_loops.borrow().get(&rip).copied();
        let Some(period) = period else { return Ok(Decision::Continue) };
        let decision = self.probe(ctx, Start::Arbitrary, period.max(STEPS_IF_STATIONARY))?;
        if matches!(decision, Decision::Continue) {
            self.known_loops.borrow_mut().retain(|_, other| *other != period);
        }
        Ok(decision)
    }

    /// Checks whether a thread that has hit the breakpoint of a loop is spinning there.
    pub fn on_breakpoint(&self, ctx: &Context, hit: &Hit) -> io::Result<Decision> {
        let decision = self.prove_again(ctx, hit.period)?;
        if !decision.is_exit() {
            let was_spinning = matches!(decision, Decision::Spinning(_));
            let space = ctx.process().address_space();
            space.loop_breakpoints.borrow_mut().record(ctx.memory(), hit, was_spinning)?;
        }
        Ok(decision)
    }

    /// Checks whether a thread that was descheduled in `spin` is still spinning.
    pub fn after_pause(&self, ctx: &Context, spin: Rc<SpinLoop>) -> io::Result<Decision> {
        let space = ctx.process().address_space();
        // `holds::step` does not pass the jump to a stub.
        let has_jump = || spin.instructions.iter().any(|it| space.is_inside_jump(it + 1));
        // Only a loop that takes a lock is both expensive to prove and limited to short pauses.
        if !spin.is_long() || !spin.may_hold_lock || spin.has_counters || has_jump() {
            return self.prove_again(ctx, spin.period);
        }
        if spin.has_new_input() {
            // A proof from here would compare the undefined flags, which emulation does not model.
            // The next tick starts one.
            return Ok(Decision::Continue);
        }
        without_loop_breakpoints(ctx, || self.move_within(ctx, spin))
    }

    /// Stops the thread at another instruction of its loop, where it may not hold the lock. Nothing
    /// that the loop reads has changed, so its proof still holds.
    fn move_within(&self, ctx: &Context, spin: Rc<SpinLoop>) -> io::Result<Decision> {
        let steps = holds::REAL_STEPS_MIN + self.rng.borrow_mut().below(spin.period as u64);
        if let Some(stop) = charge::excluding(ctx, || holds::step(ctx, steps))? {
            return Ok(Decision::Handle(stop));
        }
        // Another thread may have replaced the code.
        if !spin.instructions.contains(&ctx.thread.tracee.registers()?.rip) {
            return Ok(Decision::Continue);
        }
        spin.reread_inputs();
        Ok(Decision::Spinning(spin))
    }

    /// Checks whether a thread that is in a known loop of `period` instructions is spinning. The
    /// thread must be at the same point in every run.
    fn prove_again(&self, ctx: &Context, period: usize) -> io::Result<Decision> {
        let step_budget = period + REPROOF_EXTRA_STEPS;
        without_loop_breakpoints(ctx, || self.probe(ctx, Start::Deterministic, step_budget))
    }

    /// Tries to prove that the thread is spinning, in at most `step_budget` instructions.
    fn probe(&self, ctx: &Context, start: Start, step_budget: usize) -> io::Result<Decision> {
        let choose = |count: usize| self.rng.borrow_mut().below(count as u64) as usize;
        let before_step = || ctx.machine.debugger.before_instruction(ctx);
        let prove = || spin::probe(&ctx.thread.tracee, start, step_budget, choose, &before_step);
        Ok(match charge::excluding(ctx, prove)? {
            Probe::Inconclusive => Decision::Continue,
            Probe::Stopped(stop) => Decision::Handle(stop),
            Probe::Spinning(spin) => {
                self.unexplained_cpu_time.take();
                let periods = spin.instructions.iter().map(|address| (*address, spin.period));
                self.known_loops.borrow_mut().extend(periods);
                tracing::debug!(tid = ctx.thread.tid, period = spin.period, "a thread is spinning");
                if let Some(jump) = spin.counter_jump {
                    on_counter_jump(ctx, jump, spin.period)?;
                }
                Decision::Spinning(Rc::new(spin))
            }
        })
    }

    fn last_resort(&self, ctx: &Context, elapsed: Duration) -> io::Result<Decision> {
        let program = &ctx.process().image().path;
        if self.unexplained_cpu_time.get() >= GIVE_UP_AFTER {
            return Err(io::Error::other(format!(
                "{program} has computed for {} s without a syscall",
                GIVE_UP_AFTER.as_secs()
            )));
        }
        let was_preempted = ctx.thread.was_preempted.get();
        let first_slice = if ctx.machine.computation.is_charged() {
            PREEMPT_CHARGED_AFTER
        } else {
            PREEMPT_AFTER
        };
        let time_slice = if was_preempted { PREEMPT_AGAIN_AFTER } else { first_slice };
        let timed_work = ctx.thread.timed_work.get();
        let needs_time = !timed_work.is_zero()
            || ctx.machine.scheduler.thread_count() > 1
            || ctx.process().timers.any_armed();
        let is_due = elapsed >= time_slice && needs_time || timed_work >= PREEMPT_TIMED_WORK_AFTER;
        if !is_due {
            return Ok(Decision::Continue);
        }
        if !was_preempted && timed_work < PREEMPT_TIMED_WORK_AFTER {
            // Whether a loop is proved must not depend on the budgets that the ticks happened to give.
            let decision = self.probe(ctx, Start::Arbitrary, STEPS_MAX)?;
            if !matches!(decision, Decision::Continue) {
                return Ok(decision);
            }
        }
        let rip = ctx.thread.tracee.registers()?.rip;
        let stub = ctx.process().address_space().rdtsc_sites.borrow().return_address(rip);
        if stub.is_some() || ctx.process().address_space().pages.code().contains(&rip) {
            return Ok(Decision::Continue);
        }
        let text = format!(
            "{program} was preempted after {} s of computation without a syscall, at a point that \
             depends on the real machine; a sleep or `sched_yield` in that loop avoids this",
            first_slice.as_secs()
        );
        ctx.machine.host.note(NoteKind::ReplayRisk, &text);
        ctx.thread.was_preempted.set(true);
        if timed_work.is_zero() {
            return Ok(Decision::Preempt);
        }
        ctx.thread.timed_work.set(timed_work.min(PREEMPT_TIMED_WORK_AFTER - PREEMPT_AGAIN_AFTER));
        Ok(Decision::LetTimePass(PREEMPT_AGAIN_AFTER))
    }

    /// Removes and returns the spinning threads whose loops read memory that has changed.
    pub fn take_threads_with_new_input(&self) -> Vec<Pid> {
        let mut spinning = self.spinning.borrow_mut();
        spinning.extract_if(.., |_, spin| spin.has_new_input()).map(|(tid, _)| tid).collect()
    }
}

fn without_loop_breakpoints(
    ctx: &Context,
    examine: impl FnOnce() -> io::Result<Decision>,
) -> io::Result<Decision> {
    let space = ctx.process().address_space();
    space.loop_breakpoints.borrow_mut().disable(ctx.memory())?;
    let decision = examine()?;
    if !decision.is_exit() {
        space.loop_breakpoints.borrow().enable(ctx.memory())?;
    }
    Ok(decision)
}

/// Reports the jump, and sets a breakpoint that catches later waits in the loop.
fn on_counter_jump(ctx: &Context, jump: CounterJump, period: usize) -> io::Result<()> {
    let program = &ctx.process().image().path;
    let hint = format!(
        "{program} counts the iterations of a busy loop, and a wait there has added up to 2^28, so \
         a 32-bit counter may overflow sooner than on a real machine; a sleep in that loop avoids this"
    );
    ctx.machine.host.note(NoteKind::Hint, &hint);
    if jump.is_near_boundary {
        let risk = format!(
            "the counter of a busy loop in {program} may depend on the real machine's speed"
        );
        ctx.machine.host.note(NoteKind::ReplayRisk, &risk);
    }
    let space = ctx.process().address_space();
    if space.is_inside_jump(jump.instruction) {
        return Ok(());
    }
    space.loop_breakpoints.borrow_mut().add(ctx.memory(), jump.instruction, period)
}
