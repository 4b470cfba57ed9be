//! Checks the response to a membership change against what the nodes did. A successful response
//! names a log index. The configuration at that index must have the requested voters, and must not
//! be joint, because an operator may now shut down the removed hosts.
//!
//! The changes are the `change` operations of the workloads `reconfigure` and `operate`, which return
//! the requested voters as their value. Not checked: the learners.

use std::collections::{BTreeMap, BTreeSet};

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::evidence::counted_evidence;
use generic_checks::common::node::node_name;
use raft_driver::event::RaftEvent;
use record::event::{ClientEvent, OpOutcome};
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::configs::RaftMembership;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "when a membership change is acknowledged, the group has the requested voters and has left \
     its joint configuration",
    make_without_argument::<ChangesTakeEffect>,
);

#[derive(Default)]
struct ChangesTakeEffect {
    configs_by_log_index: BTreeMap<u64, RaftMembership>,
    /// The client's host and the operation's number of each change in progress.
    pending_changes: BTreeSet<(usize, u64)>,
    checked_count: u64,
}

fn format_voters(mask: u64) -> String {
    let hosts = (0..64).filter(|host| mask >> host & 1 == 1);
    hosts.map(node_name).collect::<Vec<_>>().join(" ")
}

impl ChangesTakeEffect {
    /// Describes how the configuration at `index` differs from the requested voters, if it does.
    fn describe_mismatch(&self, index: u64, voter_mask: u64) -> Option<String> {
        let in_effect = self.configs_by_log_index.range(..=index).next_back();
        let actual = match in_effect.map(|(_, config)| config) {
            Some(config) if config.is_joint() => "the configuration is still joint".to_string(),
            Some(config) if config.voter_mask == voter_mask => return None,
            Some(config) => format!("the voters are {}", format_voters(config.voter_mask)),
            None => "no node has reported a configuration".to_string(),
        };
        let requested = format_voters(voter_mask);
        Some(format!(
            "the change to the voters {requested} was acknowledged at index {index}, where {actual}"
        ))
    }
}

impl Check for ChangesTakeEffect {
    hears!(ClientEvent, RaftEvent);
    ignores_raft!(entries);
    compares!(|check| check.checked_count);
    violation_code!("wrong_voters");

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(config) = observed.get().and_then(RaftMembership::from_event) {
            self.configs_by_log_index.entry(config.log_index).or_insert(config);
        }
        match observed.get() {
            Some(ClientEvent::Invoked { op, kind: "change", .. }) => {
                self.pending_changes.insert((observed.host, *op));
            }
            Some(ClientEvent::Returned { op, end, version, value, .. }) => {
                let is_change = self.pending_changes.remove(&(observed.host, *op));
                if is_change && *end == OpOutcome::Ok {
                    self.checked_count += 1;
                    if let Some(text) = self.describe_mismatch(*version, *value) {
                        return Err(Finding::on_host(observed.host, text));
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        counted_evidence(
            "changes_take_effect",
            (self.checked_count, "membership changes"),
            "no membership change succeeded; add the workload `reconfigure` or `operate`",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acknowledged_voters_must_be_in_effect_and_not_joint() {
        let mut check = ChangesTakeEffect::default();
        for (log_index, voter_mask, outgoing_voter_mask) in
            [(0, 0b111, 0), (5, 0b110, 0b111), (7, 0b110, 0)]
        {
            let config =
                RaftMembership { log_index, voter_mask, outgoing_voter_mask, learner_mask: 0 };
            check.configs_by_log_index.insert(log_index, config);
        }
        assert_eq!(check.describe_mismatch(7, 0b110), None);
        assert_eq!(check.describe_mismatch(9, 0b110), None);
        assert!(check.describe_mismatch(5, 0b110).unwrap().ends_with("still joint"));
        assert_eq!(
            check.describe_mismatch(0, 0b110).unwrap(),
            "the change to the voters n2 n3 was acknowledged at index 0, where the voters are n1 n2 n3"
        );
    }
}
