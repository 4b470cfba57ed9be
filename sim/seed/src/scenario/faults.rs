//! Reads the `[[fault]]` entries, and validates them against the scenario's node and workloads.

use host::settings::Setting;

use super::Cluster;
use crate::doc::SettingsReader;
use crate::fault::NodeSettingOverrides;
use crate::plan::{FaultEntry, Swarm, Timing};
use crate::registry::{Params, Registry, simulator_event_names};
use crate::trigger::TriggerSource;
use crate::world::DiskEvent;

/// `config` has the node's settings.
pub(super) fn read_faults(
    r: &mut SettingsReader<'_>,
    registry: &Registry,
    cluster: &Cluster,
    config: &Params,
    swarm: &Swarm,
) -> Vec<FaultEntry> {
    let node = registry.node(&cluster.node.0).filter(|_| r.problems.is_empty());
    let count = r.declare_and_count_tables("fault");
    let read = |i| {
        let mut entry = FaultEntry::read(r, registry, i, cluster.hosts, swarm)?;
        // A node may have had an event of this name before disks did.
        if let Timing::Triggered { source, .. } = &mut entry.timing
            && let TriggerSource::Disk(event @ DiskEvent::Syncing) = *source
            && node.is_some_and(|node| node.events.concat().contains(&event.name()))
        {
            *source = TriggerSource::Event(event.name().into());
        }
        let event = entry.timing.source().and_then(|source| source.required_event());
        if let Some(why) = event.and_then(|event| why_never_recorded(r, registry, cluster, event)) {
            r.add_problem(&format!("fault.{i}.when.event"), why);
        }
        // The node must accept any settings that the fault changes.
        let fields = registry.fault(&entry.kind)?.fields.iter();
        let fields = fields.filter(|field| field.kind == NodeSettingOverrides::KIND);
        for (name, text) in fields.filter_map(|field| entry.params.get_key_value(field.name)) {
            for changes in
                text.split('|').filter_map(|one| NodeSettingOverrides::parse(one, "").ok())
            {
                if let Some(Err(why)) =
                    node.map(|node| node.make_with_overrides(config, &changes.0))
                {
                    r.add_problem(&format!("fault.{i}.{name}"), why);
                }
            }
        }
        Some(entry)
    };
    (0..count).filter_map(read).collect()
}

/// Explains why a trigger cannot fire, if `event` is only an event of other kinds of nodes.
fn why_never_recorded(
    r: &SettingsReader<'_>,
    registry: &Registry,
    cluster: &Cluster,
    event: &str,
) -> Option<String> {
    let node = registry.node(&cluster.node.0)?;
    let contains_event = |events: &[&[&str]]| events.concat().contains(&event);
    let kinds =
        r.effective.iter().filter(|e| e.key.starts_with("workload.") && e.key.ends_with(".kind"));
    let mut workloads = kinds.filter_map(|kind| registry.workload(&kind.value));
    if contains_event(node.events)
        || simulator_event_names().any(|name| name == event)
        || workloads.any(|workload| contains_event(workload.events))
    {
        return None;
    }
    let other = registry.nodes.iter().find(|other| contains_event(other.events))?;
    let events = node.events.concat().join(", ");
    Some(format!(
        "this fault can never fire: `{event}` is an event of `{}` nodes; `{}` nodes record: {}",
        other.word,
        node.word,
        if events.is_empty() { "no events" } else { &events }
    ))
}
