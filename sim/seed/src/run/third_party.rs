//! Points out a failure that is inside software which the user only depends on.

use record::evidence::{CheckEvidence, NoteKind, RunNote};

use crate::outcome::Violation;
use crate::world::World;

/// A hint with the setting that spares the host, if the first one that died or stayed down is
/// third-party.
pub(super) fn blame(
    world: &World,
    violations: &[Violation],
    evidence: &CheckEvidence,
) -> Option<RunNote> {
    let env = &world.env;
    let stuck = violations.iter().filter(|it| it.check == "kernel").find_map(|it| it.hosts.first());
    let name = (evidence.first_failure.as_ref().and_then(|it| it.host.as_ref()))
        .or(evidence.death.as_ref().map(|death| &death.host))
        .or(stuck)?;
    let host = env.hosts.index_of(name).filter(|it| env.faults.third_party_nodes.contains(*it))?;
    // One that runs may only be waiting for another service, as a proxy does.
    let has_died = evidence.death.as_ref().is_some_and(|death| death.host == *name)
        || !env.hosts[host].has_process()
        || world.supervisor.crash_loops(world.now()).any(|(it, _)| it == host);
    has_died.then_some(())?;
    // Without a fault, nothing spares it.
    env.faults.periods.first_began_at()?;
    let (group, _) = env.scenario_names.groups.iter().find(|(_, hosts)| hosts.contains(name))?;
    let (key, effect) = if world.supervisor.has_lost_power(host) {
        ("battery_backed", "keeps its disk intact in power losses, and leaves it the other faults")
    } else {
        ("fault_free", "exempts it from faults")
    };
    let text = format!(
        "this failure is inside the dependency `{group}`, not in your services; \
         `--set cluster.group.{group}.{key}=true` {effect}"
    );
    Some(RunNote::new(NoteKind::Hint, world.now(), "", text))
}
