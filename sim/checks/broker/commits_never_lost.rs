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

use broker::Place;
use broker::event::{BrokerEvent, GroupEvent};
use seed::check::{Check, Fact, Finding, View};
use seed::event::KernelEvent;
use seed::evidence::{Evidence, MistakeKind};
use seed::registry::CheckWord;

use crate::common::phase::enters;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "an offset fetch never returns less than the consumer group's last acknowledged commit, even \
     after the final fault",
    plain::<CommitsNeverLost>,
);

type At = (Arc<str>, Place);

/// An offset commit: (generation of the committing member, offset).
type Commit = (i32, i64);

#[derive(Default)]
struct CommitsNeverLost {
    acked: BTreeMap<At, Commit>,
    /// Each client's commits that have had no response yet.
    sent: BTreeMap<(usize, At), Commit>,
    /// Commits that never got a response and may still be applied: their newest generation and
    /// lowest offset.
    late: BTreeMap<At, Commit>,
    /// For each client's pending offset fetch, the offset that had been acknowledged when it was
    /// sent.
    asked: BTreeMap<(usize, At), i64>,
    /// The number of acknowledged commits.
    commits: u64,
    /// Whether any member has joined a group.
    has_members: bool,
    /// The committed offsets that no client has fetched since the read-back phase began.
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
                // A later generation may resume from the offset to which a late commit moved the
                // group back.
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
                        "group {group} committed offset {acked} of {place}, but a later offset \
                         fetch returned {offset}"
                    ));
                }
            }
            GroupEvent::Unread { place, group } => {
                if let Some((_, acked)) = self.acked.get(&(group.clone(), place.clone())) {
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
    fn fetch_must_return_previously_acked_commit() {
        let place: Place = Place::new("t", 0);
        let group: Arc<str> = "g".into();
        let mut check = CommitsNeverLost::default();
        let asks = GroupEvent::Asks { place: place.clone(), group: group.clone() };
        let found =
            |offset| GroupEvent::Found { place: place.clone(), group: group.clone(), offset };
        let acked = |offset| committed(&place, &group, 1, offset);
        check.judge(1, &asks).unwrap();
        check.judge(2, &acked(5)).unwrap();
        check.judge(1, &found(-1)).expect("the fetch was sent before the acknowledgement");
        check.judge(1, &asks).unwrap();
        check.judge(2, &acked(7)).unwrap();
        check.judge(1, &found(5)).unwrap();
        check.judge(1, &asks).unwrap();
        let lost = check.judge(1, &found(5)).unwrap_err();
        assert_eq!(lost, "group g committed offset 7 of t-0, but a later offset fetch returned 5");
    }

    #[test]
    fn unanswered_commit_may_apply_until_later_generation_commits() {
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
            hears(event).expect("the first commit was applied late");
        }
        for event in [sent(2, 7), acked(2, 7), asks(), found(7), asks()] {
            hears(event).expect("the second generation resumes from that offset");
        }
        let lost = hears(found(5)).unwrap_err();
        assert_eq!(lost, "group g committed offset 7 of t-0, but a later offset fetch returned 5");
    }

    #[test]
    fn commit_that_is_not_read_back_is_a_mistake() {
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
