//! A worker process as a sweep or study sees it: it answers seed by seed, so that what it dies of is known.
//! The program is started again as it is in memory (`/proc/self/exe`), so a sweep survives that it is rebuilt
//! meanwhile. A worker is a process group of its own: Ctrl-C is meant for the sweep, which then ends its
//! workers.
//!
//! How it died is told in words that depend on the seed alone: the signal, and whether it was for want of
//! stack or memory, which Rust says on stderr. A seed without a result after the sweep's patience, in wall
//! time, is ended: that is a limit and no measurement, so it is generous.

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
/// The interrupt is looked for this often.
const GLANCE: Duration = Duration::from_millis(50);

/// How workers of a sweep are started.
#[derive(Clone, Debug)]
pub struct Launch {
    /// Everything behind the program's name.
    pub arguments: Vec<String>,
    /// What the sweep read: a worker that read something else runs something else.
    pub contents: String,
    /// Wall time that a seed may take.
    pub patience: Duration,
    /// Receives whatever the worker prints besides its answers.
    notes: fn(&str),
}

impl Launch {
    /// Workers that get these `arguments`, must have read `contents`, and may take `patience` for a seed.
    pub fn new(
        session: &Session,
        arguments: Vec<String>,
        contents: String,
        patience: Duration,
    ) -> Launch {
        Launch { arguments, contents, patience, notes: session.notes }
    }
}

/// Why there is no result.
#[derive(Debug)]
pub(super) enum Lost {
    /// The sweep ends.
    Stopped,
    /// The worker is gone: the kind of failure, and how it died.
    Died(Class, String),
}

/// A worker.
pub struct Process {
    /// Different for every worker of a sweep.
    pub number: u64,
    /// Seeds that it was asked for.
    pub served: u32,
    child: Child,
    stdin: ChildStdin,
    answers: Receiver<(u64, String)>,
    reason: Option<JoinHandle<Option<Reason>>>,
}

/// What a process says of its own death.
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
            // This process was meant to be a worker. Each of its own would start more.
            return Err(failure(NOT_SERVED.to_string()));
        }
        let mut command = Command::new("/proc/self/exe");
        command.arg0(WORKER_NAME).args(&launch.arguments).process_group(0);
        // Else the allocator maps a writable gigabyte at once, which counts against the worker's limit.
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
            Ok(_) => Err(Error::data("the scenario or plan was changed during the sweep")),
            Err(Lost::Stopped) => Ok(process),
            Err(Lost::Died(_, why)) => Err(failure(format!(
                "it did not start: {why}. Either its inputs have changed, or {NOT_SERVED}"
            ))),
        }
    }

    /// Hands over a request for so many seeds.
    pub(super) fn send(&mut self, line: &str, seeds: u32) -> Result<(), Lost> {
        self.served += seeds;
        let sent = self.stdin.write_all(line.as_bytes());
        sent.and_then(|()| self.stdin.flush()).map_err(|_| self.buried())
    }

    /// The most memory that the process has held, in bytes; 0 if the system does not say.
    pub fn memory_max(&self) -> u64 {
        let path = format!("/proc/{}/status", self.child.id());
        let status = std::fs::read_to_string(path).unwrap_or_default();
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib = line.and_then(|line| line.trim().strip_suffix(" kB")?.trim().parse::<u64>().ok());
        kib.unwrap_or_default() * 1024
    }

    /// Waits for the answer about a seed, the next of those that were asked for.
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

    /// Ends the process; how it ended if it had before.
    fn end(&mut self) -> Option<ExitStatus> {
        // One that is dying already keeps its own status.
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

/// Hands over answers until the process closes its stdout; the rest is what a node printed.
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

/// Passes on what a worker says on stderr, and remembers what it says of its death.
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
    fn deaths_have_words() {
        assert_eq!(told(ExitStatus::from_raw(6)), "signal 6: SIGABRT");
        assert_eq!(told(ExitStatus::from_raw(11 | 0x80)), "signal 11: SIGSEGV");
        assert_eq!(told(ExitStatus::from_raw(64)), "signal 64");
        assert_eq!(told(ExitStatus::from_raw(3 << 8)), "exit code 3");
    }

    #[test]
    fn a_process_names_its_reason() {
        let stack = "thread 'seed 7' (123) has overflowed its stack";
        assert_eq!(reason_in(stack), Some(Reason::Stack));
        assert_eq!(reason_in("memory allocation of 99 bytes failed"), Some(Reason::Memory));
        assert_eq!(reason_in("fatal runtime error: stack overflow, aborting"), None);
    }
}
