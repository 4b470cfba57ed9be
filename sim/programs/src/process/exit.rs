//! Ends threads and processes.

use std::rc::Rc;

use super::futex_release::FutexRelease;
use super::{INIT_PID, Process, Thread, signal};
use crate::ProgramEvent;
use crate::abi::{DefaultAction, SigInfo, Signal, SysResult, WaitStatus};
use crate::context::Context;
use crate::debug::crash;
use crate::machine::Machine;
use crate::tracer::{real_memory, reap, sys};

/// Ends the calling thread. If it is the last one, the process exits with `code`.
pub fn exit_thread(ctx: &Context, code: u8) -> SysResult {
    let Context { machine, thread } = ctx;
    if ctx.process().threads.borrow().len() == 1 {
        exit_process(machine, ctx.process(), WaitStatus::Exited(code));
        return Ok(());
    }
    // The leader stays in its ptrace stop until the process ends, so that its pid remains usable.
    if !thread.is_leader() {
        thread.tracee.exit_thread()?;
    }
    FutexRelease::of_thread(machine, thread).wake();
    thread.remove(machine);
    thread.process.signals.discard_pending_for(thread.tid);
    Ok(())
}

/// Ends a process because of a signal that `thread` received and that has no handler.
pub fn kill_by_signal(machine: &Rc<Machine>, thread: &Rc<Thread>, info: SigInfo) {
    let is_stop_signal =
        info.si_code == libc::SI_USER && info.si_pid == 0 && machine.is_stopping.get();
    if info.signal().default_action() == DefaultAction::CoreDump && !is_stop_signal {
        emit_death(machine, &thread.process, info.signal());
        crash::report(&Context { machine: machine.clone(), thread: thread.clone() }, &info);
    }
    exit_process(machine, &thread.process, WaitStatus::Killed(info.signal()));
}

/// Records the end of a process that the simulated kernel did not kill itself.
pub fn on_killed_by_real_kernel(ctx: &Context, signal: Signal) {
    emit_death(&ctx.machine, ctx.process(), signal);
    exit_process(&ctx.machine, ctx.process(), WaitStatus::Killed(signal));
}

fn emit_death(machine: &Machine, process: &Process, signal: Signal) {
    if signal.is_crash() {
        machine.last_crash.set(Some((machine.host.now(), signal)));
    }
    let program = process.image().path.clone();
    machine.host.emit(ProgramEvent::Died { program, signal: signal.0 as u64 });
}

/// Ends a process, whatever its threads are doing.
pub fn exit_process(machine: &Rc<Machine>, process: &Rc<Process>, status: WaitStatus) {
    if process.has_exited() {
        return;
    }
    machine.debugger.before_exit(process, status);
    tracing::debug!(pid = process.pid, ?status, "a process exits");
    process.exit_status.set(Some(status));
    let threads = process.threads();
    FutexRelease::of_process(machine, process, None).wake();
    sys::kill(process.host_pid, Signal::SIGKILL);
    for thread in threads.iter().filter(|thread| !thread.is_leader()) {
        reap(thread.tracee.host_tid);
    }
    reap(process.host_pid);
    real_memory::remove(process.host_pid);
    threads.iter().for_each(|thread| thread.remove(machine));
    process.timers.delete_all();
    process.address_space().aio.on_exit_or_exec(process.host_pid);
    drop(process.files.take());
    // A child of `vfork` has its parent's mappings.
    if process.address_space().id == u64::from(process.pid) {
        drop(process.address_space().mapped_files.take());
    }
    machine.vfs.locks.changes.notify();
    process.exec_or_exit.notify();
    let mut ancestors = std::iter::successors(process.live_parent(), |it| it.live_parent());
    let subreaper = ancestors
        .find(|ancestor| ancestor.is_subreaper.get())
        .or_else(|| machine.process(INIT_PID).filter(|init| !init.has_exited()));
    for child in process.children.take() {
        if let Some(subreaper) = &subreaper {
            child.parent.replace(Rc::downgrade(subreaper));
            subreaper.children.borrow_mut().push(child.clone());
            child.exit_status.get().inspect(|status| report_exit(machine, &child, *status));
        }
        let signal = child.parent_death_signal.get();
        if signal != Signal::NONE {
            let info = SigInfo::from_process(signal, libc::SI_USER, process.pid);
            signal::send_to_process(machine, &child, info);
        }
    }
    report_exit(machine, process, status);
}

/// Tells the parent of an exit, and reaps the process if the parent does not wait for children.
fn report_exit(machine: &Rc<Machine>, process: &Process, status: WaitStatus) {
    if let Some(parent) = process.live_parent().filter(|parent| parent.signals.ignores_children()) {
        parent.children.borrow_mut().retain(|child| child.pid != process.pid);
    }
    signal::notify_parent(machine, process, status);
}
