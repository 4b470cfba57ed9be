//! A member of an old generation commits nothing. Once anybody has been told of a later generation, a commit
//! that is sent after that with an older one must be refused: its partitions are somebody else's, who would
//! be set back.
//!
//! What was sent before is on its way and may go either way. Left out: commits of who is in no group.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::Place;
use broker::event::GroupEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "a commit that a consumer sends after its group has begun a later generation is refused",
    plain::<Fenced>,
);

#[derive(Default)]
struct Fenced {
    newest: BTreeMap<Arc<str>, i32>,
    /// By client and partition: the newest generation when the commit was sent.
    sent: BTreeMap<(usize, Place), i32>,
}

impl Fenced {
    fn judge(&mut self, host: usize, event: &GroupEvent) -> Result<(), String> {
        match event {
            GroupEvent::Joined { group, generation, .. } => {
                let newest = self.newest.entry(group.clone()).or_insert(*generation);
                *newest = (*newest).max(*generation);
            }
            GroupEvent::Commits { place, group, .. } => {
                let newest = self.newest.get(group).copied().unwrap_or(0);
                self.sent.insert((host, place.clone()), newest);
            }
            GroupEvent::Committed { place, group, generation, offset } => {
                let newest = self.sent.remove(&(host, place.clone())).unwrap_or(0);
                if newest > *generation {
                    return Err(format!(
                        "a member of generation {generation} of {group} has committed {offset} of {place}, \
                         though generation {newest} had begun before it asked"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Check for Fenced {
    hears!(GroupEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        let judged = fact.get().map_or(Ok(()), |event| self.judge(fact.host, event));
        judged.map_err(|text| Finding::at(fact.host, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_sent_in_time_may_be_taken_and_nothing_after_that() {
        let place: Place = Place::new("t", 0);
        let group: Arc<str> = "g".into();
        let mut check = Fenced::default();
        let joined = |generation| GroupEvent::Joined {
            group: group.clone(),
            generation,
            member: "m".into(),
        };
        let offset = 5;
        let sent = GroupEvent::Commits {
            place: place.clone(),
            group: group.clone(),
            generation: 1,
            offset,
        };
        let taken = GroupEvent::Committed {
            place: place.clone(),
            group: group.clone(),
            generation: 1,
            offset,
        };
        check.judge(7, &joined(1)).unwrap();
        check.judge(7, &sent).unwrap();
        check.judge(8, &joined(2)).unwrap();
        check.judge(7, &taken).expect("it was on its way");
        check.judge(7, &sent).unwrap();
        assert!(check.judge(7, &taken).unwrap_err().contains("generation 2 had begun"));
    }
}
