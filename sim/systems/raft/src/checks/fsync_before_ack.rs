//! Checks that a log entry is durable when the node sends its acknowledgement. Durability comes
//! from the simulator, not from the node: it is the length of the log file that would survive a
//! power loss at that moment.
//!
//! The check names the faulty node immediately, without waiting for a power loss to expose the bug.
//!
//! Not checked:
//! - votes and terms (`one_vote_per_term` detects a forgotten vote)
//! - acknowledgements at or below a snapshot, for which a node reports no log position, or in
//!   segments that a snapshot has replaced
//! - the leader's own log, which it counts without sending a message
//!
//! Source: Raft, section 5.3 and figure 2 ("updated on stable storage before responding").
//! hashicorp/raft #661 and the injected bug `ack_before_fsync` violate this invariant.

use std::collections::BTreeMap;

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use raft_driver::event::{RaftEvent, wal_file};
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::group::format_group_suffix;
use crate::checks::wal_directory::has_top_level_wal;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a node acknowledges a log entry only once it would survive a power loss",
    make_without_argument::<FsyncBeforeAck>,
);

#[derive(Default)]
struct FsyncBeforeAck {
    /// The oldest segment of each node that no snapshot has replaced.
    oldest_segments: BTreeMap<usize, u64>,
    /// Each host's latest segment with its file name. A run has thousands of acknowledgements but
    /// only tens of segments.
    segment_names: BTreeMap<usize, (u64, String)>,
    compared_count: u64,
}

/// An acknowledgement of a log entry, with the entry's end offset in its WAL segment.
struct LogEntryAck {
    group: u32,
    index: u64,
    recipient: u64,
    wal_segment: u64,
    wal_end_offset: u64,
}

impl FsyncBeforeAck {
    fn check_ack(
        &mut self,
        host: usize,
        ack: &LogEntryAck,
        durable: impl Fn(&str) -> u64,
    ) -> Result<(), Finding> {
        if ack.wal_end_offset == 0 {
            self.compared_count += 1;
            let (name, index) = (node_name(host), ack.index);
            let text = format!("{name} acknowledged entry {index}, which is not in its WAL");
            return Err(Finding::on_host(host, text));
        }
        if self.oldest_segments.get(&host).is_some_and(|oldest| ack.wal_segment < *oldest) {
            return Ok(());
        }
        self.compared_count += 1;
        let named_segment = || (ack.wal_segment, wal_file(ack.wal_segment));
        let cached = self.segment_names.entry(host).or_insert_with(named_segment);
        if cached.0 != ack.wal_segment {
            *cached = named_segment();
        }
        let file = &cached.1;
        let missing = ack.wal_end_offset.saturating_sub(durable(file));
        if missing == 0 {
            return Ok(());
        }
        let LogEntryAck { group, index, recipient: to, .. } = ack;
        let name = node_name(host);
        let group = format_group_suffix(*group);
        let text = format!(
            "{name} acknowledged entry {index}{group} to n{to} while {missing} bytes of {file} \
             up to that entry were not durable"
        );
        Err(Finding::on_host(host, text))
    }
}

impl Check for FsyncBeforeAck {
    hears!(RaftEvent);
    ignores_raft!(Appended, Committed, Applied);
    compares!(|check| check.compared_count);
    violation_code!("not_durable");

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        match observed.get() {
            Some(RaftEvent::AppendAcked { group, index, to, wal_segment, wal_end, .. }) => {
                let segment = *wal_segment;
                let wal_end_offset = *wal_end;
                let ack = LogEntryAck {
                    group: *group,
                    index: *index,
                    recipient: *to,
                    wal_segment: segment,
                    wal_end_offset,
                };
                let result = self
                    .check_ack(observed.host, &ack, |file| view.durable_len(observed.host, file));
                if result.is_err() && !has_top_level_wal(view, observed.host) {
                    self.compared_count -= 1;
                    return Ok(());
                }
                result
            }
            Some(RaftEvent::Compacted { first, .. }) => {
                self.oldest_segments.insert(observed.host, *first);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE_ACK: LogEntryAck =
        LogEntryAck { group: 0, index: 17, recipient: 1, wal_segment: 2, wal_end_offset: 400 };

    #[test]
    fn durable_entries_may_be_acknowledged() {
        let mut check = FsyncBeforeAck::default();
        check.check_ack(1, &SAMPLE_ACK, |_| 400).unwrap();
        check
            .check_ack(1, &SAMPLE_ACK, |file| if file == "wal/00000002" { 900 } else { 0 })
            .unwrap();
    }

    #[test]
    fn acknowledging_entry_that_is_not_durable_fails() {
        let finding = FsyncBeforeAck::default().check_ack(1, &SAMPLE_ACK, |_| 304).unwrap_err();
        assert_eq!(
            finding.text,
            "n2 acknowledged entry 17 to n1 while 96 bytes of wal/00000002 up to that entry were \
             not durable"
        );
    }

    #[test]
    fn acknowledging_entry_that_was_never_written_fails() {
        let unwritten = LogEntryAck { wal_segment: 0, wal_end_offset: 0, ..SAMPLE_ACK };
        let mut check = FsyncBeforeAck::default();
        check.oldest_segments.insert(1, 3);
        assert!(check.check_ack(1, &unwritten, |_| 400).is_err());
    }

    #[test]
    fn segment_replaced_by_snapshot_is_not_checked() {
        let mut check = FsyncBeforeAck::default();
        check.oldest_segments.insert(1, 3);
        check.check_ack(1, &SAMPLE_ACK, |_| 0).unwrap();
        assert!(check.check_ack(0, &SAMPLE_ACK, |_| 0).is_err());
    }
}
