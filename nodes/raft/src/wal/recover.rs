//! WAL recovery at boot. Segments are read in order, and a later entry at an index truncates the
//! log from that index. Invalid bytes at the end of the last segment are the remains of an append
//! that was not fsynced before a power loss. They are truncated along with any intact records after
//! them, unless such a record shows that they were durable. Any other unreadable data is corruption
//! of durable data, and the node refuses to start rather than lose votes or acknowledged entries.
//!
//! After a process crash, data in the page cache may not be durable. So the last segment goes
//! through `File::make_durable`, which never overwrites bytes that an fsync acknowledged. Each boot
//! starts a new segment, because the hard state copies at the start of the last one may be
//! undetectably incomplete.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use host::{Chunks, Disk, File, OpenMode};
use raft::eraftpb::{ConfState, HardState};

use super::codec::{
    WalOwner, WalRecord, WalRecordError, decode_record, decode_record_maybe_verify,
    known_durable_len, was_offset_durable,
};
use super::layout::{SegmentMeta, SegmentPreambleState, WalLayout};
use super::{TEMP_SEGMENT_PATH, WAL_IO_CLASS};
use crate::chain::chain_hash_after;
use crate::event::wal_file;
use crate::format::unknown_format_error;
use crate::log::{LogPosition, LogStore, StoredEntry, WalLocation};
use crate::plants::InjectedBugs;
use crate::rope::RopeReader;

/// The state recovered from disk.
pub(crate) struct RecoveredWal {
    pub(crate) layout: WalLayout,
    pub(crate) logs: BTreeMap<u32, LogStore>,
    /// The segment, offset and length of the truncated tail, if any.
    pub(crate) truncated_tail: Option<(u64, u64, u64)>,
}

/// The state of one group during replay.
#[derive(Default)]
struct GroupReplay {
    /// The position before the first slot. It is unknown if the log starts in the middle.
    position_before_first: Option<LogPosition>,
    first_index: u64,
    stored_entries: VecDeque<StoredEntry>,
    hard_state: HardState,
    snapshot_metadata: Option<(LogPosition, ConfState)>,
    /// For the injected bug `replaced_end_returns`: the entries that followed an overwritten entry.
    stashed_suffix: Option<VecDeque<StoredEntry>>,
}

impl GroupReplay {
    fn last_index(&self) -> u64 {
        self.first_index + self.stored_entries.len() as u64 - 1
    }

    fn replay_entry(&mut self, slot: StoredEntry) -> Result<(), WalRecordError> {
        let index = slot.entry.index;
        if self.stored_entries.is_empty() && self.first_index == 0 && index == 1 {
            (self.position_before_first, self.first_index) = (Some(LogPosition::START), 1);
        }
        let continues =
            self.first_index > 0 && index >= self.first_index && index <= self.last_index() + 1;
        if !continues {
            if self.first_index > 0 && index > self.last_index() && !self.stored_entries.is_empty()
            {
                return Err(WalRecordError::Corrupt("gap in the entry indices"));
            }
            self.stored_entries.clear();
            (self.position_before_first, self.first_index) = (None, index);
        }
        self.stash_suffix_after(index);
        self.stored_entries.truncate((index - self.first_index) as usize);
        let before = match self.stored_entries.back() {
            Some(slot) => Some(slot.chain_hash),
            None => self.position_before_first.map(|m| m.chain_hash),
        };
        if before.is_some_and(|before| chain_hash_after(before, &slot.entry) != slot.chain_hash) {
            return Err(WalRecordError::Corrupt("entry does not match the hash chain"));
        }
        self.stored_entries.push_back(slot);
        Ok(())
    }

    /// Injected bug: keeps the entries after `index`, so that an entry overwrites only its own
    /// index, as if the log were a map.
    fn stash_suffix_after(&mut self, index: u64) {
        let Some(replaced) = &mut self.stashed_suffix else { return };
        replaced.retain(|slot| slot.entry.index > index);
        let split = self.stored_entries.partition_point(|slot| slot.entry.index <= index);
        if split < self.stored_entries.len() {
            *replaced = self.stored_entries.split_off(split);
        }
    }

    fn replay_snapshot_mark(&mut self, position: LogPosition, conf: ConfState) {
        let term_at = |index: u64| {
            let offset = index.checked_sub(self.first_index)?;
            self.stored_entries.get(offset as usize).map(|s| s.entry.term)
        };
        let precedes_log = self.first_index > 0 && position.index < self.first_index;
        if !precedes_log && term_at(position.index) != Some(position.term) {
            self.stored_entries.clear();
            (self.position_before_first, self.first_index) = (Some(position), position.index + 1);
        } else if self.first_index > 0 && position.index + 1 == self.first_index {
            self.position_before_first = Some(position);
        }
        self.snapshot_metadata = Some((position, conf));
    }

    fn into_log_store(mut self, initial_conf: &ConfState) -> Result<LogStore, String> {
        let mut replaced = self.stashed_suffix.take().unwrap_or_default();
        if replaced.front().is_some_and(|slot| slot.entry.index == self.last_index() + 1) {
            self.stored_entries.append(&mut replaced);
        }
        let mut log = LogStore::new(initial_conf.clone());
        let (position, conf) =
            self.snapshot_metadata.unwrap_or((LogPosition::START, initial_conf.clone()));
        let first = self.first_index.max(1);
        if first > position.index + 1 {
            return Err(format!(
                "the log begins at {first}, but the snapshot ends at {}",
                position.index
            ));
        }
        log.set_recovered_snapshot(position, conf);
        let unknown = self.position_before_first.is_none() && first > 1;
        log.reset_to(match self.position_before_first {
            Some(before) => before,
            None if unknown => LogPosition { index: first - 1, term: 0, chain_hash: 0 },
            None => LogPosition::START,
        });
        log.set_recovered_entries(self.stored_entries);
        if unknown {
            log.compact_to(first);
        }
        let mut hard = self.hard_state;
        hard.commit = hard.commit.max(position.index).max(log.commit_implied_by_changes());
        // A commit index is written after its entries, either to their segment or, once that is
        // durable, to a later one. A power loss leaves a prefix of a file, so the index cannot
        // survive without the entries. Lowering it would hide the loss of committed entries.
        if hard.commit > log.last_entry_index() {
            return Err(format!(
                "the commit index is {}, but the log ends at {}",
                hard.commit,
                log.last_entry_index()
            ));
        }
        log.set_hard_state(hard);
        Ok(log)
    }
}

fn corrupt_segment_error(segment: u64, offset: u64, why: &str) -> io::Error {
    let text = format!("{} is damaged at byte {offset}: {why}", wal_file(segment));
    io::Error::new(io::ErrorKind::InvalidData, text)
}

fn bad_record_error(segment: u64, offset: u64, error: &WalRecordError) -> io::Error {
    match error {
        WalRecordError::Corrupt(why) => corrupt_segment_error(segment, offset, why),
        WalRecordError::UnknownFormat => {
            unknown_format_error(format!("the record at byte {offset} of {}", wal_file(segment)))
        }
    }
}

/// Returns the numbers of the stale segments and of the live ones. The live segments are the last
/// consecutive run. Stale ones remain if a power loss undid their removal.
async fn stale_and_live_segments(disk: &Disk) -> io::Result<(Vec<u64>, Vec<u64>)> {
    let mut numbers = Vec::new();
    for name in disk.list("wal/").await? {
        if name == TEMP_SEGMENT_PATH {
            continue;
        }
        let digits = name.strip_prefix("wal/").unwrap_or(&name);
        let number = digits.parse::<u64>().ok().filter(|n| *n > 0 && wal_file(*n) == name);
        numbers.push(number.ok_or_else(|| {
            io::Error::new(io::ErrorKind::InvalidData, format!("{name} is not a log segment"))
        })?);
    }
    numbers.sort_unstable();
    let gap = numbers.windows(2).rposition(|pair| pair[0] + 1 != pair[1]);
    let live = numbers.split_off(gap.map_or(0, |g| g + 1));
    Ok((numbers, live))
}

/// Rejects another node's log before anything in its directory is changed. Using it would violate
/// that node's votes and acknowledgements.
fn check_wal_owner(stored: WalOwner, own: WalOwner) -> io::Result<()> {
    let owner_id = stored.member_id;
    let own_id = own.member_id;
    let text = match (stored.cluster_hash == own.cluster_hash, owner_id == own_id) {
        (true, true) => return Ok(()),
        // This is far more likely the same node with a longer member list than a node with the same
        // id in another cluster.
        (false, true) => format!(
            "the log in this directory was created by n{owner_id} with a different list of members or \
             voters than is configured now"
        ),
        (same, false) => {
            let which_node = if same { "this" } else { "another" };
            format!(
                "the log in this directory belongs to n{owner_id} of {which_node} cluster, but this node is \
                 n{own_id}"
            )
        }
    };
    Err(io::Error::new(io::ErrorKind::InvalidInput, text))
}

/// Reads all segments. `initial_conf` is the membership of a group with no stored state. New
/// segments will use `salt` and `owner`. Needs no free disk space.
pub(crate) async fn recover_wal(
    disk: &Disk,
    limit: u64,
    groups: &[u32],
    initial_conf: &ConfState,
    (salt, owner): (u32, WalOwner),
    bugs: InjectedBugs,
) -> io::Result<RecoveredWal> {
    let new_replay = || GroupReplay {
        stashed_suffix: bugs.replaced_end_returns.then(VecDeque::new),
        ..GroupReplay::default()
    };
    let mut replay: BTreeMap<u32, GroupReplay> =
        groups.iter().map(|g| (*g, new_replay())).collect();
    let mut found = VecDeque::new();
    let mut truncated_tail = None;
    let (stale, numbers) = stale_and_live_segments(disk).await?;
    for (at, number) in numbers.iter().enumerate() {
        let is_last = at + 1 == numbers.len();
        let file = disk.open(&wal_file(*number), OpenMode::Existing).await?;
        let chunks = file.read_at(0, file.len().await?).await?;
        let mut segment = SegmentMeta {
            number: *number,
            file_len: chunks.len(),
            max_index_by_group: BTreeMap::new(),
        };
        if let Ok(Some(WalRecord::SegmentHeader { owner: stored, .. })) =
            decode_record(&mut RopeReader::new(&chunks), 0)
        {
            check_wal_owner(stored, owner)?;
        }
        let verify = !bugs.torn_record_accepted;
        let mut ends_log = is_last;
        if let Err((offset, error)) = replay_segment(&chunks, verify, &mut segment, &mut replay) {
            let torn = is_last
                && error != WalRecordError::UnknownFormat
                && !was_offset_durable(&chunks, offset);
            if !torn && !bugs.bad_record_ends_log {
                return Err(bad_record_error(*number, offset, &error));
            }
            ends_log = true;
            truncated_tail = Some((*number, offset, chunks.len() - offset));
            segment.file_len = offset;
            file.truncate(offset).await?;
        }
        if segment.file_len == 0 {
            if !ends_log {
                return Err(corrupt_segment_error(
                    *number,
                    0,
                    "the segment is empty but is not the last one",
                ));
            }
            disk.remove(&wal_file(*number)).await?;
            continue;
        }
        if ends_log {
            make_segment_durable(disk, &file, &chunks.slice(0, segment.file_len), bugs).await?;
        }
        found.push_back(segment);
        if ends_log {
            // Later segments exist here only with an injected bug.
            remove_segments(disk, &numbers[at + 1..]).await?;
            break;
        }
    }
    let carried = replay
        .iter()
        .map(|(g, r)| {
            (
                *g,
                SegmentPreambleState {
                    hard_state: r.hard_state.clone(),
                    snapshot_mark: r.snapshot_metadata.clone(),
                },
            )
        })
        .collect();
    let finish = |(group, replay): (u32, GroupReplay)| match replay.into_log_store(initial_conf) {
        Ok(log) => Ok((group, log)),
        Err(why) => {
            let text = format!("cannot recover the log of group {group}: {why}");
            Err(io::Error::new(io::ErrorKind::InvalidData, text))
        }
    };
    let logs = replay.into_iter().map(finish).collect::<io::Result<_>>()?;
    // Remove stale segments only after recovery has succeeded without them.
    remove_segments(disk, &stale).await?;
    Ok(RecoveredWal {
        layout: WalLayout::new(limit, found, carried, salt, owner),
        logs,
        truncated_tail,
    })
}

async fn remove_segments(disk: &Disk, segments: &[u64]) -> io::Result<()> {
    for number in segments {
        disk.remove(&wal_file(*number)).await?;
    }
    Ok(())
}

/// Makes the last segment, which holds `contents`, and its directory entry durable.
async fn make_segment_durable(
    disk: &Disk,
    file: &File,
    contents: &Chunks,
    bugs: InjectedBugs,
) -> io::Result<()> {
    let end = contents.len();
    let known = known_durable_len(contents, end);
    let tail = contents.slice(known, end - known);
    if bugs.recovery_rewrites_tail {
        file.write_at(WAL_IO_CLASS, vec![(known, tail)]).await?;
        file.sync(WAL_IO_CLASS).await?;
    } else if bugs.recovery_trusts_fsync {
        file.sync(WAL_IO_CLASS).await?;
    } else {
        file.make_durable(WAL_IO_CLASS, known, &tail).await?;
    }
    disk.sync_dir().await
}

/// Replays one segment. On a bad record, returns its offset and the error; all earlier records have
/// been replayed.
fn replay_segment(
    chunks: &Chunks,
    verify: bool,
    segment: &mut SegmentMeta,
    replay: &mut BTreeMap<u32, GroupReplay>,
) -> Result<(), (u64, WalRecordError)> {
    let mut reader = RopeReader::new(chunks);
    let mut salt = 0;
    loop {
        let offset = reader.position();
        let with_offset = |error| (offset, error);
        let Some(record) =
            decode_record_maybe_verify(&mut reader, salt, verify).map_err(with_offset)?
        else {
            return Ok(());
        };
        let is_segment_header = matches!(record, WalRecord::SegmentHeader { .. });
        if is_segment_header != (offset == 0) {
            return Err(with_offset(WalRecordError::Corrupt(
                "the segment header is missing or misplaced",
            )));
        }
        match record {
            WalRecord::SegmentHeader { segment: number, salt: stored, .. } => {
                if number != segment.number {
                    return Err(with_offset(WalRecordError::Corrupt(
                        "the segment number does not match the file name",
                    )));
                }
                salt = stored;
            }
            WalRecord::Entry { group, entry, chain_hash } => {
                let greatest = segment.max_index_by_group.entry(group).or_default();
                *greatest = entry.index.max(*greatest);
                let location =
                    WalLocation { segment: segment.number, end_offset: reader.position() };
                let slot = StoredEntry { entry, chain_hash, wal_location: location };
                replay.entry(group).or_default().replay_entry(slot).map_err(with_offset)?;
            }
            WalRecord::HardState { group, hard_state } => {
                let known = &mut replay.entry(group).or_default().hard_state;
                if hard_state.term < known.term {
                    return Err(with_offset(WalRecordError::Corrupt("the term decreases")));
                }
                *known = hard_state;
            }
            WalRecord::SnapshotMark { group, position, conf_state } => {
                replay.entry(group).or_default().replay_snapshot_mark(position, conf_state);
            }
        }
    }
}

#[cfg(test)]
#[path = "recover_tests.rs"]
mod tests;
