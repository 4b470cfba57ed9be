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
use raft_driver::unknown_format_error;

use super::epochs::LeaderEpochCache;
use super::frame::{HEADER_OR_MARKER_LEN, SegmentHeader, is_unknown_frame_kind};
use super::producers::ProducerTable;
use super::scan::{READ_CHUNK_BYTES, SegmentScanItem, SegmentScanner, is_confirmed_durable};
use super::segment::{Segment, index_path, partition_log_dir, partition_name_crc, segment_path};
use super::start::{LogStartCheckpoint, delete_segments, start_file_path};
use super::writer::{ActiveSegment, LOG_IO_CLASS, LogWriter, write_index};
use crate::place::PartitionId;

/// The leader epochs and producer state rebuilt by reading a log.
pub(crate) struct ReplayedLogState {
    partition_id: PartitionId,
    pub(crate) epochs: LeaderEpochCache,
    pub(crate) producers: ProducerTable,
    /// The number of batches read.
    pub(crate) batches_read: u64,
    /// Bytes read whose CPU cost has not been charged yet.
    uncharged_bytes: u64,
}

/// The state of a log after recovery.
pub(crate) struct RecoveredLog {
    pub(crate) writer: LogWriter,
    pub(crate) start_checkpoint: LogStartCheckpoint,
    pub(crate) segments: Vec<Segment>,
    pub(crate) replayed_state: ReplayedLogState,
    /// The number of bytes truncated as a torn write.
    pub(crate) torn_bytes: u64,
}

/// The result of replaying one segment.
pub(crate) struct ReplayedSegment {
    pub(crate) segment: Segment,
    /// The checksum of the batch stamps (offset and leader epoch) since the last marker.
    pub(crate) batch_prefixes_crc: u32,
    /// The number of bytes known to be durable.
    durable_bytes: u64,
    /// The reason that the rest of the file is invalid, if replay stopped at invalid data.
    pub(crate) invalid_tail_reason: Option<&'static str>,
}

/// Builds the error for a segment that is corrupt at byte `at`.
pub(crate) fn corrupt_segment_error(
    partition_id: &PartitionId,
    base: i64,
    at: u64,
    why: &str,
) -> io::Error {
    let text = format!("{} is damaged at byte {at}: {why}", segment_path(partition_id, base));
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Builds the error for an intact frame that this version cannot interpret.
pub(crate) fn unknown_frame_format_error(
    partition_id: &PartitionId,
    base: i64,
    at: u64,
) -> io::Error {
    unknown_format_error(format!("what is at byte {at} of {}", segment_path(partition_id, base)))
}

/// The reason given for a marker whose checksum does not match the preceding batches' offsets and
/// epochs.
pub(crate) const HEADERS_CRC_MISMATCH: &str =
    "a batch before it has another offset or epoch than it had";

impl ReplayedLogState {
    pub(crate) fn new(partition_id: &PartitionId, producers: ProducerTable) -> ReplayedLogState {
        ReplayedLogState {
            partition_id: partition_id.clone(),
            epochs: LeaderEpochCache::default(),
            producers,
            batches_read: 0,
            uncharged_bytes: 0,
        }
    }

    /// Adds `bytes` to the uncharged total, and charges its CPU cost once it reaches `threshold`.
    async fn charge_cpu(&mut self, thread: &Thread, bytes: u64, threshold: u64) {
        self.uncharged_bytes += bytes;
        if self.uncharged_bytes >= threshold {
            let bytes = std::mem::take(&mut self.uncharged_bytes);
            thread.run_job(Work { kind: "log_recover", bytes }, || ()).await;
        }
    }

    /// Replays a segment, stopping before the first batch that contains `end` or a later offset.
    pub(crate) async fn replay_segment(
        &mut self,
        thread: &Thread,
        file: File,
        mut segment: Segment,
        (to, end): (u64, i64),
        interval: u64,
    ) -> io::Result<ReplayedSegment> {
        let Segment { base_offset: base, salt, .. } = segment;
        let mut durable_bytes = segment.file_len;
        let mut scan = SegmentScanner::new(file, salt, segment.file_len, to);
        let mut batch_prefixes_crc = 0;
        let invalid_tail_reason = loop {
            let before = scan.position();
            match scan.next_item().await? {
                SegmentScanItem::End => break None,
                SegmentScanItem::Invalid(why) => break Some(why),
                SegmentScanItem::UnknownFormat => {
                    return Err(unknown_frame_format_error(&self.partition_id, base, before));
                }
                SegmentScanItem::HeadersCrcMismatch => {
                    let why = HEADERS_CRC_MISMATCH;
                    return Err(corrupt_segment_error(&self.partition_id, base, before, why));
                }
                SegmentScanItem::DurabilityMarker(mark)
                    if mark.next_offset != segment.end_offset =>
                {
                    break Some("a mark names another offset");
                }
                SegmentScanItem::DurabilityMarker(mark) => {
                    durable_bytes = durable_bytes.max(mark.durable_bytes);
                    segment.record_durability_marker(interval);
                }
                SegmentScanItem::Batch(batch) if batch.first_offset() != segment.end_offset => {
                    break Some("a batch has another offset");
                }
                SegmentScanItem::Batch(batch) if batch.last_offset() >= end => break None,
                SegmentScanItem::Batch(batch) => {
                    if !self.epochs.assign(batch.header().leader_epoch, batch.first_offset()) {
                        break Some("a batch is of an earlier epoch");
                    }
                    self.producers.track_appended_batch(&batch);
                    segment.add_batch(&batch);
                    self.batches_read += 1;
                }
            }
            batch_prefixes_crc = scan.batch_stamps_crc();
            self.charge_cpu(thread, scan.position() - before, READ_CHUNK_BYTES).await;
        };
        self.charge_cpu(thread, 0, 1).await;
        Ok(ReplayedSegment { segment, batch_prefixes_crc, durable_bytes, invalid_tail_reason })
    }
}

/// Opens a segment file and validates its header.
pub(crate) async fn open_segment(
    disk: &Disk,
    partition_id: &PartitionId,
    base: i64,
) -> io::Result<(File, Segment, u64)> {
    let file = disk.open(&segment_path(partition_id, base), OpenMode::Existing).await?;
    let len = file.len().await?;
    let head = file.read_at(0, HEADER_OR_MARKER_LEN as u64).await?.to_bytes();
    if is_unknown_frame_kind(0, &head) {
        return Err(unknown_frame_format_error(partition_id, base, 0));
    }
    let Some(head) = SegmentHeader::decode(&head) else {
        return Err(corrupt_segment_error(partition_id, base, 0, "its head cannot be read"));
    };
    if head.partition_crc != partition_name_crc(partition_id) || head.base_offset != base {
        return Err(corrupt_segment_error(
            partition_id,
            base,
            0,
            "it is a segment of another log or offset",
        ));
    }
    Ok((file, Segment::new(base, head.salt), len))
}

/// Returns the log's start state and the base offsets of its segments in ascending order. Finishes
/// deleting any segments that precede the start.
async fn list_segments(
    disk: &Disk,
    partition_id: &PartitionId,
    names: Vec<String>,
) -> io::Result<(LogStartCheckpoint, Vec<i64>)> {
    let directory = partition_log_dir(partition_id);
    let mut start = LogStartCheckpoint::default();
    let mut bases = Vec::new();
    for name in names {
        if name == start_file_path(partition_id) {
            start = LogStartCheckpoint::read(disk, partition_id).await?;
        }
        let Some(digits) = name.strip_prefix(&directory).and_then(|n| n.strip_suffix(".log"))
        else {
            continue;
        };
        let base =
            digits.parse::<i64>().ok().filter(|base| segment_path(partition_id, *base) == name);
        bases.push(base.ok_or_else(|| {
            io::Error::new(io::ErrorKind::InvalidData, format!("{name} is no log segment"))
        })?);
    }
    bases.sort_unstable();
    let kept = bases.split_off(bases.partition_point(|base| *base < start.first_segment_base));
    delete_segments(disk, partition_id, bases.iter()).await?;
    Ok((start, kept))
}

/// Loads a segment from its index. Returns `None` if the index is missing or does not match.
async fn load_from_index(
    disk: &Disk,
    partition_id: &PartitionId,
    (head, len): (&Segment, u64),
    replay: &mut ReplayedLogState,
) -> io::Result<Option<Segment>> {
    let file =
        match disk.open(&index_path(partition_id, head.base_offset), OpenMode::Existing).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
    let bytes = file.read_at(0, file.len().await?).await?.to_bytes();
    let mut epochs = replay.epochs.clone();
    let mut producers = replay.producers.clone();
    let found = Segment::decode_index(&bytes, &mut epochs, &mut producers)
        .filter(|s| (s.base_offset, s.file_len, s.salt) == (head.base_offset, len, head.salt));
    if found.is_some() {
        (replay.epochs, replay.producers) = (epochs, producers);
    }
    Ok(found)
}

/// Loads a closed segment from its index, or else scans the segment and rebuilds the index.
pub(crate) async fn load_closed_segment(
    disk: &Disk,
    thread: &Thread,
    partition_id: &PartitionId,
    (base, interval): (i64, u64),
    replay: &mut ReplayedLogState,
) -> io::Result<Segment> {
    let (file, head, len) = open_segment(disk, partition_id, base).await?;
    if let Some(segment) = load_from_index(disk, partition_id, (&head, len), replay).await? {
        return Ok(segment);
    }
    let all = (len, i64::MAX);
    let ReplayedSegment { segment, invalid_tail_reason: bad, .. } =
        replay.replay_segment(thread, file, head, all, interval).await?;
    if let Some(why) = bad {
        return Err(corrupt_segment_error(partition_id, base, segment.file_len, why));
    }
    let index = segment.encode_index(
        replay.epochs.starting_in_range(base, segment.end_offset),
        &replay.producers.encode(),
    );
    write_index(disk, partition_id, base, index).await;
    Ok(segment)
}

/// Makes the last segment durable. Its first `known` bytes already are.
async fn make_last_segment_durable(
    file: &File,
    partition_id: &PartitionId,
    segment: &Segment,
    known: u64,
) -> io::Result<()> {
    let tail = file.read_at(known, segment.file_len - known).await?;
    file.make_durable(LOG_IO_CLASS, known, &tail).await?;
    // Pages whose fsync failed are clean, so they may have been evicted since the segment was
    // verified.
    let mut scan = SegmentScanner::new(file.clone(), segment.salt, known, segment.file_len);
    loop {
        match scan.next_item().await? {
            SegmentScanItem::Batch(_) | SegmentScanItem::DurabilityMarker(_) => {}
            SegmentScanItem::End => return Ok(()),
            _ => {
                let name = segment_path(partition_id, segment.base_offset);
                return Err(io::Error::other(format!(
                    "{name} changed during recovery; start again"
                )));
            }
        }
    }
}

/// Recovers a partition's log. Works on a full disk.
pub(crate) async fn recover_log(
    disk: &Disk,
    thread: &Thread,
    partition_id: &PartitionId,
    (marker_interval_bytes, salt_rng): (u64, Rng),
    producers: ProducerTable,
) -> io::Result<RecoveredLog> {
    let names = disk.list(&partition_log_dir(partition_id)).await?;
    let has_start_file = names.iter().any(|name| name.starts_with(&start_file_path(partition_id)));
    let (start, bases) = list_segments(disk, partition_id, names).await?;
    let mut replayed_state = start.initial_replay_state(partition_id, producers)?;
    let mut writer = LogWriter {
        disk: disk.clone(),
        partition_id: partition_id.clone(),
        salt_rng,
        marker_interval_bytes,
        active_segment: None,
    };
    let mut segments = Vec::new();
    let mut torn_bytes = 0;
    let Some((last, closed)) = bases.split_last() else {
        let base = start.first_segment_base;
        if has_start_file {
            // The crashed process may not have fsynced the new start file or the deletion of the
            // segments.
            disk.sync_dir().await?;
        }
        let start_checkpoint = start.clamp_and_save(base, disk, partition_id).await?;
        return Ok(RecoveredLog { writer, start_checkpoint, segments, replayed_state, torn_bytes });
    };
    let mut expected = start.first_segment_base;
    for base in closed.iter().chain([last]) {
        if *base != expected {
            return Err(corrupt_segment_error(
                partition_id,
                *base,
                0,
                &format!("it should begin at {expected}"),
            ));
        }
        if base == last {
            break;
        }
        let at = (*base, marker_interval_bytes);
        let segment =
            load_closed_segment(disk, thread, partition_id, at, &mut replayed_state).await?;
        expected = segment.end_offset;
        segments.push(segment);
    }
    let (file, head, len) = open_segment(disk, partition_id, *last).await?;
    let salt = head.salt;
    let all = (len, i64::MAX);
    let replayed = replayed_state
        .replay_segment(thread, file.clone(), head, all, marker_interval_bytes)
        .await?;
    let ReplayedSegment { segment, batch_prefixes_crc, durable_bytes, invalid_tail_reason } =
        replayed;
    if let Some(why) = invalid_tail_reason {
        let at = segment.file_len;
        if durable_bytes > at || is_confirmed_durable(&file, salt, at, len).await? {
            return Err(corrupt_segment_error(partition_id, *last, at, why));
        }
        torn_bytes = len - at;
        file.truncate(at).await?;
    }
    // A marker may report more durable bytes than the segment has, so clamp to the bytes that were
    // read.
    let end = segment.file_len;
    let known = durable_bytes.min(segment.file_len);
    make_last_segment_durable(&file, partition_id, &segment, known).await?;
    disk.sync_dir().await?;
    let marker_confirmed_bytes =
        if known + HEADER_OR_MARKER_LEN as u64 == end { end } else { known };
    writer.active_segment = Some(ActiveSegment {
        file,
        salt,
        file_len: end,
        durable_bytes: end,
        marker_confirmed_bytes,
        batch_prefixes_crc,
    });
    let start_checkpoint = start.clamp_and_save(segment.end_offset, disk, partition_id).await?;
    segments.push(segment);
    Ok(RecoveredLog { writer, start_checkpoint, segments, replayed_state, torn_bytes })
}
