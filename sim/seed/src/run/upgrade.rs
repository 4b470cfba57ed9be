//! What a verdict says about an upgrade that has not reached all hosts.

use host::simulated::services::IncompleteUpgrade;
use record::evidence::{NoteKind, RunNote};

use crate::Time;
use crate::plan::{FaultSpec, ROLLOUT_KIND};
use crate::scenario::Scenario;
use crate::world::World;

/// The key for `--set`. A storm has several rollouts, so the parameter alone would be ambiguous.
fn key_of(scenario: &Scenario, parameter: &str) -> String {
    let is_upgrade = |it: &FaultSpec| {
        it.kind == ROLLOUT_KIND && it.params.get("change").is_some_and(|it| it.contains("upgrade"))
    };
    let index = scenario.faults.iter().position(is_upgrade);
    index.map_or(parameter.into(), |index| format!("fault.{index}.{parameter}"))
}

pub(super) fn vacuity_reason(scenario: &Scenario, world: &World) -> Option<String> {
    Some(match world.run_status.incomplete_upgrade? {
        IncompleteUpgrade::EndedEarly => format!(
            "the upgrade ended before it had reached all hosts; if one needs longer to stop or to \
             start, raise `{}`",
            key_of(scenario, "within")
        ),
        IncompleteUpgrade::AllExempt => "the upgrade has only `fault_free` hosts".into(),
        IncompleteUpgrade::FaultsStopped => {
            "the upgrade was due while a program had stopped the faults".into()
        }
    })
}

/// Says that an upgrade has stopped halfway, unless the run had failed by then.
pub(super) fn mixed_versions_note(
    scenario: &Scenario,
    world: &World,
    failed_at: Option<Time>,
) -> Option<RunNote> {
    let left_behind = world.run_status.hosts_left_behind.iter();
    let left_behind = left_behind.filter(|(_, since)| failed_at.is_none_or(|at| at >= *since));
    let names = left_behind.map(|(host, _)| world.env.hosts[*host].name());
    let names = names.collect::<Vec<_>>().join(" ");
    if names.is_empty() {
        return None;
    }
    let remedy = format!("`--set {}=100%` completes every upgrade", key_of(scenario, "stops_at"));
    let (kind, text) = if failed_at.is_some() {
        let text = format!(
            "the upgrade had stopped halfway, with the previous version still on {names}; if the \
             versions need not work together, {remedy}"
        );
        (NoteKind::Hint, text)
    } else {
        let text = format!(
            "the new version on the last hosts, in a seed whose upgrade stops halfway ({remedy})"
        );
        (NoteKind::Unchecked, text)
    };
    Some(RunNote::new(kind, world.now(), "", text))
}
