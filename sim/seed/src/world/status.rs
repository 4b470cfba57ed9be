//! Reasons to end a run early. Any component can set one, and the engine acts on it in its next
//! step.

/// Whether the run has to end, and why.
#[derive(Default)]
pub(crate) struct RunStopState {
    stop_requested: bool,
    livelock_message: Option<String>,
    panic_message: Option<String>,
    tolerates_node_failures: bool,
}

impl RunStopState {
    /// Ends the run at its next phase step. Called once the verdict is known.
    pub fn request_stop(&mut self) {
        self.stop_requested = true;
    }

    pub fn is_stop_requested(&self) -> bool {
        self.stop_requested
    }

    /// Whether a livelock or a panic waits to be reported.
    #[inline]
    pub fn has_failure(&self) -> bool {
        self.livelock_message.is_some() || self.panic_message.is_some()
    }

    pub fn has_livelock(&self) -> bool {
        self.livelock_message.is_some()
    }

    pub fn set_livelock(&mut self, text: String) {
        self.livelock_message = Some(text);
    }

    pub fn take_livelock(&mut self) -> Option<String> {
        self.livelock_message.take()
    }

    pub fn set_panic(&mut self, text: String) {
        self.panic_message = Some(text);
    }

    pub fn take_panic(&mut self) -> Option<String> {
        self.panic_message.take()
    }

    /// Records that a node panicked or returned an error that no fault explains.
    pub(super) fn record_node_failure(&mut self, text: String) {
        if !self.tolerates_node_failures {
            self.set_panic(text);
        }
    }

    /// Makes later node failures end only the node's boot, not the run.
    #[cfg(test)]
    pub fn tolerate_node_failures(&mut self) {
        self.tolerates_node_failures = true;
    }
}
