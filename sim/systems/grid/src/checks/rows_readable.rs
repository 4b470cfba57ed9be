//! Checks that acknowledged rows can be read back. After loading its rows, the client reads every
//! partition and compares. No row of an acknowledged batch may be missing, and no row may exist
//! that was never sent. A batch with an unknown outcome may be present or absent. Once all rows are
//! loaded, every partition must be readable. `table_loaded` checks that the load completes.

use std::collections::BTreeMap;

use generic_checks::common::entry::{define_invariant, make_without_argument};
use grid::stream::TableLoaderEvent;
use record::event::KernelEvent;
use record::evidence::{CheckEvidence, TestMistakeKind};
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "the table contains all rows of acknowledged batches, and no rows that were never sent",
    make_without_argument::<RowsReadable>,
);

#[derive(Default)]
struct RowsReadable {
    is_load_complete: bool,
    partitions: BTreeMap<u32, PartitionRowCounts>,
    /// Whether a fault was injected.
    had_fault: bool,
    broken_rule: &'static str,
}

/// Row counts of one partition.
#[derive(Default)]
struct PartitionRowCounts {
    acked: u64,
    /// Acknowledged before the last attempt to read the partition.
    acked_at_last_read_attempt: u64,
    /// Acknowledged before the last successful read.
    acked_at_last_read: u64,
}

impl RowsReadable {
    fn update_row_counts(&mut self, event: &TableLoaderEvent) {
        match event {
            TableLoaderEvent::Over { partition, rows, done: true, .. } => {
                self.partitions.entry(*partition).or_default().acked += rows;
            }
            TableLoaderEvent::Compared { partition, .. } => {
                let rows = self.partitions.entry(*partition).or_default();
                rows.acked_at_last_read_attempt = rows.acked;
                rows.acked_at_last_read = rows.acked;
            }
            TableLoaderEvent::Unread { partition } => {
                let rows = self.partitions.entry(*partition).or_default();
                rows.acked_at_last_read_attempt = rows.acked;
            }
            _ => {}
        }
    }

    fn build_evidence(&self) -> CheckEvidence {
        let sum =
            |of: fn(&PartitionRowCounts) -> u64| self.partitions.values().map(of).sum::<u64>();
        let acked = sum(|rows| rows.acked);
        let compared = sum(|rows| rows.acked_at_last_read);
        let evidence = CheckEvidence::default()
            .with_count(acked, "rows acknowledged")
            .with_count(compared, "rows read back");
        let untried = acked - sum(|rows| rows.acked_at_last_read_attempt);
        if untried == 0 && acked > 0 && compared == 0 {
            return evidence.with_vacuity_reason(format!(
                "none of the {acked} acknowledged rows could be read back"
            ));
        }
        if untried == 0 {
            return evidence;
        }
        let text = format!(
            "{untried} acknowledged rows were never read back, because the load ended first; raise \
             `duration` or lower `rows`"
        );
        // Faults may slow down a single seed, which must not fail a whole sweep.
        if self.had_fault {
            evidence.with_vacuity_reason(text)
        } else {
            evidence.with_test_mistake(TestMistakeKind::NoReadBack, text)
        }
    }

    fn check_event(&mut self, host: usize, event: &TableLoaderEvent) -> Result<(), Finding> {
        self.update_row_counts(event);
        match event {
            TableLoaderEvent::Loaded { .. } => self.is_load_complete = true,
            TableLoaderEvent::Unread { partition } if self.is_load_complete => {
                self.broken_rule = "unreadable";
                return Err(Finding::on_host(
                    host,
                    format!("partition {partition} cannot be read"),
                ));
            }
            _ => {}
        }
        check_row_comparison(host, event).inspect_err(|_| self.broken_rule = "wrong_rows")
    }
}

fn check_row_comparison(host: usize, event: &TableLoaderEvent) -> Result<(), Finding> {
    let TableLoaderEvent::Compared { partition, rows, missing, strange } = event else {
        return Ok(());
    };
    if missing + strange == 0 {
        return Ok(());
    }
    let text = format!(
        "partition {partition} has {rows} rows; {missing} that were acknowledged are missing, {strange} \
         were never sent"
    );
    Err(Finding::on_host(host, text))
}

impl Check for RowsReadable {
    hears!(KernelEvent, TableLoaderEvent);
    compares!(|check| check.partitions.values().map(|rows| rows.acked_at_last_read).sum());
    violation_code!(|check| check.broken_rule);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        self.had_fault |= matches!(observed.get(), Some(KernelEvent::Fault { .. }));
        observed.get().map_or(Ok(()), |event| self.check_event(observed.host, event))
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        self.build_evidence()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_and_unexpected_rows_fail() {
        let compared = |missing, unexpected| TableLoaderEvent::Compared {
            partition: 1,
            rows: 9,
            missing,
            strange: unexpected,
        };
        check_row_comparison(5, &compared(0, 0)).unwrap();
        assert!(
            check_row_comparison(5, &compared(1, 0)).is_err()
                && check_row_comparison(5, &compared(0, 1)).is_err()
        );
        let mut check = RowsReadable::default();
        check.check_event(5, &TableLoaderEvent::Unread { partition: 1 }).unwrap();
        check.check_event(5, &TableLoaderEvent::Loaded { rows: 9 }).unwrap();
        assert!(check.check_event(5, &TableLoaderEvent::Unread { partition: 1 }).is_err());
    }

    #[test]
    fn rows_that_are_not_read_back_make_the_run_vacuous() {
        let mut check = RowsReadable::default();
        check.update_row_counts(&TableLoaderEvent::Over {
            partition: 1,
            rows: 9,
            done: true,
            attempts: 1,
        });
        assert_eq!(
            check.build_evidence().test_mistake.map(|m| m.kind),
            Some(TestMistakeKind::NoReadBack)
        );
        check.had_fault = true;
        assert_eq!(
            (check.build_evidence().test_mistake, check.build_evidence().vacuity_reasons.len()),
            (None, 1)
        );
        check.update_row_counts(&TableLoaderEvent::Unread { partition: 1 });
        assert!(check.build_evidence().vacuity_reasons[0].starts_with("none of the 9"));
        check.update_row_counts(&TableLoaderEvent::Compared {
            partition: 1,
            rows: 9,
            missing: 0,
            strange: 0,
        });
        assert!(check.build_evidence().vacuity_reasons.is_empty());
        assert_eq!(
            check.build_evidence().checked_counts.iter().map(|c| c.count).collect::<Vec<_>>(),
            [9, 9]
        );
    }
}
