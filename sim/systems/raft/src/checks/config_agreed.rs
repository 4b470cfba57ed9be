//! Checks that all nodes go through the same configurations in the same order, and that a
//! configuration takes effect only after its entry is committed. The voters may change only through
//! a joint configuration, so that any two consecutive majorities overlap.
//!
//! A node that boots or installs a snapshot reports the configuration at that log index, which must
//! be the one that was in effect there. Not checked: that only one change is in progress (see
//! `one_change_at_a_time`), and whether members stay reachable. Source: Ongaro's thesis, 4.3.

use std::collections::BTreeMap;

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use raft_driver::event::RaftEvent;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::configs::RaftMembership;
use crate::checks::group::format_group_suffix;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "all nodes go through the same configurations, use each only after it is committed, and \
     change voters only through a joint configuration",
    make_without_argument::<ConfigAgreed>,
);

#[derive(Default)]
struct GroupConfigHistory {
    commit_index: u64,
    /// The configuration that starts at each log index, and the host that first reported it.
    by_log_index: BTreeMap<u64, (usize, RaftMembership)>,
}

/// The commit index and configurations of each group.
#[derive(Default)]
struct ConfigAgreed {
    groups: BTreeMap<u32, GroupConfigHistory>,
    compared_count: u64,
    broken_rule: &'static str,
}

/// Whether two configurations have the same members in the same roles.
fn has_same_member_roles(a: &RaftMembership, b: &RaftMembership) -> bool {
    (a.voter_mask, a.outgoing_voter_mask, a.learner_mask)
        == (b.voter_mask, b.outgoing_voter_mask, b.learner_mask)
}

/// Whether `after` may directly follow `before`.
fn is_valid_config_change(before: &RaftMembership, after: &RaftMembership) -> bool {
    let enters = !before.is_joint() && after.outgoing_voter_mask == before.voter_mask;
    let leaves = before.is_joint()
        && !after.is_joint()
        && (before.voter_mask, before.learner_mask) == (after.voter_mask, after.learner_mask);
    has_same_member_roles(before, after) || enters || leaves
}

impl ConfigAgreed {
    fn group_mut(&mut self, group: u32) -> &mut GroupConfigHistory {
        self.groups.entry(group).or_default()
    }

    fn on_config(&mut self, id: u32, host: usize, config: RaftMembership) -> Result<(), Finding> {
        self.compared_count += 1;
        let group = self.groups.entry(id).or_default();
        let name = node_name(host);
        let of = format_group_suffix(id);
        let index = config.log_index;
        if index > group.commit_index {
            self.broken_rule = "uncommitted";
            let text = format!(
                "{name} uses the configuration{of} at index {index}, but the commit index is \
                 only {}",
                group.commit_index
            );
            return Err(Finding::on_host(host, text));
        }
        let known = group.by_log_index.get(&index).copied();
        if known.is_some_and(|(_, first)| has_same_member_roles(&first, &config)) {
            return Ok(());
        }
        if let Some((other, _)) = known {
            self.broken_rule = "different_configurations";
            let text = format!(
                "{name} and {} use different configurations{of} from index {index} on",
                node_name(other)
            );
            return Err(Finding { hosts: vec![host, other], text });
        }
        let before = group.by_log_index.range(..index).next_back().map(|(_, (_, config))| config);
        // The leader reports each change before any node can report a later one.
        let is_newest = group.by_log_index.range(index + 1..).next().is_none();
        let is_valid = before.is_none_or(|before| match is_newest {
            true => is_valid_config_change(before, &config),
            false => has_same_member_roles(before, &config),
        });
        if is_valid {
            group.by_log_index.insert(index, (host, config));
            return Ok(());
        }
        self.broken_rule = "invalid_change";
        let text = format!(
            "{name} uses a configuration{of} at index {index} that cannot follow the \
             previous one"
        );
        Err(Finding::on_host(host, text))
    }
}

impl Check for ConfigAgreed {
    hears!(RaftEvent);
    compares!(|check| check.compared_count);
    violation_code!(|check| check.broken_rule);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        let Some(event) = observed.get::<RaftEvent>() else { return Ok(()) };
        if let RaftEvent::Committed { group, index, .. } = event {
            let known = &mut self.group_mut(*group).commit_index;
            *known = (*index).max(*known);
        }
        match RaftMembership::from_event(event) {
            Some(config) => self.on_config(event.group(), observed.host, config),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn membership_config(
        log_index: u64,
        voter_mask: u64,
        outgoing_voter_mask: u64,
        learner_mask: u64,
    ) -> RaftMembership {
        RaftMembership { log_index, voter_mask, outgoing_voter_mask, learner_mask }
    }

    /// Returns a check in which n1 has seen the voters change from n1, n2, n3 to n3, n4, n5.
    fn fixture_after_voter_change() -> ConfigAgreed {
        let mut check = ConfigAgreed::default();
        check.on_config(1, 0, membership_config(0, 0b111, 0, 0)).unwrap();
        check.group_mut(1).commit_index = 20;
        check.on_config(1, 0, membership_config(10, 0b11100, 0b111, 0b10)).unwrap();
        check.on_config(1, 0, membership_config(12, 0b11100, 0, 0b10)).unwrap();
        check
    }

    #[test]
    fn same_sequence_and_matching_snapshots_pass() {
        let mut check = fixture_after_voter_change();
        check.on_config(1, 1, membership_config(0, 0b111, 0, 0)).unwrap();
        check.on_config(1, 1, membership_config(10, 0b11100, 0b111, 0b10)).unwrap();
        check.on_config(1, 3, membership_config(11, 0b11100, 0b111, 0b10)).unwrap();
        check.on_config(1, 4, membership_config(17, 0b11100, 0, 0b10)).unwrap();
        check.on_config(1, 2, membership_config(4, 0b111, 0, 0)).unwrap();
    }

    #[test]
    fn uncommitted_configuration_fails() {
        let finding = fixture_after_voter_change()
            .on_config(1, 2, membership_config(21, 0b11111, 0b11100, 0))
            .unwrap_err();
        let text = "n3 uses the configuration at index 21, but the commit index is only 20";
        assert_eq!(finding.text, text);
    }

    #[test]
    fn disagreement_and_invalid_transitions_fail() {
        assert!(
            fixture_after_voter_change()
                .on_config(1, 1, membership_config(10, 0b11101, 0b111, 0))
                .is_err()
        );
        let direct = fixture_after_voter_change()
            .on_config(1, 0, membership_config(15, 0b111, 0, 0))
            .unwrap_err();
        assert!(direct.text.contains("cannot follow the previous one"), "{}", direct.text);
        assert!(
            fixture_after_voter_change()
                .on_config(1, 0, membership_config(15, 0b111, 0b110, 0))
                .is_err(),
            "the outgoing voters differ"
        );
        let learner = membership_config(15, 0b11110, 0, 0);
        assert!(
            fixture_after_voter_change().on_config(1, 0, learner).is_err(),
            "a learner became a voter directly"
        );
        let late = fixture_after_voter_change()
            .on_config(1, 4, membership_config(11, 0b11100, 0, 0b10))
            .unwrap_err();
        assert_eq!(late.hosts, [4]);
    }
}
