//! Handles Ctrl-C, SIGTERM and SIGHUP in a sweep: no new seed starts, finished results are printed,
//! and the program exits with 130 within two seconds. Usually the running seeds finish in time and
//! the sweep prints its own summary. Otherwise the signal handler runs a fallback that prints it.
//! [`Interrupt::claim_output`] ensures that only one of them does.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use kernel::outcome::exit;

use crate::terminal::err;
use kernel::error::Error;
use kernel::parallel::locked;

/// How long running seeds get to finish after a signal.
const GRACE_PERIOD: Duration = Duration::from_millis(1_400);
/// How long the fallback may run before the process exits anyway, for example because its output is
/// blocked.
const FALLBACK_TIMEOUT: Duration = Duration::from_millis(400);

type Fallback = Box<dyn FnOnce() + Send>;

/// A shared stop flag that signals set, and the fallback that prints the final output.
#[derive(Clone, Default)]
pub struct Interrupt {
    stop: Arc<AtomicBool>,
    output_claimed: Arc<AtomicBool>,
    fallback: Arc<Mutex<Option<Fallback>>>,
}

impl Interrupt {
    /// Installs the signal handler for the rest of the process.
    pub fn listen() -> Result<Interrupt, Error> {
        let interrupt = Interrupt::default();
        let handler_copy = interrupt.clone();
        let failure = |e: ctrlc::Error| {
            Error::new(exit::IO, format!("cannot install the signal handler: {e}"))
        };
        ctrlc::set_handler(move || handler_copy.on_signal()).map_err(failure)?;
        Ok(interrupt)
    }

    fn on_signal(&self) {
        self.stop.store(true, Ordering::SeqCst);
        thread::sleep(GRACE_PERIOD);
        let fallback = locked(&self.fallback).take();
        if self.claim_output()
            && let Some(fallback) = fallback
        {
            thread::spawn(fallback);
        }
        thread::sleep(FALLBACK_TIMEOUT);
        std::process::exit(exit::INTERRUPTED);
    }

    /// The stop flag. A signal sets it; a sweep may also set it, to start no more seeds.
    pub fn stop(&self) -> &AtomicBool {
        &self.stop
    }

    /// Whether [`Interrupt::stop`] is set.
    pub fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::SeqCst)
    }

    /// Sets the function that prints the final output if the caller does not finish within the
    /// grace period. The function must exit the process.
    pub fn set_fallback(&self, fallback: impl FnOnce() + Send + 'static) {
        *locked(&self.fallback) = Some(Box::new(fallback));
    }

    /// Sets a fallback that only prints `text` to stderr, for use before there are any results.
    pub fn set_fallback_message(&self, text: &'static str) {
        self.set_fallback(move || {
            err(text);
            std::process::exit(exit::INTERRUPTED);
        });
    }

    /// Returns whether the stop flag is set, and if so claims the final output. If the fallback has
    /// already claimed it, blocks until the fallback exits the process. The caller must hold no
    /// locks, because the fallback may need them.
    pub fn claim_if_stopped(&self) -> bool {
        let is_stopped = self.stop.load(Ordering::SeqCst);
        if is_stopped && !self.claim_output() {
            loop {
                thread::park();
            }
        }
        is_stopped
    }

    /// Claims the right to print the final output. Returns true only for the first caller.
    pub fn claim_output(&self) -> bool {
        !self.output_claimed.swap(true, Ordering::SeqCst)
    }
}
