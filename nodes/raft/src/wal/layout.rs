//! Assigns batches to WAL segments. The consensus loop encodes records and assigns their file
//! offsets before the writer sees them, so an acknowledgement can name the offset up to which the
//! file must be durable. A record that does not fit closes the current batch and starts a new
//! segment. A segment therefore exceeds its limit only if a single record does. Each segment starts
//! with a copy of every group's hard state and snapshot mark, so earlier segments can be removed
//! once snapshots cover their entries.
//!
//! Those copies reflect the state *before* the segment's first batch. That batch's hard state may
//! have a commit index among the batch's own entries. If it were copied in front of them, it could
//! survive a power loss that they do not, and recovery could not distinguish that from a lost tail.

use std::collections::{BTreeMap, VecDeque};

use host::Chunks;
use raft::eraftpb::{ConfState, Entry, HardState};

use super::codec::{RECORD_HEADER_LEN, WalBatchEncoder, WalOwner, encode_conf_state};
use crate::log::{LogPosition, WalLocation};

/// When a batch must be fsynced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FsyncUrgency {
    /// Together with the next batch that needs an fsync.
    WithNextFsync,
    /// On the regular fsync schedule for entries.
    OnSchedule,
    /// Immediately, because the batch records a vote or a snapshot that replaces the log.
    Now,
}

/// A job for the WAL writer. Jobs run in order.
pub(crate) enum WalJob {
    /// Appends one batch at exactly this offset.
    Append { segment: u64, offset: u64, data: Chunks, batch_seq: u64, fsync_urgency: FsyncUrgency },
    /// Fsyncs the current segment and starts the next one with `data`.
    RollSegment { segment: u64, data: Chunks },
    /// Removes segments, oldest first.
    RemoveSegments { segments: Vec<u64> },
}

/// The metadata that decides when a segment can be removed.
pub(crate) struct SegmentMeta {
    pub(crate) number: u64,
    pub(crate) file_len: u64,
    /// The highest entry index ever written to this segment, per group.
    pub(crate) max_index_by_group: BTreeMap<u32, u64>,
}

/// The per-group state that is copied to the start of each segment.
#[derive(Clone, Default)]
pub(crate) struct SegmentPreambleState {
    pub(crate) hard_state: HardState,
    pub(crate) snapshot_mark: Option<(LogPosition, ConfState)>,
}

/// A hard state or snapshot mark in the current batch.
enum SegmentPreambleUpdate {
    HardState(HardState),
    SnapshotMark(LogPosition, ConfState),
}

/// A newly started segment, for the `WalRolled` event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentRoll {
    pub(crate) new_segment: u64,
    pub(crate) segment_count: u64,
    pub(crate) total_wal_bytes: u64,
}

/// Tracks the WAL's segments and builds the current batch.
pub(crate) struct WalLayout {
    max_segment_bytes: u64,
    segments: VecDeque<SegmentMeta>,
    preamble_state: BTreeMap<u32, SegmentPreambleState>,
    /// Updates to apply to `preamble_state` when the batch is closed.
    pending_carried_updates: Vec<(u32, SegmentPreambleUpdate)>,
    salt: u32,
    owner: WalOwner,
    encoder: WalBatchEncoder,
    /// The group and index of the batch's last entry.
    last_entry_in_batch: Option<(u32, u64)>,
    last_batch_seq: u64,
    /// The batches not known to be durable, as (number, bytes, fsync mode).
    unsynced_batches: VecDeque<(u64, u64, FsyncUrgency)>,
    /// The total size of `unsynced_batches`.
    unsynced_bytes: u64,
    /// The length of the current segment before its first batch.
    preamble_len: u64,
    /// Whether a segment has been started since boot.
    rolled_since_boot: bool,
    /// New segments for which no event has been emitted yet.
    pub(crate) unreported_rolls: Vec<SegmentRoll>,
    /// Jobs not yet handed to the writer.
    pub(crate) unsubmitted_jobs: Vec<WalJob>,
}

impl WalLayout {
    /// Creates a layout that continues after the recovered segments. New segments use `salt` and
    /// `owner`.
    pub(crate) fn new(
        max_segment_bytes: u64,
        segments: VecDeque<SegmentMeta>,
        preamble_state: BTreeMap<u32, SegmentPreambleState>,
        salt: u32,
        owner: WalOwner,
    ) -> WalLayout {
        WalLayout {
            max_segment_bytes,
            segments,
            preamble_state,
            pending_carried_updates: Vec::new(),
            salt,
            owner,
            encoder: WalBatchEncoder::new(salt),
            last_entry_in_batch: None,
            last_batch_seq: 0,
            unsynced_batches: VecDeque::new(),
            unsynced_bytes: 0,
            preamble_len: 0,
            rolled_since_boot: false,
            unreported_rolls: Vec::new(),
            unsubmitted_jobs: Vec::new(),
        }
    }

    /// The sequence number of the last closed batch.
    pub(crate) fn last_batch_seq(&self) -> u64 {
        self.last_batch_seq
    }

    /// The numbers of all segments.
    pub(crate) fn segment_numbers(&self) -> Vec<u64> {
        self.segments.iter().map(|s| s.number).collect()
    }

    /// Adds an entry to the batch and returns its end position.
    pub(crate) fn add_entry(&mut self, group: u32, entry: &Entry, chain: u64) -> WalLocation {
        self.roll_if_needed((entry.context.len() + entry.data.len()) as u64);
        self.encoder.put_entry(group, entry, chain);
        self.last_entry_in_batch = Some((group, entry.index));
        self.end_of_batch()
    }

    /// Returns the position after the last record that was added.
    pub(crate) fn end_of_batch(&self) -> WalLocation {
        let segment = self.segments.back().expect("there is a current segment");
        WalLocation { segment: segment.number, end_offset: segment.file_len + self.encoder.len() }
    }

    /// Returns how much of the current segment new records mark as durable, if that includes a batch.
    pub(crate) fn marked_durable_end(&self) -> Option<WalLocation> {
        let segment = self.segments.back()?;
        let end_offset = segment.file_len.checked_sub(self.unsynced_bytes)?;
        (end_offset > self.preamble_len)
            .then_some(WalLocation { segment: segment.number, end_offset })
    }

    pub(crate) fn add_hard_state(&mut self, group: u32, hard: &HardState) {
        self.roll_if_needed(0);
        self.encoder.put_hard_state(group, hard);
        self.pending_carried_updates.push((group, SegmentPreambleUpdate::HardState(hard.clone())));
    }

    pub(crate) fn add_snapshot_mark(
        &mut self,
        group: u32,
        position: LogPosition,
        conf: &ConfState,
    ) {
        self.roll_if_needed(encode_conf_state(conf).len() as u64);
        self.encoder.put_snapshot_mark(group, position, conf);
        self.pending_carried_updates
            .push((group, SegmentPreambleUpdate::SnapshotMark(position, conf.clone())));
    }

    /// Starts a segment if none has been started since boot, or if a record with `len` bytes after
    /// its header does not fit into the current one. A segment without entries accepts any record.
    fn roll_if_needed(&mut self, len: u64) {
        let limit = self.max_segment_bytes;
        let batch = self.encoder.len();
        let full = |s: &SegmentMeta| {
            let has_entries =
                self.last_entry_in_batch.is_some() || !s.max_index_by_group.is_empty();
            has_entries && s.file_len + batch + RECORD_HEADER_LEN as u64 + len > limit
        };
        if self.rolled_since_boot && !self.segments.back().is_none_or(full) {
            return;
        }
        if batch > 0 {
            // The writer fsyncs a segment before it starts the next one.
            self.close_batch(FsyncUrgency::WithNextFsync);
        }
        self.roll_segment();
    }

    /// Closes the batch, assigns its sequence number and queues it for the writer.
    pub(crate) fn close_batch(&mut self, fsync_urgency: FsyncUrgency) {
        let len = self.encoder.len();
        assert!(len > 0, "cannot close an empty batch");
        let data = self.encoder.finish();
        for (group, update) in self.pending_carried_updates.drain(..) {
            let carried = self.preamble_state.entry(group).or_default();
            match update {
                SegmentPreambleUpdate::HardState(hard) => carried.hard_state = hard,
                SegmentPreambleUpdate::SnapshotMark(position, conf) => {
                    carried.snapshot_mark = Some((position, conf))
                }
            }
        }
        let segment = self.segments.back_mut().expect("there is a current segment");
        let number = segment.number;
        let offset = segment.file_len;
        segment.file_len += len;
        if let Some((group, index)) = self.last_entry_in_batch.take() {
            let greatest = segment.max_index_by_group.entry(group).or_default();
            *greatest = index.max(*greatest);
        }
        self.last_batch_seq += 1;
        self.unsynced_batches.push_back((self.last_batch_seq, len, fsync_urgency));
        self.unsynced_bytes += len;
        self.encoder.set_unsynced_bytes(self.unsynced_bytes);
        self.unsubmitted_jobs.push(WalJob::Append {
            segment: number,
            offset,
            data,
            batch_seq: self.last_batch_seq,
            fsync_urgency,
        });
    }

    /// Records that the writer has finished all batches up to `seq`. They are durable up to the
    /// last one that required an fsync.
    pub(crate) fn mark_persisted(&mut self, seq: u64) {
        let synced = self
            .unsynced_batches
            .iter()
            .rfind(|(number, _, sync)| *sync > FsyncUrgency::WithNextFsync && *number <= seq);
        let Some(synced) = synced.map(|(number, ..)| *number) else { return };
        while let Some((_, len, _)) =
            self.unsynced_batches.pop_front_if(|(number, ..)| *number <= synced)
        {
            self.unsynced_bytes -= len;
        }
        self.encoder.set_unsynced_bytes(self.unsynced_bytes);
    }

    fn roll_segment(&mut self) {
        self.rolled_since_boot = true;
        let number = self.segments.back().map_or(1, |s| s.number + 1);
        let mut encoder = WalBatchEncoder::new(self.salt);
        encoder.put_segment_header(number, self.owner);
        for (group, carried) in &self.preamble_state {
            encoder.put_hard_state(*group, &carried.hard_state);
            if let Some((position, conf)) = &carried.snapshot_mark {
                encoder.put_snapshot_mark(*group, *position, conf);
            }
        }
        let file_len = encoder.len();
        self.preamble_len = file_len;
        self.unsubmitted_jobs.push(WalJob::RollSegment { segment: number, data: encoder.finish() });
        self.segments.push_back(SegmentMeta {
            number,
            file_len,
            max_index_by_group: BTreeMap::new(),
        });
        let segment_count = self.segments.len() as u64;
        let total_wal_bytes = self.segments.iter().map(|s| s.file_len).sum();
        self.unreported_rolls.push(SegmentRoll {
            new_segment: number,
            segment_count,
            total_wal_bytes,
        });
    }

    /// The index of the group's latest snapshot mark in a closed batch, or 0.
    pub(crate) fn marked_snapshot_index(&self, group: u32) -> u64 {
        let mark = self.preamble_state.get(&group).and_then(|it| it.snapshot_mark.as_ref());
        mark.map_or(0, |(position, _)| position.index)
    }

    /// Removes the oldest segments whose entries are all covered by their groups' durable
    /// snapshots. Returns the oldest remaining segment and the number of bytes removed.
    pub(crate) fn remove_covered_segments(
        &mut self,
        durable: impl Fn(u32) -> u64,
    ) -> Option<(u64, u64)> {
        let mut removed = Vec::new();
        let mut bytes = 0;
        while self.segments.len() > 1
            && self.segments[0]
                .max_index_by_group
                .iter()
                .all(|(group, last)| *last <= durable(*group))
        {
            let segment = self.segments.pop_front().expect("counted above");
            bytes += segment.file_len;
            removed.push(segment.number);
        }
        if removed.is_empty() {
            return None;
        }
        self.unsubmitted_jobs.push(WalJob::RemoveSegments { segments: removed });
        Some((self.segments[0].number, bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::super::codec::{WalRecord, decode_record};
    use super::*;
    use proptest::prelude::*;

    fn test_entry(index: u64) -> Entry {
        let mut e = Entry::default();
        (e.index, e.term) = (index, 1);
        e.data = vec![1; 300].into();
        e
    }

    #[test]
    fn full_segment_rolls_and_snapshot_removes_old_ones() {
        let mut layout =
            WalLayout::new(1000, VecDeque::new(), BTreeMap::new(), 5, WalOwner::default());
        let mut rolled = 0;
        for index in 1..=10 {
            let location = layout.add_entry(1, &test_entry(index), index);
            layout.close_batch(FsyncUrgency::OnSchedule);
            assert_eq!(layout.last_batch_seq(), index);
            assert!(location.end_offset <= 1000);
            rolled += layout.unreported_rolls.drain(..).count();
        }
        assert!(rolled >= 4, "{rolled} segments");
        assert_eq!(layout.remove_covered_segments(|_| 1), None);
        let (first, bytes) = layout.remove_covered_segments(|_| 5).unwrap();
        assert!(first > 1 && bytes > 0);
        assert!(layout.segments[0].max_index_by_group[&1] > 5);
    }

    #[test]
    fn segment_starts_with_state_from_before_its_first_batch() {
        let mut layout =
            WalLayout::new(1000, VecDeque::new(), BTreeMap::new(), 5, WalOwner::default());
        for commit in 1..=2 {
            let hard = HardState { commit, ..HardState::default() };
            layout.add_entry(1, &Entry { data: vec![1; 900].into(), ..test_entry(commit) }, commit);
            layout.add_hard_state(1, &hard);
            layout.close_batch(FsyncUrgency::OnSchedule);
        }
        let begins = layout.unsubmitted_jobs.iter().filter_map(|job| match job {
            WalJob::RollSegment { data, .. } => Some(data),
            _ => None,
        });
        let commits = begins.map(|data| {
            let mut reader = crate::rope::RopeReader::new(data);
            let mut records = Vec::new();
            while let Some(record) = decode_record(&mut reader, 5).unwrap() {
                records.push(record);
            }
            match records.pop() {
                Some(WalRecord::HardState { hard_state, .. }) => Some(hard_state.commit),
                _ => None,
            }
        });
        // Neither entry leaves room for the hard state after it.
        assert_eq!(commits.collect::<Vec<_>>(), [None, None, Some(1)]);
    }

    proptest! {
        /// For any batches: the jobs preserve their order, entries end at the reported positions,
        /// and a segment exceeds its limit only if it holds a single oversized entry.
        #[test]
        fn segments_respect_size_limit(
            batches in prop::collection::vec(prop::collection::vec(0usize..1300, 1..9), 1..9),
        ) {
            let mut layout =
                WalLayout::new(1000, VecDeque::new(), BTreeMap::new(), 5, WalOwner::default());
            let mut index = 0;
            let mut locations = Vec::new();
            for batch in batches {
                for len in batch {
                    index += 1;
                    let data: bytes::Bytes = vec![1; len].into();
                    let context = crate::chain::prefix_with_crc(&[], crc32fast::hash(&data));
                    let entry = Entry { data, context, ..test_entry(index) };
                    locations.push((index, layout.add_entry(1, &entry, index)));
                }
                layout.add_hard_state(1, &HardState { commit: index, ..HardState::default() });
                layout.close_batch(FsyncUrgency::OnSchedule);
            }
            let mut files: BTreeMap<u64, Chunks> = BTreeMap::new();
            for job in &layout.unsubmitted_jobs {
                match job {
                    WalJob::RollSegment { segment, data } => drop(files.insert(*segment, data.clone())),
                    WalJob::Append { segment, offset, data, .. } => {
                        let file = files.get_mut(segment).expect("the segment was started");
                        prop_assert_eq!(file.len(), *offset);
                        file.extend(data);
                    }
                    WalJob::RemoveSegments { .. } => {}
                }
            }
            let mut found = Vec::new();
            for (segment, file) in &files {
                let mut reader = crate::rope::RopeReader::new(file);
                let mut entries = 0;
                while let Some(record) = decode_record(&mut reader, 5).unwrap() {
                    if let WalRecord::Entry { entry, .. } = record {
                        let end_offset = reader.position();
                        found.push((entry.index, WalLocation { segment: *segment, end_offset }));
                        entries += 1;
                    }
                }
                prop_assert!(file.len() <= 1000 || entries == 1, "{} bytes", file.len());
            }
            prop_assert_eq!(found, locations);
        }
    }
}
