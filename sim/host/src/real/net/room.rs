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

use super::super::locked;

/// A connection that a [`ConnLimiter`] tracks and can evict.
pub(super) trait Occupant {
    fn seat(&self) -> &Seat;
    /// Resets the connection.
    fn evict(&self);
}

pub(super) struct Room<C> {
    count: Arc<Count>,
    strangers: Mutex<VecDeque<Weak<C>>>,
    refused: AtomicU64,
}

/// The bytes of an incomplete frame that a verified connection may buffer even if the shared limit
/// is exceeded.
const FREE: u64 = 64 << 10;

/// Frames longer than this many bytes need a permit.
const GREAT: u64 = 4 << 20;
/// The number of bytes that one semaphore permit represents.
const UNIT: u64 = 4 << 10;

/// Permission to buffer a large frame. Dropping it frees the budget.
pub(super) type Turn = OwnedSemaphorePermit;

/// Limits on the total buffered bytes of incomplete frames.
pub(super) struct Share {
    /// The limit for connections that have not yet sent a complete frame.
    pub(super) strangers: u64,
    /// The limit for connections that have sent a complete frame.
    pub(super) all: u64,
    /// The limit for large frames that hold a permit, or `None` if they need no permit.
    pub(super) turns: Option<u64>,
}

struct Count {
    most: usize,
    share: Share,
    turns: Option<Arc<Semaphore>>,
    present: AtomicUsize,
    strangers_hold: AtomicU64,
    others_hold: AtomicU64,
}

/// A connection's slot in a [`ConnLimiter`]. It is released by `release` or when dropped.
pub(super) struct Seat {
    count: Arc<Count>,
    stranger: AtomicBool,
    held: AtomicU64,
    left: AtomicBool,
}

fn units(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT)).unwrap_or(u32::MAX)
}

impl<C: Occupant> Room<C> {
    pub(super) fn new(most: usize, share: Share) -> Room<C> {
        let strangers_hold = AtomicU64::new(0);
        let others_hold = AtomicU64::new(0);
        let present = AtomicUsize::new(0);
        let turns = share.turns.map(|bytes| Arc::new(Semaphore::new(units(bytes) as usize)));
        Room {
            count: Arc::new(Count { most, share, turns, present, strangers_hold, others_hold }),
            strangers: Mutex::default(),
            refused: AtomicU64::new(0),
        }
    }

    /// Returns a slot for an outgoing connection, or `None` if all slots are in use.
    pub(super) fn invited(&self) -> Option<Seat> {
        (!self.full()).then(|| self.seat(false))
    }

    /// Returns a slot for an incoming connection, evicting an unverified connection if necessary.
    pub(super) fn stranger(&self) -> Option<Seat> {
        (!self.full() || self.evict_one()).then(|| self.seat(true))
    }

    /// Records a newly admitted connection as a candidate for eviction.
    pub(super) fn took(&self, conn: &Arc<C>) {
        let mut strangers = locked(&self.strangers);
        if strangers.len() >= 2 * self.count.most {
            strangers.retain(|c| c.upgrade().is_some_and(|c| c.seat().is_stranger()));
        }
        strangers.push_back(Arc::downgrade(conn));
    }

    /// Counts a rejected connection. Returns the total when it should be logged, which is at powers
    /// of two.
    pub(super) fn refuse(&self) -> Option<u64> {
        let refused = 1 + self.refused.fetch_add(1, Ordering::Relaxed);
        refused.is_power_of_two().then_some(refused)
    }

    fn full(&self) -> bool {
        self.count.present.load(Ordering::Relaxed) >= self.count.most
    }

    fn seat(&self, stranger: bool) -> Seat {
        self.count.present.fetch_add(1, Ordering::Relaxed);
        Seat {
            count: self.count.clone(),
            stranger: AtomicBool::new(stranger),
            held: AtomicU64::new(0),
            left: AtomicBool::new(false),
        }
    }

    fn evict_one(&self) -> bool {
        loop {
            let Some(oldest) = locked(&self.strangers).pop_front() else { return false };
            let oldest = oldest.upgrade().filter(|conn| conn.seat().is_stranger());
            if let Some(conn) = oldest {
                conn.evict();
                return true;
            }
        }
    }
}

impl Seat {
    fn is_stranger(&self) -> bool {
        self.stranger.load(Ordering::Relaxed) && !self.left.load(Ordering::Relaxed)
    }

    /// Records that a complete frame has arrived, which verifies the connection and releases its
    /// buffered bytes.
    pub(super) fn has_spoken(&self) {
        self.release();
        self.stranger.store(false, Ordering::Relaxed);
    }

    /// Accounts for more bytes of an incomplete frame. Returns false if that exceeds the limit.
    pub(super) fn hold(&self, bytes: usize) -> bool {
        let bytes = bytes as u64;
        let (sum, most) = self.common();
        let own = bytes + self.held.fetch_add(bytes, Ordering::Relaxed);
        let sum = bytes + sum.fetch_add(bytes, Ordering::Relaxed);
        sum <= most || (own <= FREE && !self.stranger.load(Ordering::Relaxed))
    }

    /// Returns a future that acquires a permit for a frame of `frame_len` bytes, or `None` if the
    /// frame needs no permit.
    pub(super) fn turn(&self, frame: u64) -> Option<impl Future<Output = Option<Turn>> + use<>> {
        let turns = self.count.turns.as_ref().filter(|_| frame > GREAT && !self.is_stranger())?;
        let turn = turns.clone().acquire_many_owned(units(frame));
        Some(async move { turn.await.ok() })
    }

    /// Returns the shared byte counter and the limit for this connection's class (verified or
    /// unverified).
    fn common(&self) -> (&AtomicU64, u64) {
        let Count { share, strangers_hold, others_hold, .. } = &*self.count;
        match self.stranger.load(Ordering::Relaxed) {
            true => (strangers_hold, share.strangers),
            false => (others_hold, share.all),
        }
    }

    fn release(&self) {
        self.common().0.fetch_sub(self.held.swap(0, Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Releases the slot of a connection that was reset or closed.
    pub(super) fn leave(&self) {
        if !self.left.swap(true, Ordering::Relaxed) {
            self.count.present.fetch_sub(1, Ordering::Relaxed);
            self.release();
        }
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.leave();
        // Release bytes that a concurrent call added while the slot was being released.
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Guest(Seat);

    impl Occupant for Guest {
        fn seat(&self) -> &Seat {
            &self.0
        }
        fn evict(&self) {
            self.0.leave();
        }
    }

    fn enter(room: &Room<Guest>) -> Option<Arc<Guest>> {
        let guest = Arc::new(Guest(room.stranger()?));
        room.took(&guest);
        Some(guest)
    }

    #[test]
    fn only_the_oldest_unverified_connection_is_evicted() {
        let room = Room::new(3, Share { strangers: 100, all: 100, turns: None });
        let guests: Vec<_> = (0..3).map(|_| enter(&room).unwrap()).collect();
        guests[0].0.has_spoken();
        let fourth = enter(&room).unwrap();
        assert!(!guests[0].0.left.load(Ordering::Relaxed));
        assert!(guests[1].0.left.load(Ordering::Relaxed));
        guests[2].0.has_spoken();
        fourth.0.has_spoken();
        assert!(enter(&room).is_none());
        assert!(room.invited().is_none());
        drop(fourth);
        assert!(enter(&room).is_some());
        assert_eq!(room.count.present.load(Ordering::Relaxed), 2);
        drop(guests);
        assert_eq!(room.count.present.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn unverified_connections_share_a_limit_and_release_bytes() {
        let room = Room::new(9, Share { strangers: 100, all: 2_000_000, turns: None });
        let a = enter(&room).unwrap();
        let b = enter(&room).unwrap();
        assert!(a.0.hold(60) && b.0.hold(40));
        assert!(!b.0.hold(1));
        a.0.has_spoken();
        assert!(
            a.0.hold(1_000_000),
            "a verified connection no longer counts against the unverified limit"
        );
        assert!(b.0.hold(59));
        drop((a, b));
        assert_eq!(room.count.strangers_hold.load(Ordering::Relaxed), 0);
        assert_eq!(room.count.others_hold.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn large_incomplete_frames_do_not_block_small_ones() {
        let room = Room::new(9, Share { strangers: 0, all: 200_000, turns: None });
        let a = enter(&room).unwrap();
        let b = enter(&room).unwrap();
        a.0.has_spoken();
        b.0.has_spoken();
        assert!(a.0.hold(200_000) && b.0.hold(60_000) && !b.0.hold(10_000));
        b.0.has_spoken();
        assert!(b.0.hold(60_000) && !a.0.hold(1));
    }

    #[test]
    fn rejections_are_logged_at_powers_of_two() {
        let room: Room<Guest> = Room::new(0, Share { strangers: 0, all: 0, turns: None });
        let told: Vec<u64> = (0..1000).filter_map(|_| room.refuse()).collect();
        assert_eq!(told, [1, 2, 4, 8, 16, 32, 64, 128, 256, 512]);
    }
}
