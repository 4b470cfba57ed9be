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

use super::codec::{Encoder, HEADER, Owner, encode_conf};
use crate::log::{LogPosition, WalLocation};

/// When a batch must be fsynced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SyncMode {
    /// Together with the next batch that needs an fsync.
    Later,
    /// On the regular fsync schedule for entries.
    Cycle,
    /// Immediately, because the batch records a vote or a snapshot that replaces the log.
    Now,
}

/// A job for the WAL writer. Jobs run in order.
pub(crate) enum Job {
    /// Appends one batch at exactly this offset.
    Append { segment: u64, offset: u64, data: Chunks, seq: u64, sync: SyncMode },
    /// Fsyncs the current segment and starts the next one with `data`.
    Roll { segment: u64, data: Chunks },
    /// Removes segments, oldest first.
    Remove { segments: Vec<u64> },
}

/// The metadata that decides when a segment can be removed.
pub(crate) struct Segment {
    pub(crate) number: u64,
    pub(crate) bytes: u64,
    /// The highest entry index ever written to this segment, per group.
    pub(crate) last: BTreeMap<u32, u64>,
}

/// The per-group state that is copied to the start of each segment.
#[derive(Clone, Default)]
pub(crate) struct CarriedState {
    pub(crate) hard: HardState,
    pub(crate) mark: Option<(LogPosition, ConfState)>,
}

/// A hard state or snapshot mark in the current batch.
enum StateUpdate {
    Hard(HardState),
    Mark(LogPosition, ConfState),
}

/// A newly started segment, for the `WalRolled` event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentRoll {
    pub(crate) segment: u64,
    pub(crate) segments: u64,
    pub(crate) bytes: u64,
}

/// Tracks the WAL's segments and builds the current batch.
pub(crate) struct Layout {
    limit: u64,
    segments: VecDeque<Segment>,
    carried: BTreeMap<u32, CarriedState>,
    /// Updates to apply to `carried` when the batch is closed.
    pending_updates: Vec<(u32, StateUpdate)>,
    salt: u32,
    owner: Owner,
    encoder: Encoder,
    /// The group and index of the batch's last entry.
    last: Option<(u32, u64)>,
    seq: u64,
    /// The batches not known to be durable, as (number, bytes, fsync mode), and their total size.
    in_flight: VecDeque<(u64, u64, SyncMode)>,
    in_flight_bytes: u64,
    /// Whether a segment has been started since boot.
    rolled_since_boot: bool,
    /// New segments for which no event has been emitted yet.
    pub(crate) pending_rolls: Vec<SegmentRoll>,
    /// Jobs not yet handed to the writer.
    pub(crate) jobs: Vec<Job>,
}

impl Layout {
    /// Creates a layout that continues after the recovered segments. New segments use `salt` and
    /// `owner`.
    pub(crate) fn new(
        limit: u64,
        segments: VecDeque<Segment>,
        carried: BTreeMap<u32, CarriedState>,
        salt: u32,
        owner: Owner,
    ) -> Layout {
        Layout {
            limit,
            segments,
            carried,
            pending_updates: Vec::new(),
            salt,
            owner,
            encoder: Encoder::new(salt),
            last: None,
            seq: 0,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            rolled_since_boot: false,
            pending_rolls: Vec::new(),
            jobs: Vec::new(),
        }
    }

    /// The sequence number of the last closed batch.
    pub(crate) fn seq(&self) -> u64 {
        self.seq
    }

    /// The numbers of all segments.
    pub(crate) fn segments(&self) -> Vec<u64> {
        self.segments.iter().map(|s| s.number).collect()
    }

    /// Adds an entry to the batch and returns its end position.
    pub(crate) fn entry(&mut self, group: u32, entry: &Entry, chain: u64) -> WalLocation {
        self.make_room((entry.context.len() + entry.data.len()) as u64);
        self.encoder.entry(group, entry, chain);
        self.last = Some((group, entry.index));
        let segment = self.segments.back().expect("there is a current segment");
        WalLocation { segment: segment.number, end: segment.bytes + self.encoder.len() }
    }

    pub(crate) fn hard(&mut self, group: u32, hard: &HardState) {
        self.make_room(0);
        self.encoder.hard(group, hard);
        self.pending_updates.push((group, StateUpdate::Hard(hard.clone())));
    }

    pub(crate) fn mark(&mut self, group: u32, mark: LogPosition, conf: &ConfState) {
        self.make_room(encode_conf(conf).len() as u64);
        self.encoder.mark(group, mark, conf);
        self.pending_updates.push((group, StateUpdate::Mark(mark, conf.clone())));
    }

    /// Starts a segment if none has been started since boot, or if a record with `len` bytes after
    /// its header does not fit into the current one. A segment without entries accepts any record.
    fn make_room(&mut self, len: u64) {
        let limit = self.limit;
        let batch = self.encoder.len();
        let full = |s: &Segment| {
            let has_entries = self.last.is_some() || !s.last.is_empty();
            has_entries && s.bytes + batch + HEADER as u64 + len > limit
        };
        if self.rolled_since_boot && !self.segments.back().is_none_or(full) {
            return;
        }
        if batch > 0 {
            // The writer fsyncs a segment before it starts the next one.
            self.close_batch(SyncMode::Later);
        }
        self.roll();
    }

    /// Closes the batch, assigns its sequence number and queues it for the writer.
    pub(crate) fn close_batch(&mut self, sync: SyncMode) {
        let len = self.encoder.len();
        assert!(len > 0, "cannot close an empty batch");
        let data = self.encoder.finish();
        for (group, update) in self.pending_updates.drain(..) {
            let carried = self.carried.entry(group).or_default();
            match update {
                StateUpdate::Hard(hard) => carried.hard = hard,
                StateUpdate::Mark(mark, conf) => carried.mark = Some((mark, conf)),
            }
        }
        let segment = self.segments.back_mut().expect("there is a current segment");
        let number = segment.number;
        let offset = segment.bytes;
        segment.bytes += len;
        if let Some((group, index)) = self.last.take() {
            let greatest = segment.last.entry(group).or_default();
            *greatest = index.max(*greatest);
        }
        self.seq += 1;
        self.in_flight.push_back((self.seq, len, sync));
        self.in_flight_bytes += len;
        self.encoder.set_unsynced_bytes(self.in_flight_bytes);
        self.jobs.push(Job::Append { segment: number, offset, data, seq: self.seq, sync });
    }

    /// Records that the writer has finished all batches up to `seq`. They are durable up to the
    /// last one that required an fsync.
    pub(crate) fn persisted(&mut self, seq: u64) {
        let synced = self
            .in_flight
            .iter()
            .rfind(|(number, _, sync)| *sync > SyncMode::Later && *number <= seq);
        let Some(synced) = synced.map(|(number, ..)| *number) else { return };
        while let Some((_, len, _)) = self.in_flight.pop_front_if(|(number, ..)| *number <= synced)
        {
            self.in_flight_bytes -= len;
        }
        self.encoder.set_unsynced_bytes(self.in_flight_bytes);
    }

    fn roll(&mut self) {
        self.rolled_since_boot = true;
        let number = self.segments.back().map_or(1, |s| s.number + 1);
        let mut encoder = Encoder::new(self.salt);
        encoder.segment(number, self.owner);
        for (group, carried) in &self.carried {
            encoder.hard(*group, &carried.hard);
            if let Some((mark, conf)) = &carried.mark {
                encoder.mark(*group, *mark, conf);
            }
        }
        let bytes = encoder.len();
        self.jobs.push(Job::Roll { segment: number, data: encoder.finish() });
        self.segments.push_back(Segment { number, bytes, last: BTreeMap::new() });
        let segments = self.segments.len() as u64;
        let bytes = self.segments.iter().map(|s| s.bytes).sum();
        self.pending_rolls.push(SegmentRoll { segment: number, segments, bytes });
    }

    /// Removes the oldest segments whose entries are all covered by their groups' durable
    /// snapshots. Returns the oldest remaining segment and the number of bytes removed.
    pub(crate) fn compact(&mut self, durable: impl Fn(u32) -> u64) -> Option<(u64, u64)> {
        let mut removed = Vec::new();
        let mut bytes = 0;
        while self.segments.len() > 1
            && self.segments[0].last.iter().all(|(group, last)| *last <= durable(*group))
        {
            let segment = self.segments.pop_front().expect("counted above");
            bytes += segment.bytes;
            removed.push(segment.number);
        }
        if removed.is_empty() {
            return None;
        }
        self.jobs.push(Job::Remove { segments: removed });
        Some((self.segments[0].number, bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::super::codec::{Record, decode};
    use super::*;
    use proptest::prelude::*;

    fn entry(index: u64) -> Entry {
        let mut e = Entry::default();
        (e.index, e.term) = (index, 1);
        e.data = vec![1; 300].into();
        e
    }

    #[test]
    fn full_segment_rolls_and_snapshot_removes_old_ones() {
        let mut layout = Layout::new(1000, VecDeque::new(), BTreeMap::new(), 5, Owner::default());
        let mut rolled = 0;
        for index in 1..=10 {
            let place = layout.entry(1, &entry(index), index);
            layout.close_batch(SyncMode::Cycle);
            assert_eq!(layout.seq(), index);
            assert!(place.end <= 1000);
            rolled += layout.pending_rolls.drain(..).count();
        }
        assert!(rolled >= 4, "{rolled} segments");
        assert_eq!(layout.compact(|_| 1), None);
        let (first, bytes) = layout.compact(|_| 5).unwrap();
        assert!(first > 1 && bytes > 0);
        assert!(layout.segments[0].last[&1] > 5);
    }

    #[test]
    fn segment_starts_with_state_from_before_its_first_batch() {
        let mut layout = Layout::new(1000, VecDeque::new(), BTreeMap::new(), 5, Owner::default());
        for commit in 1..=2 {
            let hard = HardState { commit, ..HardState::default() };
            layout.entry(1, &Entry { data: vec![1; 900].into(), ..entry(commit) }, commit);
            layout.hard(1, &hard);
            layout.close_batch(SyncMode::Cycle);
        }
        let begins = layout.jobs.iter().filter_map(|job| match job {
            Job::Roll { data, .. } => Some(data),
            _ => None,
        });
        let commits = begins.map(|data| {
            let mut reader = crate::rope::Reader::new(data);
            let mut records = Vec::new();
            while let Some(record) = decode(&mut reader, 5).unwrap() {
                records.push(record);
            }
            match records.pop() {
                Some(Record::Hard { hard, .. }) => Some(hard.commit),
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
                Layout::new(1000, VecDeque::new(), BTreeMap::new(), 5, Owner::default());
            let mut index = 0;
            let mut places = Vec::new();
            for batch in batches {
                for len in batch {
                    index += 1;
                    let data: bytes::Bytes = vec![1; len].into();
                    let context = crate::chain::prefix_crc(&[], crc32fast::hash(&data));
                    let entry = Entry { data, context, ..entry(index) };
                    places.push((index, layout.entry(1, &entry, index)));
                }
                layout.hard(1, &HardState { commit: index, ..HardState::default() });
                layout.close_batch(SyncMode::Cycle);
            }
            let mut files: BTreeMap<u64, Chunks> = BTreeMap::new();
            for job in &layout.jobs {
                match job {
                    Job::Roll { segment, data } => drop(files.insert(*segment, data.clone())),
                    Job::Append { segment, offset, data, .. } => {
                        let file = files.get_mut(segment).expect("the segment was started");
                        prop_assert_eq!(file.len(), *offset);
                        file.extend(data);
                    }
                    Job::Remove { .. } => {}
                }
            }
            let mut found = Vec::new();
            for (segment, file) in &files {
                let mut reader = crate::rope::Reader::new(file);
                let mut entries = 0;
                while let Some(record) = decode(&mut reader, 5).unwrap() {
                    if let Record::Entry { entry, .. } = record {
                        let end = reader.position();
                        found.push((entry.index, WalLocation { segment: *segment, end }));
                        entries += 1;
                    }
                }
                prop_assert!(file.len() <= 1000 || entries == 1, "{} bytes", file.len());
            }
            prop_assert_eq!(found, places);
        }
    }
}
