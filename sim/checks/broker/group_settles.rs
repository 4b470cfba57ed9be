//! After all faults are healed, and while clients keep running, each consumer group stabilises: all
//! its members are in one generation, and every partition ever assigned in the group has an owner
//! in that generation. So every rebalance ends, and no member waits forever.
//!
//! A run whose clients stop at the heal (no `recovery`) is vacuous. Members that leave and rejoin
//! only delay stabilisation by the time that the others need to rebalance. That time is not checked
//! here; `settle` bounds it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker::Place;
use broker::event::GroupEvent;
use seed::check::{Check, Fact, Finding, Standing, View};
use seed::event::KernelEvent;
use seed::evidence::Evidence;
use seed::registry::CheckWord;

use crate::common::phase::enters;
use crate::common::word::{eventually, plain};

pub const WORD: CheckWord = eventually(
    "after all faults are healed, and while clients keep running, the members of each consumer \
     group reach one generation in which every partition has an owner",
    plain::<GroupSettles>,
);

/// The members of one group, identified by their hosts.
#[derive(Default)]
struct Members {
    /// Each member's generation and assignment, or `None` while it waits for an assignment.
    parts: BTreeMap<usize, Option<(i32, Vec<Place>)>>,
    /// Every partition that was ever assigned.
    places: BTreeSet<Place>,
    /// The members that have been active since the heal.
    heard: BTreeSet<usize>,
    /// Whether the group has been stable at some point since the heal.
    rested: bool,
}

impl Members {
    /// Whether the rebalance is complete and every member with partitions has been active since the
    /// heal.
    fn rests(&self) -> bool {
        let works =
            |part: &Option<(i32, Vec<Place>)>| part.as_ref().is_some_and(|p| !p.1.is_empty());
        let mut working = self.parts.iter().filter(|(_, part)| works(part));
        !self.parts.is_empty()
            && self.lacks().is_none()
            && working.all(|(host, _)| self.heard.contains(host))
    }

    /// Returns the reason why the rebalance is incomplete, if it is.
    fn lacks(&self) -> Option<String> {
        let waits = self.parts.iter().find(|(_, part)| part.is_none());
        if let Some((host, _)) = waits {
            return Some(format!("client {host} is still waiting for its assignment"));
        }
        let parts: Vec<&(i32, Vec<Place>)> = self.parts.values().flatten().collect();
        let newest = parts.iter().map(|(generation, _)| *generation).max()?;
        if parts.iter().any(|(generation, _)| *generation < newest) {
            return Some(format!("not all members are in generation {newest}"));
        }
        let owned: BTreeSet<&Place> = parts.iter().flat_map(|(_, places)| places).collect();
        let free = self.places.iter().find(|place| !owned.contains(place));
        free.map(|place| format!("{place} has no owner"))
    }
}

#[derive(Default)]
struct GroupSettles {
    groups: BTreeMap<Arc<str>, Members>,
    healed: bool,
    /// Whether there was any group event after the heal.
    goes_on: bool,
}

impl GroupSettles {
    fn note(&mut self, host: usize, event: &GroupEvent) {
        self.goes_on |= self.healed;
        if let GroupEvent::Committed { group, .. } | GroupEvent::Found { group, .. } = event
            && let Some(members) = self.groups.get_mut(group)
        {
            members.heard.insert(host);
            members.rested |= self.healed && members.rests();
        }
        let (group, part) = match event {
            GroupEvent::Joins { group } => (group, Some(None)),
            GroupEvent::Assigned { group, generation, places, .. } => {
                (group, Some(Some((*generation, places.clone()))))
            }
            GroupEvent::Left { group } => (group, None),
            _ => return,
        };
        let members = self.groups.entry(group.clone()).or_default();
        match part {
            Some(part) => {
                members.heard.insert(host);
                members.places.extend(part.iter().flat_map(|(_, places)| places.clone()));
                members.parts.insert(host, part);
            }
            None => drop(members.parts.remove(&host)),
        }
        members.rested |= self.healed && members.rests();
    }

    fn heals(&mut self) {
        self.healed = true;
        for members in self.groups.values_mut() {
            members.heard.clear();
        }
    }

    fn stands(&self) -> Standing {
        let awaits = |(group, members): (&Arc<str>, &Members)| {
            let why = members.lacks().unwrap_or_else(|| "it has no members".into());
            (!members.rested).then(|| format!("group {group} did not stabilise: {why}"))
        };
        match self.groups.iter().find_map(awaits).filter(|_| self.goes_on) {
            Some(text) => Standing::Awaits(text),
            None => Standing::Holds,
        }
    }
}

impl Check for GroupSettles {
    hears!(KernelEvent, GroupEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        if enters(fact, "heal") {
            self.heals();
        }
        fact.get().into_iter().for_each(|event| self.note(fact.host, event));
        Ok(())
    }

    fn standing(&self, _: &View<'_>) -> Standing {
        self.stands()
    }

    fn evidence(&self, view: &View<'_>) -> Evidence {
        let instants = view.instants();
        let why = if self.groups.is_empty() {
            "no consumer joined a group"
        } else if instants.load_ended == instants.healed {
            "the members stop when the faults end; set `recovery`"
        } else {
            return Evidence::default();
        };
        Evidence::default().gap(format!("`group_settles` checked nothing: {why}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_is_stable_when_all_members_and_partitions_are_assigned() {
        let mut check = GroupSettles::default();
        let group: Arc<str> = "g".into();
        let given = |generation, partitions: std::ops::Range<u32>| GroupEvent::Assigned {
            group: group.clone(),
            generation,
            member: "m".into(),
            places: partitions.map(|at| Place::new("t", at)).collect(),
        };
        let awaits = |check: &GroupSettles| match check.stands() {
            Standing::Awaits(text) => text,
            _ => String::new(),
        };
        check.note(1, &given(1, 0..2));
        check.note(2, &GroupEvent::Joins { group: group.clone() });
        check.heals();
        assert_eq!(awaits(&check), "", "no group event since the heal");
        check.note(1, &GroupEvent::Joins { group: group.clone() });
        assert_eq!(
            awaits(&check),
            "group g did not stabilise: client 1 is still waiting for its assignment"
        );
        check.note(1, &given(2, 0..1));
        check.note(2, &given(2, 0..0));
        assert_eq!(awaits(&check), "group g did not stabilise: t-1 has no owner");
        check.note(2, &given(2, 1..2));
        check.note(2, &GroupEvent::Joins { group: group.clone() });
        assert_eq!(awaits(&check), "", "the group was stable once");
    }
}
