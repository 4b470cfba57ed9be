//! Checks that after all faults are healed, every member of a group is running and has applied the
//! same log up to the highest known commit index. This detects a node left behind by a lost
//! snapshot, a stuck queue, or a leader that forgot a follower. Members are the voters and learners
//! of the newest configuration, which must no longer be joint. Other nodes are ignored.
//!
//! The violation names the lagging nodes and their lag. A node that stays down also fails the
//! check, unless it refused to serve from a damaged disk. Not checked: the contents of the state
//! machines (see `state_machine_safety`), and whether clients get responses.
//!
//! It also measures how long members take to catch up after each fault. Clients do not notice that
//! time, but a second fault within it may leave no quorum.

use std::collections::BTreeMap;

use generic_checks::common::entry::{define_liveness_check, make_without_argument};
use generic_checks::common::fault_free::{last_fault_end_ns, longest_fault_free_ns};
use generic_checks::common::metric;
use generic_checks::common::node::{node_name, termination_cause};
use raft_driver::event::RaftEvent;
use record::event::KernelEvent;
use seed::Time;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::configs::MembershipTracker;
use crate::checks::group::format_group_suffix;

pub const CHECK_DEFINITION: CheckDefinition = define_liveness_check(
    "after all faults are healed, all members apply the same log up to the commit index; measures \
     catch_up_max",
    make_without_argument::<ConvergedCheck>,
);

/// A node's last applied index, and the chain hash at that index if the node reported it.
type AppliedPosition = (u64, Option<u64>);

#[derive(Default)]
struct GroupApplyProgress {
    commit_index: u64,
    applied_by_host: BTreeMap<usize, AppliedPosition>,
    membership: MembershipTracker,
    /// The commit index when the last fault ended, until all members have applied it.
    catch_up_index: Option<u64>,
}

/// The progress of each running node in each group.
#[derive(Default)]
struct ConvergedCheck {
    groups: BTreeMap<u32, GroupApplyProgress>,
    /// `None` before the first fault, and during one.
    fault_end_ns: Option<Time>,
    catch_up_max_ns: Time,
}

impl GroupApplyProgress {
    fn has_all_applied(&self, index: u64, nodes: impl Iterator<Item = usize>) -> bool {
        let newest = self.membership.newest();
        let mut members = nodes.filter(|host| newest.is_none_or(|it| it.is_member(*host)));
        members.all(|host| self.applied_by_host.get(&host).is_some_and(|it| it.0 >= index))
    }

    /// Describes why `nodes` have not converged, or returns `None` if they have.
    fn describe_nonconvergence(&self, nodes: impl Iterator<Item = usize>) -> Option<Finding> {
        let furthest =
            self.applied_by_host.values().map(|a| a.0).max().unwrap_or(0).max(self.commit_index);
        let newest = self.membership.newest();
        let mut lags = Vec::new();
        let mut hosts = Vec::new();
        if newest.is_some_and(|config| config.is_joint()) {
            lags.push("the configuration is still joint".to_string());
        }
        let mut first: Option<(usize, u64)> = None;
        for host in nodes.filter(|host| newest.is_none_or(|c| c.is_member(*host))) {
            let name = node_name(host);
            let lag = match (self.applied_by_host.get(&host), first) {
                (None, _) => format!("{name} has not recovered"),
                (Some((index, _)), _) if *index < furthest => {
                    format!("{name} has applied {index} of {furthest}, {} to go", furthest - index)
                }
                (Some((_, Some(chain))), Some((other, known))) if known != *chain => {
                    format!("{name} and {} differ at index {furthest}", node_name(other))
                }
                (Some((_, chain)), _) => {
                    first = chain.map(|chain| (host, chain)).or(first);
                    continue;
                }
            };
            lags.push(lag);
            hosts.push(host);
        }
        (!lags.is_empty()).then(|| Finding { hosts, text: lags.join("; ") })
    }
}

impl ConvergedCheck {
    fn describe_nonconvergence(
        &self,
        nodes: impl Iterator<Item = usize> + Clone,
    ) -> Option<Finding> {
        let describe = |(id, group): (&u32, &GroupApplyProgress)| {
            let Finding { hosts, text } = group.describe_nonconvergence(nodes.clone())?;
            let text = format!("the logs{} have not converged: {text}", format_group_suffix(*id));
            Some(Finding { hosts, text })
        };
        self.groups.iter().find_map(describe)
    }

    /// The number of members of all groups that have applied an entry.
    fn count_applied_positions(&self) -> u64 {
        let positions = self.groups.values().flat_map(|group| group.applied_by_host.values());
        positions.filter(|(index, _)| *index > 0).count() as u64
    }

    /// Not every fault has an event for its end, so this runs before the first event after it.
    fn on_fault_boundary(&mut self, view: &CheckView<'_>) {
        let previous_end_ns = std::mem::replace(&mut self.fault_end_ns, last_fault_end_ns(view));
        for group in self.groups.values_mut() {
            // Otherwise a member that is still behind at the next fault would not count at all.
            if let Some((index, since_ns)) = group.catch_up_index.zip(previous_end_ns)
                && !group.has_all_applied(index, serving_nodes(view))
            {
                self.catch_up_max_ns =
                    self.catch_up_max_ns.max(longest_fault_free_ns(since_ns, view));
            }
            let is_behind = !group.has_all_applied(group.commit_index, serving_nodes(view));
            group.catch_up_index = is_behind.then_some(group.commit_index);
        }
    }

    fn on_exit(&mut self, host: usize) {
        for group in self.groups.values_mut() {
            group.applied_by_host.remove(&host);
        }
    }
}

fn serving_nodes<'a>(view: &'a CheckView<'_>) -> impl Iterator<Item = usize> + Clone + 'a {
    (0..view.node_count()).filter(|host| !view.has_refused_to_serve(*host))
}

impl Check for ConvergedCheck {
    hears!(KernelEvent, RaftEvent);
    ignores_raft!(Appended, AppendAcked);
    compares!(|check| check.count_applied_positions());
    violation_code!("not_converged");

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if self.fault_end_ns != last_fault_end_ns(view) {
            self.on_fault_boundary(view);
        }
        let Some(event) = observed.get::<RaftEvent>() else {
            if termination_cause(observed).is_some() {
                self.on_exit(observed.host);
            }
            return Ok(());
        };
        if matches!(event, RaftEvent::ConfigChanged { .. }) {
            self.groups.entry(event.group()).or_default().membership.observe(observed, event);
            return Ok(());
        }
        let (applied, committed) = match event {
            RaftEvent::Recovered { snapshot_index, .. } => (Some((*snapshot_index, None)), 0),
            RaftEvent::Applied { last, chain, .. } => (Some((*last, Some(*chain))), 0),
            RaftEvent::SnapshotInstalled { index, chain, .. } => (Some((*index, Some(*chain))), 0),
            RaftEvent::Committed { index, .. } => (None, *index),
            _ => return Ok(()),
        };
        let group = self.groups.entry(event.group()).or_default();
        group.commit_index = group.commit_index.max(committed);
        if let Some(applied) = applied {
            group.applied_by_host.insert(observed.host, applied);
            if let Some(index) = group.catch_up_index
                && let Some(since_ns) = self.fault_end_ns
                && group.has_all_applied(index, serving_nodes(view))
            {
                group.catch_up_index = None;
                self.catch_up_max_ns = self.catch_up_max_ns.max(view.now() - since_ns);
            }
        }
        Ok(())
    }

    awaits!(|check, view| check.describe_nonconvergence(serving_nodes(view)));

    fn measures(&self, _: &CheckView<'_>) -> Vec<Measure> {
        vec![metric::time("catch_up_max", self.catch_up_max_ns)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::configs::RaftMembership;

    fn group_progress(commit_index: u64, applied: &[AppliedPosition]) -> GroupApplyProgress {
        let applied_by_host = applied.iter().copied().enumerate().collect();
        GroupApplyProgress { commit_index, applied_by_host, ..GroupApplyProgress::default() }
    }

    #[test]
    fn equal_logs_converge_even_if_restored_from_snapshot() {
        assert_eq!(
            group_progress(9, &[(9, Some(90)), (9, None), (9, Some(90))])
                .describe_nonconvergence(0..3),
            None
        );
        assert_eq!(ConvergedCheck::default().describe_nonconvergence(0..3), None);
    }

    #[test]
    fn violation_names_lagging_nodes() {
        let Finding { hosts, text } = group_progress(500, &[(500, Some(1)), (488, Some(2))])
            .describe_nonconvergence(0..3)
            .expect("not equal");
        assert_eq!(text, "n2 has applied 488 of 500, 12 to go; n3 has not recovered");
        assert_eq!(hosts, [1, 2]);
        let all_behind =
            group_progress(500, &[(499, Some(1)), (499, Some(1))]).describe_nonconvergence(0..2);
        assert!(all_behind.is_some());
    }

    #[test]
    fn different_logs_of_equal_length_do_not_converge() {
        let Finding { text, .. } = group_progress(9, &[(9, Some(90)), (9, Some(91))])
            .describe_nonconvergence(0..2)
            .expect("not equal");
        assert_eq!(text, "n2 and n1 differ at index 9");
    }

    #[test]
    fn only_members_must_converge() {
        let at = |index| Some((index, Some(index)));
        let mut group = group_progress(9, &[]);
        group.applied_by_host.extend([at(9), at(4), at(9)].into_iter().flatten().enumerate());
        let config = |log_index, outgoing_voter_mask| RaftMembership {
            log_index,
            voter_mask: 0b101,
            outgoing_voter_mask,
            learner_mask: 0,
        };
        group.membership.record(0, config(3, 0b111));
        let text = group.describe_nonconvergence(0..3).expect("the configuration is joint").text;
        assert!(text.contains("is still joint") && text.contains("n2 has applied 4"));
        group.membership.record(0, config(4, 0));
        assert_eq!(group.describe_nonconvergence(0..3), None);
    }

    #[test]
    fn node_that_is_down_has_not_converged() {
        let mut check = ConvergedCheck::default();
        check.groups.insert(0, group_progress(9, &[(9, Some(90)), (9, Some(90))]));
        check.on_exit(1);
        assert_eq!(
            check.describe_nonconvergence(0..2).expect("n2 is down").text,
            "the logs have not converged: n2 has not recovered"
        );
        assert_eq!(
            check.describe_nonconvergence(0..1),
            None,
            "a node that refused to serve is ignored"
        );
    }
}
