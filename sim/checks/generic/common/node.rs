//! Helpers to name a node, and to detect the end of its process.

use record::event::KernelEvent;
use seed::check::ObservedEvent;

/// Returns the name of the node with index `host`: `n1` for 0.
pub fn node_name(host: usize) -> String {
    format!("n{}", host + 1)
}

/// Returns the cause if the event ends the host's process.
pub fn termination_cause(observed: &ObservedEvent<'_>) -> Option<&'static str> {
    match observed.get()? {
        KernelEvent::Crashed { .. } => Some("crash"),
        KernelEvent::OutOfMemory { .. } => Some("out-of-memory kill"),
        KernelEvent::PowerLost { .. } => Some("power loss"),
        KernelEvent::Exited { .. } => Some("end"),
        KernelEvent::Panicked { .. } => Some("panic"),
        _ => None,
    }
}
