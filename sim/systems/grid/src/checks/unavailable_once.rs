//! Checks that a node logs "all peers are unavailable" once per group, not once per late command,
//! so that counting these warnings counts partitions. With one replica no other peer can respond,
//! so a node warns at most once per group and boot. Scenarios with more replicas do not use this
//! check. Source: Apache Ignite 3, `RaftGroupServiceImpl`.

use std::collections::BTreeSet;

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use grid::event::GridEvent;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a node warns at most once per boot that a single-replica group is unavailable",
    make_without_argument::<UnavailableWarnedOnce>,
);

#[derive(Default)]
struct UnavailableWarnedOnce {
    seen_warnings: BTreeSet<(usize, u32, u32)>,
}

impl UnavailableWarnedOnce {
    fn on_warning(&mut self, host: usize, boot: u32, group: u32) -> Result<(), Finding> {
        if self.seen_warnings.insert((host, boot, group)) {
            return Ok(());
        }
        let name = node_name(host);
        let text = format!("{name} warned again that all peers of group {group} are unavailable");
        Err(Finding::on_host(host, text))
    }
}

impl Check for UnavailableWarnedOnce {
    hears!(GridEvent);
    compares!(|check| check.seen_warnings.len() as u64);
    violation_code!("warned_again");

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        match observed.get() {
            Some(GridEvent::PeersUnavailable { group }) => {
                self.on_warning(observed.host, observed.boot, *group)
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_warning_per_node_group_and_boot() {
        let mut check = UnavailableWarnedOnce::default();
        check.on_warning(0, 1, 5).unwrap();
        check.on_warning(0, 1, 6).unwrap();
        check.on_warning(1, 1, 5).unwrap();
        check.on_warning(0, 2, 5).unwrap();
        assert!(check.on_warning(0, 1, 5).is_err());
    }
}
