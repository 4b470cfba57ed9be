//! Reasons to end a run early. They arise anywhere, and the engine acts on them in its next turn.

/// Whether the run has to end, and why.
#[derive(Default)]
pub(crate) struct Status {
    stopped: bool,
    livelock: Option<String>,
    panic: Option<String>,
    tolerates_node_failures: bool,
}

impl Status {
    /// The verdict is known: the run ends at its next phase step.
    pub fn stop(&mut self) {
        self.stopped = true;
    }

    pub fn is_stopped(&self) -> bool {
        self.stopped
    }

    pub fn has_livelock(&self) -> bool {
        self.livelock.is_some()
    }

    pub fn set_livelock(&mut self, text: String) {
        self.livelock = Some(text);
    }

    pub fn take_livelock(&mut self) -> Option<String> {
        self.livelock.take()
    }

    pub fn set_panic(&mut self, text: String) {
        self.panic = Some(text);
    }

    pub fn take_panic(&mut self) -> Option<String> {
        self.panic.take()
    }

    /// A node panicked or returned an error, and no fault accounts for it.
    pub(super) fn node_failed(&mut self, text: String) {
        if !self.tolerates_node_failures {
            self.set_panic(text);
        }
    }

    /// From now on a node's failure ends only its boot.
    #[cfg(test)]
    pub fn tolerate_node_failures(&mut self) {
        self.tolerates_node_failures = true;
    }
}
