//! An acknowledged offset commit survives crashes and power loss, so the partition's next owner
//! reads it. An offset fetch sent after a commit was acknowledged to any client must return that
//! offset or a later one, because members only move forwards.
//!
//! A group that restarts at an earlier offset after log truncation would look like a loss, but
//! clean elections never truncate visible records. A commit that got no response may be applied
//! late and move the group back, until a commit of a later generation fences it. Deleting a topic
//! deletes its committed offsets. Not supported: commits that deliberately rewind a group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker::PartitionId;
use broker::event::{BrokerEvent, GroupEvent};
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::phase::starts_phase;
use record::event::{KernelEvent, Phase};
use record::evidence::{CheckEvidence, TestMistakeKind};
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "an offset fetch never returns less than the consumer group's last acknowledged commit, even \
     after the final fault",
    make_without_argument::<CommitsNeverLost>,
);

type GroupPartition = (Arc<str>, PartitionId);

/// An offset commit: (generation of the committing member, offset).
type GenerationAndOffset = (i32, i64);

#[derive(Default)]
struct CommitsNeverLost {
    acked_commits: BTreeMap<GroupPartition, GenerationAndOffset>,
    /// Each client's commits that have had no response yet.
    in_flight_commits: BTreeMap<(usize, GroupPartition), GenerationAndOffset>,
    /// Commits that never got a response and may still be applied: their newest generation and
    /// lowest offset.
    indeterminate_commits: BTreeMap<GroupPartition, GenerationAndOffset>,
    /// For each client's pending offset fetch, the offset that had been acknowledged when it was
    /// sent.
    acked_at_fetch: BTreeMap<(usize, GroupPartition), i64>,
    /// The number of acknowledged commits.
    acked_commit_count: u64,
    /// Whether any member has joined a group.
    has_any_member_joined: bool,
    /// The committed offsets that no client has fetched since the read-back phase began.
    unfetched_commits: BTreeSet<GroupPartition>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl CommitsNeverLost {
    fn build_evidence(&self) -> CheckEvidence {
        if !self.has_any_member_joined {
            return CheckEvidence::default();
        }
        let evidence = CheckEvidence::default()
            .with_count(self.acked_commit_count, "offset commits acknowledged");
        let Some((group, partition_id)) = self.unfetched_commits.first() else { return evidence };
        let text =
            format!("`{group}` committed an offset for {partition_id}, but no client read it back");
        evidence.with_test_mistake(TestMistakeKind::NoReadBack, text)
    }

    fn begin_read_back(&mut self) {
        self.unfetched_commits = self.acked_commits.keys().cloned().collect();
    }

    fn check_event(&mut self, host: usize, event: &GroupEvent) -> Result<(), String> {
        match event {
            GroupEvent::Joins { .. } => self.has_any_member_joined = true,
            GroupEvent::Commits { place, group, generation, offset } => {
                let key = (group.clone(), place.clone());
                let sent =
                    self.in_flight_commits.insert((host, key.clone()), (*generation, *offset));
                if let Some((generation, offset)) = sent {
                    let late =
                        self.indeterminate_commits.entry(key).or_insert((generation, offset));
                    *late = (late.0.max(generation), late.1.min(offset));
                }
            }
            GroupEvent::CommitRefused { code, .. } if *code != 0 => {
                self.in_flight_commits.retain(|(by, _), _| *by != host);
            }
            GroupEvent::Committed { place, group, generation, offset } => {
                let key = (group.clone(), place.clone());
                self.acked_commit_count += 1;
                self.in_flight_commits.remove(&(host, key.clone()));
                if self.indeterminate_commits.get(&key).is_some_and(|late| late.0 < *generation) {
                    self.indeterminate_commits.remove(&key);
                }
                // A later generation may resume from the offset to which a late commit moved the
                // group back.
                let acked = self.acked_commits.entry(key).or_insert((*generation, *offset));
                *acked = (*acked).max((*generation, *offset));
            }
            GroupEvent::Asks { place, group } => {
                let key = (group.clone(), place.clone());
                self.unfetched_commits.remove(&key);
                if let Some((_, acked)) = self.acked_commits.get(&key) {
                    self.acked_at_fetch.insert((host, key), *acked);
                }
            }
            GroupEvent::Found { place, group, offset } => {
                let key = (group.clone(), place.clone());
                let late = self.indeterminate_commits.get(&key).map_or(i64::MAX, |late| late.1);
                let Some(acked) = self.acked_at_fetch.remove(&(host, key)) else { return Ok(()) };
                self.compared_count += 1;
                if *offset < acked.min(late) {
                    self.broken_rule = "lost_commit";
                    return Err(format!(
                        "group {group} committed offset {acked} of {place}, but a later offset \
                         fetch returned {offset}"
                    ));
                }
            }
            GroupEvent::Unread { place, group } => {
                if let Some((_, acked)) = self.acked_commits.get(&(group.clone(), place.clone())) {
                    self.broken_rule = "unreadable";
                    return Err(format!(
                        "group {group} committed offset {acked} of {place}, but the offset \
                         cannot be fetched"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Check for CommitsNeverLost {
    hears!(KernelEvent, BrokerEvent, GroupEvent);
    ignores_broker!(batches);
    compares!(|check| check.compared_count);
    violation_code!(|check| check.broken_rule);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(BrokerEvent::Deleted { place, .. }) = observed.get() {
            self.acked_commits.retain(|(_, at), _| at != place);
            self.acked_at_fetch.retain(|(_, (_, at)), _| at != place);
        }
        if starts_phase(observed, Phase::ReadBack) {
            self.begin_read_back();
        }
        let result = observed.get().map_or(Ok(()), |event| self.check_event(observed.host, event));
        result.map_err(|text| Finding::on_host(observed.host, text))
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        self.build_evidence()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn committed_event(
        partition_id: &PartitionId,
        group: &Arc<str>,
        generation: i32,
        offset: i64,
    ) -> GroupEvent {
        GroupEvent::Committed {
            place: partition_id.clone(),
            group: group.clone(),
            generation,
            offset,
        }
    }

    #[test]
    fn fetch_must_return_previously_acked_commit() {
        let partition_id: PartitionId = PartitionId::new("t", 0);
        let group: Arc<str> = "g".into();
        let mut check = CommitsNeverLost::default();
        let fetch = GroupEvent::Asks { place: partition_id.clone(), group: group.clone() };
        let found = |offset| GroupEvent::Found {
            place: partition_id.clone(),
            group: group.clone(),
            offset,
        };
        let acked = |offset| committed_event(&partition_id, &group, 1, offset);
        check.check_event(1, &fetch).unwrap();
        check.check_event(2, &acked(5)).unwrap();
        check.check_event(1, &found(-1)).expect("the fetch was sent before the acknowledgement");
        check.check_event(1, &fetch).unwrap();
        check.check_event(2, &acked(7)).unwrap();
        check.check_event(1, &found(5)).unwrap();
        check.check_event(1, &fetch).unwrap();
        let lost = check.check_event(1, &found(5)).unwrap_err();
        assert_eq!(lost, "group g committed offset 7 of t-0, but a later offset fetch returned 5");
    }

    #[test]
    fn unanswered_commit_may_apply_until_later_generation_commits() {
        let partition_id: PartitionId = PartitionId::new("t", 0);
        let group: Arc<str> = "g".into();
        let mut check = CommitsNeverLost::default();
        let mut observe = |event: GroupEvent| check.check_event(1, &event);
        let sent = |generation, offset| GroupEvent::Commits {
            place: partition_id.clone(),
            group: group.clone(),
            generation,
            offset,
        };
        let acked = |generation, offset| committed_event(&partition_id, &group, generation, offset);
        let fetch = || GroupEvent::Asks { place: partition_id.clone(), group: group.clone() };
        let found = |offset| GroupEvent::Found {
            place: partition_id.clone(),
            group: group.clone(),
            offset,
        };
        for event in [sent(1, 5), sent(1, 9), acked(1, 9), fetch(), found(5)] {
            observe(event).expect("the first commit was applied late");
        }
        for event in [sent(2, 7), acked(2, 7), fetch(), found(7), fetch()] {
            observe(event).expect("the second generation resumes from that offset");
        }
        let lost = observe(found(5)).unwrap_err();
        assert_eq!(lost, "group g committed offset 7 of t-0, but a later offset fetch returned 5");
    }

    #[test]
    fn commit_that_is_not_read_back_is_a_mistake() {
        let partition_id = PartitionId::new("t", 0);
        let group: Arc<str> = "g".into();
        let mut check = CommitsNeverLost::default();
        check.check_event(5, &GroupEvent::Joins { group: group.clone() }).unwrap();
        let committed = GroupEvent::Committed {
            place: partition_id.clone(),
            group: group.clone(),
            generation: 1,
            offset: 9,
        };
        check.check_event(5, &committed).unwrap();
        assert_eq!(check.build_evidence().test_mistake, None, "this run has no final fault");
        check.begin_read_back();
        assert_eq!(
            check.build_evidence().test_mistake.map(|m| m.kind),
            Some(TestMistakeKind::NoReadBack)
        );
        check.check_event(5, &GroupEvent::Asks { place: partition_id, group }).unwrap();
        assert_eq!(check.build_evidence().test_mistake, None);
    }
}
