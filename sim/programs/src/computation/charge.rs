//! Measures the CPU time of threads, and charges it as virtual time on the host's cores.
//!
//! A thread pays before each syscall, so the fast path is off. It also has to see its own computation on
//! the clocks, but a stop at each read would make redis a hundred times slower. So it stops at the first
//! read after a tick of the watchdog. A cost there is stored with the number of that read, at which a
//! replay then stops.
//!
//! What is measured only goes to the run, which may have a stored cost instead. Nothing here may depend
//! on it in any other way.
//!
//! Not modelled: while a thread pays, it holds the locks that it holds at that stop, which need not be
//! those that it held during the burst.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use events::ComputationEvent;
use host::NoteKind;
use host::backend::OpFuture;
use host::simulated::computation::LONG_COMPUTATION;

use super::service;
use crate::context::Context;
use crate::machine::Machine;
use crate::process::Thread;
use crate::tracer::sys;

/// No machine was seen to need more of a thread's CPU time for a ptrace stop.
const STOP_OVERHEAD_MAX: Duration = Duration::from_micros(20);
/// How much the estimate of the overhead moves with each stop.
const STOP_OVERHEAD_STEP: Duration = Duration::from_nanos(20);
/// It moves down this many times as fast as up, so it settles at the lower quartile.
const STOP_OVERHEAD_DOWN_STEPS: u32 = 3;

/// A thread that exits by itself owes less. One that is killed in a replay may owe more.
const DEBT_OF_EXITED_MAX: Duration = Duration::from_millis(1);
/// Another thread that has made no syscall for this long is taken not to care about locks.
const ACTIVE_THREAD_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The CPU time that a ptrace stop costs the thread, and that it would not use on a real machine.
///
/// Most bursts of any program are tiny, so the estimate is a low quantile of all. It is not the minimum,
/// because the overhead varies severalfold with the caches and the other load of the real machine.
pub(super) struct StopOverhead(Cell<Duration>);

impl Default for StopOverhead {
    fn default() -> StopOverhead {
        StopOverhead(Cell::new(STOP_OVERHEAD_MAX / 4))
    }
}

impl StopOverhead {
    /// Returns what remains of `measured` without the overhead of its `stops`.
    fn subtract_from(&self, measured: Duration, stops: u32) -> Duration {
        let overhead = self.0.get();
        if stops == 1 && measured < overhead {
            self.0.set(overhead.saturating_sub(STOP_OVERHEAD_DOWN_STEPS * STOP_OVERHEAD_STEP));
        } else if stops == 1 {
            self.0.set(STOP_OVERHEAD_MAX.min(overhead + STOP_OVERHEAD_STEP));
        }
        measured.saturating_sub(overhead * stops)
    }
}

/// Says which lanes are in use. A host has far fewer threads than a `u16` can count.
#[derive(Default)]
pub(super) struct Lanes(RefCell<Vec<bool>>);

/// Frees the lane also if the thread is killed while it pays.
struct Lane<'a> {
    lanes: &'a Lanes,
    index: usize,
}

impl Lanes {
    fn take_lowest(&self) -> Lane<'_> {
        let mut is_used = self.0.borrow_mut();
        let index = is_used.iter().position(|is_used| !is_used).unwrap_or_else(|| {
            is_used.push(false);
            is_used.len() - 1
        });
        is_used[index] = true;
        Lane { lanes: self, index }
    }
}

impl Drop for Lane<'_> {
    fn drop(&mut self) {
        self.lanes.0.borrow_mut()[self.index] = false;
    }
}

/// Returns the real CPU time of the thread since its process was last measured. Only one thread runs at
/// a time and each turn ends with this, so the process's clock will do. Linux does not let us read that
/// of another process's thread.
///
/// It includes the syscalls that the real kernel has executed, such as a `fork` that copies page tables.
fn measure(ctx: &Context) -> Duration {
    let now = sys::cpu_time(ctx.process().host_pid);
    let measured = now.saturating_sub(ctx.process().computation.measured_until.replace(now));
    let stops = ctx.thread.tracee.take_stop_count();
    ctx.machine.computation.stop_overhead.subtract_from(measured, stops)
}

/// Adds the CPU time that the thread has used so far to what it owes.
pub fn add_to_debt(ctx: &Context) {
    let host = &ctx.machine.computation;
    if host.is_charged() {
        let added = measure(ctx) + host.debt_of_exited.take();
        ctx.thread.computation.unpaid.update(|unpaid| unpaid + added);
    }
}

/// Leaves what an exiting thread owes to the next one that runs. A server that starts a thread or a
/// process for each request would otherwise never pay.
pub fn on_exit(machine: &Machine, thread: &Thread) {
    let unpaid = thread.computation.unpaid.take().min(DEBT_OF_EXITED_MAX);
    machine.computation.debt_of_exited.update(|debt| debt + unpaid);
}

/// Returns what a thread that has just entered a syscall must [`pay`] before that is executed.
pub fn cost_of_syscall(ctx: &Context) -> Option<Duration> {
    if !ctx.machine.computation.is_charged() {
        return None;
    }
    let process = &ctx.process().computation;
    process.syscall_count.update(|count| count + 1);
    if process.last_caller.replace(Some(ctx.thread.tid)).is_some_and(|tid| tid != ctx.thread.tid) {
        process.last_switch_at.set(Some(ctx.machine.clocks.now()));
    }
    add_to_debt(ctx);
    cost_of_stop(ctx, None)
}

/// Returns what a thread must [`pay`] after [`retry_if_clock_read`].
pub fn cost_of_clock_read(ctx: &Context) -> Option<Duration> {
    add_to_debt(ctx);
    let read = Some(ctx.machine.shared_pages.next_clock_read());
    let is_planned = service(ctx)?.planned_clock_read(ctx.thread.tid) == read;
    let cost = if is_planned || !waits_for_syscall(ctx) { cost_of_stop(ctx, read) } else { None };
    if cost.is_none() {
        plan_clock_stop(ctx);
    }
    cost
}

/// Whether the thread leaves a long burst unpaid at a read of a clock. Python reads clocks with the GIL,
/// which it has released for the burst if that was in a C library, and releases again for a syscall that
/// can block. Paying now would stall the other threads, and so condemn the usual fix of moving such work
/// to a thread. It happens only once, so that a loop that works until a deadline still ends.
fn waits_for_syscall(ctx: &Context) -> bool {
    let thread = &ctx.thread.computation;
    let is_recent = |at| ctx.machine.host.now().since(at) <= ACTIVE_THREAD_PAUSE_MAX;
    thread.unpaid.get() >= LONG_COMPUTATION
        && ctx.process().computation.last_switch_at.get().is_some_and(is_recent)
        && !thread.has_skipped_clock_read.replace(true)
}

fn cost_of_stop(ctx: &Context, clock_read: Option<u64>) -> Option<Duration> {
    let thread = &ctx.thread.computation;
    let cost = service(ctx)?.cost_of_stop(ctx.thread.tid, clock_read, thread.unpaid.get())?;
    thread.unpaid.take();
    thread.has_skipped_clock_read.take();
    Some(cost)
}

/// Makes a thread that is about to run stop at the read of a clock where its next stored cost is.
pub fn plan_clock_stop(ctx: &Context) {
    if ctx.machine.computation.is_charged()
        && let Some(read) = service(ctx).and_then(|it| it.planned_clock_read(ctx.thread.tid))
    {
        ctx.machine.shared_pages.stop_at_clock_read(read);
    }
}

/// Where the ticks of one turn have found its thread, and what it owed at each.
#[derive(Default)]
pub struct Ticks(Vec<(u64, Duration)>);

/// Handles a tick of the watchdog, which has interrupted the thread at `address`.
pub fn on_tick(ctx: &Context, address: u64, ticks: &mut Ticks) {
    if !ctx.machine.computation.is_charged() {
        return;
    }
    if ticks.0.is_empty() {
        // No loop is at address 0.
        ticks.0.push((0, ctx.thread.computation.unpaid.get()));
    }
    add_to_debt(ctx);
    ticks.0.push((address, ctx.thread.computation.unpaid.get()));
    // A clock's function may be between its test of the budget and the decrement.
    if !ctx.process().address_space().pages.code().contains(&address) {
        let pages = &ctx.machine.shared_pages;
        pages.stop_at_clock_read(pages.next_clock_read());
    }
}

/// Runs the watchdog's `proof` without charging the thread for its single steps.
pub fn excluding<T>(ctx: &Context, proof: impl FnOnce() -> T) -> T {
    add_to_debt(ctx);
    let result = proof();
    if ctx.machine.computation.is_charged() {
        measure(ctx);
    }
    result
}

/// Forgets the time since the last tick that found the thread outside the loop in which it spins. The
/// pause that follows stands for that.
pub fn on_spinning(ctx: &Context, instructions: &BTreeSet<u64>, ticks: &Ticks) {
    let last_outside = ticks.0.iter().rposition(|(address, _)| !instructions.contains(address));
    if let Some(index) = last_outside.filter(|index| index + 1 < ticks.0.len()) {
        ctx.thread.computation.unpaid.set(ticks.0[index].1);
    }
}

/// If the thread has entered a syscall only because it was to stop at a read of a clock, makes it
/// repeat that read. Returns whether it has.
pub fn retry_if_clock_read(ctx: &Context) -> io::Result<bool> {
    if !ctx.machine.shared_pages.release_clock_reads() {
        return Ok(false);
    }
    let tracee = &ctx.thread.tracee;
    let pages = ctx.process().address_space().pages;
    let (number, args) = tracee.syscall();
    let Some(function) = pages.clock_function(number, args, tracee.syscall_address()) else {
        return Ok(false);
    };
    // The function has changed neither its arguments nor the stack pointer.
    tracee.jump_from_syscall(function)?;
    Ok(true)
}

/// Waits until a core has run the thread for `cost`.
pub async fn pay(ctx: &Context, cost: Duration) {
    let Context { machine, thread } = ctx;
    let backend = machine.host.raw_backend();
    let name = thread.name.borrow().clone();
    let is_long = cost >= LONG_COMPUTATION;
    if is_long {
        let ms = cost.as_millis() as u64;
        machine.host.emit(ComputationEvent::Begins { thread: name.clone(), ms });
    }
    let syscall_count = ctx.process().computation.syscall_count.get();
    let lane = machine.computation.lanes.take_lowest();
    let ticket = backend.submit_computation(lane.index as u16, &name, cost);
    let _ = OpFuture::from_ticket(backend.clone(), ticket).await;
    // CPU timers expire after the next syscall, because their signal could end the thread.
    ctx.count_cpu_time(cost);
    if is_long && ctx.process().computation.syscall_count.get() != syscall_count {
        let text = format!(
            "which locks, such as Python's GIL, the thread `{name}` holds during a long computation; \
             other threads waited only for those that it held at its next syscall"
        );
        machine.host.note(NoteKind::Unchecked, &text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_overhead_of_stops_is_not_charged_and_work_between_them_is() {
        let overhead = StopOverhead::default();
        let micros = Duration::from_micros;
        // Stops cost 9 to 11 us, and every fourth follows 100 us of work.
        let burst =
            |index: u64| micros(9 + index % 3 + if index.is_multiple_of(4) { 100 } else { 0 });
        let charged: Duration = (0..40_000).map(|i| overhead.subtract_from(burst(i), 1)).sum();
        assert!((micros(1_000_000)..micros(1_050_000)).contains(&charged), "{charged:?}");
    }

    #[test]
    fn a_freed_lane_is_used_again() {
        let lanes = Lanes::default();
        let first = lanes.take_lowest();
        let second = lanes.take_lowest();
        assert_eq!((first.index, second.index), (0, 1));
        drop(first);
        assert_eq!(lanes.take_lowest().index, 0);
    }
}
