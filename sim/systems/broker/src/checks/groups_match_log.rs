//! Checks the consumer groups of every broker against a model that is given the whole committed log.
//! After each entry, its group must have the model's generation, members, assignments and offsets,
//! even on a broker that started from a snapshot.
//!
//! The model rejects what a superseded member or coordinator sends: an entry of another generation,
//! or a commit of a non-member. Members learn of a generation, an assignment or a successful commit
//! only once it is in the log, so no later coordinator can contradict it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker::PartitionId;
use broker::audit::{GroupChange, GroupView, MetadataAudit, MetadataView};
use broker::event::GroupEvent;
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::rule::BrokenRule;
use seed::check::{Check, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::metadata_log::MetadataLog;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "every broker's consumer groups are those that the committed log gives, without the entries of \
     superseded members, and members receive only what is in that log",
    make_without_argument::<GroupsMatchLog>,
);

/// The broker's limit on groups.
const MAX_GROUPS: usize = 10_000;

type Groups = BTreeMap<Arc<str>, GroupView>;

/// Returns whether an entry's preconditions hold for its group.
fn is_valid(stored: Option<&GroupView>, change: &GroupChange) -> bool {
    let at = |generation: &i32| stored.filter(|it| it.generation == *generation);
    match change {
        GroupChange::StartGeneration { generation, .. } => {
            *generation == stored.map_or(1, |it| it.generation + 1)
        }
        GroupChange::StoreAssignments { generation, .. } => at(generation).is_some(),
        GroupChange::CommitOffsets { committer: Some((id, generation)), .. }
        | GroupChange::ReplaceMember { old_id: id, generation, .. } => {
            at(generation).is_some_and(|it| it.members.contains_key(id))
        }
        GroupChange::CommitOffsets { .. } => stored.is_none_or(|it| it.members.is_empty()),
        GroupChange::DeleteGroup => stored.is_some_and(|it| it.members.is_empty()),
        GroupChange::DeleteOffsets { .. } => stored.is_some(),
        GroupChange::AgeEmptyGroups { .. } | GroupChange::DeleteUnusedGroups { .. } => true,
    }
}

/// Applies a valid entry to one group. Returns whether the group still exists.
fn apply(group: &mut GroupView, change: &GroupChange, metadata: &MetadataView) -> bool {
    match change {
        GroupChange::StartGeneration { generation, leader, members } => {
            group.generation = *generation;
            group.leader = leader.clone();
            group.members = members.iter().map(|id| (id.clone(), 0)).collect();
            group.has_assignments = false;
            group.idle_ms = 0;
        }
        GroupChange::StoreAssignments { assignments, .. } => {
            group.has_assignments = true;
            for (id, assignment) in &mut group.members {
                *assignment = assignments.get(id).copied().unwrap_or(0);
            }
        }
        GroupChange::CommitOffsets { offsets, .. } => {
            group.offsets.extend(
                offsets.iter().filter(|(place, _)| has_topic(metadata, &place.topic)).cloned(),
            );
            group.idle_ms = 0;
        }
        GroupChange::ReplaceMember { old_id, new_id, .. } => {
            let assignment = group.members.remove(old_id).unwrap_or(0);
            group.members.insert(new_id.clone(), assignment);
            if group.leader == *old_id {
                group.leader = new_id.clone();
            }
        }
        GroupChange::DeleteGroup => return false,
        GroupChange::DeleteOffsets { partitions } => {
            group.offsets.retain(|place, _| !partitions.contains(place))
        }
        _ if !group.members.is_empty() => {}
        GroupChange::AgeEmptyGroups { elapsed_ms, max_idle_ms } => {
            group.idle_ms += elapsed_ms;
            return group.idle_ms <= *max_idle_ms;
        }
        GroupChange::DeleteUnusedGroups { min_idle_ms } => {
            return !group.offsets.is_empty() || group.idle_ms < *min_idle_ms;
        }
    }
    true
}

fn has_topic(metadata: &MetadataView, topic: &Arc<str>) -> bool {
    metadata.partitions.contains_key(&PartitionId { topic: topic.clone(), partition: 0 })
}

fn describe_group(groups: &[(Arc<str>, GroupView)], position: usize) -> String {
    let Some((name, group)) = groups.get(position) else { return "no group".into() };
    let GroupView { generation, leader, members, has_assignments, offsets, idle_ms } = group;
    let offsets: Vec<_> =
        offsets.iter().map(|(place, offset)| format!("{place}={offset}")).collect();
    let assigned = if *has_assignments { "assigned" } else { "unassigned" };
    format!(
        "{name} (generation {generation}, offsets [{}], {assigned} members {members:x?}, leader \
         {leader:?}, idle for {idle_ms} ms)",
        offsets.join(" ")
    )
}

/// What the model made of an entry.
struct ModelledEntry {
    is_accepted: bool,
    groups: Vec<(Arc<str>, GroupView)>,
}

#[derive(Default)]
struct GroupsMatchLog {
    metadata: MetadataLog,
    groups: Groups,
    log: BTreeMap<u64, ModelledEntry>,
    /// Each group and generation in the log, and again with `true` once its assignments are.
    logged: BTreeSet<(Arc<str>, i32, bool)>,
    /// Each accepted commit, with its group.
    logged_offsets: BTreeSet<(i64, PartitionId, Arc<str>)>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl GroupsMatchLog {
    fn check_event(&mut self, observed: &ObservedEvent<'_>) -> Result<(), BrokenRule> {
        if let Some(
            event @ (GroupEvent::Joined { group, generation, .. }
            | GroupEvent::Assigned { group, generation, .. }),
        ) = observed.get()
        {
            let is_assignment = matches!(event, GroupEvent::Assigned { .. });
            require!(
                self.logged.contains(&(group.clone(), *generation, is_assignment)),
                "announced_before_logged",
                "received {}generation {generation} of {group} before that was in the log",
                if is_assignment { "its assignment in " } else { "" }
            );
        }
        if let Some(GroupEvent::Committed { place, group, offset, .. }) = observed.get() {
            require!(
                self.logged_offsets.contains(&(*offset, place.clone(), group.clone())),
                "acknowledged_before_logged",
                "got its commit of offset {offset} of {place} acknowledged before it was in the log"
            );
        }
        let Some(event) = observed.get() else { return Ok(()) };
        if let Some(step) = self.metadata.observe(event)
            && step.after.partitions.len() < step.before.partitions.len()
        {
            for group in self.groups.values_mut() {
                group.offsets.retain(|place, _| has_topic(&step.after, &place.topic));
            }
        }
        let MetadataAudit::GroupEntryApplied { index, group, change, is_accepted, groups } = event
        else {
            return Ok(());
        };
        if !self.log.contains_key(index) {
            let entry = self.apply_to_model(group.as_ref(), change);
            self.log.insert(*index, entry);
        }
        self.compared_count += 1;
        let expected = &self.log[index];
        require!(
            expected.is_accepted || !is_accepted,
            "stale_entry_accepted",
            "accepted entry {index}, which {} rules out: {change:?}",
            describe_group(&expected.groups, 0)
        );
        require!(
            *is_accepted || !expected.is_accepted,
            "valid_entry_rejected",
            "rejected the valid entry {index}: {change:?}"
        );
        let equal = groups.iter().zip(&expected.groups).take_while(|(a, b)| a == b).count();
        require!(
            equal == groups.len().max(expected.groups.len()),
            "wrong_group",
            "has {} after entry {index}, but the log gives {}",
            describe_group(groups, equal),
            describe_group(&expected.groups, equal)
        );
        Ok(())
    }

    fn apply_to_model(&mut self, name: Option<&Arc<str>>, change: &GroupChange) -> ModelledEntry {
        let metadata = self.metadata.newest();
        let Some(name) = name else {
            self.groups.retain(|_, group| apply(group, change, metadata));
            return ModelledEntry {
                is_accepted: true,
                groups: self.groups.clone().into_iter().collect(),
            };
        };
        let stored = self.groups.get(name);
        let is_accepted =
            is_valid(stored, change) && (stored.is_some() || self.groups.len() < MAX_GROUPS);
        if is_accepted && !apply(self.groups.entry(name.clone()).or_default(), change, metadata) {
            self.groups.remove(name);
        }
        if is_accepted && let GroupChange::CommitOffsets { offsets, .. } = change {
            let commits = offsets.iter().map(|(place, at)| (*at, place.clone(), name.clone()));
            self.logged_offsets.extend(commits);
        }
        let group = self.groups.get(name);
        self.logged.extend(group.map(|it| (name.clone(), it.generation, it.has_assignments)));
        ModelledEntry {
            is_accepted,
            groups: Vec::from_iter(group.map(|it| (name.clone(), it.clone()))),
        }
    }
}

impl Check for GroupsMatchLog {
    hears!(GroupEvent, MetadataAudit);
    compares!(|check| check.compared_count);
    checks_rules!(|check, observed, _| check.check_event(observed));
}
