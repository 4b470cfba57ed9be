//! Checks that every node applies the same entries in the same order, each exactly once. Nodes at
//! the same applied index therefore have the same log and the same state, even after a restart or
//! after installing a snapshot.
//!
//! The chain hash and the state hash are compared whenever two nodes report the same applied index.
//! Indexes far behind the newest are forgotten. Source: Raft, section 5.4.3, "State Machine
//! Safety"; TigerBeetle's StateChecker.

use std::collections::BTreeMap;

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use raft_driver::event::RaftEvent;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::group::format_group_suffix;
use crate::checks::log_matching::LogIndexWindow;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "all nodes apply the same entries in the same order, exactly once, and reach the same state",
    make_without_argument::<StateMachineSafety>,
);

#[derive(Clone, Copy)]
struct AppliedState {
    chain_hash: u64,
    state_hash: u64,
    host: usize,
}

/// The state at each index of each group, and the applied index of each (group, host).
#[derive(Default)]
struct StateMachineSafety {
    states: BTreeMap<u32, LogIndexWindow<AppliedState>>,
    applied_indexes: BTreeMap<(u32, usize), u64>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl StateMachineSafety {
    fn on_recovery(&mut self, group: u32, host: usize, index: u64) {
        self.applied_indexes.insert((group, host), index);
    }

    fn on_apply(
        &mut self,
        group: u32,
        (first, last): (u64, u64),
        state: AppliedState,
    ) -> Result<(), Finding> {
        let applied_index = self.applied_indexes.entry((group, state.host)).or_insert(0);
        let before = std::mem::replace(applied_index, last);
        self.compared_count += 1;
        if first != before + 1 {
            self.broken_rule = "out_of_order";
            let name = node_name(state.host);
            let group = format_group_suffix(group);
            let text = format!(
                "{name}{group} applied entries {first} to {last}, but its last applied index was \
                 {before}"
            );
            return Err(Finding::on_host(state.host, text));
        }
        self.check_state(group, last, state)
    }

    fn on_snapshot(&mut self, group: u32, index: u64, state: AppliedState) -> Result<(), Finding> {
        self.applied_indexes.insert((group, state.host), index);
        self.check_state(group, index, state)
    }

    fn check_state(&mut self, group: u32, index: u64, state: AppliedState) -> Result<(), Finding> {
        let Some(slot) = self.states.entry(group).or_default().slide_and_get_slot(index) else {
            return Ok(());
        };
        let first = *slot.get_or_insert(state);
        let what = if first.chain_hash != state.chain_hash {
            self.broken_rule = "different_entries";
            "different entries"
        } else if first.state_hash != state.state_hash {
            self.broken_rule = "different_states";
            "the same entries, but have different states"
        } else {
            return Ok(());
        };
        let a = node_name(first.host);
        let b = node_name(state.host);
        let group = format_group_suffix(group);
        let text = format!("{a} and {b}{group} applied {what} (up to index {index})");
        Err(Finding { hosts: vec![first.host, state.host], text })
    }
}

impl Check for StateMachineSafety {
    hears!(RaftEvent);
    ignores_raft!(Appended, AppendAcked, Committed);
    compares!(|check| check.compared_count);
    violation_code!(|check| check.broken_rule);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        let host = observed.host;
        match observed.get() {
            Some(RaftEvent::Recovered { group, snapshot_index, .. }) => {
                self.on_recovery(*group, host, *snapshot_index);
                Ok(())
            }
            Some(RaftEvent::Applied { group, first, last, chain, state_hash }) => {
                let state = AppliedState { chain_hash: *chain, state_hash: *state_hash, host };
                self.on_apply(*group, (*first, *last), state)
            }
            Some(RaftEvent::SnapshotInstalled { group, index, chain, state_hash, .. }) => {
                let state = AppliedState { chain_hash: *chain, state_hash: *state_hash, host };
                self.on_snapshot(*group, *index, state)
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn applied_state(chain_hash: u64, state_hash: u64, host: usize) -> AppliedState {
        AppliedState { chain_hash, state_hash, host }
    }

    #[test]
    fn same_state_by_log_snapshot_or_replay_passes() {
        let mut check = StateMachineSafety::default();
        check.on_apply(0, (1, 4), applied_state(40, 4, 0)).unwrap();
        check.on_apply(0, (5, 9), applied_state(90, 9, 0)).unwrap();
        check.on_snapshot(0, 9, applied_state(90, 9, 1)).unwrap();
        check.on_apply(0, (10, 10), applied_state(100, 10, 1)).unwrap();
        check.on_recovery(0, 0, 4);
        check.on_apply(0, (5, 10), applied_state(100, 10, 0)).unwrap();
    }

    #[test]
    fn different_entries_or_states_fail() {
        let mut check = StateMachineSafety::default();
        check.on_apply(0, (1, 4), applied_state(40, 4, 0)).unwrap();
        let finding = check.on_apply(0, (1, 4), applied_state(41, 4, 1)).unwrap_err();
        assert_eq!(finding.text, "n1 and n2 applied different entries (up to index 4)");
        let finding = check.on_snapshot(0, 4, applied_state(40, 5, 2)).unwrap_err();
        assert!(
            finding.text.contains("but have different states (up to index 4)"),
            "{}",
            finding.text
        );
    }

    #[test]
    fn repeated_or_skipped_entry_fails() {
        let mut check = StateMachineSafety::default();
        check.on_apply(0, (1, 4), applied_state(40, 4, 0)).unwrap();
        let finding = check.on_apply(0, (4, 5), applied_state(50, 5, 0)).unwrap_err();
        assert_eq!(finding.text, "n1 applied entries 4 to 5, but its last applied index was 4");
        assert!(check.on_apply(0, (7, 8), applied_state(80, 8, 0)).is_err());
    }
}
