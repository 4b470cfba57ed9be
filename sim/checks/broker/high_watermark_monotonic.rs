//! What consumers can see of a partition never shrinks. A leader's high watermark, as it shows it to
//! consumers, only grows; and whoever leads in a later epoch shows nothing before it can show all that was
//! ever shown in an earlier one, whatever restarts lie between. A leader that knows no better may go on in
//! its old epoch and show less, but never more than the next one began with.
//!
//! This holds since a watermark lies within what every replica in sync has, and the next leader, one of
//! them, waits until it can show all that its log held when it began. After a leader that may have lost
//! what was committed (unclean, or with a harmed disk) it is claimed anew. Left out: what followers know.
//! Source: KIP-207; the report `chronik_releases` keeps the watermark where one crash loses it.

use std::collections::BTreeMap;

use broker::event::BrokerEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::broker::partition::{Places, Since, at, begins_anew};
use crate::common::node::node;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "what consumers can see of a partition never shrinks, over leaders and restarts",
    plain::<HighWatermarkMonotonic>,
);

/// What was shown in an epoch: least, most, and by whom most.
#[derive(Clone, Copy)]
struct Shown {
    least: i64,
    most: i64,
    host: usize,
}

#[derive(Default)]
struct Watermarks {
    since: Since,
    epochs: BTreeMap<i32, Shown>,
}

impl Watermarks {
    fn anew(&mut self, epoch: i32) {
        self.since.anew(epoch);
        let since = self.since;
        self.epochs.retain(|epoch, _| since.counts(*epoch));
    }

    /// A leader shows records before `end`. In its epoch it may have shown more only to who asked later:
    /// answers overtake each other, watermarks do not.
    fn shows(&mut self, host: usize, epoch: i32, end: i64, answers: bool) -> Result<(), String> {
        if !self.since.counts(epoch) {
            return Ok(());
        }
        let who = |shown: &Shown, epoch: i32| format!("{} in epoch {epoch}", node(shown.host));
        if let Some((before, shown)) = self.epochs.range(..epoch).next_back()
            && shown.most > end
        {
            return Err(format!("{} had shown it up to {}", who(shown, *before), shown.most));
        }
        if let Some((after, shown)) = self.epochs.range(epoch + 1..).next()
            && shown.least < end
        {
            return Err(format!("{} has begun with {}", who(shown, *after), shown.least));
        }
        let new = Shown { least: end, most: end, host };
        let shown = self.epochs.entry(epoch).or_insert(new);
        if !answers && end < shown.most {
            return Err(format!("it had shown it up to {}", shown.most));
        }
        shown.least = shown.least.min(end);
        if end > shown.most {
            *shown = Shown { least: shown.least, ..new };
        }
        Ok(())
    }
}

#[derive(Default)]
struct HighWatermarkMonotonic {
    places: Places<Watermarks>,
}

impl HighWatermarkMonotonic {
    fn judge(&mut self, host: usize, event: &BrokerEvent) -> Result<(), Finding> {
        let (place, epoch, end, answers) = match event {
            BrokerEvent::Watermark { place, epoch, end, leads: true } => {
                (place, *epoch, *end, false)
            }
            BrokerEvent::Served { place, epoch, watermark, to: -1, .. } => {
                (place, *epoch, *watermark, true)
            }
            _ => return Ok(()),
        };
        at(&mut self.places, place).shows(host, epoch, end, answers).map_err(|why| {
            let text = format!("{} shows {place} up to {end} in epoch {epoch}; {why}", node(host));
            Finding::at(host, text)
        })
    }
}

impl Check for HighWatermarkMonotonic {
    hears!(BrokerEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        if let Some((place, epoch)) = begins_anew(fact, view) {
            at(&mut self.places, place).anew(epoch);
        }
        fact.get().map_or(Ok(()), |event| self.judge(fact.host, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::in_sync::tests::{served, shows};

    fn judge(facts: &[(usize, BrokerEvent)]) -> Result<(), String> {
        let mut check = HighWatermarkMonotonic::default();
        let judged = facts.iter().try_for_each(|(host, event)| check.judge(*host, event));
        judged.map_err(|finding| finding.text)
    }

    #[test]
    fn later_leaders_show_more_and_older_ones_no_more_than_those_began_with() {
        let facts = [
            (0, shows(1, 10)),
            (0, served(1, 4, 10)),
            (1, shows(2, 12)),
            (0, shows(1, 12)),
            (0, served(1, 4, 11)),
            (2, shows(5, 12)),
            (2, served(5, 4, 12)),
        ];
        judge(&facts).unwrap();
    }

    #[test]
    fn a_watermark_that_goes_back_is_found() {
        let own = judge(&[(0, shows(1, 10)), (0, shows(1, 9))]).unwrap_err();
        assert_eq!(own, "n1 shows t-0 up to 9 in epoch 1; it had shown it up to 10");
        let next = judge(&[(0, shows(1, 10)), (1, shows(3, 9))]).unwrap_err();
        assert_eq!(next, "n2 shows t-0 up to 9 in epoch 3; n1 in epoch 1 had shown it up to 10");
        assert!(judge(&[(0, shows(1, 10)), (1, served(3, 2, 9))]).is_err());
    }

    #[test]
    fn an_old_leader_that_gets_further_than_the_next_one_began_is_found() {
        let old = judge(&[(0, shows(1, 10)), (1, shows(3, 10)), (0, shows(1, 11))]).unwrap_err();
        assert_eq!(old, "n1 shows t-0 up to 11 in epoch 1; n2 in epoch 3 has begun with 10");
    }

    #[test]
    fn after_a_leader_that_lost_something_it_is_claimed_anew() {
        let mut marks = Watermarks::default();
        marks.shows(0, 1, 10, false).unwrap();
        marks.anew(2);
        marks.shows(1, 2, 3, false).unwrap();
        marks.shows(0, 1, 20, false).expect("an epoch that counts no more");
        assert!(marks.shows(2, 3, 2, false).is_err());
    }
}
