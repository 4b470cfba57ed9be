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

use super::codec::{Owner, Record, RecordError, decode, decode_with, known_durable, was_durable};
use super::layout::{CarriedState, Layout, Segment};
use super::{NEW_SEGMENT_PATH, WAL};
use crate::chain::chain_entry;
use crate::event::wal_file;
use crate::format::foreign;
use crate::log::{LogPosition, LogStore, Slot, WalLocation};
use crate::plants::Plants;
use crate::rope::Reader;

/// The state recovered from disk.
pub(crate) struct Recovered {
    pub(crate) layout: Layout,
    pub(crate) logs: BTreeMap<u32, LogStore>,
    /// The segment, offset and length of the truncated tail, if any.
    pub(crate) truncated: Option<(u64, u64, u64)>,
}

/// The state of one group during replay.
#[derive(Default)]
struct Replay {
    /// The position before the first slot. It is unknown if the log starts in the middle.
    before: Option<LogPosition>,
    first: u64,
    slots: VecDeque<Slot>,
    hard: HardState,
    mark: Option<(LogPosition, ConfState)>,
    /// For the injected bug `replaced_end_returns`: the entries that followed an overwritten entry.
    replaced: Option<VecDeque<Slot>>,
}

impl Replay {
    fn last(&self) -> u64 {
        self.first + self.slots.len() as u64 - 1
    }

    fn entry(&mut self, slot: Slot) -> Result<(), RecordError> {
        let index = slot.entry.index;
        if self.slots.is_empty() && self.first == 0 && index == 1 {
            (self.before, self.first) = (Some(LogPosition::START), 1);
        }
        let continues = self.first > 0 && index >= self.first && index <= self.last() + 1;
        if !continues {
            if self.first > 0 && index > self.last() && !self.slots.is_empty() {
                return Err(RecordError::Corrupt("gap in the entry indices"));
            }
            self.slots.clear();
            (self.before, self.first) = (None, index);
        }
        self.keep_entries_after(index);
        self.slots.truncate((index - self.first) as usize);
        let before = match self.slots.back() {
            Some(slot) => Some(slot.chain),
            None => self.before.map(|m| m.chain),
        };
        if before.is_some_and(|before| chain_entry(before, &slot.entry) != slot.chain) {
            return Err(RecordError::Corrupt("entry does not match the hash chain"));
        }
        self.slots.push_back(slot);
        Ok(())
    }

    /// Injected bug: keeps the entries after `index`, so that an entry overwrites only its own
    /// index, as if the log were a map.
    fn keep_entries_after(&mut self, index: u64) {
        let Some(replaced) = &mut self.replaced else { return };
        replaced.retain(|slot| slot.entry.index > index);
        let split = self.slots.partition_point(|slot| slot.entry.index <= index);
        if split < self.slots.len() {
            *replaced = self.slots.split_off(split);
        }
    }

    fn snapshot(&mut self, mark: LogPosition, conf: ConfState) {
        let term_at = |index: u64| {
            let offset = index.checked_sub(self.first)?;
            self.slots.get(offset as usize).map(|s| s.entry.term)
        };
        let precedes_log = self.first > 0 && mark.index < self.first;
        if !precedes_log && term_at(mark.index) != Some(mark.term) {
            self.slots.clear();
            (self.before, self.first) = (Some(mark), mark.index + 1);
        } else if self.first > 0 && mark.index + 1 == self.first {
            self.before = Some(mark);
        }
        self.mark = Some((mark, conf));
    }

    fn finish(mut self, initial_conf: &ConfState) -> Result<LogStore, String> {
        let mut replaced = self.replaced.take().unwrap_or_default();
        if replaced.front().is_some_and(|slot| slot.entry.index == self.last() + 1) {
            self.slots.append(&mut replaced);
        }
        let mut log = LogStore::new(initial_conf.clone());
        let (mark, conf) = self.mark.unwrap_or((LogPosition::START, initial_conf.clone()));
        let first = self.first.max(1);
        if first > mark.index + 1 {
            return Err(format!(
                "the log begins at {first}, but the snapshot ends at {}",
                mark.index
            ));
        }
        log.set_recovered_snapshot(mark, conf);
        let unknown = self.before.is_none() && first > 1;
        log.restart_after(match self.before {
            Some(before) => before,
            None if unknown => LogPosition { index: first - 1, term: 0, chain: 0 },
            None => LogPosition::START,
        });
        log.adopt(self.slots);
        if unknown {
            log.compact_to(first);
        }
        let mut hard = self.hard;
        hard.commit = hard.commit.max(mark.index).max(log.committed_by_changes());
        // A commit index is written after its entries, either to their segment or, once that is
        // durable, to a later one. A power loss leaves a prefix of a file, so the index cannot
        // survive without the entries. Lowering it would hide the loss of committed entries.
        if hard.commit > log.last() {
            return Err(format!(
                "the commit index is {}, but the log ends at {}",
                hard.commit,
                log.last()
            ));
        }
        log.set_hard_state(hard);
        Ok(log)
    }
}

fn damaged(segment: u64, offset: u64, why: &str) -> io::Error {
    let text = format!("{} is damaged at byte {offset}: {why}", wal_file(segment));
    io::Error::new(io::ErrorKind::InvalidData, text)
}

fn record_error(segment: u64, offset: u64, error: &RecordError) -> io::Error {
    match error {
        RecordError::Corrupt(why) => damaged(segment, offset, why),
        RecordError::UnknownFormat => {
            foreign(format!("the record at byte {offset} of {}", wal_file(segment)))
        }
    }
}

/// Returns the numbers of the stale segments and of the live ones. The live segments are the last
/// consecutive run. Stale ones remain if a power loss undid their removal.
async fn list_segments(disk: &Disk) -> io::Result<(Vec<u64>, Vec<u64>)> {
    let mut numbers = Vec::new();
    for name in disk.list("wal/").await? {
        if name == NEW_SEGMENT_PATH {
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
fn check_owner(stored: Owner, own: Owner) -> io::Result<()> {
    let owner_id = stored.member;
    let own_id = own.member;
    let text = match (stored.cluster == own.cluster, owner_id == own_id) {
        (true, true) => return Ok(()),
        // This is far more likely the same node with a longer member list than a node with the same
        // id in another cluster.
        (false, true) => format!(
            "the log in this directory was created by n{owner_id} with a different list of members or \
             voters than is configured now"
        ),
        (same, false) => {
            let whose = if same { "this" } else { "another" };
            format!(
                "the log in this directory belongs to n{owner_id} of {whose} cluster, but this node is \
                 n{own_id}"
            )
        }
    };
    Err(io::Error::new(io::ErrorKind::InvalidInput, text))
}

/// Reads all segments. `initial_conf` is the membership of a group with no stored state. New
/// segments will use `salt` and `owner`. Needs no free disk space.
pub(crate) async fn recover(
    disk: &Disk,
    limit: u64,
    groups: &[u32],
    initial_conf: &ConfState,
    (salt, owner): (u32, Owner),
    plants: Plants,
) -> io::Result<Recovered> {
    let new_replay = || Replay {
        replaced: plants.replaced_end_returns.then(VecDeque::new),
        ..Replay::default()
    };
    let mut replay: BTreeMap<u32, Replay> = groups.iter().map(|g| (*g, new_replay())).collect();
    let mut found = VecDeque::new();
    let mut truncated = None;
    let (stale, numbers) = list_segments(disk).await?;
    for (at, number) in numbers.iter().enumerate() {
        let is_last = at + 1 == numbers.len();
        let file = disk.open(&wal_file(*number), OpenMode::Existing).await?;
        let rope = file.read_at(0, file.len().await?).await?;
        let mut segment = Segment { number: *number, bytes: rope.len(), last: BTreeMap::new() };
        if let Ok(Some(Record::Segment { owner: stored, .. })) = decode(&mut Reader::new(&rope), 0)
        {
            check_owner(stored, owner)?;
        }
        let verify = !plants.torn_record_accepted;
        let mut ends_log = is_last;
        if let Err((offset, error)) = read_segment(&rope, verify, &mut segment, &mut replay) {
            let torn =
                is_last && error != RecordError::UnknownFormat && !was_durable(&rope, offset);
            if !torn && !plants.bad_record_ends_log {
                return Err(record_error(*number, offset, &error));
            }
            ends_log = true;
            truncated = Some((*number, offset, rope.len() - offset));
            segment.bytes = offset;
            file.truncate(offset).await?;
        }
        if segment.bytes == 0 {
            if !ends_log {
                return Err(damaged(*number, 0, "the segment is empty but is not the last one"));
            }
            disk.remove(&wal_file(*number)).await?;
            continue;
        }
        if ends_log {
            make_durable(disk, &file, &rope.slice(0, segment.bytes), plants).await?;
        }
        found.push_back(segment);
        if ends_log {
            // Later segments exist here only with an injected bug.
            remove_all(disk, &numbers[at + 1..]).await?;
            break;
        }
    }
    let carried = replay
        .iter()
        .map(|(g, r)| (*g, CarriedState { hard: r.hard.clone(), mark: r.mark.clone() }))
        .collect();
    let finish = |(group, replay): (u32, Replay)| match replay.finish(initial_conf) {
        Ok(log) => Ok((group, log)),
        Err(why) => {
            let text = format!("cannot recover the log of group {group}: {why}");
            Err(io::Error::new(io::ErrorKind::InvalidData, text))
        }
    };
    let logs = replay.into_iter().map(finish).collect::<io::Result<_>>()?;
    // Remove stale segments only after recovery has succeeded without them.
    remove_all(disk, &stale).await?;
    Ok(Recovered { layout: Layout::new(limit, found, carried, salt, owner), logs, truncated })
}

async fn remove_all(disk: &Disk, segments: &[u64]) -> io::Result<()> {
    for number in segments {
        disk.remove(&wal_file(*number)).await?;
    }
    Ok(())
}

/// Makes the last segment, which holds `contents`, and its directory entry durable.
async fn make_durable(
    disk: &Disk,
    file: &File,
    contents: &Chunks,
    plants: Plants,
) -> io::Result<()> {
    let end = contents.len();
    let known = known_durable(contents, end);
    let tail = contents.slice(known, end - known);
    if plants.recovery_rewrites_tail {
        file.write_at(WAL, vec![(known, tail)]).await?;
        file.sync(WAL).await?;
    } else if plants.recovery_trusts_fsync {
        file.sync(WAL).await?;
    } else {
        file.make_durable(WAL, known, &tail).await?;
    }
    disk.sync_dir().await
}

/// Replays one segment. On a bad record, returns its offset and the error; all earlier records have
/// been replayed.
fn read_segment(
    rope: &Chunks,
    verify: bool,
    segment: &mut Segment,
    replay: &mut BTreeMap<u32, Replay>,
) -> Result<(), (u64, RecordError)> {
    let mut reader = Reader::new(rope);
    let mut salt = 0;
    loop {
        let offset = reader.position();
        let with_offset = |error| (offset, error);
        let Some(record) = decode_with(&mut reader, salt, verify).map_err(with_offset)? else {
            return Ok(());
        };
        let is_segment_header = matches!(record, Record::Segment { .. });
        if is_segment_header != (offset == 0) {
            return Err(with_offset(RecordError::Corrupt(
                "the segment header is missing or misplaced",
            )));
        }
        match record {
            Record::Segment { segment: number, salt: stored, .. } => {
                if number != segment.number {
                    return Err(with_offset(RecordError::Corrupt(
                        "the segment number does not match the file name",
                    )));
                }
                salt = stored;
            }
            Record::Entry { group, entry, chain } => {
                let greatest = segment.last.entry(group).or_default();
                *greatest = entry.index.max(*greatest);
                let place = WalLocation { segment: segment.number, end: reader.position() };
                let slot = Slot { entry, chain, location: place };
                replay.entry(group).or_default().entry(slot).map_err(with_offset)?;
            }
            Record::Hard { group, hard } => {
                let known = &mut replay.entry(group).or_default().hard;
                if hard.term < known.term {
                    return Err(with_offset(RecordError::Corrupt("the term decreases")));
                }
                *known = hard;
            }
            Record::Mark { group, mark, conf } => {
                replay.entry(group).or_default().snapshot(mark, conf);
            }
        }
    }
}

#[cfg(test)]
#[path = "recover_tests.rs"]
mod tests;
