//! A thread in a ptrace stop: its registers, how it will resume, and syscalls that the simulator
//! injects into it. An injected syscall uses the thread's own registers, which are restored
//! afterwards, so it is invisible to the program.

use std::io;

use crate::os::{self, Real, Registers, Status};
use crate::watch;

/// The length of the instruction `syscall`.
const INSTRUCTION: u64 = 2;

/// Where a thread stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum At {
    /// Before a call that nobody has made yet.
    Call,
    /// Behind one that it has made for us.
    After,
    /// Anywhere: it is new, has become another program, or a signal is on its way.
    Elsewhere,
}

/// How a stopped thread resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResumeAction {
    /// Return this value from the syscall.
    Value(i64),
    /// Restart the syscall after a signal handler has run.
    Again,
    /// Resume unchanged and deliver this signal (0 for none).
    Signal(i32),
}

/// What became of a call that a thread made for us.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Made {
    /// It returned this.
    Value(i64),
    /// It is in the middle of something: a `PTRACE_EVENT_*`.
    Event(i32),
}

/// A thread that stands still.
#[derive(Debug)]
pub struct Tracee {
    /// Its number in the operating system.
    pub real: Real,
    at: At,
    /// As they were at its own call.
    registers: Option<Registers>,
    /// Signals that came while it made a call for us; it gets them afterwards.
    held: Vec<i32>,
}

impl Tracee {
    /// A thread that stands somewhere.
    pub fn new(real: Real) -> Tracee {
        Tracee { real, at: At::Elsewhere, registers: None, held: Vec::new() }
    }

    /// A process before its first `execve`.
    pub fn before_call(real: Real) -> io::Result<Tracee> {
        Ok(Tracee { real, at: At::Call, registers: Some(os::registers(real)?), held: Vec::new() })
    }

    /// Lets the thread run until it stops again.
    pub fn run(&mut self, answer: ResumeAction) -> io::Result<Status> {
        let signal = match (answer, &mut self.registers) {
            (ResumeAction::Value(value), Some(registers)) if self.at != At::Elsewhere => {
                // The kernel skips a call of this number and takes our word for its result.
                (registers.rax, registers.orig_rax) = (value as u64, u64::MAX);
                os::set_registers(self.real, registers)?;
                0
            }
            (ResumeAction::Again, Some(registers)) if self.at != At::Elsewhere => {
                registers.rax = registers.orig_rax;
                (registers.rip, registers.orig_rax) = (registers.rip - INSTRUCTION, u64::MAX);
                os::set_registers(self.real, registers)?;
                0
            }
            (ResumeAction::Signal(signal), _) => signal,
            _ => 0,
        };
        self.held.drain(..).for_each(|signal| os::remind(self.real, signal));
        os::go_on(self.real, false, signal)?;
        let status = watch::during(self.real, || os::wait(self.real))?;
        (self.at, self.registers) = (At::Elsewhere, None);
        if status == Status::Call {
            *self = Tracee::before_call(self.real)?;
        }
        Ok(status)
    }

    /// The number and the arguments of the call that it stands before.
    pub fn call(&self) -> (i64, [u64; 6]) {
        let r = self.registers.as_ref().expect("it stands before a call");
        (r.orig_rax as i64, [r.rdi, r.rsi, r.rdx, r.r10, r.r8, r.r9])
    }

    /// A place in its memory that it does not use: below its stack and what may lie there unannounced.
    pub fn scratch(&self, len: u64) -> u64 {
        let top = self.registers.as_ref().expect("it stands before a call").rsp;
        (top - 256 - len) & !15
    }

    /// Has the thread make a call for us.
    pub fn make(&mut self, number: i64, args: [u64; 6]) -> io::Result<Made> {
        let mut registers = *self.registers.as_ref().expect("it stands before a call");
        [registers.rdi, registers.rsi, registers.rdx, registers.r10, registers.r8, registers.r9] =
            args;
        if self.at == At::Call {
            registers.orig_rax = number as u64;
            os::set_registers(self.real, &registers)?;
            return self.go_on();
        }
        (registers.rax, registers.orig_rax) = (number as u64, u64::MAX);
        registers.rip -= INSTRUCTION;
        os::set_registers(self.real, &registers)?;
        // The edge at which the call begins; the filter may have a word before the one at which it ends.
        self.next_edge()?;
        self.go_on()
    }

    /// Lets the thread run to the next edge of its call.
    fn next_edge(&mut self) -> io::Result<Status> {
        loop {
            os::go_on(self.real, true, 0)?;
            match os::wait(self.real)? {
                Status::Signal(watch::STOPS) => {}
                Status::Signal(signal) => self.held.push(signal),
                other => return Ok(other),
            }
        }
    }

    /// Goes on with such a call, after an event.
    pub fn go_on(&mut self) -> io::Result<Made> {
        loop {
            match self.next_edge()? {
                Status::Call => {}
                Status::Edge => {
                    self.at = At::After;
                    return Ok(Made::Value(os::registers(self.real)?.rax as i64));
                }
                Status::Event(event) => return Ok(Made::Event(event)),
                other => return Err(io::Error::other(format!("a call was cut short: {other:?}"))),
            }
        }
    }

    /// The thread has become another program: what it was about to do is gone.
    pub fn begin_anew(&mut self) {
        (self.at, self.registers) = (At::Elsewhere, None);
    }
}
