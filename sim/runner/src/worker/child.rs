//! The code that runs in every worker process. It limits its memory, reads requests from stdin and
//! writes responses to stdout.
//!
//! A response is a line with a checksum, as in a results file, so a node's output is never mistaken
//! for one. When stdin is closed, the parent has finished or died, and the worker exits
//! immediately.

use std::io::{BufRead, Write};
use std::sync::mpsc::{Receiver, channel};

use host::unit::Size;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use seed::outcome::exit;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::external_programs::support;
use crate::json;
use crate::result_store::add_checksum;

/// Headroom added to the memory limit, because `RLIMIT_DATA` also counts memory that is mapped but
/// never touched: the allocator's partly used pages for each size class, and zeroed blocks.
const UNTOUCHED_MEMORY_ALLOWANCE: u64 = 64 << 20;

/// A worker's first response. It holds a hash of the worker's inputs, which the parent compares
/// with its own.
#[derive(Serialize, Deserialize)]
pub struct WorkerHandshake {
    seed: u64,
    pub ready: String,
    /// The hash of its images and of the paths of its executables, which each process finds only once.
    pub programs: Option<String>,
}

impl WorkerHandshake {
    /// Returns the first response of a worker whose inputs hash to `inputs_hash`.
    pub fn new(inputs_hash: &str, programs: Option<String>) -> WorkerHandshake {
        WorkerHandshake { seed: 0, ready: inputs_hash.into(), programs }
    }
}

/// Returns the error for arguments that a sweep or study would never pass.
pub fn bad_arguments_error(arguments: &[String]) -> Error {
    Error::usage(format!("worker: unexpected arguments {arguments:?}"))
}

/// Sends a response, which must have a `seed` field. Exits if the parent is gone.
pub fn send_response(value: &impl Serialize) {
    // Start with a newline, because a node may have printed a partial line.
    let line = format!("\n{}", add_checksum(&json::to_json_string(value)));
    let mut stdout = std::io::stdout().lock();
    if stdout.write_all(line.as_bytes()).and_then(|()| stdout.flush()).is_err() {
        std::process::exit(exit::OK);
    }
}

/// Reads requests from stdin on a background thread, one per line. The process exits immediately,
/// even in the middle of a run, when stdin is closed or a line cannot be parsed.
pub fn spawn_request_reader<R: Send + 'static>(
    parse: fn(&str) -> Option<R>,
) -> Result<Receiver<R>, Error> {
    let (sender, requests) = channel();
    let listen = move || {
        for line in std::io::stdin().lock().lines() {
            let Some(request) = line.ok().as_deref().and_then(parse) else { break };
            if sender.send(request).is_err() {
                break;
            }
        }
        std::process::exit(exit::OK);
    };
    let thread = std::thread::Builder::new().name("requests".to_string());
    let failure =
        |e| Error::new(exit::IO, format!("cannot start the worker's request thread: {e}"));
    thread.spawn(listen).map(|_| requests).map_err(failure)
}

/// Limits the process's memory and disables core dumps. An allocation beyond the limit ends the
/// process. Only the soft limits are lowered, so that the original ones can be restored for the
/// programs under test. Those together get the same limit.
pub(crate) fn set_rlimits(memory: Size) -> Result<(), Error> {
    let set = |resource, requested: u64| {
        // The sweep may have been started with a lower hard limit.
        let maximum = getrlimit(resource).maximum;
        let current = Some(maximum.map_or(requested, |hard_limit| hard_limit.min(requested)));
        let failure =
            |e| Error::new(exit::IO, format!("cannot set the worker's resource limits: {e}"));
        setrlimit(resource, Rlimit { current, maximum }).map_err(failure)
    };
    support().limit_memory(memory.0);
    set(Resource::Core, 0)?;
    set(Resource::Data, memory.0.saturating_add(UNTOUCHED_MEMORY_ALLOWANCE))
}

/// Calls `serve` with the subject and the other arguments, if this process was started as a worker
/// for `subcommand`.
pub fn serve_if_started_as(
    subcommand: &str,
    serve: impl FnOnce(&str, &[String]) -> Result<(), Error>,
) -> Option<Result<(), Error>> {
    let args: Vec<String> = std::env::args_os().map(|a| a.to_string_lossy().into_owned()).collect();
    let [name, command, subject, memory, rest @ ..] = args.as_slice() else { return None };
    if name != super::WORKER_ARGV0 || command != subcommand {
        return None;
    }
    let memory = memory.parse().map(Size).map_err(|_| bad_arguments_error(&args));
    Some(memory.and_then(set_rlimits).and_then(|()| serve(subject, rest)))
}
