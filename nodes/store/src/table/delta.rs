//! Deltas for incremental snapshots. A delta since a log index holds the items with a later
//! version, the keys deleted since then, and all sessions, which are few and small. Intermediate
//! values are not included. Finding the items scans each key's version, but no values.
//!
//! ```text
//! item count, last index, session count, since, deleted key count
//! the sessions; each deleted key, prefixed by its length; the items, as in a full image
//! ```
//!
//! Deleted keys are tracked only since the last full image, so a delta cannot start before it.

use bytes::{BufMut, Bytes, BytesMut};
use host::Chunks;
use raft_driver::SnapshotImage;
use raft_driver::rope::{LittleEndianReader, RopeReader};

use super::{KvTable, decode_item, encode_item, parse_image_item_count};
use crate::command::MAX_KEY_LEN;
use crate::session::{self, SessionTable};

/// The size of a delta's header in bytes.
const DELTA_SNAPSHOT_HEADER_LEN: u64 = 40;

impl KvTable {
    /// Makes the current index the earliest base for deltas, and forgets the keys deleted so far.
    pub(crate) fn reset_delta_base(&mut self) {
        self.deleted_keys.clear();
        self.earliest_delta_base = self.applied_index;
    }

    /// Returns the changes after the log index `since`, or `None` if that is before the last full
    /// image.
    pub(crate) fn delta_since(&self, since: u64) -> Option<SnapshotImage> {
        if since < self.earliest_delta_base {
            return None;
        }
        // Injected bug: changes are found only by scanning versions, and deleted keys have none.
        let include_removed = !self.injected_bugs.delta_skips_removed;
        let removed = || self.deleted_keys.iter().filter(|(_, at)| **at > since && include_removed);
        let changed = || self.items.iter().filter(|(_, item)| item.version > since);
        let mut image = SnapshotImage::new();
        let mut buffer = BytesMut::new();
        buffer.put_u64_le(changed().count() as u64);
        buffer.put_u64_le(self.applied_index);
        buffer.put_u64_le(self.snapshot_session_count() as u64);
        buffer.put_u64_le(since);
        buffer.put_u64_le(removed().count() as u64);
        if self.snapshot_session_count() > 0 {
            self.sessions.encode(&mut buffer);
        }
        for (key, _) in removed() {
            buffer.put_u32_le(key.len() as u32);
            buffer.put_slice(key);
        }
        changed().for_each(|(key, item)| encode_item(&mut image, &mut buffer, key, item));
        image.push(buffer.freeze());
        Some(image)
    }

    /// Applies a delta. Returns `None` if it is malformed or does not fit this table, which is then
    /// unusable.
    pub(crate) fn apply_delta(&mut self, delta: &Chunks) -> Option<()> {
        let mut reader = RopeReader::new(delta);
        let head = reader.take(DELTA_SNAPSHOT_HEADER_LEN)?;
        let mut n = LittleEndianReader(&head);
        let count = parse_image_item_count(n.u64()?)?;
        let index = n.u64()?;
        let sessions = n.u64()?;
        let since = n.u64()?;
        let removed = n.u64()?;
        if since < self.applied_index || index < self.applied_index {
            return None;
        }
        let sessions = reader.take(sessions.checked_mul(session::ENCODED_SESSION_LEN as u64)?)?;
        self.sessions = SessionTable::decode(&sessions, index)?;
        for _ in 0..removed {
            let len = LittleEndianReader(&reader.take(4)?).u32()?;
            let key = reader.take(u64::from(len)).filter(|key| key.len() <= MAX_KEY_LEN)?;
            self.remove(&key);
        }
        let mut last: Option<Bytes> = None;
        for _ in 0..count {
            let (key, item) = decode_item(&mut reader, since + 1..=index)?;
            if last.is_some_and(|last| last >= key) {
                return None;
            }
            self.remove(&key);
            self.insert(key.clone(), item);
            last = Some(key);
        }
        (self.applied_index, self.earliest_delta_base) = (index, index);
        (reader.left() == 0).then_some(())
    }
}
