//! Ends a run from outside. The run's thread has no real clock, so the thread that waits for it
//! decides, and sets a flag. The engine reads the flag after every poll, and the tracer at every tick
//! of a program's CPU timer. The run then ends as any other does, which kills its programs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

/// How often the waiting thread asks whether to cancel.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Shorter than the time that a command has for its output after Ctrl-C.
const DEFAULT_GRACE: Duration = Duration::from_secs(1);

/// Whether a run has been cancelled. Its control runs and isolated runs share it.
#[derive(Clone, Default)]
pub(crate) struct CancelFlag(Arc<AtomicBool>);

impl CancelFlag {
    #[inline]
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// When to cancel a run. The default never does.
#[derive(Default)]
pub struct Cancellation<'a> {
    should_cancel: Option<&'a dyn Fn() -> bool>,
    grace: Duration,
    pub(crate) flag: CancelFlag,
}

impl<'a> Cancellation<'a> {
    /// Cancels the run once `should_cancel` returns true. The caller's thread calls it before the
    /// run starts, and regularly while it waits.
    pub fn when(should_cancel: &'a dyn Fn() -> bool) -> Cancellation<'a> {
        let should_cancel = Some(should_cancel);
        Cancellation { should_cancel, grace: DEFAULT_GRACE, flag: CancelFlag::default() }
    }

    /// Sets how long the caller waits for a cancelled run before it leaves the thread behind.
    pub fn with_grace(self, grace: Duration) -> Cancellation<'a> {
        Cancellation { grace, ..self }
    }

    /// Cancels a run together with the one that `flag` belongs to.
    pub(crate) fn following(flag: CancelFlag) -> Cancellation<'static> {
        Cancellation { flag, ..Cancellation::default() }
    }

    /// Returns whether the run is cancelled, after asking the caller.
    pub(crate) fn poll(&self) -> bool {
        if !self.flag.is_set() && self.should_cancel.is_some_and(|should_cancel| should_cancel()) {
            self.flag.0.store(true, Ordering::Relaxed);
        }
        self.flag.is_set()
    }

    /// Waits for a message from the run's thread. It times out only after the run was cancelled.
    pub(crate) fn receive<T>(&self, messages: &Receiver<T>) -> Result<T, RecvTimeoutError> {
        if self.should_cancel.is_none() {
            return Ok(messages.recv()?);
        }
        loop {
            match messages.recv_timeout(POLL_INTERVAL) {
                Err(RecvTimeoutError::Timeout) if self.poll() => {
                    return messages.recv_timeout(self.grace);
                }
                Err(RecvTimeoutError::Timeout) => {}
                received => return received,
            }
        }
    }
}
