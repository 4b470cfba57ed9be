//! Admission control: limits on a listener's connections and on the memory that they use.
//!
//! A connection is *unverified* until its first complete frame arrives. When the listener is full,
//! a new connection evicts the oldest unverified one, so that silent connections cannot lock others
//! out. If all connections are verified, the new one is rejected. Unverified connections share one
//! limit on the bytes of incomplete frames, and verified connections share another. Each verified
//! connection also has a small allowance, so that peers that send large frames slowly cannot block
//! peers that send small ones.
//!
//! The largest frames wait for a permit instead, and are not read until there is buffer space for
//! the whole frame. A permit is held until the node requests that connection's next frame, by which
//! time it has processed the large one. Unverified connections get no permits.
//!
//! Not supported: limits per peer address, because many legitimate clients may share one, and
//! validation of the first frame's contents, which only the node can do.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};

use tokio_real::sync::{OwnedSemaphorePermit, Semaphore};

use super::super::lock_ignoring_poison;

/// A connection that a [`ConnLimiter`] tracks and can evict.
pub(super) trait EvictableConn {
    fn limiter_slot(&self) -> &ConnSlot;
    /// Resets the connection.
    fn evict(&self);
}

pub(super) struct ConnLimiter<C> {
    usage: Arc<LimiterState>,
    eviction_candidates: Mutex<VecDeque<Weak<C>>>,
    rejected_count: AtomicU64,
}

/// The bytes of an incomplete frame that a verified connection may buffer even if the shared limit
/// is exceeded.
const PER_CONN_BUFFER_ALLOWANCE: u64 = 64 << 10;

/// Frames longer than this many bytes need a permit.
const LARGE_FRAME_LEN: u64 = 4 << 20;
/// The number of bytes that one semaphore permit represents.
const BYTES_PER_PERMIT: u64 = 4 << 10;

/// Permission to buffer a large frame. Dropping it frees the budget.
pub(super) type LargeFramePermit = OwnedSemaphorePermit;

/// Limits on the total buffered bytes of incomplete frames.
pub(super) struct PartialFrameLimits {
    /// The limit for connections that have not yet sent a complete frame.
    pub(super) unverified_conn_total_bytes: u64,
    /// The limit for connections that have sent a complete frame.
    pub(super) verified_conn_total_bytes: u64,
    /// The limit for large frames that hold a permit, or `None` if they need no permit.
    pub(super) large_frame_total_bytes: Option<u64>,
}

struct LimiterState {
    connection_limit: usize,
    buffer_limits: PartialFrameLimits,
    large_frame_permits: Option<Arc<Semaphore>>,
    conn_count: AtomicUsize,
    unverified_conn_bytes: AtomicU64,
    verified_conn_bytes: AtomicU64,
}

/// A connection's slot in a [`ConnLimiter`]. It is released by `release` or when dropped.
pub(super) struct ConnSlot {
    usage: Arc<LimiterState>,
    is_unverified: AtomicBool,
    buffered_bytes: AtomicU64,
    is_released: AtomicBool,
}

fn permits_for_bytes(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(BYTES_PER_PERMIT)).unwrap_or(u32::MAX)
}

impl<C: EvictableConn> ConnLimiter<C> {
    pub(super) fn new(
        connection_limit: usize,
        buffer_limits: PartialFrameLimits,
    ) -> ConnLimiter<C> {
        let unverified_conn_bytes = AtomicU64::new(0);
        let verified_conn_bytes = AtomicU64::new(0);
        let conn_count = AtomicUsize::new(0);
        let large_frame_permits = buffer_limits
            .large_frame_total_bytes
            .map(|bytes| Arc::new(Semaphore::new(permits_for_bytes(bytes) as usize)));
        ConnLimiter {
            usage: Arc::new(LimiterState {
                connection_limit,
                buffer_limits,
                large_frame_permits,
                conn_count,
                unverified_conn_bytes,
                verified_conn_bytes,
            }),
            eviction_candidates: Mutex::default(),
            rejected_count: AtomicU64::new(0),
        }
    }

    /// Returns a slot for an outgoing connection, or `None` if all slots are in use.
    pub(super) fn admit_outgoing(&self) -> Option<ConnSlot> {
        (!self.is_full()).then(|| self.allocate_slot(false))
    }

    /// Returns a slot for an incoming connection, evicting an unverified connection if necessary.
    pub(super) fn admit_incoming(&self) -> Option<ConnSlot> {
        (!self.is_full() || self.evict_oldest_unverified()).then(|| self.allocate_slot(true))
    }

    /// Records a newly admitted connection as a candidate for eviction.
    pub(super) fn track_unverified(&self, conn: &Arc<C>) {
        let mut unverified = lock_ignoring_poison(&self.eviction_candidates);
        if unverified.len() >= 2 * self.usage.connection_limit {
            unverified.retain(|c| c.upgrade().is_some_and(|c| c.limiter_slot().is_unverified()));
        }
        unverified.push_back(Arc::downgrade(conn));
    }

    /// Counts a rejected connection. Returns the total when it should be logged, which is at powers
    /// of two.
    pub(super) fn count_rejection(&self) -> Option<u64> {
        let rejected = 1 + self.rejected_count.fetch_add(1, Ordering::Relaxed);
        rejected.is_power_of_two().then_some(rejected)
    }

    fn is_full(&self) -> bool {
        self.usage.conn_count.load(Ordering::Relaxed) >= self.usage.connection_limit
    }

    fn allocate_slot(&self, unverified: bool) -> ConnSlot {
        self.usage.conn_count.fetch_add(1, Ordering::Relaxed);
        ConnSlot {
            usage: self.usage.clone(),
            is_unverified: AtomicBool::new(unverified),
            buffered_bytes: AtomicU64::new(0),
            is_released: AtomicBool::new(false),
        }
    }

    fn evict_oldest_unverified(&self) -> bool {
        loop {
            let Some(oldest) = lock_ignoring_poison(&self.eviction_candidates).pop_front() else {
                return false;
            };
            let oldest = oldest.upgrade().filter(|conn| conn.limiter_slot().is_unverified());
            if let Some(conn) = oldest {
                conn.evict();
                return true;
            }
        }
    }
}

impl ConnSlot {
    fn is_unverified(&self) -> bool {
        self.is_unverified.load(Ordering::Relaxed) && !self.is_released.load(Ordering::Relaxed)
    }

    /// Records that a complete frame has arrived, which verifies the connection and releases its
    /// buffered bytes.
    pub(super) fn on_complete_frame(&self) {
        self.release_buffered_bytes();
        self.is_unverified.store(false, Ordering::Relaxed);
    }

    /// Accounts for more bytes of an incomplete frame. Returns false if that exceeds the limit.
    pub(super) fn charge_buffered_bytes(&self, bytes: usize) -> bool {
        let bytes = bytes as u64;
        let (sum, limit) = self.shared_usage_and_limit();
        let conn_bytes = bytes + self.buffered_bytes.fetch_add(bytes, Ordering::Relaxed);
        let sum = bytes + sum.fetch_add(bytes, Ordering::Relaxed);
        sum <= limit
            || (conn_bytes <= PER_CONN_BUFFER_ALLOWANCE
                && !self.is_unverified.load(Ordering::Relaxed))
    }

    /// Returns a future that acquires a permit for a frame of `frame_len` bytes, or `None` if the
    /// frame needs no permit.
    pub(super) fn acquire_large_frame_permit(
        &self,
        frame_len: u64,
    ) -> Option<impl Future<Output = Option<LargeFramePermit>> + use<>> {
        let permits = self
            .usage
            .large_frame_permits
            .as_ref()
            .filter(|_| frame_len > LARGE_FRAME_LEN && !self.is_unverified())?;
        let acquire = permits.clone().acquire_many_owned(permits_for_bytes(frame_len));
        Some(async move { acquire.await.ok() })
    }

    /// Returns the shared byte counter and the limit for this connection's class (verified or
    /// unverified).
    fn shared_usage_and_limit(&self) -> (&AtomicU64, u64) {
        let LimiterState { buffer_limits, unverified_conn_bytes, verified_conn_bytes, .. } =
            &*self.usage;
        match self.is_unverified.load(Ordering::Relaxed) {
            true => (unverified_conn_bytes, buffer_limits.unverified_conn_total_bytes),
            false => (verified_conn_bytes, buffer_limits.verified_conn_total_bytes),
        }
    }

    fn release_buffered_bytes(&self) {
        self.shared_usage_and_limit()
            .0
            .fetch_sub(self.buffered_bytes.swap(0, Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Releases the slot of a connection that was reset or closed.
    pub(super) fn release(&self) {
        if !self.is_released.swap(true, Ordering::Relaxed) {
            self.usage.conn_count.fetch_sub(1, Ordering::Relaxed);
            self.release_buffered_bytes();
        }
    }
}

impl Drop for ConnSlot {
    fn drop(&mut self) {
        self.release();
        // Release bytes that a concurrent call added while the slot was being released.
        self.release_buffered_bytes();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct TestConn(ConnSlot);

    impl EvictableConn for TestConn {
        fn limiter_slot(&self) -> &ConnSlot {
            &self.0
        }
        fn evict(&self) {
            self.0.release();
        }
    }

    fn admit_test_conn(limiter: &ConnLimiter<TestConn>) -> Option<Arc<TestConn>> {
        let conn = Arc::new(TestConn(limiter.admit_incoming()?));
        limiter.track_unverified(&conn);
        Some(conn)
    }

    #[test]
    fn only_the_oldest_unverified_connection_is_evicted() {
        let limiter = ConnLimiter::new(
            3,
            PartialFrameLimits {
                unverified_conn_total_bytes: 100,
                verified_conn_total_bytes: 100,
                large_frame_total_bytes: None,
            },
        );
        let conns: Vec<_> = (0..3).map(|_| admit_test_conn(&limiter).unwrap()).collect();
        conns[0].0.on_complete_frame();
        let fourth = admit_test_conn(&limiter).unwrap();
        assert!(!conns[0].0.is_released.load(Ordering::Relaxed));
        assert!(conns[1].0.is_released.load(Ordering::Relaxed));
        conns[2].0.on_complete_frame();
        fourth.0.on_complete_frame();
        assert!(admit_test_conn(&limiter).is_none());
        assert!(limiter.admit_outgoing().is_none());
        drop(fourth);
        assert!(admit_test_conn(&limiter).is_some());
        assert_eq!(limiter.usage.conn_count.load(Ordering::Relaxed), 2);
        drop(conns);
        assert_eq!(limiter.usage.conn_count.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn unverified_connections_share_a_limit_and_release_bytes() {
        let limiter = ConnLimiter::new(
            9,
            PartialFrameLimits {
                unverified_conn_total_bytes: 100,
                verified_conn_total_bytes: 2_000_000,
                large_frame_total_bytes: None,
            },
        );
        let a = admit_test_conn(&limiter).unwrap();
        let b = admit_test_conn(&limiter).unwrap();
        assert!(a.0.charge_buffered_bytes(60) && b.0.charge_buffered_bytes(40));
        assert!(!b.0.charge_buffered_bytes(1));
        a.0.on_complete_frame();
        assert!(
            a.0.charge_buffered_bytes(1_000_000),
            "a verified connection no longer counts against the unverified limit"
        );
        assert!(b.0.charge_buffered_bytes(59));
        drop((a, b));
        assert_eq!(limiter.usage.unverified_conn_bytes.load(Ordering::Relaxed), 0);
        assert_eq!(limiter.usage.verified_conn_bytes.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn large_incomplete_frames_do_not_block_small_ones() {
        let limiter = ConnLimiter::new(
            9,
            PartialFrameLimits {
                unverified_conn_total_bytes: 0,
                verified_conn_total_bytes: 200_000,
                large_frame_total_bytes: None,
            },
        );
        let a = admit_test_conn(&limiter).unwrap();
        let b = admit_test_conn(&limiter).unwrap();
        a.0.on_complete_frame();
        b.0.on_complete_frame();
        assert!(
            a.0.charge_buffered_bytes(200_000)
                && b.0.charge_buffered_bytes(60_000)
                && !b.0.charge_buffered_bytes(10_000)
        );
        b.0.on_complete_frame();
        assert!(b.0.charge_buffered_bytes(60_000) && !a.0.charge_buffered_bytes(1));
    }

    #[test]
    fn rejections_are_logged_at_powers_of_two() {
        let limiter: ConnLimiter<TestConn> = ConnLimiter::new(
            0,
            PartialFrameLimits {
                unverified_conn_total_bytes: 0,
                verified_conn_total_bytes: 0,
                large_frame_total_bytes: None,
            },
        );
        let logged: Vec<u64> = (0..1000).filter_map(|_| limiter.count_rejection()).collect();
        assert_eq!(logged, [1, 2, 4, 8, 16, 32, 64, 128, 256, 512]);
    }
}
