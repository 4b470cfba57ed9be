//! Whoever reads a partition finds in its indices exactly the rows of its table, and rows that were
//! written out as they were sent. The node compares them when it is read from end to end. Left out: an
//! index that is still being built.

use grid::event::GridEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::evidence::Evidence;
use seed::registry::CheckWord;

use crate::common::node::node;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "the indices of a partition hold the rows of its table, each once and as it was sent",
    plain::<IndexConsistent>,
);

#[derive(Default)]
struct IndexConsistent {
    /// Whether any partition was scanned.
    scanned: bool,
}

fn judge(host: usize, event: &GridEvent) -> Result<(), Finding> {
    match event {
        GridEvent::Scanned { partition, rows, mismatches } if *mismatches > 0 => {
            let text = format!(
                "{}: {mismatches} entries of indices are missing or too many for the {rows} rows of \
                 partition {partition}, or rows are not as they were sent",
                node(host)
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
        fact.get().map_or(Ok(()), |event| judge(fact.host, event))
    }

    fn evidence(&self, _: &View<'_>) -> Evidence {
        if self.scanned {
            return Evidence::default();
        }
        Evidence::default().gap(
            "`index_consistent` checked nothing: no partition was scanned, which `data_streamer` does \
             after its last row",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_entry_is_found() {
        let scanned = |mismatches| GridEvent::Scanned { partition: 3, rows: 100, mismatches };
        judge(1, &scanned(0)).unwrap();
        assert!(judge(1, &scanned(2)).unwrap_err().text.starts_with("n2: 2 entries"));
    }
}
