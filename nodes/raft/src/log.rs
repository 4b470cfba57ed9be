//! The in-memory log that raft-rs reads: the entries from shortly before the last snapshot onwards,
//! the hard state, and the metadata of this host's durable snapshot. Each entry is stored with its
//! chain hash and its end offset in the WAL, for the events that checks use. Only the consensus
//! loop accesses it, so there is no lock. Entries are readable as soon as their Ready has been
//! processed, even if they are not durable yet.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{Error, GetEntriesContext, RaftState, Result, Storage, StorageError};

use crate::chain::{EMPTY_LOG_HASH, chain_hash_after};
use crate::members::is_conf_change;

/// Where an entry ends in the WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(crate) struct WalLocation {
    pub(crate) segment: u64,
    pub(crate) end_offset: u64,
}

/// An entry with its chain hash and WAL location.
#[derive(Clone, Debug)]
pub(crate) struct StoredEntry {
    pub(crate) entry: Entry,
    pub(crate) chain_hash: u64,
    pub(crate) wal_location: WalLocation,
}

/// A log index with the term and chain hash that identify the log up to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogPosition {
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) chain_hash: u64,
}

impl LogPosition {
    pub(crate) const START: LogPosition =
        LogPosition { index: 0, term: 0, chain_hash: EMPTY_LOG_HASH };
}

/// One group's log.
pub(crate) struct LogStore {
    /// The position just before the first entry in memory.
    position_before_first: LogPosition,
    stored_entries: VecDeque<StoredEntry>,
    hard_state: HardState,
    /// The membership as of the newest snapshot.
    snapshot_conf_state: ConfState,
    /// Set when raft-rs requested a snapshot for a member that the newest snapshot does not
    /// include.
    snapshot_requested: AtomicBool,
    /// The newest snapshot; index 0 if there is none.
    snapshot_position: LogPosition,
    /// The newest snapshot whose WAL record is durable. A restart would recover this one.
    durable_snapshot_position: LogPosition,
}

impl LogStore {
    pub(crate) fn new(snapshot_conf_state: ConfState) -> LogStore {
        LogStore {
            position_before_first: LogPosition::START,
            stored_entries: VecDeque::new(),
            hard_state: HardState::default(),
            snapshot_conf_state,
            snapshot_requested: AtomicBool::new(false),
            snapshot_position: LogPosition::START,
            durable_snapshot_position: LogPosition::START,
        }
    }

    pub(crate) fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    pub(crate) fn set_hard_state(&mut self, hard: HardState) {
        assert!(hard.term >= self.hard_state.term, "the term must not decrease");
        self.hard_state = hard;
    }

    pub(crate) fn snapshot_conf_state(&self) -> &ConfState {
        &self.snapshot_conf_state
    }

    pub(crate) fn snapshot_position(&self) -> LogPosition {
        self.snapshot_position
    }

    /// Returns the newest snapshot that a restart would recover. The log up to it can be removed.
    pub(crate) fn durable_snapshot_position(&self) -> LogPosition {
        self.durable_snapshot_position
    }

    /// Records that this snapshot's WAL record is durable.
    pub(crate) fn set_durable_snapshot_position(&mut self, position: LogPosition) {
        if position.index > self.durable_snapshot_position.index {
            self.durable_snapshot_position = position;
        }
    }

    pub(crate) fn first_entry_index(&self) -> u64 {
        self.position_before_first.index + 1
    }

    pub(crate) fn last_entry_index(&self) -> u64 {
        self.position_before_first.index + self.stored_entries.len() as u64
    }

    pub(crate) fn stored_entry(&self, index: u64) -> Option<&StoredEntry> {
        let offset = index.checked_sub(self.first_entry_index())?;
        self.stored_entries.get(usize::try_from(offset).ok()?)
    }

    /// Returns the position at `index`, if that is an entry in memory, the index just before them,
    /// or the snapshot's index.
    pub(crate) fn position_at(&self, index: u64) -> Option<LogPosition> {
        if index == self.position_before_first.index {
            return Some(self.position_before_first);
        }
        if index == self.snapshot_position.index {
            return Some(self.snapshot_position);
        }
        self.stored_entry(index).map(|s| LogPosition {
            index,
            term: s.entry.term,
            chain_hash: s.chain_hash,
        })
    }

    /// Returns where the entry at `index` ends in the WAL, if its term is at most `term` and no
    /// snapshot covers it.
    pub(crate) fn wal_location(&self, index: u64, term: u64) -> Option<WalLocation> {
        let slot = self.stored_entry(index)?;
        (slot.entry.term <= term && index > self.snapshot_position.index)
            .then_some(slot.wal_location)
    }

    /// Appends an entry, discarding any entries at or after its index. Returns its chain hash.
    pub(crate) fn append(&mut self, entry: Entry) -> u64 {
        let index = entry.index;
        assert!(
            index >= self.first_entry_index(),
            "entry {index} precedes the first index {}",
            self.first_entry_index()
        );
        assert!(
            index <= self.last_entry_index() + 1,
            "entry {index} leaves a gap after {}",
            self.last_entry_index()
        );
        self.stored_entries.truncate((index - self.first_entry_index()) as usize);
        let before = self
            .stored_entries
            .back()
            .map_or(self.position_before_first.chain_hash, |s| s.chain_hash);
        let chain_hash = chain_hash_after(before, &entry);
        self.stored_entries.push_back(StoredEntry {
            entry,
            chain_hash,
            wal_location: WalLocation::default(),
        });
        chain_hash
    }

    /// Records where the entry at `index` ends in the WAL.
    pub(crate) fn set_wal_location(&mut self, index: u64, location: WalLocation) {
        let offset = (index - self.first_entry_index()) as usize;
        self.stored_entries[offset].wal_location = location;
    }

    /// Replaces the whole log with a peer's snapshot, whose WAL record is not durable yet.
    pub(crate) fn install_snapshot(&mut self, position: LogPosition, conf: ConfState) {
        assert!(
            position.index > self.snapshot_position.index,
            "an installed snapshot must be newer than the current one"
        );
        self.stored_entries.clear();
        self.position_before_first = position;
        self.snapshot_position = position;
        self.snapshot_conf_state = conf;
        self.hard_state.commit = self.hard_state.commit.max(position.index);
    }

    /// Records a durable snapshot that this node took, and drops all but the last `keep` entries
    /// that it covers.
    pub(crate) fn record_snapshot(&mut self, position: LogPosition, conf: ConfState, keep: u64) {
        assert!(
            position.index >= self.snapshot_position.index
                && position.index <= self.last_entry_index()
        );
        (self.snapshot_position, self.snapshot_conf_state) = (position, conf);
        self.compact_to(position.index.saturating_sub(keep));
    }

    /// Returns whether a new snapshot was requested since the last call.
    pub(crate) fn take_snapshot_request(&self) -> bool {
        self.snapshot_requested.swap(false, Ordering::Relaxed)
    }

    /// Drops entries up to and including `index`.
    pub(crate) fn compact_to(&mut self, index: u64) {
        while self.position_before_first.index < index {
            let Some(slot) = self.stored_entries.pop_front() else { break };
            self.position_before_first = LogPosition {
                index: slot.entry.index,
                term: slot.entry.term,
                chain_hash: slot.chain_hash,
            };
        }
    }

    /// Empties the log during recovery, so that the next entry directly follows `position`.
    pub(crate) fn reset_to(&mut self, position: LogPosition) {
        self.stored_entries.clear();
        self.position_before_first = position;
    }

    /// Stores the entries that recovery has read and verified.
    pub(crate) fn set_recovered_entries(&mut self, slots: VecDeque<StoredEntry>) {
        assert!(self.stored_entries.is_empty());
        assert!(slots.front().is_none_or(|s| s.entry.index == self.first_entry_index()));
        self.stored_entries = slots;
    }

    /// Returns the position just before the first entry in memory.
    pub(crate) fn position_before_first(&self) -> LogPosition {
        self.position_before_first
    }

    /// Injected bug `log_end_taken_for_committed`: treats the whole log as committed.
    pub(crate) fn treat_all_as_committed(&mut self) {
        self.hard_state.commit = self.last_entry_index();
    }

    /// Returns the commit index implied by the membership changes in the log. A leader appends a
    /// change only after the previous one is committed, and sends that commit index with it. A
    /// power loss may keep the later change but lose the commit index. A node that then campaigned
    /// among the voters of two changes ago could win without a majority of the current voters.
    pub(crate) fn commit_implied_by_changes(&self) -> u64 {
        let mut changes = self.stored_entries.iter().rev().filter(|s| is_conf_change(&s.entry));
        changes.nth(1).map_or(0, |slot| slot.entry.index)
    }

    /// Records the durable snapshot that recovery found.
    pub(crate) fn set_recovered_snapshot(&mut self, position: LogPosition, conf: ConfState) {
        (self.snapshot_position, self.durable_snapshot_position) = (position, position);
        self.snapshot_conf_state = conf;
    }
}

impl Storage for LogStore {
    fn initial_state(&self) -> Result<RaftState> {
        let mut hard_state = self.hard_state.clone();
        hard_state.commit = hard_state.commit.max(self.snapshot_position.index);
        Ok(RaftState { hard_state, conf_state: self.snapshot_conf_state.clone() })
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> Result<Vec<Entry>> {
        if low < self.first_entry_index() {
            return Err(Error::Store(StorageError::Compacted));
        }
        assert!(
            high <= self.last_entry_index() + 1,
            "requested entries up to {high}, but the log ends at {}",
            self.last_entry_index()
        );
        let max_size = max_size.into().unwrap_or(u64::MAX);
        let from = (low - self.first_entry_index()) as usize;
        let until = (high - self.first_entry_index()) as usize;
        let mut size = 0u64;
        let fits = |slot: &&StoredEntry| {
            let first = size == 0;
            size += entry_size(&slot.entry);
            first || size <= max_size
        };
        Ok(self
            .stored_entries
            .range(from..until)
            .take_while(fits)
            .map(|s| s.entry.clone())
            .collect())
    }

    fn term(&self, index: u64) -> Result<u64> {
        match self.position_at(index) {
            Some(position) => Ok(position.term),
            None if index < self.first_entry_index() => Err(Error::Store(StorageError::Compacted)),
            None => Err(Error::Store(StorageError::Unavailable)),
        }
    }

    fn first_index(&self) -> Result<u64> {
        Ok(self.first_entry_index())
    }

    fn last_index(&self) -> Result<u64> {
        Ok(self.last_entry_index())
    }

    fn snapshot(&self, request_index: u64, to: u64) -> Result<Snapshot> {
        // A node does not install a snapshot whose configuration excludes it.
        let conf = &self.snapshot_conf_state;
        let mut members = conf.voters.iter().chain(&conf.learners).chain(&conf.voters_outgoing);
        if !members.any(|id| *id == to) {
            self.snapshot_requested.store(true, Ordering::Relaxed);
            return Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        }
        if self.snapshot_position.index == 0 || self.snapshot_position.index < request_index {
            return Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        }
        Ok(build_raft_snapshot(self.snapshot_position, &self.snapshot_conf_state))
    }
}

/// Returns the approximate size of an entry in a message.
pub(crate) fn entry_size(entry: &Entry) -> u64 {
    (entry.data.len() + entry.context.len() + 24) as u64
}

/// Builds the `Snapshot` for raft-rs. Its data field holds only the chain hash, because the state
/// is in a file.
pub(crate) fn build_raft_snapshot(position: LogPosition, conf: &ConfState) -> Snapshot {
    let mut snapshot = Snapshot::default();
    let meta = snapshot.mut_metadata();
    meta.index = position.index;
    meta.term = position.term;
    meta.set_conf_state(conf.clone());
    snapshot.data = position.chain_hash.to_le_bytes().to_vec().into();
    snapshot
}

/// Returns the log position of a `Snapshot` built by `build_raft_snapshot`, or `None` for any
/// other.
pub(crate) fn decode_snapshot_position(snapshot: &Snapshot) -> Option<LogPosition> {
    let chain_hash = u64::from_le_bytes(snapshot.data.as_ref().try_into().ok()?);
    let meta = snapshot.get_metadata();
    (meta.index > 0).then_some(LogPosition { index: meta.index, term: meta.term, chain_hash })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn test_entry(index: u64, term: u64, len: usize) -> Entry {
        let mut e = Entry::default();
        (e.index, e.term) = (index, term);
        e.data = vec![7; len].into();
        e
    }

    #[test]
    fn append_at_an_existing_index_truncates_the_log() {
        let mut log = LogStore::new(ConfState::default());
        for i in 1..=5 {
            log.append(test_entry(i, 1, 1));
        }
        let before = log.position_at(3).unwrap().chain_hash;
        log.append(test_entry(3, 2, 1));
        assert_eq!(log.last_entry_index(), 3);
        assert_ne!(log.position_at(3).unwrap().chain_hash, before);
        assert!(log.term(4).is_err());
    }

    #[test]
    fn compaction_keeps_the_term_before_the_first_entry() {
        let mut log = LogStore::new(ConfState::default());
        for i in 1..=10 {
            log.append(test_entry(i, i, 1));
        }
        let conf = ConfState { voters: vec![1, 2], ..ConfState::default() };
        log.record_snapshot(log.position_at(8).unwrap(), conf, 3);
        assert_eq!(log.first_entry_index(), 6);
        assert_eq!(log.term(5).unwrap(), 5);
        assert_eq!(log.term(4), Err(Error::Store(StorageError::Compacted)));
        assert_eq!(log.snapshot(0, 2).unwrap().get_metadata().index, 8);
        assert_eq!(decode_snapshot_position(&log.snapshot(0, 2).unwrap()), log.position_at(8));
        assert!(!log.take_snapshot_request());
        assert!(log.snapshot(0, 3).is_err(), "the snapshot does not include member 3");
        assert!(log.take_snapshot_request() && !log.take_snapshot_request());
    }

    #[test]
    fn installed_snapshot_is_not_durable_until_recorded() {
        let mut log = LogStore::new(ConfState::default());
        let position = |index| LogPosition { index, term: 1, chain_hash: index };
        log.install_snapshot(position(73), ConfState::default());
        log.set_durable_snapshot_position(position(51));
        assert_eq!(
            (log.snapshot_position().index, log.durable_snapshot_position().index),
            (73, 51)
        );
        log.set_durable_snapshot_position(position(73));
        log.set_durable_snapshot_position(position(51));
        assert_eq!(log.durable_snapshot_position().index, 73);
    }

    #[test]
    fn a_message_holds_at_least_one_entry_and_no_more_than_fits() {
        let mut log = LogStore::new(ConfState::default());
        for i in 1..=4 {
            log.append(test_entry(i, 1, 1000));
        }
        let take = |max| log.entries(1, 5, max, GetEntriesContext::empty(false)).unwrap().len();
        assert_eq!((take(0), take(2100), take(u64::MAX)), (1, 2, 4));
    }
}
