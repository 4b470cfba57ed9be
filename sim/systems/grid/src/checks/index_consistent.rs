//! Checks that a partition's indexes contain exactly the rows of its table, and that stored rows
//! match what was sent. The node compares them during a full scan of the partition. An index that
//! is still being built is not checked.

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use grid::event::GridEvent;
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a partition's indexes contain each row of its table exactly once, and rows match what was \
     sent",
    make_without_argument::<IndexConsistentCheck>,
);

#[derive(Default)]
struct IndexConsistentCheck {
    /// Whether any partition was scanned.
    scan_count: u64,
}

fn check_scan_mismatches(host: usize, event: &GridEvent) -> Result<(), Finding> {
    match event {
        GridEvent::Scanned { partition, rows, mismatches } if *mismatches > 0 => {
            let text = format!(
                "{}: {mismatches} index entries or rows are inconsistent among the {rows} rows \
                 of partition {partition}; entries are missing or extra, or rows differ from \
                 what was sent",
                node_name(host)
            );
            Err(Finding::on_host(host, text))
        }
        _ => Ok(()),
    }
}

impl Check for IndexConsistentCheck {
    hears!(GridEvent);
    compares!(|check| check.scan_count);
    violation_code!("inconsistent");

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        self.scan_count += u64::from(matches!(observed.get(), Some(GridEvent::Scanned { .. })));
        observed.get().map_or(Ok(()), |event| check_scan_mismatches(observed.host, event))
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        if self.scan_count > 0 {
            return CheckEvidence::default();
        }
        CheckEvidence::default().with_vacuity_reason(
            "`index_consistent` checked nothing: no partition was scanned (`data_streamer` scans \
             after its last row)",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_index_entry_fails() {
        let scanned = |mismatches| GridEvent::Scanned { partition: 3, rows: 100, mismatches };
        check_scan_mismatches(1, &scanned(0)).unwrap();
        assert!(
            check_scan_mismatches(1, &scanned(2))
                .unwrap_err()
                .text
                .starts_with("n2: 2 index entries")
        );
    }
}
