//! Checks that a node relies only on state that would survive a power loss at that moment:
//!
//! - It sends a vote once the vote, or a later term, is durable.
//! - It responds to a heartbeat once the term is durable.
//! - It starts from a recovered WAL once that is durable.
//! - It records a snapshot in its WAL once the file and its name are durable.
//! - It compacts its log, and deletes the previous snapshot and its bases, once that record is durable.
//! - Its WAL records mark only durable bytes as durable. Nodes report a sample of these marks.
//!
//! Durability comes from the simulator, so no power loss has to follow. `fsync_before_ack` does the
//! same for entries. Source: Raft, the persistent state in figure 2.

use std::collections::BTreeMap;

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::rule::BrokenRule;
use raft_driver::audit::RaftAudit;
use raft_driver::event::{RaftEvent, wal_file};
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::group::format_group_suffix;
use crate::checks::snapshot_files::{SnapshotFiles, SnapshotRecord};
use crate::checks::wal_directory::has_top_level_wal;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a vote, a term or a snapshot is durable before the node relies on it",
    make_without_argument::<FsyncBeforeUse>,
);

/// A term and a vote in the WAL.
struct VoteRecord {
    term: u64,
    vote: u64,
    wal_segment: u64,
    wal_end: u64,
}

#[derive(Default)]
struct FsyncBeforeUse {
    /// The records of each group and host since its boot, oldest first.
    records: BTreeMap<(u32, usize), Vec<VoteRecord>>,
    /// The oldest segment of each node. Later segments begin with the records of removed ones.
    oldest_segments: BTreeMap<usize, u64>,
    newest_segments: BTreeMap<usize, u64>,
    snapshots: BTreeMap<usize, SnapshotFiles>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl FsyncBeforeUse {
    fn check_event(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), BrokenRule> {
        let host = observed.host;
        match observed.get() {
            Some(&RaftEvent::Recovered { group, term, vote, .. }) => {
                self.oldest_segments.remove(&host);
                self.records.insert(
                    (group, host),
                    vec![VoteRecord { term, vote, wal_segment: 0, wal_end: 0 }],
                );
                let path = wal_file(self.newest_segments.get(&host).copied().unwrap_or(0));
                require!(
                    view.is_durable(host, &path) || view.file_bytes_with_prefix(host, &path) == 0,
                    "recovered_not_durable",
                    "started from {path} before that file was durable"
                );
            }
            Some(&RaftEvent::SnapshotFinished { group, index, .. }) => {
                self.snapshots(observed, view).check_finished(group, index)?;
            }
            Some(&RaftEvent::WalRolled { segment, .. }) => {
                self.newest_segments.insert(host, segment);
            }
            Some(&RaftEvent::Compacted { first, .. }) => {
                self.oldest_segments.insert(host, first);
            }
            Some(&RaftEvent::VoteGranted { group, term, to }) => {
                require!(
                    self.is_durable(view, group, host, term, Some(to)),
                    "vote_not_durable",
                    "voted for n{to} in term {term}{} before that vote was durable",
                    format_group_suffix(group)
                );
            }
            _ => {}
        }
        match observed.get() {
            Some(&RaftAudit::VoteQueued { group, term, vote, wal_segment, wal_end }) => {
                self.records.entry((group, host)).or_default().push(VoteRecord {
                    term,
                    vote,
                    wal_segment,
                    wal_end,
                });
            }
            Some(&RaftAudit::TermConfirmed { group, term }) => {
                require!(
                    self.is_durable(view, group, host, term, None),
                    "term_not_durable",
                    "responded to a heartbeat of term {term}{} before that term was durable",
                    format_group_suffix(group)
                );
            }
            Some(&RaftAudit::WalMarkedDurable { wal_segment, wal_end }) => {
                let path = wal_file(wal_segment);
                require!(
                    view.durable_len(host, &path) >= wal_end,
                    "mark_not_durable",
                    "marks {wal_end} bytes of {path} as durable before they are"
                );
            }
            Some(RaftAudit::SnapshotNamed { path, base }) => {
                self.snapshots(observed, view).on_named(path, base.as_ref());
            }
            Some(RaftAudit::SnapshotLoaded { group, path }) => {
                self.snapshots(observed, view).on_loaded(*group, path);
            }
            Some(&RaftAudit::SnapshotRecorded { group, ref path, wal_segment, wal_end }) => {
                self.compared_count += 1;
                let record = SnapshotRecord { path: path.clone(), wal_segment, wal_end };
                self.snapshots(observed, view).check_recorded(view, host, group, record)?;
            }
            Some(RaftAudit::SnapshotDeleting { path }) => {
                self.snapshots(observed, view).check_deletion(view, host, path)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn snapshots(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> &mut SnapshotFiles {
        let host = observed.host;
        let files = self.snapshots.entry(host).or_default().in_boot(observed.boot);
        files.advance(view, host, self.oldest_segments.get(&host).copied().unwrap_or(0));
        files
    }

    fn is_durable(
        &mut self,
        view: &CheckView<'_>,
        group: u32,
        host: usize,
        term: u64,
        vote: Option<u64>,
    ) -> bool {
        self.compared_count += 1;
        let oldest_segment = self.oldest_segments.get(&host).copied().unwrap_or(0);
        let records = self.records.get(&(group, host)).into_iter().flatten().rev();
        records
            .take_while(|it| it.term >= term)
            .filter(|it| it.term > term || vote.is_none_or(|vote| it.vote == vote))
            .any(|it| {
                it.wal_segment < oldest_segment
                    || view.durable_len(host, &wal_file(it.wal_segment)) >= it.wal_end
            })
    }
}

impl Check for FsyncBeforeUse {
    hears!(RaftEvent, RaftAudit);
    ignores_raft!(entries);
    compares!(|check| check.compared_count);
    violation_code!(|check| check.broken_rule);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let compared_count = self.compared_count;
        let result = self.check_event(observed, view);
        if result.is_err() && !has_top_level_wal(view, observed.host) {
            self.compared_count = compared_count;
            return Ok(());
        }
        result.map_err(|rule| rule.blame(view, observed.host, &mut self.broken_rule))
    }
}
