//! Members of an old generation are fenced. Once any member has joined a later generation, a commit
//! sent afterwards with an older generation must be rejected. Its partitions may have a new owner,
//! whose progress it would undo.
//!
//! A commit sent earlier is still in flight, and may be accepted or rejected. Not checked: commits
//! from consumers that are not in a group.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::PartitionId;
use broker::event::GroupEvent;
use generic_checks::common::entry::{define_invariant, make_without_argument};
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "an offset commit is rejected if the consumer sent it after its group had started a later \
     generation",
    make_without_argument::<OldGenerationFenced>,
);

#[derive(Default)]
struct OldGenerationFenced {
    newest_generations: BTreeMap<Arc<str>, i32>,
    /// The group's newest generation at the time each pending commit was sent, by client and
    /// partition.
    generation_at_commit_send: BTreeMap<(usize, PartitionId), i32>,
    compared_count: u64,
}

impl OldGenerationFenced {
    fn check_event(&mut self, host: usize, event: &GroupEvent) -> Result<(), String> {
        match event {
            GroupEvent::Joined { group, generation, .. } => {
                let newest = self.newest_generations.entry(group.clone()).or_insert(*generation);
                *newest = (*newest).max(*generation);
            }
            GroupEvent::Commits { place, group, .. } => {
                let newest = self.newest_generations.get(group).copied().unwrap_or(0);
                self.generation_at_commit_send.insert((host, place.clone()), newest);
            }
            GroupEvent::Committed { place, group, generation, offset } => {
                let newest =
                    self.generation_at_commit_send.remove(&(host, place.clone())).unwrap_or(0);
                self.compared_count += 1;
                if newest > *generation {
                    return Err(format!(
                        "a member of generation {generation} of group {group} committed offset \
                         {offset} of {place}, although generation {newest} had begun before it \
                         sent the commit"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Check for OldGenerationFenced {
    hears!(GroupEvent);
    compares!(|check| check.compared_count);
    violation_code!("stale_commit_accepted");

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        let result = observed.get().map_or(Ok(()), |event| self.check_event(observed.host, event));
        result.map_err(|text| Finding::on_host(observed.host, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_commit_is_accepted_only_if_sent_before_new_generation() {
        let partition_id: PartitionId = PartitionId::new("t", 0);
        let group: Arc<str> = "g".into();
        let mut check = OldGenerationFenced::default();
        let joined = |generation| GroupEvent::Joined {
            group: group.clone(),
            generation,
            member: "m".into(),
        };
        let offset = 5;
        let sent = GroupEvent::Commits {
            place: partition_id.clone(),
            group: group.clone(),
            generation: 1,
            offset,
        };
        let accepted = GroupEvent::Committed {
            place: partition_id.clone(),
            group: group.clone(),
            generation: 1,
            offset,
        };
        check.check_event(7, &joined(1)).unwrap();
        check.check_event(7, &sent).unwrap();
        check.check_event(8, &joined(2)).unwrap();
        check.check_event(7, &accepted).expect("the commit was already in flight");
        check.check_event(7, &sent).unwrap();
        assert!(check.check_event(7, &accepted).unwrap_err().contains("generation 2 had begun"));
    }
}
