//! After all faults are healed, and while clients keep running, each consumer group stabilises: all
//! its members are in one generation, and every partition ever assigned in the group has an owner
//! in that generation. So every rebalance ends, and no member waits forever.
//!
//! A run whose clients stop at the heal (no `recovery`) is vacuous. Members that leave and rejoin
//! only delay stabilisation by the time that the others need to rebalance. That time is not checked
//! here; `settle` bounds it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker::PartitionId;
use broker::event::GroupEvent;
use generic_checks::common::entry::{define_liveness_check, make_without_argument};
use generic_checks::common::phase::starts_phase;
use record::event::{KernelEvent, Phase};
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckView, Finding, LivenessStatus, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_liveness_check(
    "after all faults are healed, and while clients keep running, the members of each consumer \
     group reach one generation in which every partition has an owner",
    make_without_argument::<GroupSettles>,
);

/// The members of one group, identified by their hosts.
#[derive(Default)]
struct ConsumerGroupMembers {
    /// Each member's generation and assignment, or `None` while it waits for an assignment.
    assignments: BTreeMap<usize, Option<(i32, Vec<PartitionId>)>>,
    /// Every partition that was ever assigned.
    known_partitions: BTreeSet<PartitionId>,
    /// The members that have been active since the heal.
    hosts_active_since_heal: BTreeSet<usize>,
    /// Whether the group has been stable at some point since the heal.
    has_settled: bool,
    /// The members that have processed records since the heal.
    hosts_consuming: BTreeSet<usize>,
    /// Whether the group has had no reason to contact its coordinator since the heal, and all owners
    /// have been consuming. A member may commit less often than the clients run after the heal.
    is_undisturbed: Option<bool>,
}

impl ConsumerGroupMembers {
    /// Whether the rebalance is complete and every member with partitions has been active since the
    /// heal.
    fn is_settled(&self) -> bool {
        let has_partitions = |assignment: &Option<(i32, Vec<PartitionId>)>| {
            assignment.as_ref().is_some_and(|p| !p.1.is_empty())
        };
        let mut owners =
            self.assignments.iter().filter(|(_, assignment)| has_partitions(assignment));
        !self.assignments.is_empty()
            && self.rebalance_blocker(&|_| String::new()).is_none()
            && owners.all(|(host, _)| self.hosts_active_since_heal.contains(host))
    }

    fn on_consumed(&mut self, host: usize) {
        self.hosts_consuming.insert(host);
        let mut owners =
            self.assignments.iter().filter(|(_, it)| it.as_ref().is_none_or(|it| !it.1.is_empty()));
        if owners.all(|(host, _)| self.hosts_consuming.contains(host))
            && self.rebalance_blocker(&|_| String::new()).is_none()
        {
            self.is_undisturbed.get_or_insert(true);
        }
    }

    fn is_stable(&self) -> bool {
        self.has_settled || self.is_undisturbed == Some(true)
    }

    /// Returns the reason why the rebalance is incomplete, if it is.
    fn rebalance_blocker(&self, host_name: &dyn Fn(usize) -> String) -> Option<String> {
        let waiting = self.assignments.iter().find(|(_, assignment)| assignment.is_none());
        if let Some((host, _)) = waiting {
            return Some(format!(
                "client {} is still waiting for its assignment",
                host_name(*host)
            ));
        }
        let assignments: Vec<&(i32, Vec<PartitionId>)> =
            self.assignments.values().flatten().collect();
        let newest = assignments.iter().map(|(generation, _)| *generation).max()?;
        if assignments.iter().any(|(generation, _)| *generation < newest) {
            return Some(format!("not all members are in generation {newest}"));
        }
        let owned: BTreeSet<&PartitionId> =
            assignments.iter().flat_map(|(_, partitions)| partitions).collect();
        let unowned =
            self.known_partitions.iter().find(|partition_id| !owned.contains(partition_id));
        unowned.map(|partition_id| format!("{partition_id} has no owner"))
    }
}

#[derive(Default)]
struct GroupSettles {
    groups: BTreeMap<Arc<str>, ConsumerGroupMembers>,
    is_healed: bool,
    /// Whether there was any group event after the heal.
    saw_event_after_heal: bool,
}

impl GroupSettles {
    fn on_group_event(&mut self, host: usize, event: &GroupEvent) {
        self.saw_event_after_heal |= self.is_healed;
        if let GroupEvent::Committed { group, .. } | GroupEvent::Found { group, .. } = event
            && let Some(members) = self.groups.get_mut(group)
        {
            members.hosts_active_since_heal.insert(host);
            members.has_settled |= self.is_healed && members.is_settled();
        }
        match event {
            _ if !self.is_healed => {}
            GroupEvent::Consumed { group, .. } => {
                self.groups.get_mut(group).into_iter().for_each(|it| it.on_consumed(host));
            }
            GroupEvent::Joins { group } | GroupEvent::CommitRefused { group, .. } => {
                self.groups
                    .get_mut(group)
                    .into_iter()
                    .for_each(|it| it.is_undisturbed = Some(false));
            }
            _ => {}
        }
        let (group, assignment) = match event {
            GroupEvent::Joins { group } => (group, Some(None)),
            GroupEvent::Assigned { group, generation, places, .. } => {
                (group, Some(Some((*generation, places.clone()))))
            }
            GroupEvent::Left { group } => (group, None),
            _ => return,
        };
        let members = self.groups.entry(group.clone()).or_default();
        match assignment {
            Some(assignment) => {
                members.hosts_active_since_heal.insert(host);
                members
                    .known_partitions
                    .extend(assignment.iter().flat_map(|(_, partitions)| partitions.clone()));
                members.assignments.insert(host, assignment);
            }
            None => drop(members.assignments.remove(&host)),
        }
        members.has_settled |= self.is_healed && members.is_settled();
    }

    fn on_heal(&mut self) {
        self.is_healed = true;
        for members in self.groups.values_mut() {
            members.hosts_active_since_heal.clear();
        }
    }

    fn liveness_status(&self, host_name: &dyn Fn(usize) -> String) -> LivenessStatus {
        let describe_unstable = |(group, members): (&Arc<str>, &ConsumerGroupMembers)| {
            let why =
                members.rebalance_blocker(host_name).unwrap_or_else(|| "it has no members".into());
            (!members.is_stable()).then(|| format!("group {group} did not stabilise: {why}"))
        };
        match self.groups.iter().find_map(describe_unstable).filter(|_| self.saw_event_after_heal) {
            Some(text) => LivenessStatus::Awaits(text),
            None => LivenessStatus::Holds,
        }
    }
}

impl Check for GroupSettles {
    hears!(KernelEvent, GroupEvent);
    compares!(|check| check.groups.values().filter(|group| group.is_stable()).count() as u64);
    violation_code!("unsettled");

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if starts_phase(observed, Phase::Heal) {
            self.on_heal();
        }
        observed.get().into_iter().for_each(|event| self.on_group_event(observed.host, event));
        Ok(())
    }

    fn standing(&self, view: &CheckView<'_>) -> LivenessStatus {
        self.liveness_status(&|host| view.host_name(host).to_string())
    }

    fn awaited_hosts(&self, _: &CheckView<'_>) -> Vec<usize> {
        let unsettled = self.groups.values().find(|members| !members.is_stable());
        let assignments = unsettled.into_iter().flat_map(|members| &members.assignments);
        assignments.filter(|(_, assignment)| assignment.is_none()).map(|(host, _)| *host).collect()
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        let instants = view.phase_times();
        let why = if self.groups.is_empty() {
            "no consumer joined a group"
        } else if instants.load_ended == instants.healed {
            "the members stop when the faults end; set `recovery`"
        } else {
            return CheckEvidence::default();
        };
        CheckEvidence::default()
            .with_vacuity_reason(format!("`group_settles` checked nothing: {why}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_is_stable_when_all_members_and_partitions_are_assigned() {
        let mut check = GroupSettles::default();
        let group: Arc<str> = "g".into();
        let assigned = |generation, partitions: std::ops::Range<u32>| GroupEvent::Assigned {
            group: group.clone(),
            generation,
            member: "m".into(),
            places: partitions.map(|at| PartitionId::new("t", at)).collect(),
        };
        let pending = |check: &GroupSettles| match check.liveness_status(&|host| format!("c{host}"))
        {
            LivenessStatus::Awaits(text) => text,
            _ => String::new(),
        };
        check.on_group_event(1, &assigned(1, 0..2));
        check.on_group_event(2, &GroupEvent::Joins { group: group.clone() });
        check.on_heal();
        assert_eq!(pending(&check), "", "no group event since the heal");
        check.on_group_event(1, &GroupEvent::Joins { group: group.clone() });
        assert_eq!(
            pending(&check),
            "group g did not stabilise: client c1 is still waiting for its assignment"
        );
        check.on_group_event(1, &assigned(2, 0..1));
        check.on_group_event(2, &assigned(2, 0..0));
        assert_eq!(pending(&check), "group g did not stabilise: t-1 has no owner");
        check.on_group_event(2, &assigned(2, 1..2));
        check.on_group_event(2, &GroupEvent::Joins { group: group.clone() });
        assert_eq!(pending(&check), "", "the group was stable once");
    }
}
