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

use seed::outcome::{FailureClass, exit};

use super::WORKER_ARGV0;
use super::child::WorkerHandshake;
use crate::error::Error;
use crate::parallel::ShouldStopFn;
use crate::program_files::require_same_programs;
use crate::result_store::verify_and_strip_checksum;
use crate::session::Session;

const MISSING_SERVE_CALL_MSG: &str =
    "the program's `main` does not call `kernel::sweep::serve_if_worker` first";
/// How often the stop flag is checked while waiting for a response.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The configuration for starting worker processes.
#[derive(Clone, Debug)]
pub struct WorkerLaunchConfig {
    /// The command-line arguments after the program name.
    pub arguments: Vec<String>,
    /// Identifies the inputs that the parent read. A worker must report the same value, or it would
    /// run something else.
    pub inputs_id: String,
    /// The same for [`WorkerHandshake::programs`].
    pub programs_id: Option<String>,
    /// The wall time limit of a seed.
    pub seed_timeout: Duration,
    /// Receives all worker output that is not a response.
    on_diagnostic: fn(&str),
}

impl WorkerLaunchConfig {
    /// Creates a configuration whose workers' other output goes to the `session`.
    pub fn new(
        session: &Session,
        arguments: Vec<String>,
        inputs_id: String,
        seed_timeout: Duration,
    ) -> WorkerLaunchConfig {
        WorkerLaunchConfig {
            arguments,
            inputs_id,
            programs_id: None,
            seed_timeout,
            on_diagnostic: session.diagnostic_sink,
        }
    }
}

/// Why a worker did not respond.
#[derive(Debug)]
pub(super) enum NoResponseReason {
    /// The sweep or study was stopped.
    Stopped,
    /// The worker died or was killed. Holds the failure class and a description.
    Died(FailureClass, String),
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
        launch: &WorkerLaunchConfig,
        id: u64,
        stop: ShouldStopFn<'_>,
    ) -> Result<WorkerProcess, Error> {
        let failure = |text: String| Error::new(exit::IO, format!("worker process: {text}"));
        let mut own_args = std::env::args_os();
        if own_args.next().is_some_and(|name| name == WORKER_ARGV0)
            && own_args.next().is_some_and(|command| command == *launch.arguments[0])
        {
            // This process was itself started as a worker. Starting workers from it would recurse
            // forever.
            return Err(failure(MISSING_SERVE_CALL_MSG.to_string()));
        }
        let mut command = Command::new("/proc/self/exe");
        command.arg0(WORKER_ARGV0).args(&launch.arguments).process_group(0);
        // Otherwise mimalloc maps a writable gigabyte at startup, which counts against the worker's
        // memory limit.
        command.env("MIMALLOC_ARENA_EAGER_COMMIT", "0");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|e| failure(e.to_string()))?;
        let stdin = child.stdin.take().expect("piped");
        let stdout = child.stdout.take().expect("piped");
        let stderr = child.stderr.take().expect("piped");
        let (sender, responses) = channel();
        let notes = launch.on_diagnostic;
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
        match process.wait_for_response(0, stop, launch.seed_timeout) {
            Ok(text) => {
                let found = serde_json::from_str::<WorkerHandshake>(&text).ok();
                let found = found.filter(|it| it.ready == launch.inputs_id).ok_or_else(|| {
                    Error::invalid_data(
                        "the scenario or plan changed while the sweep was running; run it again",
                    )
                })?;
                require_same_programs(&launch.programs_id, &found.programs).map(|()| process)
            }
            Err(NoResponseReason::Stopped) => Ok(process),
            Err(NoResponseReason::Died(_, why)) => Err(failure(format!(
                "failed to start: {why}. Either its inputs have changed, or {MISSING_SERVE_CALL_MSG}"
            ))),
        }
    }

    /// Sends a request line that covers `seeds` seeds.
    pub(super) fn send_request(&mut self, line: &str, seeds: u32) -> Result<(), NoResponseReason> {
        self.seeds_requested += seeds;
        let sent = self.stdin.write_all(line.as_bytes());
        sent.and_then(|()| self.stdin.flush()).map_err(|_| self.reap_and_diagnose())
    }

    /// Returns the process's peak resident memory in bytes, or 0 if it is unavailable.
    pub fn peak_resident_bytes(&self) -> u64 {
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
        stop: ShouldStopFn<'_>,
        timeout: Duration,
    ) -> Result<String, NoResponseReason> {
        let started = Instant::now();
        loop {
            match self.responses.recv_timeout(STOP_CHECK_INTERVAL) {
                Ok((response_seed, text)) if response_seed == seed => return Ok(text),
                Ok(_) => {}
                Err(RecvTimeoutError::Disconnected) => return Err(self.reap_and_diagnose()),
                Err(RecvTimeoutError::Timeout) if stop() => {
                    return Err(NoResponseReason::Stopped);
                }
                Err(RecvTimeoutError::Timeout) if started.elapsed() >= timeout => {
                    self.kill();
                    let limit = host::unit::show_duration(timeout);
                    let why = format!("no result after {limit} of wall time (--seed-timeout)");
                    return Err(NoResponseReason::Died(FailureClass::Time, why));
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

    fn reap_and_diagnose(&mut self) -> NoResponseReason {
        let status = self.kill();
        let reason = self.stderr_thread.take().and_then(|thread| thread.join().ok().flatten());
        let how = status.map_or("exit status unknown".to_string(), describe_exit_status);
        let (class, why) = match reason {
            Some(DeathCause::OutOfMemory) => (FailureClass::Memory, ": out of memory (--memory)"),
            Some(DeathCause::StackOverflow) => (FailureClass::Died, ": stack overflow"),
            None => (FailureClass::Died, ""),
        };
        NoResponseReason::Died(class, format!("worker died ({how}){why}"))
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
        match verify_and_strip_checksum(&line) {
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
        // madsim prints this at a panic, also at the one that only reveals a use of `madsim::fs`.
        if !line.starts_with("context: node=") {
            notes(&format!("{line}\n"));
        }
    }
    reason
}

fn parse_death_cause(line: &str) -> Option<DeathCause> {
    let memory = line.starts_with("memory allocation of ") && line.contains("failed");
    let stack = line.contains("has overflowed its stack");
    if memory { Some(DeathCause::OutOfMemory) } else { stack.then_some(DeathCause::StackOverflow) }
}

fn describe_exit_status(status: ExitStatus) -> String {
    let Some(signal) = status.signal() else {
        return status.code().map_or(status.to_string(), |code| format!("exit code {code}"));
    };
    events::signal_name(signal)
        .map_or(format!("signal {signal}"), |name| format!("signal {signal}: {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_statuses_are_described() {
        assert_eq!(describe_exit_status(ExitStatus::from_raw(6)), "signal 6: SIGABRT");
        assert_eq!(describe_exit_status(ExitStatus::from_raw(11 | 0x80)), "signal 11: SIGSEGV");
        assert_eq!(describe_exit_status(ExitStatus::from_raw(64)), "signal 64");
        assert_eq!(describe_exit_status(ExitStatus::from_raw(3 << 8)), "exit code 3");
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
