//! Checks that a group makes one membership change at a time: no configuration entry is appended to
//! a log that has an uncommitted one. Two concurrent changes could create disjoint majorities.
//!
//! An entry counts as committed once any node has reported it so. The violation is reported when
//! the leader appends the entry, before it does any damage. `config_agreed` checks the contents of
//! the changes. Source: Ongaro's thesis, 4.1, and the 2015 correction to single-server changes;
//! etcd's `pendingConfIndex`.

use std::collections::BTreeMap;

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use raft_driver::event::RaftEvent;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::group::format_group_suffix;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "no membership change is appended to a log while an earlier one in it is uncommitted",
    make_without_argument::<OneConfigChangeAtATime>,
);

#[derive(Default)]
struct GroupConfigChanges {
    /// The highest commit index that any node has reported.
    commit_index: u64,
    /// The indexes of the configuration entries in each node's log.
    log_indexes_by_host: BTreeMap<usize, Vec<u64>>,
}

/// The membership changes and commit index of each group.
#[derive(Default)]
struct OneConfigChangeAtATime {
    groups: BTreeMap<u32, GroupConfigChanges>,
    compared_count: u64,
}

impl OneConfigChangeAtATime {
    fn group_mut(&mut self, group: u32) -> &mut GroupConfigChanges {
        self.groups.entry(group).or_default()
    }

    /// Forgets the host's changes from index `first` on, which were overwritten.
    fn forget_overwritten(&mut self, id: u32, host: usize, first: u64) {
        if let Some(changes) = self.group_mut(id).log_indexes_by_host.get_mut(&host) {
            changes.retain(|index| *index < first);
        }
    }

    fn on_config_change(&mut self, id: u32, host: usize, index: u64) -> Result<(), Finding> {
        self.compared_count += 1;
        let group = self.group_mut(id);
        let changes = group.log_indexes_by_host.entry(host).or_default();
        let before = changes.last().copied();
        changes.push(index);
        let Some(pending) = before.filter(|before| *before > group.commit_index) else {
            return Ok(());
        };
        let text = format!(
            "{} appended a change of members{} at {index} while the one at {pending} was not \
             committed",
            node_name(host),
            format_group_suffix(id)
        );
        Err(Finding::on_host(host, text))
    }
}

impl Check for OneConfigChangeAtATime {
    hears!(RaftEvent);
    compares!(|check| check.compared_count);
    violation_code!("overlapping_changes");

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        match observed.get() {
            Some(RaftEvent::ConfigAppended { group, index, .. }) => {
                self.on_config_change(*group, observed.host, *index)
            }
            Some(RaftEvent::Appended { group, first, .. }) => {
                self.forget_overwritten(*group, observed.host, *first);
                Ok(())
            }
            Some(RaftEvent::Committed { group, index, .. }) => {
                let known = &mut self.group_mut(*group).commit_index;
                *known = (*index).max(*known);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_change_may_follow_a_committed_one() {
        let mut check = OneConfigChangeAtATime::default();
        check.on_config_change(1, 0, 10).unwrap();
        check.group_mut(1).commit_index = 10;
        check.on_config_change(1, 0, 11).unwrap();
        check.on_config_change(1, 2, 10).unwrap();
        check.on_config_change(1, 2, 11).unwrap();
        check.on_config_change(2, 0, 12).unwrap();
    }

    #[test]
    fn second_change_while_first_is_uncommitted_fails() {
        let mut check = OneConfigChangeAtATime::default();
        check.group_mut(1).commit_index = 9;
        check.on_config_change(1, 3, 10).unwrap();
        let finding = check.on_config_change(1, 3, 12).unwrap_err();
        let text = "n4 appended a change of members at 12 while the one at 10 was not committed";
        assert_eq!((finding.text.as_str(), finding.hosts), (text, vec![3]));
    }

    #[test]
    fn overwritten_change_is_not_pending() {
        let mut check = OneConfigChangeAtATime::default();
        check.on_config_change(1, 3, 10).unwrap();
        check.forget_overwritten(1, 3, 10);
        check.on_config_change(1, 3, 12).unwrap();
        check.forget_overwritten(1, 3, 13);
        assert!(check.on_config_change(1, 3, 13).is_err());
    }
}
