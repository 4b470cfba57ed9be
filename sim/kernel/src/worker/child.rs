//! What every worker process does: limit its memory, read requests from stdin, and answer on stdout.
//!
//! An answer is a line with a checksum, as in a results file, so that what a node prints is never taken for
//! one. When stdin ends the parent is done or gone, and the worker exits at once, whatever it was running.

use std::io::{BufRead, Write};
use std::sync::mpsc::{Receiver, channel};

use host::unit::Size;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use seed::outcome::exit;
use serde::Serialize;

use crate::error::Error;
use crate::json;
use crate::result_store::seal;

/// The system's limit also counts what is mapped and never touched: pages that the allocator has begun for
/// each size, and blocks of zeroes. So much is allowed for that.
const UNTOUCHED: u64 = 64 << 20;

/// A worker's first answer: a hash of what it has read, which the parent compares with its own.
#[derive(Serialize)]
pub struct Ready<'a> {
    seed: u64,
    ready: &'a str,
}

impl Ready<'_> {
    /// The answer of a worker that has read `contents`.
    pub fn new(contents: &str) -> Ready<'_> {
        Ready { seed: 0, ready: contents }
    }
}

/// The error for arguments that no sweep or study passes.
pub fn unexpected(arguments: &[String]) -> Error {
    Error::usage(format!("worker: unexpected arguments {arguments:?}"))
}

/// Sends an answer, which must have a field `seed`. Exits if the parent is gone.
pub fn answer(value: &impl Serialize) {
    // A node may have printed half a line.
    let line = format!("\n{}", seal(&json::to_string(value)));
    let mut stdout = std::io::stdout().lock();
    if stdout.write_all(line.as_bytes()).and_then(|()| stdout.flush()).is_err() {
        std::process::exit(exit::OK);
    }
}

/// What is asked for, a line each, for as long as it parses. When stdin ends the sweep or study is over or
/// gone, and so is this process, whatever it was running.
pub fn requests<R: Send + 'static>(parse: fn(&str) -> Option<R>) -> Result<Receiver<R>, Error> {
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
    let failure = |e| Error::new(exit::IO, format!("no thread: {e}"));
    thread.spawn(listen).map(|_| requests).map_err(failure)
}

/// Memory beyond this is refused, which ends the process; and its end leaves no core file. Only the soft
/// limits are lowered, so that the programs under test can be given the original ones.
pub fn limit(memory: Size) -> Result<(), Error> {
    let set = |resource, most: u64| {
        // The sweep may have been started with less.
        let maximum = getrlimit(resource).maximum;
        let current = Some(maximum.map_or(most, |given| given.min(most)));
        let failure = |e| Error::new(exit::IO, format!("limit of a worker: {e}"));
        setrlimit(resource, Rlimit { current, maximum }).map_err(failure)
    };
    set(Resource::Core, 0)?;
    set(Resource::Data, memory.0.saturating_add(UNTOUCHED))
}
