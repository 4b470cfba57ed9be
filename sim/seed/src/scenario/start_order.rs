//! Validates `depends_on`, so that every host can start.

use std::collections::{BTreeMap, BTreeSet};

use config::doc::SettingsReader;
use host::simulated::services::ServiceSpec;

use crate::registry::unknown_name_error;

pub(super) fn validate(
    r: &mut SettingsReader<'_>,
    specs: &[ServiceSpec],
    groups_by_host: &BTreeMap<String, String>,
) {
    // Hosts without a group have the empty name.
    let mut awaited = BTreeMap::<&str, BTreeSet<&str>>::new();
    for (number, spec) in (1..).zip(specs) {
        let group = groups_by_host.get(&format!("n{number}")).map_or("", String::as_str);
        awaited.insert(group, spec.dependencies.0.iter().map(|(name, _)| name.as_str()).collect());
    }
    let mut report = |group: &str, why: String| {
        let own = Some(format!("cluster.group.{group}.depends_on"));
        let key = own.filter(|key| r.doc.get(key).is_some());
        r.add_problem(key.as_deref().unwrap_or("cluster.config.depends_on"), why);
    };
    let groups: BTreeSet<&str> = groups_by_host.values().map(String::as_str).collect();
    for (group, others) in &awaited {
        if let Some(unknown) = others.difference(&groups).next() {
            return report(group, unknown_name_error("group", unknown, groups.iter().copied()));
        }
    }
    while let Some((&free, _)) = awaited.iter().find(|(_, others)| others.is_empty()) {
        awaited.remove(free);
        awaited.values_mut().for_each(|others| _ = others.remove(free));
    }
    let stuck: Vec<&str> = awaited.into_keys().filter(|group| !group.is_empty()).collect();
    if let Some(first) = stuck.first() {
        report(
            first,
            format!("a cycle of dependencies keeps `{}` from starting", stuck.join("`, `")),
        );
    }
}
