//! The run that serves an [`IsolationRequest`]: one host runs the task, and nothing else happens.

use std::sync::{Arc, Mutex, PoisonError};

use host::unit::nanos;
use host::{Host, Members, NoteKind};

use super::verdict::FinishedRun;
use crate::Time;
use crate::engine::EngineConfig;
use crate::isolation::IsolationRequest;
use crate::plan::{FaultPhase, FaultSpec, Selector, Timing};
use crate::readiness::ReadinessCondition;
use crate::registry::{BootFn, NodeFuture};
use crate::trigger::PRINTED_EVENT;

/// The event of a program that begins to listen. A server repeats it in each start.
const LISTENS_EVENT: &str = "listens";

/// The end of the time in which each node cannot get a fault. Unless they are meant for the boot phase,
/// faults wait until a node with a condition of its own is ready, and the run ends if that takes too long.
///
/// This depends on the scenario's `entries` and not on the seed, so that a plan replays.
pub(super) fn fault_free_until(config: &EngineConfig, entries: &[FaultSpec]) -> Vec<Time> {
    let until = |(host, condition): (usize, &Option<ReadinessCondition>)| {
        let is_third_party = config.service_specs.get(host).is_some_and(|it| it.is_third_party);
        let mut in_boot = entries.iter().filter(|entry| entry.scope.during == FaultPhase::Boot);
        if in_boot.any(|entry| may_hit(entry, &format!("n{}", host + 1), is_third_party)) {
            return 0;
        }
        let own = condition.as_ref().filter(|it| !it.is_cluster_wide);
        own.map_or(config.boot_phase_ns, |it| nanos(it.within))
    };
    config.readiness_conditions.iter().enumerate().map(until).collect()
}

fn may_hit(entry: &FaultSpec, name: &str, is_third_party: bool) -> bool {
    let is_spared = is_third_party && entry.scope.third_party.0 == 0;
    [&entry.on].into_iter().chain(&entry.alternative_targets).any(|target| {
        match (target, &entry.timing) {
            (Selector::Named(names), _) => {
                names.iter().any(|it| it == name || !it.starts_with(['n', 'c']))
            }
            (Selector::There, Timing::Triggered { on: Some(host), .. }) => host == name,
            (Selector::One | Selector::Each | Selector::There, _) => !is_spared,
            _ => true,
        }
    })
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
        && events.all(|it| {
            [PRINTED_EVENT, LISTENS_EVENT].contains(&it.word)
                || ["host", "output"].contains(&it.source)
        })
        && notes.all(|note| matches!(note.kind, NoteKind::Hint | NoteKind::Refusal))
}
