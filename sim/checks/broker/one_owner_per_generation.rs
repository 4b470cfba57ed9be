//! In a generation of a consumer group a partition has one owner: no two members are told to read it. What
//! members say they were given is what counts, so a coordinator that mixes up their parts is caught, and so
//! is one that gives a generation's number twice.
//!
//! A member of an older generation may go on reading until it hears of the next; that is no fault. Left out:
//! whether every partition has an owner (`group_settles`).

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::Place;
use broker::event::GroupEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "no two members of a consumer group's generation are given the same partition",
    plain::<OneOwner>,
);

#[derive(Default)]
struct OneOwner {
    /// By group and generation.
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
                    "{member} is given {place} in generation {generation} of {group}, and {owner} has it"
                ));
            }
        }
        // Nobody is given anything in a generation that is long over.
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
    fn a_partition_changes_hands_between_generations_only() {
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
        given(1, "a", 0).expect("it asked twice");
        given(2, "b", 0).unwrap();
        assert_eq!(
            given(2, "a", 0).unwrap_err(),
            "a is given t-0 in generation 2 of g, and b has it"
        );
    }
}
