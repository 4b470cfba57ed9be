//! A connection to gdb, over its remote serial protocol. gdb can read everything but change
//! nothing, so the run stays the one that the seed describes.

mod registers;
mod target;

use std::collections::BTreeSet;
use std::io::Read;
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::rc::Rc;

use gdbstub::common::{Signal as GdbSignal, Tid};
use gdbstub::stub::state_machine::GdbStubStateMachine;
use gdbstub::stub::{GdbStub, MultiThreadStopReason};

use crate::abi::{Pid, Signal, WaitStatus};
use crate::process::Process;
use target::Target;

type Protocol = GdbStubStateMachine<'static, Target, TcpStream>;

/// Why gdb gets control.
#[derive(Clone, Copy)]
pub enum StopReason {
    Signal(Pid, Signal),
    Breakpoint(Pid),
    Ended(WaitStatus),
}

/// A connection in which gdb has resumed the process.
pub struct Session {
    protocol: Protocol,
    target: Target,
    /// The thread that was last reported, until it executes an instruction.
    reported_thread: Option<Pid>,
    /// Whether the thread that gdb is stepping has executed its instruction.
    is_step_done: bool,
}

impl Session {
    /// Waits for gdb to connect, and serves it until it resumes the process. Returns `None` if it
    /// detaches or disconnects.
    pub fn accept(
        listener: &TcpListener,
        process: Rc<Process>,
        executable: PathBuf,
        stop: StopReason,
    ) -> Option<Session> {
        let (connection, _) = listener.accept().ok()?;
        let mut target = Target::new(process, executable);
        if let StopReason::Signal(tid, _) = stop {
            target.first_thread = tid;
        }
        let protocol = GdbStub::new(connection).run_state_machine(&mut target).ok()?;
        Session { protocol, target, reported_thread: None, is_step_done: false }.serve()
    }

    pub fn process(&self) -> &Rc<Process> {
        &self.target.process
    }

    pub fn breakpoints(&self) -> BTreeSet<u64> {
        self.target.breakpoints.clone()
    }

    pub fn is_stepping(&self, tid: Pid) -> bool {
        self.target.stepping_thread == Some(tid)
    }

    pub fn on_instruction_executed(&mut self, tid: Pid) {
        self.reported_thread.take_if(|reported| *reported == tid);
        self.is_step_done |= self.is_stepping(tid);
    }

    /// Whether gdb gets control before a thread executes the instruction at `rip`.
    pub fn stop_before(&self, tid: Pid, rip: u64) -> Option<StopReason> {
        if self.is_stepping(tid) && self.is_step_done {
            return Some(StopReason::Signal(tid, Signal::SIGTRAP));
        }
        // Other threads run even if gdb wants them stopped, and it expects no news of them then.
        let is_expected =
            !self.target.is_scheduler_locked || self.target.resumed_threads.contains(&tid);
        let is_new = self.reported_thread != Some(tid);
        (is_expected && is_new && self.target.breakpoints.contains(&rip))
            .then_some(StopReason::Breakpoint(tid))
    }

    /// Reports a stop, and serves gdb until it resumes the process.
    pub fn report(mut self, stop: StopReason) -> Option<Session> {
        let Protocol::Running(running) = self.protocol else { return None };
        self.protocol = running.report_stop(&mut self.target, encode(stop)?).ok()?;
        self.reported_thread = match stop {
            StopReason::Signal(tid, _) | StopReason::Breakpoint(tid) => Some(tid),
            StopReason::Ended(_) => return None,
        };
        self.serve()
    }

    /// Stops the process if the user has pressed Ctrl-C in gdb.
    pub fn handle_interrupt(mut self) -> Option<Session> {
        let Protocol::Running(mut running) = self.protocol else { return None };
        let connection = running.borrow_conn();
        let mut byte = [0];
        connection.set_nonblocking(true).ok()?;
        let received = connection.read(&mut byte);
        connection.set_nonblocking(false).ok()?;
        self.protocol = match received {
            Ok(0) => return None,
            Ok(_) => running.incoming_data(&mut self.target, byte[0]).ok()?,
            Err(_) => running.into(),
        };
        if matches!(self.protocol, Protocol::Running(_)) { Some(self) } else { self.serve() }
    }

    fn serve(mut self) -> Option<Session> {
        self.is_step_done = false;
        loop {
            self.protocol = match self.protocol {
                Protocol::Idle(mut idle) => {
                    let mut byte = [0];
                    idle.borrow_conn().read_exact(&mut byte).ok()?;
                    idle.incoming_data(&mut self.target, byte[0]).ok()?
                }
                Protocol::CtrlCInterrupt(interrupt) => {
                    let tid = self.target.process.threads().first()?.tid;
                    interrupt
                        .interrupt_handled(
                            &mut self.target,
                            encode(StopReason::Signal(tid, Signal::SIGINT)),
                        )
                        .ok()?
                }
                Protocol::Running(_) => return Some(self),
                Protocol::Disconnected(_) => return None,
            };
        }
    }
}

fn encode(stop: StopReason) -> Option<MultiThreadStopReason<u64>> {
    Some(match stop {
        StopReason::Signal(tid, signal) => MultiThreadStopReason::SignalWithThread {
            tid: Tid::new(tid as usize)?,
            signal: gdb_signal(signal),
        },
        StopReason::Breakpoint(tid) => MultiThreadStopReason::SwBreak(Tid::new(tid as usize)?),
        StopReason::Ended(WaitStatus::Killed(signal)) => {
            MultiThreadStopReason::Terminated(gdb_signal(signal))
        }
        StopReason::Ended(status) => MultiThreadStopReason::Exited(status.shell_code() as u8),
    })
}

/// The protocol has its own signal numbers. Those up to SIGTERM are Linux's, with three exceptions.
fn gdb_signal(signal: Signal) -> GdbSignal {
    match signal {
        Signal::SIGBUS => GdbSignal::SIGBUS,
        Signal::SIGUSR1 => GdbSignal::SIGUSR1,
        Signal::SIGUSR2 => GdbSignal::SIGUSR2,
        Signal::SIGSTOP => GdbSignal::SIGSTOP,
        Signal::SIGSYS => GdbSignal::SIGSYS,
        Signal(number @ ..=libc::SIGTERM) => GdbSignal(number as u8),
        _ => GdbSignal::UNKNOWN,
    }
}
