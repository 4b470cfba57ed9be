//! An acknowledged commit is what the next owner reads, whatever crashed or lost power in between. Whoever
//! asks how far a group has come, after a commit was acknowledged to anybody, must hear of that or of a
//! later one: members go forwards only.
//!
//! A group that begins anew at an earlier offset, because the log was cut under it, would look like a loss;
//! clean elections cut nothing that was visible. A commit that was never heard of may be carried out late and
//! set the group back, until a later generation has committed: that fences it. What was committed of a topic
//! goes with the topic. Left out: commits by whoever sets a group back on purpose.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker::Place;
use broker::event::{BrokerEvent, GroupEvent};
use seed::check::{Check, Fact, Finding, View};
use seed::event::KernelEvent;
use seed::evidence::{Evidence, MistakeKind};
use seed::registry::CheckWord;

use crate::common::phase::enters;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "how far a consumer group has come is told as far as it was acknowledged before, also after a blackout",
    plain::<CommitsNeverLost>,
);

type At = (Arc<str>, Place);

/// An offset, and the generation whose member committed it.
type Commit = (i32, i64);

#[derive(Default)]
struct CommitsNeverLost {
    acked: BTreeMap<At, Commit>,
    /// By client: what it has sent and not heard of.
    sent: BTreeMap<(usize, At), Commit>,
    /// What was never heard of: the newest generation of it, and the first offset.
    late: BTreeMap<At, Commit>,
    /// By client: what was acknowledged when it asked.
    asked: BTreeMap<(usize, At), i64>,
    /// How many commits were acknowledged.
    commits: u64,
    /// Whether any member has joined a group.
    has_members: bool,
    /// Once reading back has begun: the committed offsets that no client has asked for since.
    unasked: BTreeSet<At>,
}

impl CommitsNeverLost {
    fn report(&self) -> Evidence {
        if !self.has_members {
            return Evidence::default();
        }
        let evidence = Evidence::default().count(self.commits, "offset commits acknowledged");
        let Some((group, place)) = self.unasked.first() else { return evidence };
        let text = format!("`{group}` committed an offset for {place}, but no client read it back");
        evidence.mistake(MistakeKind::NoReadBack, text)
    }

    fn begin_read_back(&mut self) {
        self.unasked = self.acked.keys().cloned().collect();
    }

    fn judge(&mut self, host: usize, event: &GroupEvent) -> Result<(), String> {
        match event {
            GroupEvent::Joins { .. } => self.has_members = true,
            GroupEvent::Commits { place, group, generation, offset } => {
                let at = (group.clone(), place.clone());
                let sent = self.sent.insert((host, at.clone()), (*generation, *offset));
                if let Some((generation, offset)) = sent {
                    let late = self.late.entry(at).or_insert((generation, offset));
                    *late = (late.0.max(generation), late.1.min(offset));
                }
            }
            GroupEvent::CommitRefused { code, .. } if *code != 0 => {
                self.sent.retain(|(by, _), _| *by != host);
            }
            GroupEvent::Committed { place, group, generation, offset } => {
                let at = (group.clone(), place.clone());
                self.commits += 1;
                self.sent.remove(&(host, at.clone()));
                if self.late.get(&at).is_some_and(|late| late.0 < *generation) {
                    self.late.remove(&at);
                }
                // A later generation may go on from where a late one has set it back to.
                let acked = self.acked.entry(at).or_insert((*generation, *offset));
                *acked = (*acked).max((*generation, *offset));
            }
            GroupEvent::Asks { place, group } => {
                let at = (group.clone(), place.clone());
                self.unasked.remove(&at);
                if let Some((_, acked)) = self.acked.get(&at) {
                    self.asked.insert((host, at), *acked);
                }
            }
            GroupEvent::Found { place, group, offset } => {
                let at = (group.clone(), place.clone());
                let late = self.late.get(&at).map_or(i64::MAX, |late| late.1);
                let Some(acked) = self.asked.remove(&(host, at)) else { return Ok(()) };
                if *offset < acked.min(late) {
                    return Err(format!(
                        "{group} has committed {acked} of {place}, and is told that it has come to {offset}"
                    ));
                }
            }
            GroupEvent::Unread { place, group } => {
                if let Some((_, acked)) = self.acked.get(&(group.clone(), place.clone())) {
                    return Err(format!(
                        "{group} has committed {acked} of {place}, and nobody says how far it has come"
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

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        if let Some(BrokerEvent::Deleted { place, .. }) = fact.get() {
            self.acked.retain(|(_, at), _| at != place);
            self.asked.retain(|(_, (_, at)), _| at != place);
        }
        if enters(fact, "read_back_begins") {
            self.begin_read_back();
        }
        let judged = fact.get().map_or(Ok(()), |event| self.judge(fact.host, event));
        judged.map_err(|text| Finding::at(fact.host, text))
    }

    fn evidence(&self, _: &View<'_>) -> Evidence {
        self.report()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn committed(place: &Place, group: &Arc<str>, generation: i32, offset: i64) -> GroupEvent {
        GroupEvent::Committed { place: place.clone(), group: group.clone(), generation, offset }
    }

    #[test]
    fn who_asks_after_an_acknowledgement_has_to_hear_of_it() {
        let place: Place = Place::new("t", 0);
        let group: Arc<str> = "g".into();
        let mut check = CommitsNeverLost::default();
        let asks = GroupEvent::Asks { place: place.clone(), group: group.clone() };
        let found =
            |offset| GroupEvent::Found { place: place.clone(), group: group.clone(), offset };
        let acked = |offset| committed(&place, &group, 1, offset);
        check.judge(1, &asks).unwrap();
        check.judge(2, &acked(5)).unwrap();
        check.judge(1, &found(-1)).expect("it asked before");
        check.judge(1, &asks).unwrap();
        check.judge(2, &acked(7)).unwrap();
        check.judge(1, &found(5)).unwrap();
        check.judge(1, &asks).unwrap();
        let lost = check.judge(1, &found(5)).unwrap_err();
        assert_eq!(lost, "g has committed 7 of t-0, and is told that it has come to 5");
    }

    #[test]
    fn what_was_never_heard_of_excuses_until_a_later_generation_has_committed() {
        let place: Place = Place::new("t", 0);
        let group: Arc<str> = "g".into();
        let mut check = CommitsNeverLost::default();
        let mut hears = |event: GroupEvent| check.judge(1, &event);
        let sent = |generation, offset| GroupEvent::Commits {
            place: place.clone(),
            group: group.clone(),
            generation,
            offset,
        };
        let acked = |generation, offset| committed(&place, &group, generation, offset);
        let asks = || GroupEvent::Asks { place: place.clone(), group: group.clone() };
        let found =
            |offset| GroupEvent::Found { place: place.clone(), group: group.clone(), offset };
        for event in [sent(1, 5), sent(1, 9), acked(1, 9), asks(), found(5)] {
            hears(event).expect("the first one came late");
        }
        for event in [sent(2, 7), acked(2, 7), asks(), found(7), asks()] {
            hears(event).expect("the second generation goes on from there");
        }
        let lost = hears(found(5)).unwrap_err();
        assert_eq!(lost, "g has committed 7 of t-0, and is told that it has come to 5");
    }

    #[test]
    fn a_commit_that_is_not_read_back_is_a_mistake() {
        let place = Place::new("t", 0);
        let group: Arc<str> = "g".into();
        let mut check = CommitsNeverLost::default();
        check.judge(5, &GroupEvent::Joins { group: group.clone() }).unwrap();
        let committed = GroupEvent::Committed {
            place: place.clone(),
            group: group.clone(),
            generation: 1,
            offset: 9,
        };
        check.judge(5, &committed).unwrap();
        assert_eq!(check.report().mistake, None, "this run has no final fault");
        check.begin_read_back();
        assert_eq!(check.report().mistake.map(|m| m.kind), Some(MistakeKind::NoReadBack));
        check.judge(5, &GroupEvent::Asks { place, group }).unwrap();
        assert_eq!(check.report().mistake, None);
    }
}
