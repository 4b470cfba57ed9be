//! Stops the run for gdb, and runs threads under its breakpoints and single steps.
//!
//! While gdb has control, the simulator's thread is blocked, so no virtual time passes on any host.
//! When gdb continues, the whole run does, in the order that the seed dictates. Breakpoints are in
//! memory only while a thread of the debugged process runs, so no fork or syscall sees them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use host::Host;

use super::gdb::{Session, StopReason};
use super::{DebugOptions, GdbOptions, GdbStop, GdbTarget, Log};
use crate::abi::{Pid, Ptr, Signal, WaitStatus};
use crate::context::Context;
use crate::machine::Machine;
use crate::process::{Process, forced_signal};
use crate::tracer::instructions::INT3;
use crate::tracer::sys::{self, RunUntil};
use crate::tracer::{Stop, WATCHDOG_SIGNAL, maps};

/// The debugging state of a boot.
pub struct Debugger {
    pub log: Log,
    pub(super) options: Option<Arc<DebugOptions>>,
    session: RefCell<Option<Session>>,
    /// The number of wakeups in this boot for which a caller was wanted.
    pub(super) unwound_wakeups: Cell<u64>,
}

impl Debugger {
    pub fn new(host: &Host) -> Debugger {
        Debugger {
            log: Log::of(host),
            options: host.attachment(),
            session: RefCell::default(),
            unwound_wakeups: Cell::new(0),
        }
    }

    /// The request for gdb, if it is for this host and the run has not stopped for it yet.
    fn pending_request(&self, machine: &Machine) -> Option<&GdbOptions> {
        let request = self.options.as_ref()?.gdb.as_ref()?;
        (request.host == machine.host.name() && !request.has_stopped()).then_some(request)
    }

    /// Stops if the requested time has come. No thread has run since that time, so the processes are
    /// as they were then.
    fn stop_if_due(&self, machine: &Machine) {
        let Some(request) = self.pending_request(machine) else { return };
        let reason = match (request.stop, machine.host.virtual_time_ns()) {
            (GdbStop::At(at_ns), Some(now_ns)) if at_ns <= now_ns => "is stopped",
            (GdbStop::At(_) | GdbStop::AtCrashOrEnd, None) => "is stopped at the end of the run",
            _ => return,
        };
        let candidates =
            machine.live_processes().into_iter().filter(|process| is_requested(request, process));
        let Some(process) = candidates.max_by_key(|process| process.threads.borrow().len()) else {
            return;
        };
        let tid = process.threads()[0].tid;
        self.attach(machine, request, &process, reason, StopReason::Signal(tid, Signal::SIGTRAP));
    }

    fn attach(
        &self,
        machine: &Machine,
        request: &GdbOptions,
        process: &Rc<Process>,
        reason: &str,
        stop: StopReason,
    ) {
        request.has_stopped.store(true, Ordering::Relaxed);
        let project = &machine.vfs.real.project;
        let executable = process.image().real_executable.clone();
        let libraries = maps::read(process.host_pid).into_iter().filter(|mapping| {
            mapping.is_executable()
                && project.to_simulated(&mapping.name) != mapping.name
                && Path::new(&mapping.name) != executable
        });
        let directories: BTreeSet<_> = libraries
            .filter_map(|library| Some(Path::new(&library.name).parent()?.to_path_buf()))
            .collect();
        let others = machine.live_processes().into_iter().filter(|other| other.pid != process.pid);
        (request.announce)(&GdbTarget {
            at_ns: machine.host.virtual_time_ns(),
            reason: reason.to_string(),
            pid: process.pid,
            library_directories: directories.into_iter().collect(),
            other_processes: others
                .map(|other| (other.pid, other.image().name().to_string()))
                .collect(),
            executable: executable.clone(),
        });
        self.session.replace(Session::accept(&request.listener, process.clone(), executable, stop));
    }

    /// Gives gdb control until it resumes or detaches.
    fn report(&self, stop: StopReason) {
        let session = self.session.take().and_then(|session| session.report(stop));
        self.session.replace(session);
    }

    pub fn is_debugging(&self, process: &Process) -> bool {
        self.session.borrow().as_ref().is_some_and(|session| session.process().pid == process.pid)
    }

    pub fn before_turn(&self, machine: &Machine) {
        if self.options.is_none() {
            return;
        }
        self.stop_if_due(machine);
        let session = self.session.take().and_then(Session::handle_interrupt);
        self.session.replace(session);
    }

    /// Called before the processes are killed by a fault, or after the run.
    pub fn before_boot_ends(&self, machine: &Machine) {
        let now_ns = machine.host.virtual_time_ns();
        let tid = self.session.borrow().as_ref().map(|session| session.process().threads()[0].tid);
        match tid {
            Some(tid) if now_ns.is_none() => self.report(StopReason::Signal(tid, Signal::SIGSTOP)),
            Some(_) => {}
            None => self.stop_if_due(machine),
        }
    }

    pub fn on_fatal_signal(&self, ctx: &Context, signal: Signal) {
        self.on_crash(ctx, signal, &format!("received {signal}"));
    }

    pub fn on_sanitizer_report(&self, ctx: &Context) {
        self.on_crash(ctx, Signal::SIGABRT, "is stopped at a sanitizer's report");
    }

    fn on_crash(&self, ctx: &Context, signal: Signal, reason: &str) {
        let stop = StopReason::Signal(ctx.thread.tid, signal);
        if self.is_debugging(ctx.process()) {
            return self.report(stop);
        }
        let request = self.pending_request(&ctx.machine);
        let request = request.filter(|request| {
            !matches!(request.stop, GdbStop::At(_)) && is_requested(request, ctx.process())
        });
        if let Some(request) = request {
            self.attach(&ctx.machine, request, ctx.process(), reason, stop);
        }
    }

    pub fn before_exit(&self, process: &Process, status: WaitStatus) {
        self.log.exit(process.pid, status);
        if self.is_debugging(process) {
            self.report(StopReason::Ended(status));
        }
    }

    /// gdb's symbols and breakpoints are for the old program, so the session ends.
    pub fn on_exec(&self, process: &Process) {
        if self.is_debugging(process) {
            self.report(StopReason::Ended(WaitStatus::Exited(0)));
        }
    }

    /// Gives gdb control if the thread has finished a step or is at a breakpoint. The caller then
    /// executes one instruction.
    pub fn before_instruction(&self, ctx: &Context) -> io::Result<()> {
        if self.is_debugging(ctx.process()) {
            self.stop_if_requested(ctx)?;
            self.with_session(|session| session.on_instruction_executed(ctx.thread.tid));
        }
        Ok(())
    }

    fn with_session<T>(&self, act: impl FnOnce(&mut Session) -> T) -> Option<T> {
        self.session.borrow_mut().as_mut().map(act)
    }

    fn stop_if_requested(&self, ctx: &Context) -> io::Result<u64> {
        let rip = ctx.thread.tracee.registers()?.rip;
        if let Some(stop) =
            self.with_session(|session| session.stop_before(ctx.thread.tid, rip)).flatten()
        {
            self.report(stop);
        }
        Ok(rip)
    }

    /// Runs the thread until it stops for a reason that is not gdb's.
    pub fn run_thread(&self, ctx: &Context, mut signal: Signal) -> io::Result<Stop> {
        let tracee = &ctx.thread.tracee;
        let tid: Pid = ctx.thread.tid;
        while self.is_debugging(ctx.process()) {
            let rip = self.stop_if_requested(ctx)?;
            let Some((breakpoints, is_stepping)) =
                self.with_session(|session| (session.breakpoints(), session.is_stepping(tid)))
            else {
                break;
            };
            let signal = std::mem::replace(&mut signal, Signal::NONE);
            let stop = if is_stepping || breakpoints.contains(&rip) {
                let stop = tracee.step(signal)?;
                if stop != Some(Stop::Signal(WATCHDOG_SIGNAL)) {
                    self.with_session(|session| session.on_instruction_executed(tid));
                }
                stop
            } else {
                self.with_session(|session| session.on_instruction_executed(tid));
                run_to_breakpoint(ctx, &breakpoints, signal)?
            };
            if let Some(stop) = stop {
                return Ok(stop);
            }
        }
        tracee.run(RunUntil::NextStop, signal)
    }
}

fn is_requested(request: &GdbOptions, process: &Process) -> bool {
    let image = process.image();
    let executable = image.executable.rsplit('/').next().unwrap_or_default();
    request.process.as_ref().is_none_or(|wanted| {
        [&process.pid.to_string(), image.name(), executable].contains(&wanted.as_str())
    })
}

/// Runs the thread with the breakpoints inserted. Returns `None` if it reached one, and leaves it
/// before that instruction.
fn run_to_breakpoint(
    ctx: &Context,
    breakpoints: &BTreeSet<u64>,
    signal: Signal,
) -> io::Result<Option<Stop>> {
    let memory = ctx.memory();
    let tracee = &ctx.thread.tracee;
    let space = ctx.process().address_space();
    let originals: Vec<(u64, [u8; 1])> = breakpoints
        .iter()
        .filter(|address| !space.is_inside_jump(**address))
        .filter_map(|address| Some((*address, memory.read(Ptr::new(*address)).ok()?)))
        .collect();
    memory.patch(originals.iter().map(|(address, _)| (*address, [INT3])))?;
    let mask = sys::signal_mask(tracee.host_tid)?;
    let stop = tracee.run(RunUntil::NextStop, signal)?;
    if matches!(stop, Stop::Exited(_) | Stop::Killed(_)) {
        return Ok(Some(stop));
    }
    // The program may have unmapped the code in the meantime.
    let _ = memory.patch(originals);
    let mut registers = tracee.registers()?;
    let is_int3 = stop == Stop::Signal(Signal::SIGTRAP)
        && sys::signal_info(tracee.host_tid)?.si_code == libc::SI_KERNEL;
    if !is_int3 || !breakpoints.contains(&(registers.rip - 1)) {
        return Ok(Some(stop));
    }
    registers.rip -= 1;
    sys::set_registers(tracee.host_tid, &registers)?;
    forced_signal::undo(ctx, Signal::SIGTRAP, |_| mask.contains(Signal::SIGTRAP))?;
    Ok(None)
}
