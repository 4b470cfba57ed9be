//! After everything is healed, and while clients go on, each consumer group comes to rest: all its members
//! are in one generation, and every partition that it has ever read has an owner there. So a rebalance ends,
//! and no member waits for ever.
//!
//! A run whose clients do not go on (`recovery`) is vacuous. Members that leave and come back keep a
//! group from resting only for as long as the others take. Left out: how long it took; `settle` bounds that.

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
    "once everything is healed, and while clients go on, the members of each consumer group are in one \
     generation, in which every partition has an owner",
    plain::<GroupSettles>,
);

/// A group, by its members' hosts.
#[derive(Default)]
struct Members {
    /// Where each is: its generation and its part, or that it waits.
    parts: BTreeMap<usize, Option<(i32, Vec<Place>)>>,
    /// All that was ever read.
    places: BTreeSet<Place>,
    /// Whose members with partitions were heard since everything was healed.
    heard: BTreeSet<usize>,
    /// It has rested since then.
    rested: bool,
}

impl Members {
    /// Whether it rests: nothing is lacking, and whoever has partitions has been answered.
    fn rests(&self) -> bool {
        let works =
            |part: &Option<(i32, Vec<Place>)>| part.as_ref().is_some_and(|p| !p.1.is_empty());
        let mut working = self.parts.iter().filter(|(_, part)| works(part));
        !self.parts.is_empty()
            && self.lacks().is_none()
            && working.all(|(host, _)| self.heard.contains(host))
    }

    /// What it lacks.
    fn lacks(&self) -> Option<String> {
        let waits = self.parts.iter().find(|(_, part)| part.is_none());
        if let Some((host, _)) = waits {
            return Some(format!("client {host} waits for its part"));
        }
        let parts: Vec<&(i32, Vec<Place>)> = self.parts.values().flatten().collect();
        let newest = parts.iter().map(|(generation, _)| *generation).max()?;
        if parts.iter().any(|(generation, _)| *generation < newest) {
            return Some(format!("not all members are in generation {newest}"));
        }
        let owned: BTreeSet<&Place> = parts.iter().flat_map(|(_, places)| places).collect();
        let free = self.places.iter().find(|place| !owned.contains(place));
        free.map(|place| format!("nobody reads {place}"))
    }
}

#[derive(Default)]
struct GroupSettles {
    groups: BTreeMap<Arc<str>, Members>,
    healed: bool,
    /// Whether clients went on after that.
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
            (!members.rested).then(|| format!("{group} to come to rest: {why}"))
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
    fn a_group_rests_when_all_have_their_parts_and_nothing_is_left_over() {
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
        assert_eq!(awaits(&check), "", "nobody has gone on yet");
        check.note(1, &GroupEvent::Joins { group: group.clone() });
        assert_eq!(awaits(&check), "g to come to rest: client 1 waits for its part");
        check.note(1, &given(2, 0..1));
        check.note(2, &given(2, 0..0));
        assert_eq!(awaits(&check), "g to come to rest: nobody reads t-1");
        check.note(2, &given(2, 1..2));
        check.note(2, &GroupEvent::Joins { group: group.clone() });
        assert_eq!(awaits(&check), "", "it has rested");
    }
}
