//! Within a generation of a consumer group, no partition is assigned to two members. The check uses
//! the assignments that members report, so it catches a coordinator that mixes up assignments or
//! reuses a generation number.
//!
//! A member of an older generation may keep reading until it learns of the next one; that is not a
//! violation. `group_settles` checks that every partition has an owner.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::Place;
use broker::event::GroupEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "no partition is assigned to two members in the same generation of a consumer group",
    plain::<OneOwner>,
);

#[derive(Default)]
struct OneOwner {
    /// The owner of each partition, by group and generation.
    owners: BTreeMap<(Arc<str>, i32), BTreeMap<Place, Arc<str>>>,
}

impl OneOwner {
    fn judge(&mut self, event: &GroupEvent) -> Result<(), String> {
        let GroupEvent::Assigned { group, generation, member, places } = event else {
            return Ok(());
        };
        let owners = self.owners.entry((group.clone(), *generation)).or_default();
        for place in places {
            let owner = owners.entry(place.clone()).or_insert_with(|| member.clone());
            if owner != member {
                return Err(format!(
                    "member {member} was assigned {place} in generation {generation} of group \
                     {group}, but {owner} already owns it"
                ));
            }
        }
        // Forget generations that are too old to get further assignments.
        self.owners.retain(|(of, number), _| of != group || number + 8 > *generation);
        Ok(())
    }
}

impl Check for OneOwner {
    hears!(GroupEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        let judged = fact.get().map_or(Ok(()), |event| self.judge(event));
        judged.map_err(|text| Finding::at(fact.host, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_changes_owner_only_between_generations() {
        let mut check = OneOwner::default();
        let mut given = |generation, member: &str, partition| {
            let places = vec![Place::new("t", partition)];
            check.judge(&GroupEvent::Assigned {
                group: "g".into(),
                generation,
                member: member.into(),
                places,
            })
        };
        given(1, "a", 0).unwrap();
        given(1, "b", 1).unwrap();
        given(1, "a", 0).expect("the same member may fetch its assignment twice");
        given(2, "b", 0).unwrap();
        assert_eq!(
            given(2, "a", 0).unwrap_err(),
            "member a was assigned t-0 in generation 2 of group g, but b already owns it"
        );
    }
}
