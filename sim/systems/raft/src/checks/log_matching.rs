//! Checks that two entries with the same index and term are identical, as are all entries before
//! them. Each log position carries a chain hash of all entries up to it, so this takes one
//! comparison per event.
//!
//! Logs are compared wherever a node reports a position: at the end of each append, and at
//! elections, commits and installed snapshots. Positions more than `LOG_WINDOW_LEN` behind the
//! newest are forgotten. Source: Raft, section 5.3, "Log Matching".

use std::collections::{BTreeMap, VecDeque};

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use raft_driver::event::RaftEvent;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::group::format_group_suffix;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "if two logs contain an entry with the same index and term, they are identical up to that \
     entry",
    make_without_argument::<LogMatching>,
);

/// The number of most recent log positions that a `LogIndexWindow` keeps.
const LOG_WINDOW_LEN: usize = 16_384;

/// A sliding window with one optional value for each of the newest `LOG_WINDOW_LEN` log indexes.
pub(crate) struct LogIndexWindow<T> {
    first_index: u64,
    slots: VecDeque<Option<T>>,
}

impl<T> Default for LogIndexWindow<T> {
    fn default() -> Self {
        LogIndexWindow { first_index: 0, slots: VecDeque::new() }
    }
}

impl<T> LogIndexWindow<T> {
    /// Returns the slot for `index`, sliding the window forward if needed, or `None` if `index` is
    /// too old.
    pub(crate) fn slide_and_get_slot(&mut self, index: u64) -> Option<&mut Option<T>> {
        let end = self.first_index + self.slots.len() as u64;
        if self.slots.is_empty() || index >= end + LOG_WINDOW_LEN as u64 {
            self.slots.clear();
            self.first_index = index;
        }
        while index < self.first_index {
            if self.slots.len() == LOG_WINDOW_LEN {
                return None;
            }
            self.slots.push_front(None);
            self.first_index -= 1;
        }
        while index - self.first_index >= self.slots.len() as u64 {
            if self.slots.len() == LOG_WINDOW_LEN {
                self.slots.pop_front();
                self.first_index += 1;
            }
            self.slots.push_back(None);
        }
        self.slots.get_mut((index - self.first_index) as usize)
    }

    /// Returns the value at `index`, if it is set and still in the window.
    pub fn get(&self, index: u64) -> Option<&T> {
        let at = index.checked_sub(self.first_index)?;
        self.slots.get(usize::try_from(at).ok()?)?.as_ref()
    }
}

/// The term and chain hash that a host reported for a log index.
#[derive(Clone, Copy)]
struct ReportedEntry {
    term: u64,
    chain_hash: u64,
    host: usize,
}

/// For each group and index, the first entry reported in each term. There is nearly always only
/// one.
#[derive(Default)]
struct LogMatching {
    entries_by_group: BTreeMap<u32, LogIndexWindow<(ReportedEntry, Vec<ReportedEntry>)>>,
    compared_count: u64,
}

impl LogMatching {
    fn check_entry(&mut self, group: u32, index: u64, entry: ReportedEntry) -> Result<(), Finding> {
        let Some(slot) = self.entries_by_group.entry(group).or_default().slide_and_get_slot(index)
        else {
            return Ok(());
        };
        let Some((first, others)) = slot else {
            *slot = Some((entry, Vec::new()));
            return Ok(());
        };
        let known = std::iter::once(&*first).chain(&*others).find(|m| m.term == entry.term);
        self.compared_count += u64::from(known.is_some());
        match known {
            Some(known) if known.chain_hash == entry.chain_hash => Ok(()),
            Some(known) => {
                let a = node_name(known.host);
                let b = node_name(entry.host);
                let term = entry.term;
                let group = format_group_suffix(group);
                let text = format!(
                    "the logs of {a} and {b} differ up to index {index}, although both \
                     entries have term {term}{group}"
                );
                Err(Finding { hosts: vec![known.host, entry.host], text })
            }
            None => {
                others.push(entry);
                Ok(())
            }
        }
    }
}

impl Check for LogMatching {
    hears!(RaftEvent);
    ignores_raft!(AppendAcked, Applied);
    compares!(|check| check.compared_count);
    violation_code!("different_prefixes");

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        let (group, index, term, chain) = match observed.get() {
            Some(RaftEvent::Appended { group, last, term_last, chain_last, .. }) => {
                (group, last, term_last, chain_last)
            }
            Some(RaftEvent::Leader { group, last_index, last_term, chain, .. }) => {
                (group, last_index, last_term, chain)
            }
            Some(RaftEvent::Committed { group, index, term, chain })
            | Some(RaftEvent::SnapshotInstalled { group, index, term, chain, .. }) => {
                (group, index, term, chain)
            }
            _ => return Ok(()),
        };
        self.check_entry(
            *group,
            *index,
            ReportedEntry { term: *term, chain_hash: *chain, host: observed.host },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn test_reported_entry(term: u64, chain_hash: u64, host: usize) -> ReportedEntry {
        ReportedEntry { term, chain_hash, host }
    }

    #[test]
    fn entries_of_different_terms_may_share_an_index() {
        let mut check = LogMatching::default();
        check.check_entry(0, 7, test_reported_entry(2, 100, 0)).unwrap();
        check.check_entry(0, 7, test_reported_entry(3, 200, 1)).unwrap();
        check.check_entry(0, 7, test_reported_entry(2, 100, 2)).unwrap();
        check.check_entry(1, 7, test_reported_entry(2, 999, 2)).unwrap();
        check.check_entry(0, 7, test_reported_entry(3, 200, 0)).unwrap();
    }

    #[test]
    fn same_index_and_term_with_different_prefix_fails() {
        let mut check = LogMatching::default();
        check.check_entry(0, 7, test_reported_entry(2, 100, 0)).unwrap();
        check.check_entry(0, 7, test_reported_entry(3, 200, 1)).unwrap();
        let finding = check.check_entry(0, 7, test_reported_entry(3, 201, 2)).unwrap_err();
        assert_eq!(
            finding.text,
            "the logs of n2 and n3 differ up to index 7, although both entries have term 3"
        );
    }

    #[test]
    fn window_slides_and_drops_old_indexes() {
        let mut window = LogIndexWindow::default();
        for index in [5, 3, 4, 10, LOG_WINDOW_LEN as u64 + 4] {
            *window.slide_and_get_slot(index).expect("the index is in the window") = Some(index);
        }
        assert_eq!(window.get(5), Some(&5));
        assert_eq!(window.get(4), None, "slid out");
        assert!(window.slide_and_get_slot(3).is_none());
        *window.slide_and_get_slot(10 * LOG_WINDOW_LEN as u64).expect("far ahead") = Some(1);
        assert_eq!((window.get(10), window.slots.len()), (None, 1));
    }
}
