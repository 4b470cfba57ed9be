//! Checks that acknowledged rows can be read back. After loading its rows, the client reads every
//! partition and compares. No row of an acknowledged batch may be missing, and no row may exist
//! that was never sent. A batch with an unknown outcome may be present or absent. Once all rows are
//! loaded, every partition must be readable. `table_loaded` checks that the load completes.

use std::collections::BTreeMap;

use grid::stream::StreamEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::event::KernelEvent;
use seed::evidence::{Evidence, MistakeKind};
use seed::registry::CheckDefinition;

use crate::common::entry::{always, without_argument};

pub const WORD: CheckDefinition = always(
    "the table contains all rows of acknowledged batches, and no rows that were never sent",
    without_argument::<RowsReadable>,
);

#[derive(Default)]
struct RowsReadable {
    loaded: bool,
    partitions: BTreeMap<u32, Rows>,
    /// Whether a fault was injected.
    faulted: bool,
}

/// Row counts of one partition.
#[derive(Default)]
struct Rows {
    acked: u64,
    /// Acknowledged before the last attempt to read the partition.
    tried: u64,
    /// Acknowledged before the last successful read.
    compared: u64,
}

impl RowsReadable {
    fn tally(&mut self, event: &StreamEvent) {
        match event {
            StreamEvent::Over { partition, rows, done: true, .. } => {
                self.partitions.entry(*partition).or_default().acked += rows;
            }
            StreamEvent::Compared { partition, .. } => {
                let rows = self.partitions.entry(*partition).or_default();
                rows.tried = rows.acked;
                rows.compared = rows.acked;
            }
            StreamEvent::Unread { partition } => {
                let rows = self.partitions.entry(*partition).or_default();
                rows.tried = rows.acked;
            }
            _ => {}
        }
    }

    fn report(&self) -> Evidence {
        let sum = |of: fn(&Rows) -> u64| self.partitions.values().map(of).sum::<u64>();
        let acked = sum(|rows| rows.acked);
        let compared = sum(|rows| rows.compared);
        let evidence =
            Evidence::default().count(acked, "rows acknowledged").count(compared, "rows read back");
        let untried = acked - sum(|rows| rows.tried);
        if untried == 0 && acked > 0 && compared == 0 {
            return evidence
                .gap(format!("none of the {acked} acknowledged rows could be read back"));
        }
        if untried == 0 {
            return evidence;
        }
        let text = format!(
            "{untried} acknowledged rows were never read back, because the load ended first; raise \
             `duration` or lower `rows`"
        );
        // Faults may slow down a single seed, which must not fail a whole sweep.
        if self.faulted {
            evidence.gap(text)
        } else {
            evidence.mistake(MistakeKind::NoReadBack, text)
        }
    }

    fn record(&mut self, host: usize, event: &StreamEvent) -> Result<(), Finding> {
        self.tally(event);
        match event {
            StreamEvent::Loaded { .. } => self.loaded = true,
            StreamEvent::Unread { partition } if self.loaded => {
                return Err(Finding::at(host, format!("partition {partition} cannot be read")));
            }
            _ => {}
        }
        verify(host, event)
    }
}

fn verify(host: usize, event: &StreamEvent) -> Result<(), Finding> {
    let StreamEvent::Compared { partition, rows, missing, strange } = event else { return Ok(()) };
    if missing + strange == 0 {
        return Ok(());
    }
    let text = format!(
        "partition {partition} has {rows} rows; {missing} that were acknowledged are missing, {strange} \
         were never sent"
    );
    Err(Finding::at(host, text))
}

impl Check for RowsReadable {
    hears!(KernelEvent, StreamEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        self.faulted |= matches!(fact.get(), Some(KernelEvent::Fault { .. }));
        fact.get().map_or(Ok(()), |event| self.record(fact.host, event))
    }

    fn evidence(&self, _: &View<'_>) -> Evidence {
        self.report()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_and_unexpected_rows_fail() {
        let compared =
            |missing, strange| StreamEvent::Compared { partition: 1, rows: 9, missing, strange };
        verify(5, &compared(0, 0)).unwrap();
        assert!(verify(5, &compared(1, 0)).is_err() && verify(5, &compared(0, 1)).is_err());
        let mut check = RowsReadable::default();
        check.record(5, &StreamEvent::Unread { partition: 1 }).unwrap();
        check.record(5, &StreamEvent::Loaded { rows: 9 }).unwrap();
        assert!(check.record(5, &StreamEvent::Unread { partition: 1 }).is_err());
    }

    #[test]
    fn rows_that_are_not_read_back_make_the_run_vacuous() {
        let mut check = RowsReadable::default();
        check.tally(&StreamEvent::Over { partition: 1, rows: 9, done: true, attempts: 1 });
        assert_eq!(check.report().mistake.map(|m| m.kind), Some(MistakeKind::NoReadBack));
        check.faulted = true;
        assert_eq!((check.report().mistake, check.report().gaps.len()), (None, 1));
        check.tally(&StreamEvent::Unread { partition: 1 });
        assert!(check.report().gaps[0].starts_with("none of the 9"));
        check.tally(&StreamEvent::Compared { partition: 1, rows: 9, missing: 0, strange: 0 });
        assert!(check.report().gaps.is_empty());
        assert_eq!(check.report().counts.iter().map(|c| c.count).collect::<Vec<_>>(), [9, 9]);
    }
}
