//! Records of the write-ahead log. A record is a header of 48 bytes, a small context and a body:
//!
//! ```text
//!  0 crc32 of bytes 4.. of the header and of the context     20 group
//!  4 kind   5 entry type   6 sectors not known durable       24 index (segment number, commit)
//!  8 context length                                          32 term
//! 12 body length                                             40 chain (vote)
//! 16 crc32 of the body
//! ```
//!
//! All numbers are little-endian. The body CRC comes with the entry and is not recomputed on write.
//! Reading verifies both CRCs, and trusts a length only once the header CRC matches.
//!
//! The header CRC is seeded with the segment's salt, a random number chosen at each boot. The first
//! record of a segment stores the salt in its term field, along with the log's owner, under an
//! unsalted CRC. So client data never parses as a record, even if it is a copy of one. Otherwise a
//! torn value could appear to be followed by an intact record.
//!
//! Each record stores how many 512-byte sectors before it were not known to be durable when it was
//! written (`u16::MAX` means unknown). Bad data before those sectors was once durable, so it is
//! corruption. Within them, a power loss can leave torn sectors in front of intact records.
//!
//! The magic string identifies the format. A record with valid checksums but an unknown format or
//! kind is not corrupt: another version wrote it (see `format`).

use bytes::{BufMut, Bytes, BytesMut};
use host::Chunks;
use raft::eraftpb::{ConfState, Entry, EntryType, HardState};

use crate::chain::body_crc;
use crate::log::LogPosition;
use crate::rope::{LittleEndianReader, RopeReader};

pub(crate) const RECORD_HEADER_LEN: usize = 48;
const WAL_MAGIC: &[u8] = b"wavetank wal 3";
/// The context length of a segment's first record: magic, cluster hash and member id.
const SEGMENT_CONTEXT_LEN: usize = WAL_MAGIC.len() + 16;
/// The maximum length of a context (a command header). A record with a longer one is invalid.
pub(crate) const MAX_RECORD_CONTEXT_LEN: usize = 1 << 20;

/// The minimum growth of a record buffer, in bytes. It is small because a batch keeps its buffer
/// alive.
const MIN_BUFFER_GROWTH: usize = 1024;

const KIND_ENTRY: u8 = 1;
const KIND_HARD_STATE: u8 = 2;
const KIND_SNAPSHOT_MARK: u8 = 3;
const KIND_SEGMENT_HEADER: u8 = 4;

/// A decoded WAL record.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum WalRecord {
    /// A log entry and the chain hash at it.
    Entry { group: u32, entry: Entry, chain_hash: u64 },
    /// The hard state of a group: term, vote and commit index.
    HardState { group: u32, hard_state: HardState },
    /// The group's snapshot at `position` is durable.
    SnapshotMark { group: u32, position: LogPosition, conf_state: ConfState },
    /// The first record of a segment.
    SegmentHeader { segment: u64, salt: u32, owner: WalOwner },
}

/// The node that a log belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(crate) struct WalOwner {
    /// The cluster's hash.
    pub(crate) cluster_hash: u64,
    /// The member's id.
    pub(crate) member_id: u64,
}

struct WalRecordHeader {
    kind: u8,
    entry_type: u8,
    group: u32,
    index: u64,
    term: u64,
    chain_hash: u64,
    body_len: u32,
    body_crc: u32,
}

fn put_header_and_context(
    out: &mut BytesMut,
    (salt, unsynced_sectors): (u32, u16),
    head: &WalRecordHeader,
    context: &[u8],
) {
    assert!(context.len() <= MAX_RECORD_CONTEXT_LEN, "a context of {} bytes", context.len());
    let start = out.len();
    let mut header = [0; RECORD_HEADER_LEN];
    let mut rest = &mut header[4..];
    rest.put_u8(head.kind);
    rest.put_u8(head.entry_type);
    rest.put_u16_le(unsynced_sectors);
    rest.put_u32_le(context.len() as u32);
    rest.put_u32_le(head.body_len);
    rest.put_u32_le(head.body_crc);
    rest.put_u32_le(head.group);
    rest.put_u64_le(head.index);
    rest.put_u64_le(head.term);
    rest.put_u64_le(head.chain_hash);
    assert!(rest.is_empty());
    if out.capacity() - start < RECORD_HEADER_LEN + context.len() {
        out.reserve(MIN_BUFFER_GROWTH.max(RECORD_HEADER_LEN + context.len()));
    }
    out.extend_from_slice(&header);
    out.extend_from_slice(context);
    let crc = record_header_crc(head.kind, salt, &out[start + 4..], &[]);
    out[start..start + 4].copy_from_slice(&crc.to_le_bytes());
}

fn record_header_crc(kind: u8, salt: u32, header: &[u8], context: &[u8]) -> u32 {
    let mut hasher =
        crc32fast::Hasher::new_with_initial(if kind == KIND_SEGMENT_HEADER { 0 } else { salt });
    hasher.update(header);
    if !context.is_empty() {
        hasher.update(context);
    }
    hasher.finalize()
}

/// Encodes one batch as a rope. Headers are contiguous, and large bodies are shared rather than
/// copied.
#[derive(Default)]
pub(crate) struct WalBatchEncoder {
    tail_buffer: BytesMut,
    rope: Chunks,
    rope_len: u64,
    salt: u32,
    /// The number of bytes before the batch that are not known to be durable.
    unsynced_bytes: u64,
}

/// The unit, in bytes, in which a record stores its distance from the durable prefix.
const SECTOR_BYTES: u64 = 512;

/// Bodies up to this size are copied after their header, which is cheaper than a separate slice.
const MAX_INLINE_BODY_BYTES: usize = 256;

impl WalBatchEncoder {
    /// Creates an encoder for segments with the given salt.
    pub(crate) fn new(salt: u32) -> WalBatchEncoder {
        WalBatchEncoder { salt, ..WalBatchEncoder::default() }
    }

    pub(crate) fn len(&self) -> u64 {
        self.rope_len + self.tail_buffer.len() as u64
    }

    /// Sets the number of bytes before the next batch that are not known to be durable.
    pub(crate) fn set_unsynced_bytes(&mut self, bytes: u64) {
        self.unsynced_bytes = bytes;
    }

    /// Returns the salt and the count of possibly non-durable sectors for the next record.
    fn salt_and_unsynced_sectors(&self) -> (u32, u16) {
        let sectors = (self.unsynced_bytes + self.len()).div_ceil(SECTOR_BYTES);
        (self.salt, u16::try_from(sectors).unwrap_or(u16::MAX))
    }

    pub(crate) fn put_entry(&mut self, group: u32, entry: &Entry, chain_hash: u64) {
        let body_len = u32::try_from(entry.data.len()).expect("bodies are bounded");
        let head = WalRecordHeader {
            kind: KIND_ENTRY,
            entry_type: entry.entry_type as u8,
            group,
            index: entry.index,
            term: entry.term,
            chain_hash,
            body_len,
            body_crc: body_crc(entry),
        };
        let stamp = self.salt_and_unsynced_sectors();
        put_header_and_context(&mut self.tail_buffer, stamp, &head, &entry.context);
        if entry.data.len() <= MAX_INLINE_BODY_BYTES {
            self.tail_buffer.put_slice(&entry.data);
        } else {
            self.put_shared_body(entry.data.clone());
        }
    }

    pub(crate) fn put_hard_state(&mut self, group: u32, hard: &HardState) {
        let index = hard.commit;
        let term = hard.term;
        let chain_hash = hard.vote;
        self.put_without_body(KIND_HARD_STATE, group, LogPosition { index, term, chain_hash }, &[]);
    }

    pub(crate) fn put_snapshot_mark(
        &mut self,
        group: u32,
        position: LogPosition,
        conf: &ConfState,
    ) {
        self.put_without_body(KIND_SNAPSHOT_MARK, group, position, &encode_conf_state(conf));
    }

    pub(crate) fn put_segment_header(&mut self, segment: u64, owner: WalOwner) {
        let at = LogPosition { index: segment, term: u64::from(self.salt), chain_hash: 0 };
        let mut context = Vec::with_capacity(SEGMENT_CONTEXT_LEN);
        context.put_slice(WAL_MAGIC);
        context.put_u64_le(owner.cluster_hash);
        context.put_u64_le(owner.member_id);
        self.put_without_body(KIND_SEGMENT_HEADER, 0, at, &context);
    }

    fn put_without_body(&mut self, kind: u8, group: u32, at: LogPosition, context: &[u8]) {
        let head = WalRecordHeader {
            kind,
            entry_type: 0,
            group,
            index: at.index,
            term: at.term,
            chain_hash: at.chain_hash,
            body_len: 0,
            body_crc: 0,
        };
        let stamp = self.salt_and_unsynced_sectors();
        put_header_and_context(&mut self.tail_buffer, stamp, &head, context);
    }

    fn put_shared_body(&mut self, body: Bytes) {
        let flat = self.tail_buffer.split().freeze();
        self.rope_len += (flat.len() + body.len()) as u64;
        self.rope.push(flat);
        self.rope.push(body);
    }

    /// Returns the encoded batch and empties the encoder.
    pub(crate) fn finish(&mut self) -> Chunks {
        let mut chunks = std::mem::take(&mut self.rope);
        chunks.push(self.tail_buffer.split().freeze());
        self.rope_len = 0;
        chunks
    }
}

/// The reason why a record cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum WalRecordError {
    /// The record is torn, corrupt, or inconsistent with earlier records.
    Corrupt(&'static str),
    /// The record is intact but has an unknown format.
    UnknownFormat,
}

/// Reads the next record of a segment with the given salt. Returns `None` at the end of the rope.
pub(crate) fn decode_record(
    reader: &mut RopeReader<'_>,
    salt: u32,
) -> Result<Option<WalRecord>, WalRecordError> {
    decode_record_maybe_verify(reader, salt, true)
}

/// Like `decode_record`, but checks the body checksum only if `verify` is set.
pub(crate) fn decode_record_maybe_verify(
    reader: &mut RopeReader<'_>,
    salt: u32,
    verify: bool,
) -> Result<Option<WalRecord>, WalRecordError> {
    if reader.left() == 0 {
        return Ok(None);
    }
    let header = reader
        .take_array::<RECORD_HEADER_LEN>()
        .ok_or(WalRecordError::Corrupt("truncated record header"))?;
    let numbers = || {
        let mut n = LittleEndianReader(&header);
        let crc = n.u32()?;
        let kind = n.u8()?;
        let entry_type = n.u8()?;
        let _lag = n.bytes(2)?;
        let lengths = (n.u32()?, n.u32()?);
        let sum = n.u32()?;
        let group = n.u32()?;
        let log_position = LogPosition { index: n.u64()?, term: n.u64()?, chain_hash: n.u64()? };
        Some(((crc, kind, entry_type), lengths, sum, group, log_position))
    };
    let ((crc, kind, entry_type), (context_len, body_len), sum, group, position) =
        numbers().expect("a header contains all fields");
    if context_len as usize > MAX_RECORD_CONTEXT_LEN {
        return Err(WalRecordError::Corrupt("record context is too long"));
    }
    let context = reader
        .take(u64::from(context_len))
        .ok_or(WalRecordError::Corrupt("truncated record context"))?;
    if record_header_crc(kind, salt, &header[4..], &context) != crc {
        return Err(WalRecordError::Corrupt("record header checksum mismatch"));
    }
    let body =
        reader.take(u64::from(body_len)).ok_or(WalRecordError::Corrupt("truncated record body"))?;
    if verify && host::crc::checksum(&body) != sum {
        return Err(WalRecordError::Corrupt("record body checksum mismatch"));
    }
    match kind {
        KIND_ENTRY => build_entry_record(group, position, entry_type, context, body).map(Some),
        KIND_HARD_STATE => {
            let mut hard_state = HardState::default();
            (hard_state.commit, hard_state.term, hard_state.vote) =
                (position.index, position.term, position.chain_hash);
            Ok(Some(WalRecord::HardState { group, hard_state }))
        }
        KIND_SNAPSHOT_MARK => {
            let conf_state = decode_conf_state(&context).ok_or(WalRecordError::UnknownFormat)?;
            Ok(Some(WalRecord::SnapshotMark { group, position, conf_state }))
        }
        KIND_SEGMENT_HEADER => {
            let owner = context.strip_prefix(WAL_MAGIC).and_then(|rest| {
                let mut n = LittleEndianReader(rest);
                let owner = WalOwner { cluster_hash: n.u64()?, member_id: n.u64()? };
                n.0.is_empty().then_some(owner)
            });
            let owner = owner.ok_or(WalRecordError::UnknownFormat)?;
            let salt = u32::try_from(position.term).map_err(|_| WalRecordError::UnknownFormat)?;
            Ok(Some(WalRecord::SegmentHeader { segment: position.index, salt, owner }))
        }
        _ => Err(WalRecordError::UnknownFormat),
    }
}

fn build_entry_record(
    group: u32,
    position: LogPosition,
    entry_type: u8,
    context: Bytes,
    body: Bytes,
) -> Result<WalRecord, WalRecordError> {
    let mut entry = Entry::default();
    (entry.index, entry.term) = (position.index, position.term);
    entry.entry_type = match entry_type {
        0 => EntryType::EntryNormal,
        1 => EntryType::EntryConfChange,
        2 => EntryType::EntryConfChangeV2,
        _ => return Err(WalRecordError::UnknownFormat),
    };
    (entry.context, entry.data) = (context, body);
    Ok(WalRecord::Entry { group, entry, chain_hash: position.chain_hash })
}

/// Encodes a membership as four length-prefixed lists. `auto_leave` is not supported.
pub(crate) fn encode_conf_state(conf: &ConfState) -> Vec<u8> {
    assert!(!conf.auto_leave, "a joint configuration must be left by an explicit log entry");
    let lists = [&conf.voters, &conf.learners, &conf.voters_outgoing, &conf.learners_next];
    let mut out = Vec::with_capacity(16 + 8 * lists.iter().map(|l| l.len()).sum::<usize>());
    for list in lists {
        out.put_u32_le(list.len() as u32);
        list.iter().for_each(|id| out.put_u64_le(*id));
    }
    out
}

/// Decodes the output of `encode_conf_state`.
pub(crate) fn decode_conf_state(bytes: &[u8]) -> Option<ConfState> {
    let mut n = LittleEndianReader(bytes);
    let mut list = || {
        let len = n.u32()?;
        (0..len).map(|_| n.u64()).collect::<Option<Vec<u64>>>()
    };
    let mut conf = ConfState::default();
    (conf.voters, conf.learners) = (list()?, list()?);
    (conf.voters_outgoing, conf.learners_next) = (list()?, list()?);
    n.0.is_empty().then_some(conf)
}

/// Returns the length of the prefix that was known to be durable when the record at offset `at` was
/// written.
fn durable_len_when_written(at: u64, header: &[u8]) -> u64 {
    match u16::from_le_bytes([header[6], header[7]]) {
        u16::MAX => 0,
        lag => at.saturating_sub(u64::from(lag) * SECTOR_BYTES),
    }
}

/// Returns the context and body lengths from an unverified header.
fn context_and_body_lens(header: &[u8]) -> (u64, u64) {
    let mut n = LittleEndianReader(&header[8..16]);
    (n.u32().unwrap_or(0).into(), n.u32().unwrap_or(0).into())
}

/// Returns the length of the segment's durable prefix according to the records before `end`, which
/// must all be valid.
pub(crate) fn known_durable_len(chunks: &Chunks, end: u64) -> u64 {
    let mut reader = RopeReader::new(chunks);
    let mut known = 0;
    while reader.position() + RECORD_HEADER_LEN as u64 <= end {
        let at = reader.position();
        let Some(header) = reader.take_array::<RECORD_HEADER_LEN>() else { break };
        known = durable_len_when_written(at, &header).max(known);
        let (context, body) = context_and_body_lens(&header);
        if reader.take_rope(context + body).is_none() {
            break;
        }
    }
    known
}

/// Whether the bad data at `from` was once durable, and so is corruption rather than a torn tail.
/// This holds if a later intact record of this segment, in any format, shows that offset as
/// durable.
pub(crate) fn was_offset_durable(chunks: &Chunks, from: u64) -> bool {
    let Ok(Some(WalRecord::SegmentHeader { salt, .. })) =
        decode_record(&mut RopeReader::new(chunks), 0)
    else {
        // Without the salt, records cannot be distinguished from client data. But a segment is
        // renamed only once its initial records are durable, and versions without that rule wrote
        // nothing else to it until then. So a torn segment is either short, or all zeros because
        // the file grew before its data was written.
        let zeros = chunks.parts().all(|part| part.iter().all(|b| *b == 0));
        return chunks.len() >= (RECORD_HEADER_LEN + SEGMENT_CONTEXT_LEN) as u64 && !zeros;
    };
    let flat = chunks.slice(from, chunks.len() - from).to_bytes();
    (0..flat.len().saturating_sub(RECORD_HEADER_LEN - 1)).any(|at| {
        let header = &flat[at..at + RECORD_HEADER_LEN];
        let (context, body) = context_and_body_lens(header);
        // A segment's first record is unsalted, and no record has kind 0.
        let plausible = ![0, KIND_SEGMENT_HEADER].contains(&header[4])
            && context <= MAX_RECORD_CONTEXT_LEN as u64
            && context + body <= (flat.len() - at - RECORD_HEADER_LEN) as u64;
        plausible && durable_len_when_written(from + at as u64, header) > from && {
            let rest = Chunks::from(flat.slice(at..));
            !matches!(
                decode_record(&mut RopeReader::new(&rest), salt),
                Err(WalRecordError::Corrupt(_))
            )
        }
    })
}

#[cfg(test)]
#[path = "codec_tests.rs"]
mod tests;
