//! A broker deletes only committed records from the start of a log, and the deletion is permanent.
//! Deleted records are below a high watermark that some leader has exposed, so every in-sync
//! replica had them. The log start offset does not move back across a restart, so clients cannot
//! read deleted records. A topic that is created again starts with an empty log.
//!
//! A log that lost its tail or was truncated may start at its new end, and the log of a new topic
//! may start anywhere. The log start offset is not checked on hosts whose disk may have lost
//! durable data. Also not checked: a replica that becomes leader before it learns what the previous
//! leader deleted, and whether a segment was old enough to delete.

use std::collections::BTreeMap;

use broker::PartitionId;
use broker::event::BrokerEvent;
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::partition::{PerPartition, get_or_default, has_corrupted_disk};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "brokers delete records only below the high watermark, and deleted records never reappear",
    make_without_argument::<DeletedStaysDeleted>,
);

#[derive(Default)]
struct PartitionLogBounds {
    /// The highest high watermark that any broker has exposed.
    max_watermark: i64,
    /// The log start offset of each replica, by host.
    log_start_by_host: BTreeMap<usize, i64>,
    /// The boot in which each host reported the topic's deletion, until it opens the log again.
    deletion_boot_by_host: BTreeMap<usize, u32>,
}

#[derive(Default)]
struct DeletedStaysDeleted {
    partitions: PerPartition<PartitionLogBounds>,
    deletion_count: u64,
    broken_rule: &'static str,
}

impl DeletedStaysDeleted {
    fn check_event(
        &mut self,
        (host, boot): (usize, u32),
        event: &BrokerEvent,
        is_corrupted: bool,
    ) -> Result<(), Finding> {
        let violation = |place: &PartitionId, why: String| {
            Err(Finding::on_host(host, format!("{place}: {} {why}", node_name(host))))
        };
        self.deletion_count +=
            u64::from(matches!(event, BrokerEvent::LogStarts { .. } | BrokerEvent::Deleted { .. }));
        match event {
            BrokerEvent::Watermark { place, end, .. } => {
                let watermark = &mut get_or_default(&mut self.partitions, place).max_watermark;
                *watermark = (*watermark).max(*end);
            }
            BrokerEvent::LogStarts { place, start } => {
                let logs = get_or_default(&mut self.partitions, place);
                logs.log_start_by_host.insert(host, *start);
                if *start > logs.max_watermark {
                    self.broken_rule = "deleted_above_watermark";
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
                let starts = &mut get_or_default(&mut self.partitions, place).log_start_by_host;
                starts.entry(host).and_modify(|start| *start = (*start).min(*end));
            }
            BrokerEvent::Deleted { place, .. } => {
                let logs = get_or_default(&mut self.partitions, place);
                logs.log_start_by_host.remove(&host);
                logs.deletion_boot_by_host.insert(host, boot);
            }
            BrokerEvent::LogOpened { place, start, end, .. } => {
                let logs = get_or_default(&mut self.partitions, place);
                // After a restart, a broker opens the old log if it had not finished removing it.
                if logs.deletion_boot_by_host.remove(&host) == Some(boot) && *end > 0 {
                    self.broken_rule = "topic_reappeared";
                    let why =
                        format!("has {end} records of a deleted topic in the new topic's log");
                    return violation(place, why);
                }
                let previous = logs.log_start_by_host.insert(host, *start).unwrap_or(0);
                if *start < previous.min(*end) && !is_corrupted {
                    self.broken_rule = "records_reappeared";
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
    ignores_broker!(Appended, Synced, Served, Acked);
    compares!(|check| check.deletion_count);
    violation_code!(|check| check.broken_rule);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let event = observed.get();
        event.map_or(Ok(()), |event| {
            let is_corrupted = has_corrupted_disk(view, observed.host);
            self.check_event((observed.host, observed.boot), event, is_corrupted)
        })
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        CheckEvidence::default().with_count(self.deletion_count, "deletions of records")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::in_sync::tests::{
        log_start_moved_event, log_truncated_event, test_partition, watermark_event,
    };

    fn log_opened_event(start: i64, end: i64) -> BrokerEvent {
        BrokerEvent::LogOpened { place: test_partition(), start, end, torn: 0, read: 0 }
    }

    fn run_check_on_events(events: &[BrokerEvent]) -> Result<(), String> {
        let mut check = DeletedStaysDeleted::default();
        let result = events.iter().try_for_each(|event| check.check_event((0, 1), event, false));
        result.map_err(|finding| finding.text)
    }

    #[test]
    fn uncommitted_records_must_not_be_deleted() {
        run_check_on_events(&[
            log_opened_event(0, 0),
            watermark_event(1, 10),
            log_start_moved_event(5),
            log_start_moved_event(10),
        ])
        .unwrap();
        let text =
            run_check_on_events(&[watermark_event(1, 10), log_start_moved_event(11)]).unwrap_err();
        assert_eq!(
            text,
            "t-0: n1 deleted records before offset 11, but the high watermark is only 10"
        );
    }

    #[test]
    fn new_topic_must_start_empty() {
        let deleted = || BrokerEvent::Deleted { place: test_partition(), epoch: 4 };
        run_check_on_events(&[deleted(), log_opened_event(0, 0), log_opened_event(0, 3)]).unwrap();
        assert_eq!(
            run_check_on_events(&[deleted(), log_opened_event(0, 3)]).unwrap_err(),
            "t-0: n1 has 3 records of a deleted topic in the new topic's log"
        );
        let mut check = DeletedStaysDeleted::default();
        check.check_event((0, 1), &deleted(), false).unwrap();
        check.check_event((0, 2), &log_opened_event(0, 3), false).expect("it restarted meanwhile");
    }

    #[test]
    fn restart_must_not_restore_deleted_records() {
        let after_deletion =
            |last| run_check_on_events(&[watermark_event(1, 10), log_start_moved_event(8), last]);
        after_deletion(log_opened_event(8, 20)).unwrap();
        after_deletion(log_opened_event(5, 5)).expect("the log lost its tail");
        assert_eq!(
            after_deletion(log_opened_event(0, 9)).unwrap_err(),
            "t-0: n1 reopened its log at start offset 0, but had deleted records before 8"
        );
        run_check_on_events(&[
            watermark_event(1, 10),
            log_start_moved_event(8),
            log_truncated_event(6, 2),
            log_opened_event(6, 9),
        ])
        .expect("the log was truncated");
        let mut check = DeletedStaysDeleted::default();
        for event in [watermark_event(1, 10), log_start_moved_event(8), log_opened_event(0, 9)] {
            check.check_event((0, 1), &event, true).expect("the disk was corrupted");
        }
    }
}
