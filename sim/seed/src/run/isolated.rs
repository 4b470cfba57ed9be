//! The run that serves an [`IsolationRequest`]: one host runs the task, and nothing else happens.

use std::sync::{Arc, Mutex, PoisonError};

use host::unit::nanos;
use host::{Host, Members, NoteKind};

use super::verdict::FinishedRun;
use crate::Time;
use crate::engine::EngineConfig;
use crate::isolation::IsolationRequest;
use crate::registry::{BootFn, NodeFuture};
use crate::trigger::PRINTED_EVENT;

/// The end of the time in which each node cannot get a fault. Faults wait until a node with a
/// condition of its own is ready, and the run ends if that takes too long.
pub(super) fn fault_free_until(config: &EngineConfig) -> Vec<Time> {
    let conditions = config.readiness_conditions.iter();
    let own = conditions.map(|condition| condition.as_ref().filter(|it| !it.is_cluster_wide));
    own.map(|condition| condition.map_or(config.boot_phase_ns, |it| nanos(it.within))).collect()
}

/// Replaces the nodes with the task, and ends the run within the boot phase.
pub(super) fn configure(config: EngineConfig, request: IsolationRequest) -> EngineConfig {
    let IsolationRequest { host_name, task, attachment, time_limit_ns, .. } = request;
    let task = Mutex::new(Some(task));
    let boot_node: BootFn = Arc::new(move |host: Host, _: Members| -> NodeFuture {
        let mut task = task.lock().unwrap_or_else(PoisonError::into_inner);
        let work = task.take_if(|_| host.name() == host_name).map(|task| task(host));
        Box::pin(async move {
            if let Some(work) = work {
                work.await;
            }
            Ok(())
        })
    });
    let for_groups = boot_node.clone();
    EngineConfig {
        attachment,
        cost_traces: None,
        boot_node,
        boot_fn_for_settings: Box::new(move |_| Ok(for_groups.clone())),
        readiness_conditions: Vec::new(),
        service_specs: Vec::new(),
        boot_phase_ns: time_limit_ns + 1,
        stop_at: Some(time_limit_ns),
        ..config
    }
}

/// Whether the run has left out nothing that its seeds would have to report.
pub(super) fn is_unremarkable(run: &FinishedRun) -> bool {
    let mut events = run.history.trace.iter();
    let mut notes = run.world.env.notes.iter();
    run.report.failure_class.is_none()
        && run.history.violations.is_empty()
        && events.all(|it| it.word == PRINTED_EVENT || ["host", "output"].contains(&it.source))
        && notes.all(|note| matches!(note.kind, NoteKind::Hint | NoteKind::Refusal))
}
