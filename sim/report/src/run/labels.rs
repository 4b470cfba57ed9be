//! The names by which reports show hosts: `n2`, followed by its group if it has one.

use std::collections::BTreeMap;

use kernel::scenario::Scenario;
use serde::Serialize;

/// The group of each host that has one.
#[derive(Clone, Debug, Default, Serialize)]
pub struct HostLabels(BTreeMap<String, String>);

impl HostLabels {
    /// Reads the groups of `scenario`.
    pub fn of(scenario: &Scenario) -> HostLabels {
        HostLabels(kernel::internal::groups_by_host(scenario))
    }

    /// Returns `n2/db` for the host `n2` of the group `db`.
    pub fn label(&self, host: &str) -> String {
        self.0.get(host).map_or(host.to_string(), |group| format!("{host}/{group}"))
    }

    /// The hosts of the group `name`, or `name` itself if there is no such group.
    pub fn hosts_of(&self, name: &str) -> Vec<String> {
        let members = self.0.iter().filter(|(_, group)| *group == name);
        let hosts: Vec<String> = members.map(|(host, _)| host.clone()).collect();
        if hosts.is_empty() { vec![name.to_string()] } else { hosts }
    }

    /// Labels the hosts in a text of the simulator, such as the description of a fault.
    pub(crate) fn label_all(&self, text: &str) -> String {
        let label = |part: &str| {
            let word = part.trim_end_matches([' ', ',']);
            self.label(word) + &part[word.len()..]
        };
        text.split_inclusive([' ', ',']).map(label).collect()
    }

    /// Labels the host with which a sentence starts. The rest may be the user's text.
    pub(crate) fn label_subject(&self, text: &str) -> String {
        let (subject, rest) = text.split_at(text.find([' ', ':']).unwrap_or(0));
        self.label(subject) + rest
    }

    /// The labels of all hosts that have a group, in the order of their numbers.
    pub(crate) fn legend(&self) -> Option<String> {
        let mut hosts: Vec<&String> = self.0.keys().collect();
        hosts.sort_by_key(|host| host.len());
        let labels: Vec<String> = hosts.into_iter().map(|host| self.label(host)).collect();
        (!labels.is_empty()).then(|| labels.join(", "))
    }
}
