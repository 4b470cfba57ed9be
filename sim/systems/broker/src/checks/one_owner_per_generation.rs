//! Within a generation of a consumer group, no partition is assigned to two members. The check uses
//! the assignments that members report, so it catches a coordinator that mixes up assignments or
//! reuses a generation number.
//!
//! A member of an older generation may keep reading until it learns of the next one; that is not a
//! violation. `group_settles` checks that every partition has an owner.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::PartitionId;
use broker::event::GroupEvent;
use generic_checks::common::entry::{define_invariant, make_without_argument};
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "no partition is assigned to two members in the same generation of a consumer group",
    make_without_argument::<OneOwnerPerGeneration>,
);

#[derive(Default)]
struct OneOwnerPerGeneration {
    /// The owner of each partition, by group and generation.
    partition_owners: BTreeMap<(Arc<str>, i32), BTreeMap<PartitionId, Arc<str>>>,
    compared_count: u64,
}

impl OneOwnerPerGeneration {
    fn check_event(&mut self, event: &GroupEvent) -> Result<(), String> {
        let GroupEvent::Assigned { group, generation, member, places } = event else {
            return Ok(());
        };
        let owners = self.partition_owners.entry((group.clone(), *generation)).or_default();
        self.compared_count += places.len() as u64;
        for partition_id in places {
            let owner = owners.entry(partition_id.clone()).or_insert_with(|| member.clone());
            if owner != member {
                return Err(format!(
                    "member {member} was assigned {partition_id} in generation {generation} of group \
                     {group}, but {owner} already owns it"
                ));
            }
        }
        // Forget generations that are too old to get further assignments.
        self.partition_owners.retain(|(name, number), _| name != group || number + 8 > *generation);
        Ok(())
    }
}

impl Check for OneOwnerPerGeneration {
    hears!(GroupEvent);
    compares!(|check| check.compared_count);
    violation_code!("two_owners");

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        let result = observed.get().map_or(Ok(()), |event| self.check_event(event));
        result.map_err(|text| Finding::on_host(observed.host, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_changes_owner_only_between_generations() {
        let mut check = OneOwnerPerGeneration::default();
        let mut assign = |generation, member: &str, partition| {
            let partitions = vec![PartitionId::new("t", partition)];
            check.check_event(&GroupEvent::Assigned {
                group: "g".into(),
                generation,
                member: member.into(),
                places: partitions,
            })
        };
        assign(1, "a", 0).unwrap();
        assign(1, "b", 1).unwrap();
        assign(1, "a", 0).expect("the same member may fetch its assignment twice");
        assign(2, "b", 0).unwrap();
        assert_eq!(
            assign(2, "a", 0).unwrap_err(),
            "member a was assigned t-0 in generation 2 of group g, but b already owns it"
        );
    }
}
