//! The parent's handle to a worker process. The worker responds seed by seed, so the parent knows
//! which seed killed it.
//!
//! Workers are started from `/proc/self/exe`, so a sweep survives a rebuild of the executable. Each
//! worker has its own process group, so that Ctrl-C reaches only the parent, which then kills its
//! workers.
//!
//! The description of a worker's death depends only on the seed: the signal, and whether Rust
//! reported a stack overflow or an allocation failure on stderr. A worker that exceeds the seed
//! timeout is killed. The timeout is in wall time and only guards against hangs, so it is generous.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use seed::outcome::{Class, exit};

use super::child::Ready;
use crate::error::Error;
use crate::json;
use crate::parallel::Stop;
use crate::result_store::unseal;
use crate::session::Session;

/// `argv[0]` of every worker.
pub(crate) const WORKER_NAME: &str = "worker";
const NOT_SERVED: &str = "the program's `main` does not call `kernel::serve_if_worker` first";
/// How often the stop flag is checked while waiting for a response.
const GLANCE: Duration = Duration::from_millis(50);

/// The configuration for starting worker processes.
#[derive(Clone, Debug)]
pub struct Launch {
    /// The command-line arguments after the program name.
    pub arguments: Vec<String>,
    /// Identifies the inputs that the parent read. A worker must report the same value, or it would
    /// run something else.
    pub contents: String,
    /// The wall time limit of a seed.
    pub patience: Duration,
    /// Receives all worker output that is not a response.
    notes: fn(&str),
}

impl Launch {
    /// Creates a configuration whose workers' other output goes to the `session`.
    pub fn new(
        session: &Session,
        arguments: Vec<String>,
        contents: String,
        patience: Duration,
    ) -> Launch {
        Launch { arguments, contents, patience, notes: session.notes }
    }
}

/// Why a worker did not respond.
#[derive(Debug)]
pub(super) enum Lost {
    /// The sweep or study was stopped.
    Stopped,
    /// The worker died or was killed. Holds the failure class and a description.
    Died(Class, String),
}

/// A running worker process.
pub struct Process {
    /// An id that is unique among the workers of a sweep or study.
    pub number: u64,
    /// The number of seeds requested from this worker so far.
    pub served: u32,
    child: Child,
    stdin: ChildStdin,
    answers: Receiver<(u64, String)>,
    reason: Option<JoinHandle<Option<Reason>>>,
}

/// The cause of death that a worker reported on stderr.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reason {
    Memory,
    Stack,
}

impl Process {
    /// Starts a worker and waits until it is ready.
    pub(super) fn start(launch: &Launch, number: u64, stop: Stop<'_>) -> Result<Process, Error> {
        let failure = |text: String| Error::new(exit::IO, format!("worker process: {text}"));
        let mut own = std::env::args_os();
        if own.next().is_some_and(|name| name == WORKER_NAME)
            && own.next().is_some_and(|command| command == *launch.arguments[0])
        {
            // This process was itself started as a worker. Starting workers from it would recurse
            // forever.
            return Err(failure(NOT_SERVED.to_string()));
        }
        let mut command = Command::new("/proc/self/exe");
        command.arg0(WORKER_NAME).args(&launch.arguments).process_group(0);
        // Otherwise mimalloc maps a writable gigabyte at startup, which counts against the worker's
        // memory limit.
        command.env("MIMALLOC_ARENA_EAGER_COMMIT", "0");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|e| failure(e.to_string()))?;
        let stdin = child.stdin.take().expect("piped");
        let stdout = child.stdout.take().expect("piped");
        let stderr = child.stderr.take().expect("piped");
        let (sender, answers) = channel();
        let notes = launch.notes;
        let named = |name: &str| std::thread::Builder::new().name(name.to_string());
        let threads = named("answers")
            .spawn(move || listen(stdout, &sender, notes))
            .and_then(|_| named("stderr").spawn(move || forward(stderr, notes)));
        let reason = match threads {
            Ok(reason) => Some(reason),
            Err(error) => {
                let _ = child.kill();
                let _ = child.wait();
                return Err(failure(error.to_string()));
            }
        };
        let mut process = Process { number, served: 0, child, stdin, answers, reason };
        let expected = json::to_string(&Ready::new(&launch.contents));
        match process.answer(0, stop, launch.patience) {
            Ok(text) if text == expected => Ok(process),
            Ok(_) => Err(Error::data(
                "the scenario or plan changed while the sweep was running; run it again",
            )),
            Err(Lost::Stopped) => Ok(process),
            Err(Lost::Died(_, why)) => Err(failure(format!(
                "failed to start: {why}. Either its inputs have changed, or {NOT_SERVED}"
            ))),
        }
    }

    /// Sends a request line that covers `seeds` seeds.
    pub(super) fn send(&mut self, line: &str, seeds: u32) -> Result<(), Lost> {
        self.served += seeds;
        let sent = self.stdin.write_all(line.as_bytes());
        sent.and_then(|()| self.stdin.flush()).map_err(|_| self.buried())
    }

    /// Returns the process's peak resident memory in bytes, or 0 if it is unavailable.
    pub fn memory_max(&self) -> u64 {
        let path = format!("/proc/{}/status", self.child.id());
        let status = std::fs::read_to_string(path).unwrap_or_default();
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib = line.and_then(|line| line.trim().strip_suffix(" kB")?.trim().parse::<u64>().ok());
        kib.unwrap_or_default() * 1024
    }

    /// Waits for the response for `seed`, which must be the next of the requested seeds.
    pub(super) fn answer(
        &mut self,
        seed: u64,
        stop: Stop<'_>,
        patience: Duration,
    ) -> Result<String, Lost> {
        let asked = Instant::now();
        loop {
            match self.answers.recv_timeout(GLANCE) {
                Ok((of, text)) if of == seed => return Ok(text),
                Ok(_) => {}
                Err(RecvTimeoutError::Disconnected) => return Err(self.buried()),
                Err(RecvTimeoutError::Timeout) if stop() => {
                    return Err(Lost::Stopped);
                }
                Err(RecvTimeoutError::Timeout) if asked.elapsed() >= patience => {
                    self.end();
                    let limit = host::unit::show(patience);
                    let why = format!("no result after {limit} of wall time");
                    return Err(Lost::Died(Class::Time, why));
                }
                Err(RecvTimeoutError::Timeout) => {}
            }
        }
    }

    /// Kills and reaps the process. Returns its exit status.
    fn end(&mut self) -> Option<ExitStatus> {
        // A process that is already exiting keeps its original status.
        let _ = self.child.kill();
        self.child.wait().ok()
    }

    fn buried(&mut self) -> Lost {
        let status = self.end();
        let reason = self.reason.take().and_then(|thread| thread.join().ok().flatten());
        let how = status.map_or("in some way".to_string(), told);
        let (class, why) = match reason {
            Some(Reason::Memory) => (Class::Memory, ": more memory than the sweep's --memory"),
            Some(Reason::Stack) => (Class::Died, ": stack overflow"),
            None => (Class::Died, ""),
        };
        Lost::Died(class, format!("worker died ({how}){why}"))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.end();
    }
}

/// Forwards responses until the worker closes its stdout. Other lines are node output, and go to
/// `notes`.
fn listen(stdout: impl Read, answers: &Sender<(u64, String)>, notes: fn(&str)) {
    for line in BufReader::new(stdout).split(b'\n') {
        let Ok(line) = line else { return };
        let line = String::from_utf8_lossy(&line);
        match unseal(&line) {
            Some(answer) => {
                if answers.send(answer).is_err() {
                    return;
                }
            }
            None if line.is_empty() => {}
            None => notes(&format!("{line}\n")),
        }
    }
}

/// Forwards a worker's stderr to `notes`, and returns the cause of death that it mentions, if any.
fn forward(stderr: impl Read, notes: fn(&str)) -> Option<Reason> {
    let mut reason = None;
    for line in BufReader::new(stderr).split(b'\n') {
        let Ok(line) = line else { break };
        let line = String::from_utf8_lossy(&line);
        reason = reason_in(&line).or(reason);
        notes(&format!("{line}\n"));
    }
    reason
}

fn reason_in(line: &str) -> Option<Reason> {
    let memory = line.starts_with("memory allocation of ") && line.contains("failed");
    let stack = line.contains("has overflowed its stack");
    if memory { Some(Reason::Memory) } else { stack.then_some(Reason::Stack) }
}

fn told(status: ExitStatus) -> String {
    let Some(signal) = status.signal() else {
        return status.code().map_or(status.to_string(), |code| format!("exit code {code}"));
    };
    Signal::try_from(signal)
        .map_or(format!("signal {signal}"), |name| format!("signal {signal}: {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_statuses_are_described() {
        assert_eq!(told(ExitStatus::from_raw(6)), "signal 6: SIGABRT");
        assert_eq!(told(ExitStatus::from_raw(11 | 0x80)), "signal 11: SIGSEGV");
        assert_eq!(told(ExitStatus::from_raw(64)), "signal 64");
        assert_eq!(told(ExitStatus::from_raw(3 << 8)), "exit code 3");
    }

    #[test]
    fn death_cause_is_parsed_from_stderr() {
        let stack = "thread 'seed 7' (123) has overflowed its stack";
        assert_eq!(reason_in(stack), Some(Reason::Stack));
        assert_eq!(reason_in("memory allocation of 99 bytes failed"), Some(Reason::Memory));
        assert_eq!(reason_in("fatal runtime error: stack overflow, aborting"), None);
    }
}
