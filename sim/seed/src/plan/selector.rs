//! The `on` key of a `[[fault]]`.

use util::{Invalid, invalid};

use super::names::is_host_name;

/// Selects the hosts that a fault targets (the `on` key).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selector {
    /// The host that most recently reported being the leader. For brokers, the controller.
    Leader,
    /// A random live host other than the leader. It may be a candidate.
    Follower,
    /// A random live host.
    One,
    /// A random set of hosts of the largest size that is less than half of the cluster.
    Minority,
    /// A random set of hosts of the smallest size that is more than half of the cluster.
    Majority,
    /// All live hosts simultaneously, as a single fault.
    Each,
    /// The host on which the triggering event occurred.
    There,
    /// The named hosts, in this order. If they come from `between`, a name may be `leader` or
    /// `follower`.
    Named(Vec<String>),
}

impl Selector {
    /// Parses a selector for a cluster of `nodes` hosts.
    pub fn parse(text: &str, nodes: u64) -> Result<Selector, Invalid> {
        Ok(match text {
            "leader" => Selector::Leader,
            "follower" => Selector::Follower,
            "one" => Selector::One,
            "minority" => Selector::Minority,
            "majority" => Selector::Majority,
            "each" => Selector::Each,
            "there" => Selector::There,
            _ => {
                let names: Vec<String> = text.split(',').map(|s| s.trim().to_string()).collect();
                if names.iter().any(|s| !is_host_name(s, nodes)) {
                    return Err(invalid!(
                        "unknown target `{text}`; expected leader, follower, one, minority, \
                         majority, each, there, {{GROUP}}, a client such as c1, or a host from n1 to n{nodes}"
                    ));
                }
                Selector::Named(names)
            }
        })
    }

    /// Formats the selector as it is written in a scenario.
    pub fn show(&self) -> String {
        match self {
            Selector::Leader => "leader".into(),
            Selector::Follower => "follower".into(),
            Selector::One => "one".into(),
            Selector::Minority => "minority".into(),
            Selector::Majority => "majority".into(),
            Selector::Each => "each".into(),
            Selector::There => "there".into(),
            Selector::Named(names) => names.join(","),
        }
    }
}
