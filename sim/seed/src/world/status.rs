//! Reasons to end a run early. Any component can set one, and the engine acts on it in its next
//! step.

use host::program::ProgramExit;
use record::death::{Death, DeathCause};
use record::evidence::ViolationKind;
use record::violation_kind::PROGRAM_EXIT_KIND;

/// A panic, or an error that a node's main function returned.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeFailure {
    pub text: String,
    pub kind: ViolationKind,
    /// Its host is empty until the failure ends the run.
    pub death: Death,
    /// Whether the node called an API that the simulator lacks. That is an error, not a failure.
    pub is_unsupported_api: bool,
    /// Whether a program exited by its own choice, which a restart policy excuses.
    pub is_ordinary_exit: bool,
}

impl NodeFailure {
    pub(crate) fn of_error(error: &std::io::Error) -> NodeFailure {
        let text = error.to_string();
        let exit = error.get_ref().and_then(|it| it.downcast_ref::<ProgramExit>());
        let Some(exit) = exit else {
            let kind = ViolationKind::new("error").with_message(&text);
            let death = Death::of(DeathCause::Error);
            return NodeFailure { text, kind, death, ..NodeFailure::default() };
        };
        let reason = if exit.is_deliberate { exit.last_line.as_str() } else { "" };
        let kind = ViolationKind::new(PROGRAM_EXIT_KIND).at(exit.status()).with_message(reason);
        let ProgramExit { helper, code, signal, frames, last_line, is_crash, .. } = exit.clone();
        let cause = signal
            .map_or(DeathCause::Exit { code }, |signal| DeathCause::Signal { signal, is_crash });
        let death = Death { helper, last_line, frames, ..Death::of(cause) };
        NodeFailure { text, kind, death, is_unsupported_api: false, is_ordinary_exit: !is_crash }
    }

    /// The same failure, with `prefix` before its text.
    pub(crate) fn with_prefix(&self, prefix: &str) -> NodeFailure {
        NodeFailure { text: format!("{prefix}{}", self.text), ..self.clone() }
    }
}

/// Whether the run has to end, and why.
#[derive(Default)]
pub(crate) struct RunStopState {
    stop_requested: bool,
    livelock_message: Option<String>,
    out_of_memory_message: Option<String>,
    panic: Option<NodeFailure>,
    tolerates_node_failures: bool,
}

impl RunStopState {
    /// Ends the run at its next phase step. Called once the verdict is known.
    pub(crate) fn request_stop(&mut self) {
        self.stop_requested = true;
    }

    pub(crate) fn is_stop_requested(&self) -> bool {
        self.stop_requested
    }

    /// Whether a livelock, a panic or an exceeded limit waits to be reported.
    #[inline]
    pub(crate) fn has_failure(&self) -> bool {
        self.livelock_message.is_some()
            || self.panic.is_some()
            || self.out_of_memory_message.is_some()
    }

    pub(crate) fn set_out_of_memory(&mut self, text: String) {
        self.out_of_memory_message.get_or_insert(text);
    }

    pub(crate) fn take_out_of_memory(&mut self) -> Option<String> {
        self.out_of_memory_message.take()
    }

    pub(crate) fn has_livelock(&self) -> bool {
        self.livelock_message.is_some()
    }

    pub(crate) fn set_livelock(&mut self, text: String) {
        self.livelock_message = Some(text);
    }

    pub(crate) fn take_livelock(&mut self) -> Option<String> {
        self.livelock_message.take()
    }

    pub(crate) fn set_panic(&mut self, failure: NodeFailure) {
        self.panic = Some(failure);
    }

    pub(crate) fn take_panic(&mut self) -> Option<NodeFailure> {
        self.panic.take()
    }

    /// Records that a node panicked or returned an error that no fault explains.
    pub(super) fn record_node_failure(&mut self, host: &str, failure: &NodeFailure) {
        if !self.tolerates_node_failures {
            let mut failure = failure.with_prefix(host);
            failure.death.host = host.to_string();
            self.set_panic(failure);
        }
    }

    /// Makes later node failures end only the node's boot, not the run.
    #[cfg(test)]
    pub(crate) fn tolerate_node_failures(&mut self) {
        self.tolerates_node_failures = true;
    }
}
