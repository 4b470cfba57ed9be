//! Checks that a partition's indexes contain exactly the rows of its table, and that stored rows
//! match what was sent. The node compares them during a full scan of the partition. An index that
//! is still being built is not checked.

use grid::event::GridEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::evidence::Evidence;
use seed::registry::CheckDefinition;

use crate::common::entry::{always, without_argument};
use crate::common::node::node_name;

pub const WORD: CheckDefinition = always(
    "a partition's indexes contain each row of its table exactly once, and rows match what was \
     sent",
    without_argument::<IndexConsistent>,
);

#[derive(Default)]
struct IndexConsistent {
    /// Whether any partition was scanned.
    scanned: bool,
}

fn verify(host: usize, event: &GridEvent) -> Result<(), Finding> {
    match event {
        GridEvent::Scanned { partition, rows, mismatches } if *mismatches > 0 => {
            let text = format!(
                "{}: {mismatches} index entries or rows are inconsistent among the {rows} rows \
                 of partition {partition}; entries are missing or extra, or rows differ from \
                 what was sent",
                node_name(host)
            );
            Err(Finding::at(host, text))
        }
        _ => Ok(()),
    }
}

impl Check for IndexConsistent {
    hears!(GridEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        self.scanned |= matches!(fact.get(), Some(GridEvent::Scanned { .. }));
        fact.get().map_or(Ok(()), |event| verify(fact.host, event))
    }

    fn evidence(&self, _: &View<'_>) -> Evidence {
        if self.scanned {
            return Evidence::default();
        }
        Evidence::default().gap(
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
        verify(1, &scanned(0)).unwrap();
        assert!(verify(1, &scanned(2)).unwrap_err().text.starts_with("n2: 2 index entries"));
    }
}
