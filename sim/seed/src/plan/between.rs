//! `between` of a fault on links: groups of hosts, drawn by hand. Every link from one group to another is
//! hit, and no other. `["n1", "n3"]` are two groups of one, so that is one link; `[["n1", "n2"], ["n3"]]` is
//! a partition. In one piece, as plans and `--set` have it, commas part groups and spaces their hosts.
//!
//! The fault's hosts are those that are named, in this order; so a plan that was kept says who `leader` was.

use std::collections::BTreeSet;

use host::settings::Setting;

use super::names::is_node;
use crate::doc::{Effective, Reader, Value};

/// Names that are resolved when the fault strikes.
const ROLES: [&str; 2] = ["leader", "follower"];

/// Groups of hosts by name; none if the fault goes by `on`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Between(pub Vec<Vec<String>>);

impl Setting for Between {
    const KIND: &'static str = "groups of hosts";

    fn parse(text: &str, _: &'static str) -> Result<Between, String> {
        if text.trim().is_empty() {
            return Ok(Between::default());
        }
        let names = |group: &str| group.split_whitespace().map(str::to_string).collect();
        let groups: Vec<Vec<String>> = text.split(',').map(names).collect();
        if groups.len() < 2 || groups.iter().any(Vec::is_empty) {
            return Err(
                r#"two sides at least: ["n1", "n3"], or [["n1", "n2"], ["n3"]]"#.to_string()
            );
        }
        let mut seen = BTreeSet::new();
        match groups.iter().flatten().find(|name| *name != "follower" && !seen.insert(*name)) {
            Some(name) => Err(format!("`{name}` stands twice")),
            None => Ok(Between(groups)),
        }
    }

    fn show(&self) -> String {
        self.0.iter().map(|group| group.join(" ")).collect::<Vec<_>>().join(",")
    }
}

impl Between {
    /// The groups, with the hosts that their names came to mean.
    pub fn groups<'a>(&self, mut hosts: &'a [usize]) -> Vec<&'a [usize]> {
        let take = |group: &Vec<String>| {
            let (these, rest) = hosts.split_at(group.len().min(hosts.len()));
            hosts = rest;
            these
        };
        self.0.iter().map(take).collect()
    }

    /// What a `[[fault]]` says under that name, however it is written.
    pub(super) fn read(
        r: &mut Reader<'_>,
        section: &str,
        name: &str,
        nodes: u64,
    ) -> Option<Between> {
        let key = r.expect(section, name);
        let nested = (0..).map_while(|i| r.doc.get(&format!("{key}.{i}")));
        let (items, joint): (Vec<_>, _) = match r.doc.get(&key) {
            Some(item) => (vec![item], ","),
            None => (nested.collect(), " "),
        };
        let origin = items.first()?.place.clone();
        let text = |item: &crate::doc::Item| match &item.value {
            Value::One(text) => text.clone(),
            Value::Many(names) => names.join(joint),
        };
        let value = items.into_iter().map(text).collect::<Vec<_>>().join(",");
        r.accept_below(&key);
        let between = Between::parse(&value, "").and_then(|between| between.fitting(nodes));
        r.effective.push(Effective { key: key.clone(), value, origin });
        for other in ["on", "others"].map(|name| format!("{section}.{name}")) {
            if r.doc.get(&other).is_some() {
                r.problem(&other, format!("`{name}` says whom it hits; leave this out"));
            }
        }
        r.effective
            .retain(|e| e.key != format!("{section}.on") && e.key != format!("{section}.others"));
        between.map_err(|why| r.problem(&key, why)).ok()
    }

    fn fitting(self, nodes: u64) -> Result<Between, String> {
        let known = |name: &String| ROLES.contains(&name.as_str()) || is_node(name, nodes);
        match self.0.iter().flatten().find(|name| !known(name)) {
            Some(name) => {
                Err(format!("`{name}` is not leader, follower, or a host n1 to n{nodes}"))
            }
            None if self.0.is_empty() => Err("it names nobody".to_string()),
            None => Ok(self),
        }
    }
}
