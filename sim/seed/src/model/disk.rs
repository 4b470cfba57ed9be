//! The time cost of disk operations, and the parts of a host's page cache that affect timing.
//!
//! A write costs a copy into the page cache and dirties it. The data reaches the device later,
//! triggered by an fsync, by the age of the oldest dirty byte or by the amount of dirty data.
//! Writers are throttled while the cache is over its dirty limit, and write-back starts at half of
//! that limit. An fsync costs one device operation, the transfer of the file's dirty bytes and one
//! flush with a sampled tail latency. These demands queue at the device, which is modelled in
//! `share`. File contents and their durability are modelled in `files`.
//!
//! Not modelled: seeks and locality, file system journal commits, eviction (data that was read or
//! written once counts as cached if the caller passes it as such), the 5 s period of Linux's
//! flusher, and Linux's gradual throttling of writers below the limit.
//!
//! Source: Linux page write-back (`dirty_ratio`, `dirty_background_ratio`,
//! `dirty_expire_centisecs`).

use std::collections::{BTreeMap, BTreeSet};

use host::unit::{Quantiles, Rate, Size};

use super::files::FileNo;
use super::{Time, transfer_ns};

/// The performance parameters of a host's disk and page cache.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskParams {
    /// The device's write bandwidth. Zero is unlimited, as for every rate here.
    pub write_bandwidth: Rate,
    /// The device's read bandwidth.
    pub read_bandwidth: Rate,
    /// Fixed cost of a device operation.
    pub op_ns: u64,
    /// The speed of copies to and from the page cache.
    pub cache_bandwidth: Rate,
    /// Fixed cost of an operation on the page cache.
    pub cache_op_ns: u64,
    /// How long the device takes to flush its own cache.
    pub sync: Quantiles,
    /// Writers block while more than this many bytes are dirty. Zero means no limit.
    pub dirty_limit: Size,
    /// Dirty bytes of this age are written back.
    pub writeback_after_ns: u64,
}

impl DiskParams {
    /// Time to write into the page cache.
    pub fn write_cost(&self, bytes: u64) -> u64 {
        self.cache_op_ns.saturating_add(transfer_ns(bytes, self.cache_bandwidth))
    }

    /// Device time to write bytes back.
    pub fn device_write_demand(&self, bytes: u64) -> u64 {
        self.op_ns.saturating_add(transfer_ns(bytes, self.write_bandwidth))
    }

    /// Time to read `bytes`: host time if they are cached, device time otherwise.
    pub fn read_cost(&self, bytes: u64, cached: bool) -> u64 {
        if cached {
            return self.write_cost(bytes);
        }
        self.op_ns.saturating_add(transfer_ns(bytes, self.read_bandwidth))
    }

    /// Device time to fsync a file with `file_dirty_bytes` dirty bytes. `sample` selects the flush
    /// latency.
    pub fn sync_demand(&self, file_dirty_bytes: u64, sample: u64) -> u64 {
        self.device_write_demand(file_dirty_bytes).saturating_add(self.sync.at(sample))
    }
}

#[derive(Debug, Default)]
struct DirtyFile {
    dirty: u64,
    /// Bytes that are being written to the device.
    in_flight: u64,
    oldest: Time,
}

/// Tracks a host's dirty bytes: those written to the page cache but not yet to the device.
#[derive(Debug, Default)]
pub struct Cache {
    limit: u64,
    writeback_after_ns: u64,
    files: BTreeMap<FileNo, DirtyFile>,
    /// The files with dirty bytes, ordered by when their oldest dirty byte was written.
    by_age: BTreeSet<(Time, FileNo)>,
    total: u64,
    in_flight: u64,
}

impl Cache {
    /// Creates a cache with no dirty bytes.
    pub fn new(params: &DiskParams) -> Cache {
        let limit = if params.dirty_limit.0 == 0 { u64::MAX } else { params.dirty_limit.0 };
        Cache { limit, writeback_after_ns: params.writeback_after_ns, ..Cache::default() }
    }

    /// Records a write of `bytes` to the cache.
    pub fn wrote(&mut self, now: Time, file: FileNo, bytes: u64) {
        if bytes == 0 {
            return;
        }
        let state = self.files.entry(file).or_default();
        if state.dirty == 0 {
            state.oldest = now;
            self.by_age.insert((now, file));
        }
        state.dirty += bytes;
        self.total += bytes;
    }

    /// Marks all dirty bytes of a file as in flight, for an fsync or a write-back, and returns
    /// their number. Call `landed` when the device has written them.
    pub fn take(&mut self, file: FileNo) -> u64 {
        let Some(state) = self.files.get_mut(&file) else { return 0 };
        let bytes = std::mem::take(&mut state.dirty);
        if bytes > 0 {
            self.by_age.remove(&(state.oldest, file));
        }
        state.in_flight += bytes;
        self.in_flight += bytes;
        bytes
    }

    /// Records that `bytes` in-flight bytes have reached the device. A larger number than is in
    /// flight is clamped.
    pub fn landed(&mut self, file: FileNo, bytes: u64) {
        let Some(state) = self.files.get_mut(&file) else { return };
        let bytes = bytes.min(state.in_flight);
        state.in_flight -= bytes;
        self.in_flight -= bytes;
        self.total -= bytes;
        if state.in_flight == 0 && state.dirty == 0 {
            self.files.remove(&file);
        }
    }

    /// Discards the dirty bytes of a file that no longer exists.
    pub fn forget(&mut self, file: FileNo) {
        let Some(state) = self.files.remove(&file) else { return };
        self.by_age.remove(&(state.oldest, file));
        self.in_flight -= state.in_flight;
        self.total -= state.dirty + state.in_flight;
    }

    /// Discards all dirty bytes, as a power loss does.
    pub fn clear(&mut self) {
        *self = Cache {
            limit: self.limit,
            writeback_after_ns: self.writeback_after_ns,
            ..Cache::default()
        };
    }

    /// The dirty bytes of a file that are not yet in flight.
    pub fn dirty(&self, file: FileNo) -> u64 {
        self.files.get(&file).map_or(0, |state| state.dirty)
    }

    /// The bytes of a file that are in flight to the device. An fsync must wait for them.
    pub fn flying(&self, file: FileNo) -> u64 {
        self.files.get(&file).map_or(0, |state| state.in_flight)
    }

    /// All bytes that are not on the device yet, including those in flight.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// When the oldest dirty byte that is not in flight was written.
    pub fn oldest(&self) -> Option<Time> {
        self.by_age.first().map(|age| age.0)
    }

    /// The number of bytes over the dirty limit, or `None` if writers need not block.
    pub fn throttle(&self) -> Option<u64> {
        self.total.checked_sub(self.limit).filter(|over| *over > 0)
    }

    /// Returns the file to write back now: the one with the oldest dirty byte, if that byte has
    /// expired or the cache is over half of its dirty limit.
    pub fn writeback_due(&self, now: Time) -> Option<FileNo> {
        let (oldest, file) = *self.by_age.first()?;
        let old = oldest.saturating_add(self.writeback_after_ns) <= now;
        (old || self.is_over_background_limit()).then_some(file)
    }

    /// When `writeback_due` will next return a file, assuming no further writes.
    pub fn writeback_next(&self, now: Time) -> Option<Time> {
        let oldest = self.oldest()?;
        Some(if self.is_over_background_limit() {
            now
        } else {
            oldest.saturating_add(self.writeback_after_ns).max(now)
        })
    }

    /// Whether the dirty bytes that are not in flight exceed half of the limit.
    fn is_over_background_limit(&self) -> bool {
        self.total - self.in_flight > self.limit / 2
    }
}

// Released names.
#[doc(hidden)]
pub use self::DiskParams as DiskLaw;
