//! Helpers to name a node, and to detect the end of its process or damage to its disk.

#[cfg(feature = "broker")]
use seed::check::CheckView;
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

/// Whether the host may have lost durable data.
#[cfg(feature = "broker")]
pub(crate) fn has_corrupted_disk(view: &CheckView<'_>, host: usize) -> bool {
    view.has_disk_damage(host) || view.has_silent_data_loss(host)
}
