//! Log recovery at startup. Closed segments are loaded from their indexes. The last segment, and
//! any segment whose index does not match, is scanned batch by batch. A torn write that no fsync
//! covered is truncated. So is a corrupt last commit that no marker confirms yet, because it looks
//! the same. Any other unreadable data was once durable. Recovery then fails, because truncating
//! would lose acknowledged records.
//!
//! After a process crash, data in the page cache may not be durable. The last segment therefore
//! goes through `File::make_durable`, which never overwrites bytes that an fsync acknowledged.

use std::io;

use host::{Disk, File, OpenMode, Rng, Thread, Work};
use raft_driver::foreign;

use super::epochs::Epochs;
use super::frame::{FRAME_LEN, SegmentHeader, is_unknown_kind};
use super::producers::Producers;
use super::scan::{READ_CHUNK_BYTES, Scan, ScanItem, was_durable};
use super::segment::{Segment, index_file, log_dir, log_file, partition_crc};
use super::start::{Start, drop_segments, start_file};
use super::writer::{ActiveSegment, LOG_CLASS, Writer, write_index};
use crate::place::PartitionId;

/// The leader epochs and producer state rebuilt by reading a log.
pub(crate) struct Replay {
    place: PartitionId,
    pub(crate) epochs: Epochs,
    pub(crate) producers: Producers,
    /// The number of batches read.
    pub(crate) batches_read: u64,
    /// Bytes read whose CPU cost has not been charged yet.
    uncharged_bytes: u64,
}

/// The state of a log after recovery.
pub(crate) struct Recovered {
    pub(crate) writer: Writer,
    pub(crate) start: Start,
    pub(crate) segments: Vec<Segment>,
    pub(crate) replay: Replay,
    /// The number of bytes truncated as a torn write.
    pub(crate) torn: u64,
}

/// The result of replaying one segment.
pub(crate) struct ReplayedSegment {
    pub(crate) segment: Segment,
    /// The checksum of the batch stamps (offset and leader epoch) since the last marker.
    pub(crate) stamp_crc: u32,
    /// The number of bytes known to be durable.
    durable: u64,
    /// The reason that the rest of the file is invalid, if replay stopped at invalid data.
    pub(crate) invalid_tail: Option<&'static str>,
}

/// Builds the error for a segment that is corrupt at byte `at`.
pub(crate) fn damaged(place: &PartitionId, base: i64, at: u64, why: &str) -> io::Error {
    let text = format!("{} is damaged at byte {at}: {why}", log_file(place, base));
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Builds the error for an intact frame that this version cannot interpret.
pub(crate) fn unknown_format(place: &PartitionId, base: i64, at: u64) -> io::Error {
    foreign(format!("what is at byte {at} of {}", log_file(place, base)))
}

/// Builds the error for a marker whose checksum does not match the preceding batches' offsets and
/// epochs.
pub(crate) fn stamp_mismatch(place: &PartitionId, base: i64, at: u64) -> io::Error {
    damaged(place, base, at, "a batch before it has another offset or epoch than it had")
}

impl Replay {
    pub(crate) fn new(place: &PartitionId, producers: Producers) -> Replay {
        Replay {
            place: place.clone(),
            epochs: Epochs::default(),
            producers,
            batches_read: 0,
            uncharged_bytes: 0,
        }
    }

    /// Adds `bytes` to the uncharged total, and charges its CPU cost once it reaches `threshold`.
    async fn charge(&mut self, thread: &Thread, bytes: u64, threshold: u64) {
        self.uncharged_bytes += bytes;
        if self.uncharged_bytes >= threshold {
            let bytes = std::mem::take(&mut self.uncharged_bytes);
            thread.run(Work { kind: "log_recover", bytes }, || ()).await;
        }
    }

    /// Replays a segment, stopping before the first batch that contains `end` or a later offset.
    pub(crate) async fn segment(
        &mut self,
        thread: &Thread,
        file: File,
        mut segment: Segment,
        (to, end): (u64, i64),
        interval: u64,
    ) -> io::Result<ReplayedSegment> {
        let salt = segment.salt;
        let mut durable = segment.bytes;
        let mut bad = None;
        let mut scan = Scan::new(file, salt, segment.bytes, to);
        let mut stamps = 0;
        loop {
            let before = scan.position();
            match scan.next().await? {
                ScanItem::End => break,
                ScanItem::Invalid(why) => {
                    bad = Some(why);
                    break;
                }
                ScanItem::UnknownFormat => {
                    return Err(unknown_format(&self.place, segment.base, before));
                }
                ScanItem::StampMismatch => {
                    return Err(stamp_mismatch(&self.place, segment.base, before));
                }
                ScanItem::Marker(mark) if mark.offset != segment.end => {
                    bad = Some("a mark names another offset");
                    break;
                }
                ScanItem::Marker(mark) => {
                    durable = durable.max(mark.durable);
                    segment.add_marker(interval);
                }
                ScanItem::Batch(batch) if batch.first() != segment.end => {
                    bad = Some("a batch has another offset");
                    break;
                }
                ScanItem::Batch(batch) if batch.last() >= end => break,
                ScanItem::Batch(batch) => {
                    if !self.epochs.assign(batch.header().leader_epoch, batch.first()) {
                        bad = Some("a batch is of an earlier epoch");
                        break;
                    }
                    self.producers.record(&batch);
                    segment.add_batch(&batch);
                    self.batches_read += 1;
                }
            }
            stamps = scan.stamp_crc();
            self.charge(thread, scan.position() - before, READ_CHUNK_BYTES).await;
        }
        self.charge(thread, 0, 1).await;
        Ok(ReplayedSegment { segment, stamp_crc: stamps, durable, invalid_tail: bad })
    }
}

/// Opens a segment file and validates its header.
pub(crate) async fn open_segment(
    disk: &Disk,
    place: &PartitionId,
    base: i64,
) -> io::Result<(File, Segment, u64)> {
    let file = disk.open(&log_file(place, base), OpenMode::Existing).await?;
    let len = file.len().await?;
    let head = file.read_at(0, FRAME_LEN as u64).await?.to_bytes();
    if is_unknown_kind(0, &head) {
        return Err(unknown_format(place, base, 0));
    }
    let Some(head) = SegmentHeader::decode(&head) else {
        return Err(damaged(place, base, 0, "its head cannot be read"));
    };
    if head.partition_crc != partition_crc(place) || head.base != base {
        return Err(damaged(place, base, 0, "it is a segment of another log or offset"));
    }
    Ok((file, Segment::new(base, head.salt), len))
}

/// Returns the log's start state and the base offsets of its segments in ascending order. Finishes
/// deleting any segments that precede the start.
async fn list_segments(
    disk: &Disk,
    place: &PartitionId,
    names: Vec<String>,
) -> io::Result<(Start, Vec<i64>)> {
    let directory = log_dir(place);
    let mut start = Start::default();
    let mut bases = Vec::new();
    for name in names {
        if name == start_file(place) {
            start = Start::read(disk, place).await?;
        }
        let Some(digits) = name.strip_prefix(&directory).and_then(|n| n.strip_suffix(".log"))
        else {
            continue;
        };
        let base = digits.parse::<i64>().ok().filter(|base| log_file(place, *base) == name);
        bases.push(base.ok_or_else(|| {
            io::Error::new(io::ErrorKind::InvalidData, format!("{name} is no log segment"))
        })?);
    }
    bases.sort_unstable();
    let kept = bases.split_off(bases.partition_point(|base| *base < start.base));
    drop_segments(disk, place, bases.iter()).await?;
    Ok((start, kept))
}

/// Loads a segment from its index. Returns `None` if the index is missing or does not match.
async fn load_from_index(
    disk: &Disk,
    place: &PartitionId,
    (head, len): (&Segment, u64),
    replay: &mut Replay,
) -> io::Result<Option<Segment>> {
    let file = match disk.open(&index_file(place, head.base), OpenMode::Existing).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let bytes = file.read_at(0, file.len().await?).await?.to_bytes();
    let mut epochs = replay.epochs.clone();
    let mut producers = replay.producers.clone();
    let found = Segment::decode(&bytes, &mut epochs, &mut producers)
        .filter(|s| (s.base, s.bytes, s.salt) == (head.base, len, head.salt));
    if found.is_some() {
        (replay.epochs, replay.producers) = (epochs, producers);
    }
    Ok(found)
}

/// Loads a closed segment from its index, or else scans the segment and rebuilds the index.
pub(crate) async fn load_closed_segment(
    disk: &Disk,
    thread: &Thread,
    place: &PartitionId,
    (base, interval): (i64, u64),
    replay: &mut Replay,
) -> io::Result<Segment> {
    let (file, head, len) = open_segment(disk, place, base).await?;
    if let Some(segment) = load_from_index(disk, place, (&head, len), replay).await? {
        return Ok(segment);
    }
    let all = (len, i64::MAX);
    let ReplayedSegment { segment, invalid_tail: bad, .. } =
        replay.segment(thread, file, head, all, interval).await?;
    if let Some(why) = bad {
        return Err(damaged(place, base, segment.bytes, why));
    }
    let index = segment.encode(replay.epochs.within(base, segment.end), &replay.producers.encode());
    write_index(disk, place, base, index).await;
    Ok(segment)
}

/// Makes the last segment durable. Its first `known` bytes already are.
async fn make_durable(
    file: &File,
    place: &PartitionId,
    segment: &Segment,
    known: u64,
) -> io::Result<()> {
    let tail = file.read_at(known, segment.bytes - known).await?;
    file.make_durable(LOG_CLASS, known, &tail).await?;
    // Pages whose fsync failed are clean, so they may have been evicted since the segment was verified.
    let mut scan = Scan::new(file.clone(), segment.salt, known, segment.bytes);
    loop {
        match scan.next().await? {
            ScanItem::Batch(_) | ScanItem::Marker(_) => {}
            ScanItem::End => return Ok(()),
            _ => {
                let name = log_file(place, segment.base);
                return Err(io::Error::other(format!(
                    "{name} changed during recovery; start again"
                )));
            }
        }
    }
}

/// Recovers a partition's log. Works on a full disk.
pub(crate) async fn recover(
    disk: &Disk,
    thread: &Thread,
    place: &PartitionId,
    (interval, salts): (u64, Rng),
    producers: Producers,
) -> io::Result<Recovered> {
    let names = disk.list(&log_dir(place)).await?;
    let has_start_file = names.iter().any(|name| name.starts_with(&start_file(place)));
    let (start, bases) = list_segments(disk, place, names).await?;
    let mut replay = start.replay(place, producers)?;
    let mut writer =
        Writer { disk: disk.clone(), place: place.clone(), salts, interval, active: None };
    let mut segments = Vec::new();
    let mut torn = 0;
    let Some((last, closed)) = bases.split_last() else {
        let base = start.base;
        if has_start_file {
            // The crashed process may not have fsynced the new start file or the deletion of the
            // segments.
            disk.sync_dir().await?;
        }
        let start = start.clamp_to(base, disk, place).await?;
        return Ok(Recovered { writer, start, segments, replay, torn });
    };
    let mut expected = start.base;
    for base in closed.iter().chain([last]) {
        if *base != expected {
            return Err(damaged(place, *base, 0, &format!("it should begin at {expected}")));
        }
        if base == last {
            break;
        }
        let at = (*base, interval);
        let segment = load_closed_segment(disk, thread, place, at, &mut replay).await?;
        expected = segment.end;
        segments.push(segment);
    }
    let (file, head, len) = open_segment(disk, place, *last).await?;
    let salt = head.salt;
    let all = (len, i64::MAX);
    let replayed = replay.segment(thread, file.clone(), head, all, interval).await?;
    let ReplayedSegment { segment, stamp_crc: stamps, durable, invalid_tail: bad } = replayed;
    if let Some(why) = bad {
        let at = segment.bytes;
        if durable > at || was_durable(&file, salt, at, len).await? {
            return Err(damaged(place, *last, at, why));
        }
        torn = len - at;
        file.truncate(at).await?;
    }
    // A marker may report more durable bytes than the segment has, so clamp to the bytes that were
    // read.
    let end = segment.bytes;
    let known = durable.min(segment.bytes);
    make_durable(&file, place, &segment, known).await?;
    disk.sync_dir().await?;
    let confirmed = if known + FRAME_LEN as u64 == end { end } else { known };
    writer.active =
        Some(ActiveSegment { file, salt, len: end, durable: end, confirmed, stamp_crc: stamps });
    let start = start.clamp_to(segment.end, disk, place).await?;
    segments.push(segment);
    Ok(Recovered { writer, start, segments, replay, torn })
}
