//! Handles Ctrl-C, SIGTERM and SIGHUP in a sweep: no new seed starts, finished results are printed,
//! and the program exits with 130 within two seconds. Usually the running seeds finish in time and
//! the sweep prints its own summary. Otherwise the signal handler runs a fallback that prints it.
//! [`InterruptHandler::claim_output`] ensures that only one of them does.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use report::terminal::print_stderr;
use runner::error::Error;
use runner::parallel::lock_ignoring_poison;
use seed::outcome::exit;

/// How long running seeds get to finish after a signal.
const SEED_GRACE_AFTER_SIGNAL: Duration = Duration::from_millis(1_400);
/// How long the fallback may run before the process exits anyway, for example because its output is
/// blocked.
const FINAL_OUTPUT_TIMEOUT: Duration = Duration::from_millis(400);

type FinalOutputFallback = Box<dyn FnOnce() + Send>;

/// A shared stop flag that signals set, and the fallback that prints the final output.
#[derive(Clone, Default)]
pub struct InterruptHandler {
    stop_flag: Arc<AtomicBool>,
    output_claimed: Arc<AtomicBool>,
    final_output_fallback: Arc<Mutex<Option<FinalOutputFallback>>>,
}

impl InterruptHandler {
    /// Installs the signal handler for the rest of the process.
    pub fn install() -> Result<InterruptHandler, Error> {
        let interrupt = InterruptHandler::default();
        let handler_copy = interrupt.clone();
        let failure = |e: ctrlc::Error| {
            Error::new(exit::IO, format!("cannot install the signal handler: {e}"))
        };
        ctrlc::set_handler(move || handler_copy.handle_signal()).map_err(failure)?;
        Ok(interrupt)
    }

    fn handle_signal(&self) {
        self.stop_flag.store(true, Ordering::SeqCst);
        thread::sleep(SEED_GRACE_AFTER_SIGNAL);
        let fallback = lock_ignoring_poison(&self.final_output_fallback).take();
        if self.claim_output()
            && let Some(fallback) = fallback
        {
            thread::spawn(fallback);
        }
        thread::sleep(FINAL_OUTPUT_TIMEOUT);
        std::process::exit(exit::INTERRUPTED);
    }

    /// The stop flag. A signal sets it; a sweep may also set it, to start no more seeds.
    pub fn stop_flag(&self) -> &AtomicBool {
        &self.stop_flag
    }

    /// Whether [`InterruptHandler::stop_flag`] is set.
    pub fn is_stopped(&self) -> bool {
        self.stop_flag.load(Ordering::SeqCst)
    }

    /// Sets the function that prints the final output if the caller does not finish within the
    /// grace period. The function must exit the process.
    pub fn set_fallback(&self, fallback: impl FnOnce() + Send + 'static) {
        *lock_ignoring_poison(&self.final_output_fallback) = Some(Box::new(fallback));
    }

    /// Sets a fallback that only prints `text` to stderr, for use before there are any results.
    pub fn set_fallback_message(&self, text: &'static str) {
        self.set_fallback(move || {
            print_stderr(text);
            std::process::exit(exit::INTERRUPTED);
        });
    }

    /// Returns whether the stop flag is set, and if so claims the final output. If the fallback has
    /// already claimed it, blocks until the fallback exits the process. The caller must hold no
    /// locks, because the fallback may need them.
    pub fn claim_output_if_stopped(&self) -> bool {
        let is_stopped = self.stop_flag.load(Ordering::SeqCst);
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
