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
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The configuration for starting worker processes.
#[derive(Clone, Debug)]
pub struct LaunchConfig {
    /// The command-line arguments after the program name.
    pub arguments: Vec<String>,
    /// Identifies the inputs that the parent read. A worker must report the same value, or it would
    /// run something else.
    pub inputs_id: String,
    /// The wall time limit of a seed.
    pub seed_timeout: Duration,
    /// Receives all worker output that is not a response.
    notes: fn(&str),
}

impl LaunchConfig {
    /// Creates a configuration whose workers' other output goes to the `session`.
    pub fn new(
        session: &Session,
        arguments: Vec<String>,
        inputs_id: String,
        seed_timeout: Duration,
    ) -> LaunchConfig {
        LaunchConfig { arguments, inputs_id, seed_timeout, notes: session.notes }
    }
}

/// Why a worker did not respond.
#[derive(Debug)]
pub(super) enum NoResponse {
    /// The sweep or study was stopped.
    Stopped,
    /// The worker died or was killed. Holds the failure class and a description.
    Died(Class, String),
}

/// A running worker process.
pub struct WorkerProcess {
    /// An id that is unique among the workers of a sweep or study.
    pub id: u64,
    /// The number of seeds requested from this worker so far.
    pub seeds_requested: u32,
    child: Child,
    stdin: ChildStdin,
    responses: Receiver<(u64, String)>,
    stderr_thread: Option<JoinHandle<Option<DeathCause>>>,
}

/// The cause of death that a worker reported on stderr.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DeathCause {
    OutOfMemory,
    StackOverflow,
}

impl WorkerProcess {
    /// Starts a worker and waits until it is ready.
    pub(super) fn start(
        launch: &LaunchConfig,
        id: u64,
        stop: Stop<'_>,
    ) -> Result<WorkerProcess, Error> {
        let failure = |text: String| Error::new(exit::IO, format!("worker process: {text}"));
        let mut own_args = std::env::args_os();
        if own_args.next().is_some_and(|name| name == WORKER_NAME)
            && own_args.next().is_some_and(|command| command == *launch.arguments[0])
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
        let (sender, responses) = channel();
        let notes = launch.notes;
        let named = |name: &str| std::thread::Builder::new().name(name.to_string());
        let threads = named("answers")
            .spawn(move || read_responses(stdout, &sender, notes))
            .and_then(|_| named("stderr").spawn(move || forward_stderr(stderr, notes)));
        let stderr_thread = match threads {
            Ok(stderr_thread) => Some(stderr_thread),
            Err(error) => {
                let _ = child.kill();
                let _ = child.wait();
                return Err(failure(error.to_string()));
            }
        };
        let mut process =
            WorkerProcess { id, seeds_requested: 0, child, stdin, responses, stderr_thread };
        let expected = json::to_string(&Ready::new(&launch.inputs_id));
        match process.wait_for_response(0, stop, launch.seed_timeout) {
            Ok(text) if text == expected => Ok(process),
            Ok(_) => Err(Error::data(
                "the scenario or plan changed while the sweep was running; run it again",
            )),
            Err(NoResponse::Stopped) => Ok(process),
            Err(NoResponse::Died(_, why)) => Err(failure(format!(
                "failed to start: {why}. Either its inputs have changed, or {NOT_SERVED}"
            ))),
        }
    }

    /// Sends a request line that covers `seeds` seeds.
    pub(super) fn send(&mut self, line: &str, seeds: u32) -> Result<(), NoResponse> {
        self.seeds_requested += seeds;
        let sent = self.stdin.write_all(line.as_bytes());
        sent.and_then(|()| self.stdin.flush()).map_err(|_| self.reap_and_diagnose())
    }

    /// Returns the process's peak resident memory in bytes, or 0 if it is unavailable.
    pub fn peak_memory(&self) -> u64 {
        let path = format!("/proc/{}/status", self.child.id());
        let status = std::fs::read_to_string(path).unwrap_or_default();
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib = line.and_then(|line| line.trim().strip_suffix(" kB")?.trim().parse::<u64>().ok());
        kib.unwrap_or_default() * 1024
    }

    /// Waits for the response for `seed`, which must be the next of the requested seeds.
    pub(super) fn wait_for_response(
        &mut self,
        seed: u64,
        stop: Stop<'_>,
        timeout: Duration,
    ) -> Result<String, NoResponse> {
        let started = Instant::now();
        loop {
            match self.responses.recv_timeout(STOP_CHECK_INTERVAL) {
                Ok((response_seed, text)) if response_seed == seed => return Ok(text),
                Ok(_) => {}
                Err(RecvTimeoutError::Disconnected) => return Err(self.reap_and_diagnose()),
                Err(RecvTimeoutError::Timeout) if stop() => {
                    return Err(NoResponse::Stopped);
                }
                Err(RecvTimeoutError::Timeout) if started.elapsed() >= timeout => {
                    self.kill();
                    let limit = host::unit::show(timeout);
                    let why = format!("no result after {limit} of wall time");
                    return Err(NoResponse::Died(Class::Time, why));
                }
                Err(RecvTimeoutError::Timeout) => {}
            }
        }
    }

    /// Kills and reaps the process. Returns its exit status.
    fn kill(&mut self) -> Option<ExitStatus> {
        // A process that is already exiting keeps its original status.
        let _ = self.child.kill();
        self.child.wait().ok()
    }

    fn reap_and_diagnose(&mut self) -> NoResponse {
        let status = self.kill();
        let reason = self.stderr_thread.take().and_then(|thread| thread.join().ok().flatten());
        let how = status.map_or("in some way".to_string(), describe_status);
        let (class, why) = match reason {
            Some(DeathCause::OutOfMemory) => {
                (Class::Memory, ": more memory than the sweep's --memory")
            }
            Some(DeathCause::StackOverflow) => (Class::Died, ": stack overflow"),
            None => (Class::Died, ""),
        };
        NoResponse::Died(class, format!("worker died ({how}){why}"))
    }
}

impl Drop for WorkerProcess {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Forwards responses until the worker closes its stdout. Other lines are node output, and go to
/// `notes`.
fn read_responses(stdout: impl Read, responses: &Sender<(u64, String)>, notes: fn(&str)) {
    for line in BufReader::new(stdout).split(b'\n') {
        let Ok(line) = line else { return };
        let line = String::from_utf8_lossy(&line);
        match unseal(&line) {
            Some(response) => {
                if responses.send(response).is_err() {
                    return;
                }
            }
            None if line.is_empty() => {}
            None => notes(&format!("{line}\n")),
        }
    }
}

/// Forwards a worker's stderr to `notes`, and returns the cause of death that it mentions, if any.
fn forward_stderr(stderr: impl Read, notes: fn(&str)) -> Option<DeathCause> {
    let mut reason = None;
    for line in BufReader::new(stderr).split(b'\n') {
        let Ok(line) = line else { break };
        let line = String::from_utf8_lossy(&line);
        reason = parse_death_cause(&line).or(reason);
        notes(&format!("{line}\n"));
    }
    reason
}

fn parse_death_cause(line: &str) -> Option<DeathCause> {
    let memory = line.starts_with("memory allocation of ") && line.contains("failed");
    let stack = line.contains("has overflowed its stack");
    if memory { Some(DeathCause::OutOfMemory) } else { stack.then_some(DeathCause::StackOverflow) }
}

fn describe_status(status: ExitStatus) -> String {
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
        assert_eq!(describe_status(ExitStatus::from_raw(6)), "signal 6: SIGABRT");
        assert_eq!(describe_status(ExitStatus::from_raw(11 | 0x80)), "signal 11: SIGSEGV");
        assert_eq!(describe_status(ExitStatus::from_raw(64)), "signal 64");
        assert_eq!(describe_status(ExitStatus::from_raw(3 << 8)), "exit code 3");
    }

    #[test]
    fn death_cause_is_parsed_from_stderr() {
        let stack = "thread 'seed 7' (123) has overflowed its stack";
        assert_eq!(parse_death_cause(stack), Some(DeathCause::StackOverflow));
        assert_eq!(
            parse_death_cause("memory allocation of 99 bytes failed"),
            Some(DeathCause::OutOfMemory)
        );
        assert_eq!(parse_death_cause("fatal runtime error: stack overflow, aborting"), None);
    }
}
