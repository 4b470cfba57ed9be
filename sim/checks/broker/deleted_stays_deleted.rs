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

use broker::PartitionId;
use broker::event::BrokerEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckDefinition;

use crate::broker::partition::{PerPartition, get_or_default, has_corrupted_disk};
use crate::common::entry::{always, without_argument};
use crate::common::node::node_name;

pub const WORD: CheckDefinition = always(
    "brokers delete records only below the high watermark, and deleted records never reappear",
    without_argument::<DeletedStaysDeleted>,
);

#[derive(Default)]
struct Logs {
    /// The highest high watermark that any broker has exposed.
    max_watermark: i64,
    /// The log start offset of each replica, by host.
    starts: BTreeMap<usize, i64>,
}

#[derive(Default)]
struct DeletedStaysDeleted {
    partitions: PerPartition<Logs>,
}

impl DeletedStaysDeleted {
    fn check_event(
        &mut self,
        host: usize,
        event: &BrokerEvent,
        is_corrupted: bool,
    ) -> Result<(), Finding> {
        let violation = |place: &PartitionId, why: String| {
            Err(Finding::at(host, format!("{place}: {} {why}", node_name(host))))
        };
        match event {
            BrokerEvent::Watermark { place, end, .. } => {
                let watermark = &mut get_or_default(&mut self.partitions, place).max_watermark;
                *watermark = (*watermark).max(*end);
            }
            BrokerEvent::LogStarts { place, start } => {
                let logs = get_or_default(&mut self.partitions, place);
                logs.starts.insert(host, *start);
                if *start > logs.max_watermark {
                    let watermark = logs.max_watermark;
                    return violation(
                        place,
                        format!(
                            "deleted records before offset {start}, but the high watermark is only \
                             {watermark}"
                        ),
                    );
                }
            }
            BrokerEvent::Truncated { place, end, .. } => {
                let starts = &mut get_or_default(&mut self.partitions, place).starts;
                starts.entry(host).and_modify(|start| *start = (*start).min(*end));
            }
            BrokerEvent::Deleted { place, .. } => {
                get_or_default(&mut self.partitions, place).starts.remove(&host);
            }
            BrokerEvent::LogOpened { place, start, end, .. } => {
                let previous = get_or_default(&mut self.partitions, place)
                    .starts
                    .insert(host, *start)
                    .unwrap_or(0);
                if *start < previous.min(*end) && !is_corrupted {
                    return violation(
                        place,
                        format!(
                            "reopened its log at start offset {start}, but had deleted records \
                             before {previous}"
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
        event.map_or(Ok(()), |event| {
            self.check_event(fact.host, event, has_corrupted_disk(view, fact.host))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::in_sync::tests::{exposes, log_starts, place, truncated};

    fn opened(start: i64, end: i64) -> BrokerEvent {
        BrokerEvent::LogOpened { place: place(), start, end, torn: 0, read: 0 }
    }

    fn run_check(events: &[BrokerEvent]) -> Result<(), String> {
        let mut check = DeletedStaysDeleted::default();
        let result = events.iter().try_for_each(|event| check.check_event(0, event, false));
        result.map_err(|finding| finding.text)
    }

    #[test]
    fn uncommitted_records_must_not_be_deleted() {
        run_check(&[opened(0, 0), exposes(1, 10), log_starts(5), log_starts(10)]).unwrap();
        let text = run_check(&[exposes(1, 10), log_starts(11)]).unwrap_err();
        assert_eq!(
            text,
            "t-0: n1 deleted records before offset 11, but the high watermark is only 10"
        );
    }

    #[test]
    fn restart_must_not_restore_deleted_records() {
        let after_deletion = |last| run_check(&[exposes(1, 10), log_starts(8), last]);
        after_deletion(opened(8, 20)).unwrap();
        after_deletion(opened(5, 5)).expect("the log lost its tail");
        assert_eq!(
            after_deletion(opened(0, 9)).unwrap_err(),
            "t-0: n1 reopened its log at start offset 0, but had deleted records before 8"
        );
        run_check(&[exposes(1, 10), log_starts(8), truncated(6, 2), opened(6, 9)])
            .expect("the log was truncated");
        let mut check = DeletedStaysDeleted::default();
        for event in [exposes(1, 10), log_starts(8), opened(0, 9)] {
            check.check_event(0, &event, true).expect("the disk was corrupted");
        }
    }
}
