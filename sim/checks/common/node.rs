//! Helpers to name a node, and to detect the end of its process.

use seed::check::ObservedEvent;
use seed::event::KernelEvent;

/// Returns the name of the node with index `host`: `n1` for 0.
#[cfg(feature = "raft")]
pub(crate) fn node_name(host: usize) -> String {
    format!("n{}", host + 1)
}

/// Returns the cause if the event ends the host's process.
pub(crate) fn termination_cause(observed: &ObservedEvent<'_>) -> Option<&'static str> {
    match observed.get()? {
        KernelEvent::Crashed { .. } => Some("crash"),
        KernelEvent::OutOfMemory { .. } => Some("out-of-memory kill"),
        KernelEvent::PowerLost { .. } => Some("power loss"),
        KernelEvent::Exited { .. } => Some("end"),
        KernelEvent::Panicked { .. } => Some("panic"),
        _ => None,
    }
}
