//! A broker deletes only committed records from the start of a log, and the deletion is permanent.
//! Deleted records are below a high watermark that some leader has exposed, so every in-sync
//! replica had them. The log start offset does not move back across a restart, so clients cannot
//! read deleted records.
//!
//! A log that lost its tail or was truncated may start at its new end, and the log of a new topic
//! may start anywhere. The log start offset is not checked on hosts whose disk may have lost
//! durable data. Also not checked: a replica that becomes leader before it learns what the previous
//! leader deleted, and whether a segment was old enough to delete.

use std::collections::BTreeMap;

use broker::Place;
use broker::event::BrokerEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::broker::partition::{Places, at, harmed};
use crate::common::node::node;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "brokers delete records only below the high watermark, and deleted records never reappear",
    plain::<DeletedStaysDeleted>,
);

#[derive(Default)]
struct Logs {
    /// The highest high watermark that any broker has exposed.
    shown: i64,
    /// The log start offset of each replica, by host.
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
                    return objects(
                        place,
                        format!(
                            "deleted records before offset {start}, but the high watermark is only \
                         {shown}"
                        ),
                    );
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
                    return objects(
                        place,
                        format!(
                            "reopened its log at start offset {start}, but had deleted records \
                         before {known}"
                        ),
                    );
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
    fn uncommitted_records_must_not_be_deleted() {
        judge(&[opened(0, 0), shows(1, 10), starts(5), starts(10)]).unwrap();
        let text = judge(&[shows(1, 10), starts(11)]).unwrap_err();
        assert_eq!(
            text,
            "t-0: n1 deleted records before offset 11, but the high watermark is only 10"
        );
    }

    #[test]
    fn restart_must_not_restore_deleted_records() {
        let then = |last| judge(&[shows(1, 10), starts(8), last]);
        then(opened(8, 20)).unwrap();
        then(opened(5, 5)).expect("the log lost its tail");
        assert_eq!(
            then(opened(0, 9)).unwrap_err(),
            "t-0: n1 reopened its log at start offset 0, but had deleted records before 8"
        );
        judge(&[shows(1, 10), starts(8), cut(6, 2), opened(6, 9)]).expect("the log was truncated");
        let mut check = DeletedStaysDeleted::default();
        for event in [shows(1, 10), starts(8), opened(0, 9)] {
            check.judge(0, &event, true).expect("the disk was corrupted");
        }
    }
}
