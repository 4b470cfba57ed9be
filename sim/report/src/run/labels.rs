//! The names by which reports show hosts: `n2`, followed by its group if it has one.

use std::collections::BTreeMap;

use seed::scenario::Scenario;
use serde::Serialize;

/// What precedes the output of a program or a node in a sentence of the simulator.
const QUOTED_OUTPUT_MARKERS: [&str; 6] =
    ["\n", "its last line: ", " exited with ", " killed by ", "panic", " refuses: "];

/// The group of each host that has one.
#[derive(Clone, Debug, Default, Serialize)]
pub struct HostLabels(BTreeMap<String, String>);

impl HostLabels {
    /// Reads the groups of `scenario`.
    pub fn of(scenario: &Scenario) -> HostLabels {
        HostLabels(scenario.groups_by_host())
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

    /// Labels the hosts in a sentence that may quote the user's keys, values and output, which stay as
    /// they are. So do further lines.
    pub(crate) fn label_sentence(&self, text: &str) -> String {
        let end = QUOTED_OUTPUT_MARKERS.iter().filter_map(|marker| text.find(marker)).min();
        let (sentence, output) = text.split_at(end.unwrap_or(text.len()));
        let is_in_word = |c: char| c.is_alphanumeric() || "-_./".contains(c);
        let mut labelled = String::new();
        let mut open_quote = None;
        for part in sentence.split_inclusive(|c| !is_in_word(c)) {
            let word = part.trim_end_matches(|c| !is_in_word(c)).trim_end_matches('.');
            labelled += &if open_quote.is_none() { self.label(word) } else { word.to_string() };
            labelled += &part[word.len()..];
            match part.chars().last().filter(|c| matches!(c, '"' | '`')) {
                quote if open_quote.is_none() => open_quote = quote,
                quote if open_quote == quote => open_quote = None,
                _ => {}
            }
        }
        labelled + output
    }

    /// The labels of all hosts that have a group, in the order of their numbers.
    pub fn legend(&self) -> Option<String> {
        let mut hosts: Vec<&String> = self.0.keys().collect();
        hosts.sort_by_key(|host| host.len());
        let labels: Vec<String> = hosts.into_iter().map(|host| self.label(host)).collect();
        (!labels.is_empty()).then(|| labels.join(", "))
    }
}

#[test]
fn hosts_are_labelled_but_not_in_the_text_of_the_user() {
    let labels =
        HostLabels([("n1", "api"), ("n2", "db")].map(|(a, b)| (a.into(), b.into())).into());
    for (text, labelled) in [
        ("c1 found that n1:80 lags n2.", "c1 found that n1/api:80 lags n2/db."),
        ("n2's write \"n1\" to n1.wal, n1/api, n12", "n2/db's write \"n1\" to n1.wal, n1/api, n12"),
        ("n1: the program exited with 1: no n2", "n1/api: the program exited with 1: no n2"),
        ("`--gdb n1` stops n1\nn2", "`--gdb n1` stops n1/api\nn2"),
    ] {
        assert_eq!(labels.label_sentence(text), labelled);
    }
}
