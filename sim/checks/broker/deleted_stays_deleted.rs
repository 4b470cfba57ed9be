//! What a broker deletes at the beginning of a log is deleted for good, and was committed before. It lies
//! below a high watermark that some leader has shown, so every replica in sync had it; and after a start the
//! log does not begin earlier than it did, so that nobody reads what was deleted.
//!
//! A log that lost its end, or had it cut, may begin where it ends now, and one of a new topic anywhere.
//! Hosts whose disks may have lost what was durable are not asked where their logs begin. Left out: another
//! replica that leads before it knows what the last leader deleted; whether a segment was old enough.

use std::collections::BTreeMap;

use broker::Place;
use broker::event::BrokerEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::broker::partition::{Places, at, harmed};
use crate::common::node::node;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "brokers delete records only below a high watermark that was shown, and for good",
    plain::<DeletedStaysDeleted>,
);

#[derive(Default)]
struct Logs {
    /// The furthest watermark that anybody showed.
    shown: i64,
    /// Where each replica's log begins.
    starts: BTreeMap<usize, i64>,
}

#[derive(Default)]
struct DeletedStaysDeleted {
    places: Places<Logs>,
}

impl DeletedStaysDeleted {
    fn judge(&mut self, host: usize, event: &BrokerEvent, harmed: bool) -> Result<(), Finding> {
        let objects = |place: &Place, why: String| {
            Err(Finding::at(host, format!("{place}: {} {why}", node(host))))
        };
        match event {
            BrokerEvent::Watermark { place, end, .. } => {
                let shown = &mut at(&mut self.places, place).shown;
                *shown = (*shown).max(*end);
            }
            BrokerEvent::LogStarts { place, start } => {
                let logs = at(&mut self.places, place);
                logs.starts.insert(host, *start);
                if *start > logs.shown {
                    let shown = logs.shown;
                    return objects(place, format!("deletes up to {start}, visible up to {shown}"));
                }
            }
            BrokerEvent::Truncated { place, end, .. } => {
                let starts = &mut at(&mut self.places, place).starts;
                starts.entry(host).and_modify(|start| *start = (*start).min(*end));
            }
            BrokerEvent::Deleted { place, .. } => {
                at(&mut self.places, place).starts.remove(&host);
            }
            BrokerEvent::LogOpened { place, start, end, .. } => {
                let known = at(&mut self.places, place).starts.insert(host, *start).unwrap_or(0);
                if *start < known.min(*end) && !harmed {
                    return objects(place, format!("begins at {start} again, and not at {known}"));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Check for DeletedStaysDeleted {
    hears!(BrokerEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        let event = fact.get();
        event.map_or(Ok(()), |event| self.judge(fact.host, event, harmed(view, fact.host)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::in_sync::tests::{cut, place, shows, starts};

    fn opened(start: i64, end: i64) -> BrokerEvent {
        BrokerEvent::LogOpened { place: place(), start, end, torn: 0, read: 0 }
    }

    fn judge(facts: &[BrokerEvent]) -> Result<(), String> {
        let mut check = DeletedStaysDeleted::default();
        let judged = facts.iter().try_for_each(|event| check.judge(0, event, false));
        judged.map_err(|finding| finding.text)
    }

    #[test]
    fn what_is_not_committed_stays() {
        judge(&[opened(0, 0), shows(1, 10), starts(5), starts(10)]).unwrap();
        let text = judge(&[shows(1, 10), starts(11)]).unwrap_err();
        assert_eq!(text, "t-0: n1 deletes up to 11, visible up to 10");
    }

    #[test]
    fn a_start_brings_nothing_back() {
        let then = |last| judge(&[shows(1, 10), starts(8), last]);
        then(opened(8, 20)).unwrap();
        then(opened(5, 5)).expect("it lost its end");
        assert_eq!(then(opened(0, 9)).unwrap_err(), "t-0: n1 begins at 0 again, and not at 8");
        judge(&[shows(1, 10), starts(8), cut(6, 2), opened(6, 9)]).expect("it was cut");
        let mut check = DeletedStaysDeleted::default();
        for event in [shows(1, 10), starts(8), opened(0, 9)] {
            check.judge(0, &event, true).expect("its disk was harmed");
        }
    }
}
