//! Reads the `[[fault]]` entries, and validates them against the scenario's node and workloads.

use std::sync::Arc;

use config::doc::SettingsReader;
use host::settings::Setting;
use util::{Invalid, invalid};

use super::Cluster;
use crate::fault::NodeSettingOverrides;
use crate::fault::properties::Facility;
use crate::plan::{FaultSpec, Selector, Swarm, Timing, client_index};
use crate::registry::{Params, Registry, simulator_event_names};
use crate::trigger::TriggerSource;
use crate::workload::Workload;
use crate::world::{DiskEvent, GuessEvent};

/// `config` has the node's settings.
pub(super) fn read_faults(
    r: &mut SettingsReader<'_>,
    registry: &Registry,
    cluster: &Cluster,
    config: &Params,
    swarm: &Swarm,
) -> Vec<FaultSpec> {
    let node = registry.node(&cluster.node.0).filter(|_| r.problems.is_empty());
    let count = r.declare_and_count_tables("fault");
    let read = |i| {
        let mut entry = FaultSpec::read(r, registry, i, cluster.hosts, swarm)?;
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

/// Rejects a trigger that waits for a guess which the run does not make.
pub(super) fn validate_guess_triggers(
    r: &mut SettingsReader<'_>,
    entries: &[FaultSpec],
    guesses_leader: bool,
) {
    let awaits_guess = |entry: &FaultSpec| {
        let event = entry.timing.source().and_then(TriggerSource::required_event);
        event.is_some_and(|event| GuessEvent::WORDS.contains(&event))
    };
    // An invalid entry is missing from its list, which shifts the others.
    if let Some(index) = entries.iter().position(awaits_guess)
        && !guesses_leader
        && r.problems.is_empty()
    {
        let text = "this event needs `guess_leader = true` at the top level";
        r.add_problem(&format!("fault.{index}.when.event"), text);
    }
}

pub(super) fn has_name_faults(registry: &Registry, entries: &[FaultSpec]) -> bool {
    entries.iter().any(|it| registry.fault_properties(&it.kind).acts_on == Some(Facility::Names))
}

/// Checks the clients that faults and their triggers name.
pub(super) fn validate_client_targets(
    r: &mut SettingsReader<'_>,
    entries: &[FaultSpec],
    workloads: &[Arc<dyn Workload>],
) {
    // An invalid entry is missing from its list, which shifts the others.
    if !r.problems.is_empty() {
        return;
    }
    for (index, entry) in entries.iter().enumerate() {
        let names =
            |on: &Selector| if let Selector::Named(it) = on { it.clone() } else { Vec::new() };
        let mut hosts: Vec<_> =
            entry.alternative_targets.iter().chain([&entry.on]).flat_map(names).collect();
        if let Timing::Triggered { on: Some(host), .. } = &entry.timing {
            hosts.push(host.clone());
        }
        if let Err(why) = hosts.iter().try_for_each(|host| check_client_target(host, workloads)) {
            r.add_problem(&format!("fault.{index}.on"), why);
        }
    }
}

/// Fails if `host` has the name of a client, but no fault can target it.
pub(crate) fn check_client_target(
    host: &str,
    workloads: &[Arc<dyn Workload>],
) -> Result<(), Invalid> {
    let Some(index) = client_index(host) else { return Ok(()) };
    let clients = workloads.iter().flat_map(|it| (0..it.clients()).map(|_| it.accepts_faults()));
    match clients.clone().nth(index) {
        Some(true) => Ok(()),
        Some(false) => Err(invalid!(
            "{host} is not a client of the workload `program` in the load phase, so faults cannot target it"
        )),
        None => Err(invalid!("unknown host `{host}`; the clients are c1 to c{}", clients.count())),
    }
}
