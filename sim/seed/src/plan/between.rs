//! The `between` key of a link fault: explicit groups of hosts. The fault affects exactly the links
//! from one group to another. `["n1", "n3"]` is two groups of one host, so a single link, and
//! `[["n1", "n2"], ["n3"]]` is a partition. In the string form that plan files and `--set` use,
//! commas separate groups and spaces separate hosts.
//!
//! The fault's host list has the named hosts in order, so a saved plan records which host `leader`
//! was.

use std::collections::BTreeSet;

use config::doc::{EffectiveSetting, RawValue, SettingsReader};
use host::settings::Setting;
use util::{Invalid, invalid};

use super::names::is_host_name;

/// Names that are resolved to hosts when the fault fires.
const HOST_ROLE_KEYWORDS: [&str; 2] = ["leader", "follower"];

/// Groups of host names. Empty if the fault selects its hosts with `on`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostGroups(pub Vec<Vec<String>>);

impl Setting for HostGroups {
    const KIND: &'static str = "groups of hosts";

    fn parse(text: &str, _: &'static str) -> Result<HostGroups, Invalid> {
        if text.trim().is_empty() {
            return Ok(HostGroups::default());
        }
        let names = |group: &str| group.split_whitespace().map(str::to_string).collect();
        let groups: Vec<Vec<String>> = text.split(',').map(names).collect();
        if groups.len() < 2 || groups.iter().any(Vec::is_empty) {
            return Err(
                r#"expected two or more host groups: ["n1", "n3"] or [["n1", "n2"], ["n3"]]"#
                    .into(),
            );
        }
        let mut seen = BTreeSet::new();
        match groups.iter().flatten().find(|name| *name != "follower" && !seen.insert(*name)) {
            Some(name) => Err(invalid!("`{name}` is listed twice")),
            None => Ok(HostGroups(groups)),
        }
    }

    fn show(&self) -> String {
        self.0.iter().map(|group| group.join(" ")).collect::<Vec<_>>().join(",")
    }
}

impl HostGroups {
    /// Splits `hosts`, the resolved hosts in order, into the groups.
    pub fn split_hosts<'a>(&self, mut hosts: &'a [usize]) -> Vec<&'a [usize]> {
        let take = |group: &Vec<String>| {
            let (members, rest) = hosts.split_at(group.len().min(hosts.len()));
            hosts = rest;
            members
        };
        self.0.iter().map(take).collect()
    }

    /// Reads the key `name` of a `[[fault]]`, written as a string, a list or a list of lists.
    pub(super) fn read(
        r: &mut SettingsReader<'_>,
        section: &str,
        name: &str,
        nodes: u64,
    ) -> Option<HostGroups> {
        let key = r.declare_key(section, name);
        let nested = (0..).map_while(|i| r.doc.get(&format!("{key}.{i}")));
        let (items, separator): (Vec<_>, _) = match r.doc.get(&key) {
            Some(item) => (vec![item], ","),
            None => (nested.collect(), " "),
        };
        let origin = items.first()?.place.clone();
        let text = |item: &config::doc::LocatedValue| match &item.value {
            RawValue::One(text) => text.clone(),
            RawValue::Many(names) => names.join(separator),
        };
        let value = items.into_iter().map(text).collect::<Vec<_>>().join(",");
        r.accept_below(&key);
        let groups = HostGroups::parse(&value, "").and_then(|groups| groups.validate_hosts(nodes));
        r.effective.push(EffectiveSetting { key: key.clone(), value, origin });
        for other in ["on", "others"].map(|name| format!("{section}.{name}")) {
            if r.doc.get(&other).is_some() {
                r.add_problem(
                    &other,
                    format!("`{name}` already selects the hosts; remove this key"),
                );
            }
        }
        r.effective
            .retain(|e| e.key != format!("{section}.on") && e.key != format!("{section}.others"));
        groups.map_err(|why| r.add_problem(&key, why)).ok()
    }

    fn validate_hosts(self, nodes: u64) -> Result<HostGroups, Invalid> {
        let known = |name: &String| {
            HOST_ROLE_KEYWORDS.contains(&name.as_str()) || is_host_name(name, nodes)
        };
        match self.0.iter().flatten().find(|name| !known(name)) {
            Some(name) => {
                Err(invalid!("`{name}` is not leader, follower, or a host from n1 to n{nodes}"))
            }
            None if self.0.is_empty() => {
                Err("no hosts are listed; expected at least two groups, such as [\"n1\", \"n3\"]"
                    .into())
            }
            None => Ok(self),
        }
    }
}
