//! The entries of what a registry holds: nodes, workloads, faults, checks, metrics and events.

use std::collections::BTreeSet;

use host::settings::SettingField;
use record::event::ClientEvent;
use seed::registry::{Params, PropertyKind, Registry};

use super::entry::{Entry, Parameter, Part, Topic};
use super::programs::{self, Support};
use super::vacuity;

/// The keywords that a fault's `on` accepts (see `Selector`), with their descriptions.
static HOST_SELECTORS: [(&str, &str); 7] = [
    (
        "leader",
        "The host that most recently reported itself as leader, or no host if none does. In a \
         broker cluster this is the controller. To target a partition leader, use `there` with \
         an event that the leader emits, such as `produce_acked`.",
    ),
    ("follower", "A random live host that is not the leader."),
    ("one", "A random live host."),
    ("minority", "A random set of hosts: the largest that is less than half of them."),
    ("majority", "A random set of hosts: the smallest that is more than half of them."),
    ("each", "All live hosts, at the same time."),
    ("there", "The host that emitted the event which triggered the fault."),
];

pub(super) fn entries(registry: &Registry) -> Vec<Entry> {
    let groups = [nodes, injected_bugs, workloads, faults, checks, metrics, events, kinds_of_work];
    groups.iter().flat_map(|group| group(registry)).collect()
}

fn settings(fields: &[SettingField]) -> Part {
    Part::Parameters("Settings".into(), fields.iter().map(Parameter::of_setting).collect())
}

/// Creates an entry that says whether it applies to programs, where that is the exception.
fn entry_with_support(
    registry: &Registry,
    topic: Topic,
    kind: &str,
    name: &str,
    about: &str,
) -> Entry {
    let support = match programs::support(registry, topic, name) {
        Support::Yes if topic != Topic::Fault => "yes",
        Support::No if topic == Topic::Fault => "no",
        Support::WithRoles => "with `leader_when`",
        Support::Yes | Support::No => "",
    };
    Entry::new(topic, kind, name, about).with([Part::Fact("Applies to programs", support.into())])
}

fn nodes(registry: &Registry) -> Vec<Entry> {
    let entries = registry.nodes.iter().map(|node| {
        let mut fields = node.fields.clone();
        // It is an older spelling of `crash_model`.
        fields.retain(|field| node.word != programs::NODE || field.name != "journal");
        let bugs = node.plants.iter().map(|(bug, _)| *bug).collect();
        let events = BTreeSet::from_iter(node.events.concat()).into_iter().collect();
        Entry::new(Topic::Node, "node", node.word, node.about).with([
            settings(&fields),
            Part::Names("Default checks", Topic::Check, node.promises.to_vec()),
            Part::Names("Injected bugs (--plant)", Topic::InjectedBug, bugs),
            Part::Names("Events that can trigger a fault", Topic::Other, events),
        ])
    });
    entries.collect()
}

fn injected_bugs(registry: &Registry) -> Vec<Entry> {
    let bugs: BTreeSet<_> = registry.nodes.iter().flat_map(|node| node.plants).collect();
    let entries = bugs.into_iter().map(|bug @ (name, about)| {
        let nodes = registry.nodes.iter().filter(|node| node.plants.contains(bug));
        let nodes = Part::Names("Nodes", Topic::Node, nodes.map(|node| node.word).collect());
        Entry::new(Topic::InjectedBug, "injected bug (--plant)", name, about).with([nodes])
    });
    entries.collect()
}

fn workloads(registry: &Registry) -> Vec<Entry> {
    let entries = registry.workloads.iter().map(|workload| {
        entry_with_support(registry, Topic::Workload, "workload", workload.word, workload.about)
            .with(vacuity::rule_of(workload.word))
            .with([settings(&workload.fields)])
    });
    entries.collect()
}

fn faults(registry: &Registry) -> Vec<Entry> {
    let kinds = registry.faults.iter().map(|fault| {
        let target = fault.make(&Params::new()).ok().and_then(|fault| fault.usually_on());
        entry_with_support(registry, Topic::Fault, "fault", fault.word, fault.about)
            .in_section("Kinds")
            .with(target.map(|target| Part::Fact("Default of `on`", format!("`{target}`"))))
            .with([settings(&fault.fields)])
    });
    let selectors = HOST_SELECTORS.iter().map(|(name, about)| {
        Entry::new(Topic::Fault, "value of a fault's `on`", name, about)
            .in_section("Targets")
            .with(vacuity::rule_of(name))
    });
    let groups = trigger_event_groups(registry).into_iter();
    let events = groups.filter(|(emitters, _)| registry.node(emitters[0]).is_none());
    let events = events.flat_map(|(_, names)| names).collect();
    let about = "An event that fires a fault: `when = { event = \"syncing\", nth = \"1..12\" }`. A \
        disk emits `syncing` when an fsync starts, which is when the most can be lost, and \
        `synced`, `dir_synced` and `renamed` afterwards. Each node adds its own events. A trigger \
        is rejected if neither the simulator, the node nor the workloads emit its event.";
    let trigger = Entry::new(Topic::Fault, "term", "trigger", about)
        .in_section("Events")
        .with([Part::Names("Events of every scenario", Topic::Other, events)]);
    kinds.chain(selectors).chain([trigger]).collect()
}

fn checks(registry: &Registry) -> Vec<Entry> {
    let mut all = Vec::new();
    for (property, kind, section) in [
        (PropertyKind::Always, "check, always", "Always"),
        (PropertyKind::Eventually, "check, eventually", "Eventually"),
        (PropertyKind::Sometimes, "check, sometimes", "Sometimes"),
        (PropertyKind::Measures, "check, in every run", "In every run"),
    ] {
        for check in registry.checks.iter().filter(|check| check.claim == property) {
            // A check that requires an argument fails without one, and its error has an example.
            let argument = (check.make)(None).err().map(|why| Part::Fact("Argument", why.into()));
            let entry = entry_with_support(registry, Topic::Check, kind, check.word, check.about);
            all.push(entry.in_section(section).with(argument).with(vacuity::rule_of(check.word)));
        }
    }
    all
}

fn metrics(registry: &Registry) -> Vec<Entry> {
    let metrics = BTreeSet::from_iter(&registry.measures).into_iter();
    metrics
        .map(|(name, about)| entry_with_support(registry, Topic::Metric, "metric", name, about))
        .collect()
}

fn events(registry: &Registry) -> Vec<Entry> {
    let mut all = Vec::new();
    for (emitters, names) in trigger_event_groups(registry) {
        let emitters = emitters.join(", ");
        for name in names {
            let about = format!(
                "An event emitted by {emitters}. To trigger a fault on it, write when = \
                 {{ event = \"{name}\", nth = 1, after = \"1ms\" }}."
            );
            all.push(Entry::new(Topic::Other, "event", name, &about));
        }
    }
    all
}

fn kinds_of_work(registry: &Registry) -> Vec<Entry> {
    let entries = registry.calibrations.iter().map(|work| {
        let about = format!(
            "{} A profile sets its cost under [cost.{}]; `calibrate` measures it.",
            work.about, work.kind
        );
        Entry::new(Topic::Other, "kind of work", work.kind, &about)
    });
    entries.collect()
}

/// Returns the events that can trigger a fault, as (emitters, event names). Events with the same
/// emitters form one group.
pub(crate) fn trigger_event_groups(
    registry: &Registry,
) -> Vec<(Vec<&'static str>, Vec<&'static str>)> {
    let mut groups = Vec::<(Vec<&str>, Vec<&str>)>::new();
    let mut seen = BTreeSet::new();
    for word in registry.event_words().into_iter().filter(|word| seen.insert(*word)) {
        let nodes = registry.nodes.iter().filter(|n| n.events.concat().contains(&word));
        let mut emitters: Vec<&str> = nodes.map(|n| n.word).collect();
        if emitters.is_empty() {
            emitters.push(if ClientEvent::WORDS.contains(&word) { "clients" } else { "simulator" });
        }
        match groups.iter_mut().find(|(known, _)| *known == emitters) {
            Some((_, words)) => words.push(word),
            None => groups.push((emitters, vec![word])),
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_described_selector_parses() {
        for (word, _) in HOST_SELECTORS {
            assert_eq!(seed::plan::Selector::parse(word, 3).map(|s| s.show()), Ok(word.into()));
        }
    }
}
