//! Holds threads for the faults `thread_stall`, `thread_holds` and `compute_slow`, which decide when
//! and for how long.
//!
//! A hold that begins after a syscall may be moved up to [`STEPS_MAX`] instructions further, by
//! emulating or single-stepping them. That opens races whose window has no syscall. The number of
//! steps comes from the seed, so the thread stops at the same instruction in every run.

use std::io;
use std::time::Duration;

use host::program::ProgramThread;
use host::simulated::causes::{self, TimerUse};
use iced_x86::Mnemonic::{Iretq, Popf, Popfq, Pushf, Pushfq, Syscall};

use crate::abi::Signal;
use crate::context::Context;
use crate::tracer::emulator::Emulator;
use crate::tracer::{Stop, WATCHDOG_SIGNAL, sys};

/// A step takes about 1 us if it is emulated, and 20 us otherwise.
const STEPS_MAX: u64 = 512;
/// The first steps are never emulated. One may only leave the syscall, and the next one then meets
/// any pending signal.
pub const REAL_STEPS_MIN: u64 = 2;
/// One in this many holds stays at its syscall.
const HOLDS_PER_UNMOVED_HOLD: u64 = 8;

/// Waits before a syscall while a fault holds the thread.
pub async fn before_syscall(ctx: &Context, number: u64) {
    if !ctx.machine.host.has_thread_fault() {
        return;
    }
    let computation = ctx.machine.host.raw_backend().sample_compute_time();
    if !computation.is_zero() {
        let _ = ctx.machine.host.true_delay(computation).await;
        // CPU timers expire after the syscall, because their signal could end the thread.
        ctx.count_cpu_time(computation);
    }
    if begins_hold(ctx, number, false) {
        wait(ctx).await;
    }
}

/// Waits after a syscall while a fault holds the thread, or lets its next turn begin with steps.
pub async fn after_syscall(ctx: &Context, number: u64) {
    if !begins_hold(ctx, number, true) {
        return;
    }
    let steps = {
        let mut rng = ctx.machine.hold_rng.borrow_mut();
        (rng.below(HOLDS_PER_UNMOVED_HOLD) != 0).then(|| rng.between(1, STEPS_MAX))
    };
    ctx.thread.steps_before_hold.set(steps);
    if steps.is_none() {
        wait(ctx).await;
    }
}

fn begins_hold(ctx: &Context, number: u64, is_complete: bool) -> bool {
    if !ctx.machine.host.has_thread_fault() {
        return false;
    }
    // There are no registers if the syscall has ended the thread.
    let Ok(registers) = ctx.thread.tracee.registers() else { return false };
    // All callers share libc's wrapper, but they rarely have the same stack depth. An address has 47
    // bits.
    let call_site = registers.rsp | u64::from(is_complete) << 47 | number << 48;
    ask(ctx, Some(call_site)).is_some()
}

fn ask(ctx: &Context, call_site: Option<u64>) -> Option<Duration> {
    let Context { machine, thread } = ctx;
    machine.host.thread_hold(ProgramThread::new(thread.tid, &thread.name.borrow(), call_site))
}

/// Waits until no fault holds the thread.
pub async fn wait(ctx: &Context) {
    while let Some(duration) = ask(ctx, None) {
        causes::use_timers_for(TimerUse::HeldByFault);
        ctx.machine.clocks.host.sleep(duration).await;
    }
}

/// Executes about `steps` instructions, but no syscall. Returns the stop that came first, if any.
pub fn step(ctx: &Context, steps: u64) -> io::Result<Option<Stop>> {
    let tracee = &ctx.thread.tracee;
    let space = ctx.process().address_space();
    // gdb sees only real steps, and only the real CPU maintains a shadow stack.
    let may_emulate = !ctx.machine.debugger.is_debugging(ctx.process())
        && !sys::has_shadow_stack(tracee.host_tid);
    let mut emulator = Emulator::load(tracee)?;
    for done in 0.. {
        let instruction = emulator.next_instruction();
        let address = instruction.ip();
        // The vDSO reads the time in several instructions, and the next turn changes it.
        if done >= steps && !space.pages.code().contains(&address) {
            break;
        }
        let enters_stub = space.is_inside_jump(address + 1);
        // `pushf` would reveal the trap flag. After `popf` or `iret`, Linux takes the flag for the
        // program's own and leaves it set. Source: `enable_single_step` in arch/x86/kernel/step.c.
        let mnemonic = instruction.mnemonic();
        if enters_stub || matches!(mnemonic, Syscall | Pushf | Pushfq | Popf | Popfq | Iretq) {
            break;
        }
        if may_emulate && done >= REAL_STEPS_MIN && emulator.execute(&instruction) {
            continue;
        }
        emulator.store()?;
        ctx.machine.debugger.before_instruction(ctx)?;
        while let Some(stop) = tracee.step(Signal::NONE)? {
            if stop != Stop::Signal(WATCHDOG_SIGNAL) {
                return Ok(Some(stop));
            }
        }
        emulator = Emulator::load(tracee)?;
    }
    emulator.store()?;
    Ok(None)
}
