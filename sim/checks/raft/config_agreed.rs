//! Checks that all nodes go through the same configurations in the same order, and that a
//! configuration takes effect only after its entry is committed. The voters may change only through
//! a joint configuration, so that any two consecutive majorities overlap.
//!
//! A node that boots or installs a snapshot reports the configuration at that log index, which must
//! be the one that was in effect there. Not checked: that only one change is in progress (see
//! `one_change_at_a_time`), and whether members stay reachable. Source: Ongaro's thesis, 4.3.

use std::collections::BTreeMap;

use raft_driver::event::RaftEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckDefinition;

use crate::common::entry::{always, without_argument};
use crate::common::node::node_name;
use crate::raft::configs::Config;
use crate::raft::group::of_group;

pub const WORD: CheckDefinition = always(
    "all nodes go through the same configurations, use each only after it is committed, and \
     change voters only through a joint configuration",
    without_argument::<ConfigAgreed>,
);

#[derive(Default)]
struct Group {
    committed: u64,
    /// The configuration that starts at each log index, and the host that first reported it.
    configs: BTreeMap<u64, (usize, Config)>,
}

/// The commit index and configurations of each group.
#[derive(Default)]
struct ConfigAgreed {
    groups: BTreeMap<u32, Group>,
}

/// Whether two configurations have the same members in the same roles.
fn has_same_members(a: &Config, b: &Config) -> bool {
    (a.voters, a.outgoing, a.learners) == (b.voters, b.outgoing, b.learners)
}

/// Whether `after` may directly follow `before`.
fn may_follow(before: &Config, after: &Config) -> bool {
    let enters = !before.is_joint() && after.outgoing == before.voters;
    let leaves = before.is_joint()
        && !after.is_joint()
        && (before.voters, before.learners) == (after.voters, after.learners);
    has_same_members(before, after) || enters || leaves
}

impl ConfigAgreed {
    fn group(&mut self, group: u32) -> &mut Group {
        self.groups.entry(group).or_default()
    }

    fn on_config(&mut self, id: u32, host: usize, config: Config) -> Result<(), Finding> {
        let group = self.group(id);
        let name = node_name(host);
        let of = of_group(id);
        let index = config.index;
        if index > group.committed {
            let text = format!(
                "{name} uses the configuration{of} at index {index}, but the commit index is \
                 only {}",
                group.committed
            );
            return Err(Finding::at(host, text));
        }
        let known = group.configs.get(&index).copied();
        if known.is_some_and(|(_, first)| has_same_members(&first, &config)) {
            return Ok(());
        }
        if let Some((other, _)) = known {
            let text = format!(
                "{name} and {} use different configurations{of} from index {index} on",
                node_name(other)
            );
            return Err(Finding { hosts: vec![host, other], text });
        }
        let before = group.configs.range(..index).next_back().map(|(_, (_, config))| config);
        // The leader reports each change before any node can report a later one.
        let is_newest = group.configs.range(index + 1..).next().is_none();
        let is_valid = before.is_none_or(|before| match is_newest {
            true => may_follow(before, &config),
            false => has_same_members(before, &config),
        });
        if is_valid {
            group.configs.insert(index, (host, config));
            return Ok(());
        }
        let text = format!(
            "{name} uses a configuration{of} at index {index} that cannot follow the \
             previous one"
        );
        Err(Finding::at(host, text))
    }
}

impl Check for ConfigAgreed {
    hears!(RaftEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        let Some(event) = fact.get::<RaftEvent>() else { return Ok(()) };
        if let RaftEvent::Committed { group, index, .. } = event {
            let known = &mut self.group(*group).committed;
            *known = (*index).max(*known);
        }
        match Config::from_event(event) {
            Some(config) => self.on_config(event.group(), fact.host, config),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(index: u64, voters: u64, outgoing: u64, learners: u64) -> Config {
        Config { index, voters, outgoing, learners }
    }

    /// Returns a check in which n1 has seen the voters change from n1, n2, n3 to n3, n4, n5.
    fn after_change() -> ConfigAgreed {
        let mut check = ConfigAgreed::default();
        check.on_config(1, 0, config(0, 0b111, 0, 0)).unwrap();
        check.group(1).committed = 20;
        check.on_config(1, 0, config(10, 0b11100, 0b111, 0b10)).unwrap();
        check.on_config(1, 0, config(12, 0b11100, 0, 0b10)).unwrap();
        check
    }

    #[test]
    fn same_sequence_and_matching_snapshots_pass() {
        let mut check = after_change();
        check.on_config(1, 1, config(0, 0b111, 0, 0)).unwrap();
        check.on_config(1, 1, config(10, 0b11100, 0b111, 0b10)).unwrap();
        check.on_config(1, 3, config(11, 0b11100, 0b111, 0b10)).unwrap();
        check.on_config(1, 4, config(17, 0b11100, 0, 0b10)).unwrap();
        check.on_config(1, 2, config(4, 0b111, 0, 0)).unwrap();
    }

    #[test]
    fn uncommitted_configuration_fails() {
        let finding = after_change().on_config(1, 2, config(21, 0b11111, 0b11100, 0)).unwrap_err();
        let text = "n3 uses the configuration at index 21, but the commit index is only 20";
        assert_eq!(finding.text, text);
    }

    #[test]
    fn disagreement_and_invalid_transitions_fail() {
        assert!(after_change().on_config(1, 1, config(10, 0b11101, 0b111, 0)).is_err());
        let direct = after_change().on_config(1, 0, config(15, 0b111, 0, 0)).unwrap_err();
        assert!(direct.text.contains("cannot follow the previous one"), "{}", direct.text);
        assert!(
            after_change().on_config(1, 0, config(15, 0b111, 0b110, 0)).is_err(),
            "the outgoing voters differ"
        );
        let learner = config(15, 0b11110, 0, 0);
        assert!(
            after_change().on_config(1, 0, learner).is_err(),
            "a learner became a voter directly"
        );
        let late = after_change().on_config(1, 4, config(11, 0b11100, 0, 0b10)).unwrap_err();
        assert_eq!(late.hosts, [4]);
    }
}
