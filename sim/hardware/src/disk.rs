//! The time cost of disk operations, and the parts of a host's page cache that affect timing.
//!
//! A write costs a copy into the page cache and dirties it. The data reaches the device later,
//! triggered by an fsync, by the age of the oldest dirty byte or by the amount of dirty data.
//! Writers are throttled while the cache is over its dirty limit, and write-back starts at half of
//! that limit. An fsync costs one device operation, the transfer of the file's dirty bytes and one
//! flush with a sampled tail latency (see `bursts`). These demands queue at the device, which is
//! modelled in `share`. File contents and their durability are modelled in `files`.
//!
//! Not modelled: seeks and locality, file system journal commits, eviction (data that was read or
//! written once counts as cached if the caller passes it as such), the 5 s period of Linux's
//! flusher, and Linux's gradual throttling of writers below the limit.
//!
//! Source: Linux page write-back (`dirty_ratio`, `dirty_background_ratio`,
//! `dirty_expire_centisecs`).

use std::collections::{BTreeMap, BTreeSet};

use host::unit::{Quantiles, Rate, Size};
use util::{Time, invariant};

use super::files::FileNo;
use super::transfer_ns;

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
        self.device_write_demand(file_dirty_bytes).saturating_add(self.sync.sample_ns(sample))
    }
}

#[derive(Clone, Debug, Default)]
struct DirtyFile {
    dirty_bytes: u64,
    /// Bytes that are being written to the device.
    in_flight_bytes: u64,
    dirty_since: Time,
}

/// Tracks a host's dirty bytes: those written to the page cache but not yet to the device.
#[derive(Clone, Debug, Default)]
pub struct DirtyPageTracker {
    dirty_limit_bytes: u64,
    writeback_after_ns: u64,
    files: BTreeMap<FileNo, DirtyFile>,
    /// The files with dirty bytes, ordered by when their oldest dirty byte was written.
    files_by_dirty_age: BTreeSet<(Time, FileNo)>,
    dirty_and_in_flight_bytes: u64,
    in_flight_bytes: u64,
}

impl DirtyPageTracker {
    /// Creates a cache with no dirty bytes.
    pub fn new(params: &DiskParams) -> DirtyPageTracker {
        let dirty_limit_bytes =
            if params.dirty_limit.0 == 0 { u64::MAX } else { params.dirty_limit.0 };
        DirtyPageTracker {
            dirty_limit_bytes,
            writeback_after_ns: params.writeback_after_ns,
            ..DirtyPageTracker::default()
        }
    }

    /// Records a write of `bytes` to the cache.
    pub fn wrote(&mut self, now: Time, file: FileNo, bytes: u64) {
        if bytes == 0 {
            return;
        }
        let state = self.files.entry(file).or_default();
        if state.dirty_bytes == 0 {
            state.dirty_since = now;
            self.files_by_dirty_age.insert((now, file));
        }
        state.dirty_bytes += bytes;
        self.dirty_and_in_flight_bytes += bytes;
    }

    /// Marks all dirty bytes of a file as in flight, for an fsync or a write-back, and returns
    /// their number. Call `finish_writeback` when the device has written them.
    pub fn start_writeback(&mut self, file: FileNo) -> u64 {
        let Some(state) = self.files.get_mut(&file) else { return 0 };
        let bytes = std::mem::take(&mut state.dirty_bytes);
        if bytes > 0 {
            self.files_by_dirty_age.remove(&(state.dirty_since, file));
        }
        state.in_flight_bytes += bytes;
        self.in_flight_bytes += bytes;
        bytes
    }

    /// Records that `bytes` in-flight bytes have reached the device. A larger number than is in
    /// flight is clamped.
    pub fn finish_writeback(&mut self, file: FileNo, bytes: u64) {
        let Some(state) = self.files.get_mut(&file) else { return };
        let bytes = bytes.min(state.in_flight_bytes);
        state.in_flight_bytes -= bytes;
        self.in_flight_bytes -= bytes;
        self.dirty_and_in_flight_bytes -= bytes;
        if state.in_flight_bytes == 0 && state.dirty_bytes == 0 {
            self.files.remove(&file);
        }
    }

    /// Discards the dirty bytes of a file that no longer exists.
    pub fn forget(&mut self, file: FileNo) {
        let Some(state) = self.files.remove(&file) else { return };
        self.files_by_dirty_age.remove(&(state.dirty_since, file));
        self.in_flight_bytes -= state.in_flight_bytes;
        // Not `model_bug!`, because the tests that inject it are those of `seed`.
        if util::invariants::SelfCheck::current().injected_bug != Some("unlink_keeps_dirty_pages") {
            self.dirty_and_in_flight_bytes -= state.dirty_bytes + state.in_flight_bytes;
        }
    }

    /// Checks that the totals add up.
    pub fn check_invariants(&self) {
        let dirty: u64 = self.files.values().map(|file| file.dirty_bytes).sum();
        let in_flight: u64 = self.files.values().map(|file| file.in_flight_bytes).sum();
        invariant!(
            in_flight == self.in_flight_bytes
                && dirty + in_flight == self.dirty_and_in_flight_bytes,
            "files have {dirty} dirty bytes and {in_flight} in flight, but the cache counts {} in all",
            self.dirty_and_in_flight_bytes
        );
        let dirty_files = self.files.values().filter(|file| file.dirty_bytes > 0).count();
        invariant!(
            dirty_files == self.files_by_dirty_age.len(),
            "write-back would miss a dirty file"
        );
    }

    /// Discards all dirty bytes, as a power loss does.
    pub fn clear(&mut self) {
        *self = DirtyPageTracker {
            dirty_limit_bytes: self.dirty_limit_bytes,
            writeback_after_ns: self.writeback_after_ns,
            ..DirtyPageTracker::default()
        };
    }

    /// The dirty bytes of a file that are not yet in flight.
    pub fn dirty(&self, file: FileNo) -> u64 {
        self.files.get(&file).map_or(0, |state| state.dirty_bytes)
    }

    /// The bytes of a file that are in flight to the device. An fsync must wait for them.
    #[cfg(test)]
    pub(crate) fn in_flight_bytes(&self, file: FileNo) -> u64 {
        self.files.get(&file).map_or(0, |state| state.in_flight_bytes)
    }

    /// All bytes that are not on the device yet, including those in flight.
    pub fn total(&self) -> u64 {
        self.dirty_and_in_flight_bytes
    }

    /// When the oldest dirty byte that is not in flight was written.
    pub(crate) fn oldest_dirty_time(&self) -> Option<Time> {
        self.files_by_dirty_age.first().map(|age| age.0)
    }

    /// The number of bytes over the dirty limit, or `None` if writers need not block.
    pub fn bytes_over_limit(&self) -> Option<u64> {
        self.dirty_and_in_flight_bytes.checked_sub(self.dirty_limit_bytes).filter(|over| *over > 0)
    }

    /// Returns the file to write back now: the one with the oldest dirty byte, if that byte has
    /// expired or the cache is over half of its dirty limit.
    pub fn file_due_for_writeback(&self, now: Time) -> Option<FileNo> {
        let (oldest, file) = *self.files_by_dirty_age.first()?;
        let old = oldest.saturating_add(self.writeback_after_ns) <= now;
        (old || self.is_over_background_limit()).then_some(file)
    }

    /// When `file_due_for_writeback` will next return a file, assuming no further writes.
    pub fn next_writeback_time(&self, now: Time) -> Option<Time> {
        let oldest = self.oldest_dirty_time()?;
        Some(if self.is_over_background_limit() {
            now
        } else {
            oldest.saturating_add(self.writeback_after_ns).max(now)
        })
    }

    /// Whether the dirty bytes that are not in flight exceed half of the limit.
    fn is_over_background_limit(&self) -> bool {
        self.dirty_and_in_flight_bytes - self.in_flight_bytes > self.dirty_limit_bytes / 2
    }
}
