//! Proves by single-stepping that a thread is in a loop that only another thread can end, and stops
//! it at a point that does not depend on when the proof began.
//!
//! The proof begins at a moment that depends on the wall clock, so it must have no effect unless it
//! succeeds, and the state afterwards must depend only on the loop. Two kinds of loop qualify:
//!
//! - In a *fixed point*, an iteration leaves all registers and memory unchanged. The number of
//!   iterations so far cannot matter.
//! - In a *counting loop*, an iteration also adds constants to counters on which no branch and no
//!   address depends (see `counters`). The counters are advanced to the next multiple of
//!   [`ITERATION_QUANTUM`] iterations, a state that the loop would have reached by itself. The
//!   loop then gets a breakpoint, so that this usually happens once (see `breakpoints`).

mod breakpoints;
mod counters;
mod trace;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::{Memory, Stop, Tracee};
pub use breakpoints::{Hit, LoopBreakpoints};
use counters::Snapshot;
use trace::{Interruption, Stepper, Trace};

/// Many times the iterations that a thread runs before the watchdog finds it, and an eighth of what
/// an `int` can count.
const ITERATION_QUANTUM: u64 = 1 << 28;
/// The most instructions in an iteration of a counting loop. The limit is the same wherever in the
/// loop a proof starts, so it cannot make one run differ from another.
const COUNTING_PERIOD_MAX: usize = 1024;
/// The proof of a longer loop costs much real time.
const SHORT_PERIOD_MAX: usize = 400;

/// Where a proof starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// Where the thread was descheduled or hit a breakpoint, which is the same in every run.
    Deterministic,
    /// Where the watchdog interrupted the thread.
    Arbitrary,
}

/// The result of [`probe`].
pub enum Probe {
    Spinning(SpinLoop),
    /// Nothing was proved. The thread has made progress and can continue.
    Inconclusive,
    /// The thread stopped for a reason that the caller must handle.
    Stopped(Stop),
}

/// A proof has advanced the counters of a loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CounterJump {
    /// The address of an instruction that uses a counter. It is less likely than the others to be
    /// executed when the thread does not have to wait.
    pub instruction: u64,
    /// They were so close to the next multiple that a later proof might have found them past it.
    pub is_near_boundary: bool,
}

/// A loop that a thread cannot leave by itself.
pub struct SpinLoop {
    /// The addresses of the loop's instructions.
    pub instructions: BTreeSet<u64>,
    /// The number of instructions that one iteration executes.
    pub period: usize,
    pub has_counters: bool,
    pub counter_jump: Option<CounterJump>,
    /// Whether the thread may have been stopped while it holds a lock that each iteration takes.
    pub may_hold_lock: bool,
    memory: Memory,
    /// The memory that the loop reads, by address and length, with its current content.
    inputs: RefCell<Inputs>,
}

type Inputs = BTreeMap<(u64, usize), Option<Vec<u8>>>;

impl SpinLoop {
    pub fn is_long(&self) -> bool {
        self.period > SHORT_PERIOD_MAX
    }

    /// Whether memory that the loop reads has changed since the thread was stopped.
    pub fn has_new_input(&self) -> bool {
        let inputs = self.inputs.borrow();
        let mut inputs = inputs.iter();
        inputs.any(|((address, len), old)| self.memory.read_bytes(*address, *len).ok() != *old)
    }

    /// Records that the thread has been stopped at another instruction of the loop.
    pub fn reread_inputs(&self) {
        for ((address, len), content) in self.inputs.borrow_mut().iter_mut() {
            *content = self.memory.read_bytes(*address, *len).ok();
        }
    }
}

/// Executes up to `step_budget` instructions in search of a loop, and a few more iterations if it
/// finds one. `choose` picks one of the loop's `n` instructions to stop at, so that the thread is
/// not always stopped while it holds a lock. `before_step` is called before each instruction.
pub fn probe(
    tracee: &Tracee,
    start: Start,
    step_budget: usize,
    choose: impl FnOnce(usize) -> usize,
    before_step: &dyn Fn() -> io::Result<()>,
) -> io::Result<Probe> {
    let mut stepper = Stepper::new(tracee, before_step)?;
    match prove_and_stop(&mut stepper, start, step_budget, choose) {
        Ok(spin) => Ok(Probe::Spinning(spin)),
        Err(Interruption::Unprovable) => Ok(Probe::Inconclusive),
        Err(Interruption::Stopped(stop)) => Ok(Probe::Stopped(stop)),
        Err(Interruption::Failed(error)) => Err(error),
    }
}

fn prove_and_stop(
    stepper: &mut Stepper<'_>,
    start: Start,
    step_budget: usize,
    choose: impl FnOnce(usize) -> usize,
) -> Result<SpinLoop, Interruption> {
    let (iteration, counting_instruction) = find_iteration(stepper, step_budget)?;
    let period = iteration.steps.len();
    let has_counters = counting_instruction.is_some();
    let head = iteration.canonical_step(has_counters).ok_or(Interruption::Unprovable)?;
    let (counter_jump, steps_to_stop) = if let Some(instruction) = counting_instruction {
        stepper.advance(head)?;
        (normalise_counters(stepper, &iteration, start, instruction)?, choose(period))
    } else {
        (None, (head + choose(period)) % period)
    };
    stepper.advance(steps_to_stop)?;
    let memory = stepper.memory();
    let content = |(address, len)| ((address, len), memory.read_bytes(address, len).ok());
    Ok(SpinLoop {
        instructions: iteration.steps.iter().map(|step| step.instruction.ip()).collect(),
        inputs: RefCell::new(iteration.ranges_read().into_iter().map(content).collect()),
        period,
        has_counters,
        counter_jump,
        may_hold_lock: iteration.has_atomic_change,
        memory,
    })
}

/// Steps until the instructions so far are proved to repeat forever. Returns them, and the lowest
/// address of one that uses a counter.
fn find_iteration(
    stepper: &mut Stepper<'_>,
    step_budget: usize,
) -> Result<(Trace, Option<u64>), Interruption> {
    let mut trace = Trace::begin(stepper)?;
    while trace.steps.len() < step_budget {
        trace.record_step(stepper)?;
        if !trace.is_back_at_start(stepper) {
            continue;
        }
        let counting = if trace.is_unchanged(stepper) {
            Some(BTreeSet::new())
        } else if trace.steps.len() <= COUNTING_PERIOD_MAX {
            // The registers alone rule out most loops, and reading the memory is expensive.
            counters::counting_instructions(&trace, trace.changed_registers(stepper))
                .and_then(|_| counters::counting_instructions(&trace, trace.changes(stepper)))
        } else {
            None
        };
        if let Some(counting) = counting
            && trace.has_same_vector_registers(stepper)?
        {
            return Ok((trace, counting.first().copied()));
        }
    }
    Err(Interruption::Unprovable)
}

/// Confirms that the counters grow linearly. If the proof began at an arbitrary point, also
/// advances them to a value that is the same in every run.
fn normalise_counters(
    stepper: &mut Stepper<'_>,
    iteration: &Trace,
    start: Start,
    instruction: u64,
) -> Result<Option<CounterJump>, Interruption> {
    let period = iteration.steps.len();
    let mut snapshots = vec![Snapshot::take(stepper, iteration)?];
    for _ in 0..2 {
        stepper.advance(period)?;
        snapshots.push(Snapshot::take(stepper, iteration)?);
    }
    let increments = snapshots[2].increments_since(&snapshots[1]);
    if increments != snapshots[1].increments_since(&snapshots[0]) {
        return Err(Interruption::Unprovable);
    }
    if start == Start::Deterministic || increments.iter().all(|increment| *increment == 0) {
        return Ok(None);
    }
    let skipped = ITERATION_QUANTUM - snapshots[2].iteration_count(&increments) % ITERATION_QUANTUM;
    snapshots[2].extrapolate(stepper, &increments, skipped)?;
    // A real iteration recomputes the flags, and truncates registers of 32 bits.
    stepper.advance(period)?;
    Ok(Some(CounterJump { instruction, is_near_boundary: skipped < ITERATION_QUANTUM / 8 }))
}
