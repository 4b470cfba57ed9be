//! That all peers of a group are unavailable is said once by each node that asks it, not once for each
//! command that is late: whoever counts these warnings counts partitions. With one replica nobody else can
//! answer, so a node says it at most once for a group in a boot. Scenarios with more replicas do not use
//! this. Source: Apache Ignite 3, `RaftGroupServiceImpl`.

use std::collections::BTreeSet;

use grid::event::GridEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::common::node::node;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "a node says at most once in a boot that nobody of a group with one replica answers",
    plain::<UnavailableOnce>,
);

#[derive(Default)]
struct UnavailableOnce {
    said: BTreeSet<(usize, u32, u32)>,
}

impl UnavailableOnce {
    fn says(&mut self, host: usize, boot: u32, group: u32) -> Result<(), Finding> {
        match self.said.insert((host, boot, group)) {
            true => Ok(()),
            false => {
                let name = node(host);
                let text = format!("{name} says again that no peer of group {group} answers");
                Err(Finding::at(host, text))
            }
        }
    }
}

impl Check for UnavailableOnce {
    hears!(GridEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        match fact.get() {
            Some(GridEvent::PeersUnavailable { group }) => self.says(fact.host, fact.boot, *group),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn once_for_each_node_group_and_boot() {
        let mut check = UnavailableOnce::default();
        check.says(0, 1, 5).unwrap();
        check.says(0, 1, 6).unwrap();
        check.says(1, 1, 5).unwrap();
        check.says(0, 2, 5).unwrap();
        assert!(check.says(0, 1, 5).is_err());
    }
}
