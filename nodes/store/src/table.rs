//! The replicated state: the client sessions, and each key's value, version and writer. A value is
//! a slice of the message in which it arrived, or its LZ4 block (see `encoding`), and is shared
//! with snapshots. The state hash is a sum over keys and sessions. A command therefore updates it
//! in constant time, and equal states have equal hashes regardless of their history.
//!
//! A retry of a session's last command gets the stored result and is not applied again; see
//! `session`. A version is the log index of the command that wrote the value, so a deleted and
//! recreated key has a higher one. Not supported: tombstones, expiry, multi-key commands.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, RangeInclusive};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use host::{Chunks, Memory, Mono};
use raft_driver::rope::{LittleEndianReader, RopeReader};
use raft_driver::{EMPTY_LOG_HASH, SnapshotImage, extend_chain_hash};

use crate::command::{ApplyResult, CommandOrigin, LogEntryCommand, MAX_KEY_LEN, WriteAction};
use crate::encoding::{self, BodyFormat};
use crate::event::StoreEvent;
use crate::plants::InjectedBugs;
use crate::session::{self, SequenceCheck, SessionTable};

mod audit;
mod delta;

/// A key's value and metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableItem {
    /// The raw value, or its LZ4 block.
    stored_value: Bytes,
    /// The decompressed length if `stored_value` is an LZ4 block, and otherwise 0.
    decompressed_len: u32,
    /// The CRC of `stored_value`.
    crc: u32,
    /// The log index of the command that wrote the value.
    pub(crate) version: u64,
    pub(crate) client_id: u64,
    pub(crate) op_id: u64,
}

impl TableItem {
    /// The value's uncompressed length.
    pub(crate) fn len(&self) -> u64 {
        if self.decompressed_len > 0 {
            u64::from(self.decompressed_len)
        } else {
            self.stored_value.len() as u64
        }
    }

    /// Returns the value, or `None` if it fails to decompress.
    pub(crate) fn value(&self) -> Option<Bytes> {
        match self.decompressed_len {
            0 => Some(self.stored_value.clone()),
            raw => encoding::decompress(&self.stored_value, raw),
        }
    }

    /// Returns the item's size in a snapshot, given a key of `key_len` bytes.
    fn snapshot_size(&self, key_len: usize) -> u64 {
        let length = if self.decompressed_len > 0 { COMPRESSED_HEADER_LEN } else { 0 };
        (ITEM_HEADER_LEN + length + key_len + self.stored_value.len()) as u64
    }
}

fn item_hash(key: &[u8], item: &TableItem) -> u64 {
    let key_hash = extend_chain_hash(
        EMPTY_LOG_HASH,
        item.version,
        key.len() as u64,
        crc32fast::hash(key),
        item.crc,
    );
    extend_chain_hash(
        key_hash,
        item.client_id,
        item.op_id,
        item.stored_value.len() as u32,
        item.decompressed_len,
    )
}

/// Injected bug: how long a session may be idle, by the node's local clock.
const BUG_SESSION_IDLE_TIMEOUT: Duration = Duration::from_millis(500);

/// The result of applying an entry, and the event to emit for it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ApplyOutcome {
    pub(crate) result: ApplyResult,
    pub(crate) event: Option<StoreEvent>,
}

impl ApplyOutcome {
    fn without_event(result: ApplyResult) -> ApplyOutcome {
        ApplyOutcome { result, event: None }
    }
}

/// All keys and sessions.
#[derive(Debug, Default)]
pub(crate) struct KvTable {
    items: BTreeMap<Bytes, TableItem>,
    sessions: SessionTable,
    /// The sum of the items' hashes.
    items_hash: u64,
    /// The total size of the items in a snapshot, in bytes.
    items_snapshot_bytes: u64,
    /// The last applied log index.
    pub(crate) applied_index: u64,
    /// The keys deleted since the index `earliest_delta_base`, each with the index of its delete
    /// command.
    deleted_keys: BTreeMap<Bytes, u64>,
    earliest_delta_base: u64,
    pub(crate) injected_bugs: InjectedBugs,
    /// The host memory that holds decoded values.
    pub(crate) host_memory: Option<Memory>,
    /// Injected bug: the local times at which this node applied its recent entries.
    recent_apply_times: VecDeque<(u64, Mono)>,
}

/// The snapshot image's format number. It is stored in the top byte of the item count, which is
/// never that large.
const SNAPSHOT_FORMAT: u64 = 0;
/// The size in bytes of the snapshot header.
const SNAPSHOT_HEADER_LEN: u64 = 24;
/// The size in bytes of the header before each item's key.
const ITEM_HEADER_LEN: usize = 36;
/// A flag in the key length: the value is compressed, and its decompressed length precedes the key.
const COMPRESSED_FLAG: u32 = 1 << 31;
/// The size in bytes of the decompressed length that precedes a compressed item's key.
const COMPRESSED_HEADER_LEN: usize = 4;

/// Returns the bytes to store for a command's body, and their decompressed length (0 if not
/// compressed). Returns `None` if the body does not match its declared format.
fn body_to_stored_bytes(
    format: BodyFormat,
    body: &Bytes,
    memory: Option<&Memory>,
) -> Option<(Bytes, u32)> {
    match format {
        BodyFormat::Plain => Some((body.clone(), 0)),
        BodyFormat::Base64 => {
            let value = encoding::from_base64(body)?;
            Some((memory.map_or(value.clone(), |memory| memory.intern_bytes(value)), 0))
        }
        BodyFormat::Lz4 { decompressed_len } => {
            encoding::is_plausible_lz4_len(body.len(), decompressed_len)
                .then(|| (body.clone(), decompressed_len))
        }
    }
}

impl KvTable {
    /// Creates an empty table.
    pub(crate) fn new(injected_bugs: InjectedBugs) -> KvTable {
        KvTable { injected_bugs, ..KvTable::default() }
    }

    /// Preloads `count` keys, which share one value.
    pub(crate) fn preload(&mut self, count: u64, value: &Bytes) {
        let crc = crc32fast::hash(value);
        for op in 0..count {
            let item = TableItem {
                stored_value: value.clone(),
                decompressed_len: 0,
                crc,
                version: 1,
                client_id: 0,
                op_id: op,
            };
            self.insert(Bytes::from(format!("!{op}")), item);
        }
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&TableItem> {
        self.items.get(key)
    }

    /// Returns the items in `from..to`, in key order. An empty `to` means no upper bound.
    pub(crate) fn range<'a>(
        &'a self,
        from: &'a [u8],
        to: &'a [u8],
    ) -> impl Iterator<Item = (&'a Bytes, &'a TableItem)> {
        let lower = Bound::Included(from);
        let before = move |key: &Bytes| to.is_empty() || key[..] < *to;
        self.items.range::<[u8], _>((lower, Bound::Unbounded)).take_while(move |(k, _)| before(k))
    }

    pub(crate) fn key_count(&self) -> u64 {
        self.items.len() as u64
    }

    pub(crate) fn state_hash(&self) -> u64 {
        // With the injected bug, sessions are not treated as state, so they are not hashed either.
        match self.injected_bugs.session_not_in_snapshot {
            true => self.items_hash,
            false => self.items_hash.wrapping_add(self.sessions.hash()),
        }
    }

    /// Applies the command in `context`, which this version must be able to decode.
    pub(crate) fn apply(&mut self, index: u64, context: &[u8], value: &Bytes) -> ApplyOutcome {
        self.applied_index = index;
        match LogEntryCommand::decode(context).expect("the Raft driver only applies known commands")
        {
            LogEntryCommand::OpenSession { max_sessions } => {
                self.sessions.open(index, max_sessions);
                ApplyOutcome::without_event(ApplyResult::SessionOpened)
            }
            LogEntryCommand::Write { origin, action, body_format, stored_crc: crc, key } => {
                let check = self.sessions.check_sequence(&origin);
                match check {
                    SequenceCheck::Duplicate(result) if !self.injected_bugs.session_forgotten => {
                        if !self.injected_bugs.retry_keeps_session_old {
                            self.sessions.touch(origin.session_id, index);
                        }
                        let session = origin.session_id;
                        let op = origin.sequence;
                        let event = Some(StoreEvent::Repeated { session, op, index });
                        return ApplyOutcome { result, event };
                    }
                    SequenceCheck::Stale if !self.injected_bugs.stale_sequence_applied => {
                        self.sessions.touch(origin.session_id, index);
                        return ApplyOutcome::without_event(ApplyResult::StaleSequence);
                    }
                    // With the injected bug, a restored table has no sessions and could serve no
                    // client unless it accepted unknown ones. Accepting them is what hides the bug.
                    SequenceCheck::NoSession if !self.injected_bugs.session_not_in_snapshot => {
                        return ApplyOutcome::without_event(ApplyResult::NoSession);
                    }
                    SequenceCheck::Next
                    | SequenceCheck::Duplicate(_)
                    | SequenceCheck::Stale
                    | SequenceCheck::NoSession => {}
                }
                // Every node has the same bytes at this index, so all of them reject the command.
                let Some((stored_value, decompressed_len)) =
                    body_to_stored_bytes(body_format, value, self.host_memory.as_ref())
                else {
                    return ApplyOutcome::without_event(ApplyResult::Malformed);
                };
                let item = TableItem {
                    stored_value,
                    decompressed_len,
                    crc,
                    version: index,
                    client_id: origin.client_id,
                    op_id: origin.op_id,
                };
                let outcome = self.apply_action(origin, action, key, item);
                self.sessions.record_result(&origin, outcome.result, index);
                outcome
            }
        }
    }

    /// Injected bug: expires sessions by local time. Time is not replicated, so a node that replays
    /// the log later expires different sessions. This is why the leader proposes the expiry of
    /// leases in etcd, and of sessions in ZooKeeper.
    pub(crate) fn expire_by_local_clock(&mut self, index: u64, now: Mono) {
        self.recent_apply_times.push_back((index, now));
        while self
            .recent_apply_times
            .front()
            .is_some_and(|(_, at)| now.since(*at) > BUG_SESSION_IDLE_TIMEOUT)
        {
            let (index, _) =
                self.recent_apply_times.pop_front().expect("checked by the loop condition");
            self.sessions.expire_unused_since(index);
        }
    }

    fn apply_action(
        &mut self,
        origin: CommandOrigin,
        action: WriteAction,
        key: Bytes,
        item: TableItem,
    ) -> ApplyOutcome {
        let current_version = self.items.get(&key).map_or(0, |item| item.version);
        let mismatch = matches!(action, WriteAction::CompareAndSet { expected_version } if expected_version != current_version);
        if mismatch && !self.injected_bugs.cas_blind {
            return ApplyOutcome::without_event(ApplyResult::VersionMismatch { current_version });
        }
        if action != WriteAction::Delete || !self.injected_bugs.delete_forgotten {
            self.remove(&key);
        }
        let index = item.version;
        if action != WriteAction::Delete {
            self.deleted_keys.remove(&key);
            self.insert(key, item);
        } else if current_version > 0 {
            self.deleted_keys.insert(key, index);
        }
        let event = StoreEvent::Done { session: origin.session_id, op: origin.sequence, index };
        ApplyOutcome { result: ApplyResult::Done { version: index }, event: Some(event) }
    }

    fn remove(&mut self, key: &Bytes) {
        if let Some(old) = self.items.remove(key) {
            self.items_hash = self.items_hash.wrapping_sub(item_hash(key, &old));
            self.items_snapshot_bytes -= old.snapshot_size(key.len());
        }
    }

    /// Inserts a key that must not exist yet.
    fn insert(&mut self, key: Bytes, item: TableItem) {
        self.items_hash = self.items_hash.wrapping_add(item_hash(&key, &item));
        self.items_snapshot_bytes += item.snapshot_size(key.len());
        let before = self.items.insert(key, item);
        assert!(before.is_none(), "a key must be removed before it is inserted again");
    }

    /// The number of sessions included in a snapshot.
    fn snapshot_session_count(&self) -> usize {
        if self.injected_bugs.session_not_in_snapshot { 0 } else { self.sessions.len() }
    }

    pub(crate) fn snapshot_size(&self) -> u64 {
        SNAPSHOT_HEADER_LEN
            + self.items_snapshot_bytes
            + (self.snapshot_session_count() * session::ENCODED_SESSION_LEN) as u64
    }

    pub(crate) fn to_snapshot(&self) -> SnapshotImage {
        let mut image = SnapshotImage::new();
        let mut buffer = BytesMut::new();
        buffer.put_u64_le(self.items.len() as u64);
        buffer.put_u64_le(self.applied_index);
        buffer.put_u64_le(self.snapshot_session_count() as u64);
        if self.snapshot_session_count() > 0 {
            self.sessions.encode(&mut buffer);
        }
        self.items.iter().for_each(|(key, item)| encode_item(&mut image, &mut buffer, key, item));
        image.push(buffer.freeze());
        image
    }

    /// Decodes a table from a snapshot image. Returns `None` if it is in another format. Keys must
    /// be strictly increasing, because a duplicate key would be ambiguous.
    pub(crate) fn from_snapshot(image: &Chunks, injected_bugs: InjectedBugs) -> Option<KvTable> {
        let mut reader = RopeReader::new(image);
        let head = reader.take(SNAPSHOT_HEADER_LEN)?;
        let mut n = LittleEndianReader(&head);
        let count = parse_image_item_count(n.u64()?)?;
        let applied_index = n.u64()?;
        let sessions = n.u64()?;
        let sessions = reader.take(sessions.checked_mul(session::ENCODED_SESSION_LEN as u64)?)?;
        let sessions = SessionTable::decode(&sessions, applied_index)?;
        let mut table = KvTable {
            sessions,
            applied_index,
            earliest_delta_base: applied_index,
            injected_bugs,
            ..KvTable::default()
        };
        for _ in 0..count {
            // Preloaded items have version 1 even before the first command is applied.
            let (key, item) = decode_item(&mut reader, 1..=applied_index.max(1))?;
            if table.items.last_key_value().is_some_and(|(last, _)| *last >= key) {
                return None;
            }
            table.insert(key, item);
        }
        (reader.left() == 0).then_some(table)
    }
}

/// Returns the item count from an image's first word, or `None` if that word specifies another
/// format.
fn parse_image_item_count(first: u64) -> Option<u64> {
    (first >> 56 == SNAPSHOT_FORMAT).then_some(first)
}

/// Appends an item to `image`. `buffer` holds bytes that have not been pushed to the image yet.
fn encode_item(image: &mut SnapshotImage, buffer: &mut BytesMut, key: &Bytes, item: &TableItem) {
    let flag = if item.decompressed_len > 0 { COMPRESSED_FLAG } else { 0 };
    buffer.put_u32_le(key.len() as u32 | flag);
    buffer.put_u32_le(item.stored_value.len() as u32);
    buffer.put_u32_le(item.crc);
    buffer.put_u64_le(item.version);
    buffer.put_u64_le(item.client_id);
    buffer.put_u64_le(item.op_id);
    if item.decompressed_len > 0 {
        buffer.put_u32_le(item.decompressed_len);
    }
    buffer.put_slice(key);
    image.push(buffer.split().freeze());
    image.push_with_crc(item.stored_value.clone(), item.crc);
}

/// Reads the next item of an image. Returns `None` if it is malformed or its version is not in
/// `versions`.
fn decode_item(
    reader: &mut RopeReader<'_>,
    versions: RangeInclusive<u64>,
) -> Option<(Bytes, TableItem)> {
    let head = reader.take(ITEM_HEADER_LEN as u64)?;
    let mut n = LittleEndianReader(&head);
    let key_len = n.u32()?;
    let stored_len = n.u32()?;
    let crc = n.u32()?;
    let version = n.u64()?;
    let client_id = n.u64()?;
    let op_id = n.u64()?;
    let decompressed_len = match key_len & COMPRESSED_FLAG {
        0 => 0,
        _ => LittleEndianReader(&reader.take(COMPRESSED_HEADER_LEN as u64)?).u32()?,
    };
    let key = reader.take(u64::from(key_len & !COMPRESSED_FLAG))?;
    let stored_value = reader.take(u64::from(stored_len))?;
    let is_valid = key_len & COMPRESSED_FLAG == 0
        || encoding::is_plausible_lz4_len(stored_value.len(), decompressed_len);
    if !is_valid || key.len() > MAX_KEY_LEN || !versions.contains(&version) {
        return None;
    }
    // Copy the key, so that it does not keep the whole snapshot buffer alive.
    let key = Bytes::copy_from_slice(&key);
    Some((key, TableItem { stored_value, decompressed_len, crc, version, client_id, op_id }))
}

#[cfg(test)]
#[path = "table_tests.rs"]
mod tests;
