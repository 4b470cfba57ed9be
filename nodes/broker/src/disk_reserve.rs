//! Disk space that is reserved for the metadata log. Deleting a topic, changing its retention and
//! restarting all write to that log, so without a reserve a full disk could never be freed.
//!
//! - Partition logs treat the disk as full while only the reserve is free. The reserve holds the
//!   metadata log at its largest, but is at most a quarter of the space available to the broker.
//! - In the last quarter of the reserve, space is *critical*, and consumer groups stop writing to
//!   the metadata log (see `control::groups`).
//! - A small ballast file is deleted when the disk is completely full, which happens only if
//!   another process fills it. The file is written again once there is room.
//!
//! Free space is measured periodically, and whenever writes have used half of the known surplus.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Host, IoClass, Mono, Mutex, OpenMode};

const BALLAST_FILE: &str = "ballast";
/// The size of the ballast file, which is also the minimum reserve.
const BALLAST_BYTES: u64 = 128 << 10;
/// The reserve for snapshots and the entries between two of them, in addition to two WAL segments.
const SNAPSHOT_RESERVE_BYTES: u64 = 16 << 20;
/// The interval between measurements, and the shorter one while free space is near the reserve.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);
const LOW_SPACE_MEASURE_INTERVAL: Duration = Duration::from_millis(100);
/// How long a measurement is reused for rejecting writes, so that many blocked logs share one.
const REJECTION_REUSE_TIME: Duration = Duration::from_millis(20);

/// The last measurement, and the writes since then. All sizes are in bytes.
#[derive(Debug, Default)]
struct SpaceAccount {
    reserve_max: u64,
    measured_free: u64,
    measured_at: Mono,
    /// Writes that were admitted since the measurement, or were in progress during it.
    spent: u64,
    /// Admitted log writes that have not completed.
    in_flight: u64,
    /// The total size of the partition logs.
    log_bytes: u64,
    /// When a log last found the disk full.
    last_full_at: Option<Mono>,
}

impl SpaceAccount {
    fn free(&self) -> u64 {
        self.measured_free.saturating_sub(self.spent)
    }

    fn reserve(&self) -> u64 {
        (self.free().saturating_add(self.log_bytes) / 4).clamp(BALLAST_BYTES, self.reserve_max)
    }

    /// The free space beyond the reserve.
    fn surplus(&self) -> u64 {
        self.free().saturating_sub(self.reserve())
    }

    fn critical_level(&self) -> u64 {
        (self.reserve() / 4).max(BALLAST_BYTES / 2)
    }

    fn is_critical_after(&self, bytes: u64) -> bool {
        self.free().saturating_sub(bytes) < self.critical_level()
    }

    fn is_low(&self) -> bool {
        self.free() < 2 * self.reserve_max
    }

    /// What consumer groups can write before space is critical, even if the logs take the surplus.
    fn group_headroom(&self) -> u64 {
        self.free().min(self.reserve()).saturating_sub(self.critical_level())
    }
}

/// A broker's account of its free disk space. Clones share it.
#[derive(Clone)]
pub(crate) struct DiskReserve {
    host: Host,
    account: Arc<Mutex<SpaceAccount>>,
}

/// Permission for one log write. Drop it when the write has completed or failed.
pub(crate) struct LogWritePermit<'a> {
    reserve: &'a DiskReserve,
    bytes: u64,
}

impl Drop for LogWritePermit<'_> {
    fn drop(&mut self) {
        self.reserve.account.lock().in_flight -= self.bytes;
    }
}

impl DiskReserve {
    /// Measures the disk, and deletes the ballast if it is full. Call this before Raft starts.
    /// `wal_segment_bytes` is the segment size of the metadata log.
    pub(crate) async fn open(host: &Host, wal_segment_bytes: u64) -> DiskReserve {
        let reserve_max = 2 * wal_segment_bytes + SNAPSHOT_RESERVE_BYTES;
        let account = Arc::new(Mutex::new(SpaceAccount { reserve_max, ..SpaceAccount::default() }));
        let reserve = DiskReserve { host: host.clone(), account };
        reserve.measure().await;
        reserve.release_ballast_if_full().await;
        reserve
    }

    async fn measure(&self) {
        // A write that completes during the measurement may be missing from it.
        let (spent_before, in_flight, previous) = {
            let account = self.account.lock();
            (account.spent, account.in_flight, account.measured_at)
        };
        // If the file system does not report its free space, only `ENOSPC` stops the logs.
        let free = self.host.disk().free_bytes().await.unwrap_or(u64::MAX);
        let mut account = self.account.lock();
        if account.measured_at == previous {
            account.spent = account.spent.saturating_sub(spent_before) + in_flight;
            account.measured_free = free;
            account.measured_at = self.host.now();
        }
    }

    /// Admits a log write of `bytes` bytes, unless it would use the reserve.
    pub(crate) async fn admit_log_write(&self, bytes: u64) -> Option<LogWritePermit<'_>> {
        let needs_measurement = {
            let account = self.account.lock();
            let is_recent = account.spent == 0
                && self.host.now().since(account.measured_at) < REJECTION_REUSE_TIME;
            account.spent + bytes > account.surplus() && !is_recent
        };
        if needs_measurement {
            self.measure().await;
        }
        let mut account = self.account.lock();
        if bytes > account.surplus() {
            return None;
        }
        account.spent += bytes;
        account.in_flight += bytes;
        account.log_bytes += bytes;
        Some(LogWritePermit { reserve: self, bytes })
    }

    /// Counts a write of `bytes` bytes to the metadata log.
    pub(crate) fn record_metadata_write(&self, bytes: u64) {
        self.account.lock().spent += bytes;
    }

    /// Whether space would be critical after writing `bytes` more bytes.
    pub(crate) fn is_critical_after(&self, bytes: u64) -> bool {
        self.account.lock().is_critical_after(bytes)
    }

    /// Returns how many bytes consumer groups may still write, or `None` if space is plentiful.
    pub(crate) async fn measure_group_headroom(&self) -> Option<u64> {
        if !self.account.lock().is_low() {
            return None;
        }
        // A follower's account does not include the metadata entries that it has replicated.
        self.measure().await;
        Some(self.account.lock().group_headroom())
    }

    /// Records that a log is waiting for space.
    pub(crate) fn record_full_log(&self) {
        self.account.lock().last_full_at = Some(self.host.now());
    }

    /// Whether a log has waited for space within the last second.
    pub(crate) fn has_full_log(&self) -> bool {
        let last_full_at = self.account.lock().last_full_at;
        last_full_at.is_some_and(|at| self.host.now().since(at) < MEASURE_INTERVAL)
    }

    /// Deletes the ballast if the disk is nearly full. Returns whether the disk was.
    async fn release_ballast_if_full(&self) -> bool {
        let is_full = self.account.lock().measured_free < BALLAST_BYTES / 4;
        if is_full && self.host.disk().remove(BALLAST_FILE).await.is_ok() {
            // Some file systems reuse the blocks only once the removal is durable.
            let _ = self.host.disk().sync_dir().await;
            self.measure().await;
        }
        is_full
    }

    /// Creates or completes the ballast. Its contents are never read.
    async fn write_ballast(&self) -> std::io::Result<()> {
        let file = self.host.disk().open(BALLAST_FILE, OpenMode::CreateIfMissing).await?;
        let missing = BALLAST_BYTES.saturating_sub(file.len().await?);
        if missing > 0 {
            // Random bytes, because a compressing file system would store no zeroes.
            let mut rng = self.host.rng("ballast", 0);
            let words = (0..missing.div_ceil(8)).flat_map(|_| rng.bits().to_le_bytes());
            let bytes = Bytes::from(words.collect::<Vec<u8>>());
            file.append(IoClass(BALLAST_FILE), bytes.into()).await?;
            file.sync(IoClass(BALLAST_FILE)).await?;
        }
        Ok(())
    }

    /// Measures free space and maintains the ballast until the broker exits. `log_bytes` returns
    /// the total size of the partition logs.
    pub(crate) async fn run_monitor(self, log_bytes: impl Fn() -> u64) {
        let mut has_ballast = false;
        loop {
            self.measure().await;
            let log_bytes = log_bytes();
            let (free, is_low) = {
                let mut account = self.account.lock();
                account.log_bytes = log_bytes;
                (account.free(), account.is_low())
            };
            if self.release_ballast_if_full().await {
                has_ballast = false;
            } else if !has_ballast && free >= 4 * BALLAST_BYTES {
                has_ballast = self.write_ballast().await.is_ok();
            }
            let interval = if is_low { LOW_SPACE_MEASURE_INTERVAL } else { MEASURE_INTERVAL };
            self.host.clock().sleep(interval).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserve_is_a_bounded_quarter_of_the_available_space() {
        let account = |free_kib: u64, log_kib: u64| SpaceAccount {
            reserve_max: 32 << 20,
            measured_free: free_kib << 10,
            log_bytes: log_kib << 10,
            ..SpaceAccount::default()
        };
        assert_eq!(account(1 << 20, 0).reserve(), 32 << 20);
        assert_eq!(account(4096, 0).surplus(), 3072 << 10);
        assert_eq!(account(1024, 3072).surplus(), 0);
        assert_eq!(account(128, 0).surplus(), 0, "a released ballast is not for the logs");
        assert!(!account(1024, 3072).is_critical_after(700 << 10));
        assert!(account(1024, 3072).is_critical_after(800 << 10));
        assert_eq!(account(4096, 0).group_headroom(), 768 << 10, "logs may take the surplus");
        assert_eq!(account(1024, 3072).group_headroom(), 768 << 10);
        assert_eq!(account(64, 4032).group_headroom(), 0);
    }
}
