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
use raft_driver::rope::{Numbers, Reader};
use raft_driver::{GENESIS, Image, chain};

use crate::command::{Action, ApplyResult, Command, MAX_KEY, Origin};
use crate::encoding::{self, BodyFormat};
use crate::event::StoreEvent;
use crate::plants::Plants;
use crate::session::{self, SequenceCheck, Sessions};

mod delta;

/// A key's value and metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Item {
    /// The raw value, or its LZ4 block.
    stored: Bytes,
    /// The decompressed length if `stored` is an LZ4 block, and otherwise 0.
    decompressed_len: u32,
    /// The CRC of `stored`.
    crc: u32,
    /// The log index of the command that wrote the value.
    pub(crate) version: u64,
    pub(crate) client: u64,
    pub(crate) op: u64,
}

impl Item {
    /// The value's uncompressed length.
    pub(crate) fn len(&self) -> u64 {
        if self.decompressed_len > 0 {
            u64::from(self.decompressed_len)
        } else {
            self.stored.len() as u64
        }
    }

    /// Returns the value, or `None` if it fails to decompress.
    pub(crate) fn value(&self) -> Option<Bytes> {
        match self.decompressed_len {
            0 => Some(self.stored.clone()),
            raw => encoding::decompress(&self.stored, raw),
        }
    }

    /// Returns the item's size in a snapshot, given a key of `key_len` bytes.
    fn snapshot_size(&self, key_len: usize) -> u64 {
        let length = if self.decompressed_len > 0 { COMPRESSED_HEADER_LEN } else { 0 };
        (ITEM_HEADER_LEN + length + key_len + self.stored.len()) as u64
    }
}

fn item_hash(key: &[u8], item: &Item) -> u64 {
    let key_hash = chain(GENESIS, item.version, key.len() as u64, crc32fast::hash(key), item.crc);
    chain(key_hash, item.client, item.op, item.stored.len() as u32, item.decompressed_len)
}

/// Injected bug: how long a session may be idle, by the node's local clock.
const SESSION_IDLE_TIMEOUT: Duration = Duration::from_millis(500);

/// The result of applying an entry, and the event to emit for it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    pub(crate) result: ApplyResult,
    pub(crate) event: Option<StoreEvent>,
}

impl Outcome {
    fn without_event(result: ApplyResult) -> Outcome {
        Outcome { result, event: None }
    }
}

/// All keys and sessions.
#[derive(Debug, Default)]
pub(crate) struct Table {
    items: BTreeMap<Bytes, Item>,
    sessions: Sessions,
    /// The sum of the items' hashes.
    hash: u64,
    /// The total size of the items in a snapshot, in bytes.
    bytes: u64,
    /// The last applied log index.
    pub(crate) index: u64,
    /// The keys deleted since the index `deltas_from`, each with the index of its delete command.
    removed: BTreeMap<Bytes, u64>,
    deltas_from: u64,
    pub(crate) plants: Plants,
    /// The host memory that holds decoded values.
    pub(crate) memory: Option<Memory>,
    /// Injected bug: the local times at which this node applied its recent entries.
    applied: VecDeque<(u64, Mono)>,
}

/// The snapshot image's format number. It is stored in the top byte of the item count, which is
/// never that large.
const FORMAT: u64 = 0;
/// The sizes in bytes of the snapshot header, and of the header before each item's key.
const HEADER_LEN: u64 = 24;
const ITEM_HEADER_LEN: usize = 36;
/// A flag in the key length: the value is compressed, and its decompressed length precedes the key.
const COMPRESSED_FLAG: u32 = 1 << 31;
const COMPRESSED_HEADER_LEN: usize = 4;

/// Returns the bytes to store for a command's body, and their decompressed length (0 if not
/// compressed). Returns `None` if the body does not match its declared format.
fn stored_form(format: BodyFormat, body: &Bytes, memory: Option<&Memory>) -> Option<(Bytes, u32)> {
    match format {
        BodyFormat::Plain => Some((body.clone(), 0)),
        BodyFormat::Base64 => {
            let value = encoding::from_base64(body)?;
            Some((memory.map_or(value.clone(), |memory| memory.share(value)), 0))
        }
        BodyFormat::Lz4 { raw } => {
            encoding::is_plausible(body.len(), raw).then(|| (body.clone(), raw))
        }
    }
}

impl Table {
    /// Creates an empty table.
    pub(crate) fn new(plants: Plants) -> Table {
        Table { plants, ..Table::default() }
    }

    /// Preloads `count` keys, which share one value.
    pub(crate) fn fill(&mut self, count: u64, value: &Bytes) {
        let crc = crc32fast::hash(value);
        for op in 0..count {
            let item =
                Item { stored: value.clone(), decompressed_len: 0, crc, version: 1, client: 0, op };
            self.insert(Bytes::from(format!("!{op}")), item);
        }
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&Item> {
        self.items.get(key)
    }

    /// Returns the items in `from..to`, in key order. An empty `to` means no upper bound.
    pub(crate) fn range<'a>(
        &'a self,
        from: &'a [u8],
        to: &'a [u8],
    ) -> impl Iterator<Item = (&'a Bytes, &'a Item)> {
        let lower = Bound::Included(from);
        let before = move |key: &Bytes| to.is_empty() || key[..] < *to;
        self.items.range::<[u8], _>((lower, Bound::Unbounded)).take_while(move |(k, _)| before(k))
    }

    pub(crate) fn keys(&self) -> u64 {
        self.items.len() as u64
    }

    pub(crate) fn hash(&self) -> u64 {
        // With the injected bug, sessions are not treated as state, so they are not hashed either.
        match self.plants.session_not_in_snapshot {
            true => self.hash,
            false => self.hash.wrapping_add(self.sessions.hash()),
        }
    }

    /// Applies the command in `context`, which this version must be able to decode.
    pub(crate) fn apply(&mut self, index: u64, context: &[u8], value: &Bytes) -> Outcome {
        self.index = index;
        match Command::decode(context).expect("the Raft driver only applies known commands") {
            Command::Open { limit } => {
                self.sessions.open(index, limit);
                Outcome::without_event(ApplyResult::Opened)
            }
            Command::Write { origin, action, format, crc, key } => {
                let check = self.sessions.check_sequence(&origin);
                match check {
                    SequenceCheck::Duplicate(result) if !self.plants.session_forgotten => {
                        self.sessions.touch(origin.session, index);
                        let session = origin.session;
                        let op = origin.sequence;
                        let event = Some(StoreEvent::Repeated { session, op, index });
                        return Outcome { result, event };
                    }
                    SequenceCheck::Stale => {
                        self.sessions.touch(origin.session, index);
                        return Outcome::without_event(ApplyResult::Stale);
                    }
                    // With the injected bug, a restored table has no sessions and could serve no
                    // client unless it accepted unknown ones. Accepting them is what hides the bug.
                    SequenceCheck::NoSession if !self.plants.session_not_in_snapshot => {
                        return Outcome::without_event(ApplyResult::NoSession);
                    }
                    SequenceCheck::Next
                    | SequenceCheck::Duplicate(_)
                    | SequenceCheck::NoSession => {}
                }
                // Every node has the same bytes at this index, so all of them reject the command.
                let Some((stored, decompressed_len)) =
                    stored_form(format, value, self.memory.as_ref())
                else {
                    return Outcome::without_event(ApplyResult::Malformed);
                };
                let item = Item {
                    stored,
                    decompressed_len,
                    crc,
                    version: index,
                    client: origin.client,
                    op: origin.op,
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
    pub(crate) fn expire(&mut self, index: u64, now: Mono) {
        self.applied.push_back((index, now));
        while self.applied.front().is_some_and(|(_, at)| now.since(*at) > SESSION_IDLE_TIMEOUT) {
            let (index, _) = self.applied.pop_front().expect("checked by the loop condition");
            self.sessions.expire(index);
        }
    }

    fn apply_action(&mut self, origin: Origin, action: Action, key: Bytes, item: Item) -> Outcome {
        let version = self.items.get(&key).map_or(0, |item| item.version);
        let mismatch = matches!(action, Action::CompareAndSet { expected } if expected != version);
        if mismatch && !self.plants.cas_blind {
            return Outcome::without_event(ApplyResult::Mismatch { version });
        }
        if action != Action::Delete || !self.plants.delete_forgotten {
            self.remove(&key);
        }
        let index = item.version;
        if action != Action::Delete {
            self.removed.remove(&key);
            self.insert(key, item);
        } else if version > 0 {
            self.removed.insert(key, index);
        }
        let event = StoreEvent::Done { session: origin.session, op: origin.sequence, index };
        Outcome { result: ApplyResult::Done { version: index }, event: Some(event) }
    }

    fn remove(&mut self, key: &Bytes) {
        if let Some(old) = self.items.remove(key) {
            self.hash = self.hash.wrapping_sub(item_hash(key, &old));
            self.bytes -= old.snapshot_size(key.len());
        }
    }

    /// Inserts a key that must not exist yet.
    fn insert(&mut self, key: Bytes, item: Item) {
        self.hash = self.hash.wrapping_add(item_hash(&key, &item));
        self.bytes += item.snapshot_size(key.len());
        let before = self.items.insert(key, item);
        assert!(before.is_none(), "a key must be removed before it is inserted again");
    }

    /// The number of sessions included in a snapshot.
    fn snapshot_session_count(&self) -> usize {
        if self.plants.session_not_in_snapshot { 0 } else { self.sessions.len() }
    }

    pub(crate) fn size(&self) -> u64 {
        HEADER_LEN + self.bytes + (self.snapshot_session_count() * session::LEN) as u64
    }

    pub(crate) fn image(&self) -> Image {
        let mut image = Image::new();
        let mut buffer = BytesMut::new();
        buffer.put_u64_le(self.items.len() as u64);
        buffer.put_u64_le(self.index);
        buffer.put_u64_le(self.snapshot_session_count() as u64);
        if self.snapshot_session_count() > 0 {
            self.sessions.encode(&mut buffer);
        }
        self.items.iter().for_each(|(key, item)| put_item(&mut image, &mut buffer, key, item));
        image.push(buffer.freeze());
        image
    }

    /// Decodes a table from a snapshot image. Returns `None` if it is in another format. Keys must
    /// be strictly increasing, because a duplicate key would be ambiguous.
    pub(crate) fn read(image: &Chunks, plants: Plants) -> Option<Table> {
        let mut reader = Reader::new(image);
        let head = reader.take(HEADER_LEN)?;
        let mut n = Numbers(&head);
        let count = item_count(n.u64()?)?;
        let index = n.u64()?;
        let sessions = n.u64()?;
        let sessions = reader.take(sessions.checked_mul(session::LEN as u64)?)?;
        let sessions = Sessions::decode(&sessions, index)?;
        let mut table = Table { sessions, index, deltas_from: index, plants, ..Table::default() };
        for _ in 0..count {
            let (key, item) = take_item(&mut reader, 1..=index)?;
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
fn item_count(first: u64) -> Option<u64> {
    (first >> 56 == FORMAT).then_some(first)
}

/// Appends an item to `image`. `buffer` holds bytes that have not been pushed to the image yet.
fn put_item(image: &mut Image, buffer: &mut BytesMut, key: &Bytes, item: &Item) {
    let flag = if item.decompressed_len > 0 { COMPRESSED_FLAG } else { 0 };
    buffer.put_u32_le(key.len() as u32 | flag);
    buffer.put_u32_le(item.stored.len() as u32);
    buffer.put_u32_le(item.crc);
    buffer.put_u64_le(item.version);
    buffer.put_u64_le(item.client);
    buffer.put_u64_le(item.op);
    if item.decompressed_len > 0 {
        buffer.put_u32_le(item.decompressed_len);
    }
    buffer.put_slice(key);
    image.push(buffer.split().freeze());
    image.push_summed(item.stored.clone(), item.crc);
}

/// Reads the next item of an image. Returns `None` if it is malformed or its version is not in
/// `versions`.
fn take_item(reader: &mut Reader<'_>, versions: RangeInclusive<u64>) -> Option<(Bytes, Item)> {
    let head = reader.take(ITEM_HEADER_LEN as u64)?;
    let mut n = Numbers(&head);
    let key_len = n.u32()?;
    let stored_len = n.u32()?;
    let crc = n.u32()?;
    let version = n.u64()?;
    let client = n.u64()?;
    let op = n.u64()?;
    let decompressed_len = match key_len & COMPRESSED_FLAG {
        0 => 0,
        _ => Numbers(&reader.take(COMPRESSED_HEADER_LEN as u64)?).u32()?,
    };
    let key = reader.take(u64::from(key_len & !COMPRESSED_FLAG))?;
    let stored = reader.take(u64::from(stored_len))?;
    let is_valid =
        key_len & COMPRESSED_FLAG == 0 || encoding::is_plausible(stored.len(), decompressed_len);
    if !is_valid || key.len() > MAX_KEY || !versions.contains(&version) {
        return None;
    }
    // Copy the key, so that it does not keep the whole snapshot buffer alive.
    let key = Bytes::copy_from_slice(&key);
    Some((key, Item { stored, decompressed_len, crc, version, client, op }))
}

#[cfg(test)]
#[path = "table_tests.rs"]
mod tests;
