//! How many connections a listener keeps, and who must go when there are too many. A connection is a
//! stranger until its first whole frame has come. When the room is full the oldest stranger gives
//! way to a newcomer, so that those who connect and say nothing keep nobody out; where all have
//! spoken it is the newcomer that goes. Strangers together may also hold only so many bytes of
//! frames that are not whole, and so may all others; each of these has its first bytes free, so that
//! whoever sends great frames slowly stops nobody who sends small ones.
//!
//! The greatest frames wait for their turn instead: their bytes stay with their senders until there is room
//! for all of them. A turn lasts until the node asks that connection for more, for by then it has dealt with
//! the frame. Strangers have none.
//!
//! Left out: bounds for one peer address, because many honest clients may share one, and judging
//! what a first frame says, which only the node can.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};

use tokio_real::sync::{OwnedSemaphorePermit, Semaphore};

use super::super::locked;

/// A connection as its room sees it.
pub(super) trait Occupant {
    fn seat(&self) -> &Seat;
    /// Breaks the connection.
    fn evict(&self);
}

pub(super) struct Room<C> {
    count: Arc<Count>,
    strangers: Mutex<VecDeque<Weak<C>>>,
    refused: AtomicU64,
}

/// Bytes of an unfinished frame that one who has spoken holds beside the common share.
const FREE: u64 = 64 << 10;

/// A longer frame waits for its turn.
const GREAT: u64 = 4 << 20;
/// Turns are counted in so many bytes.
const UNIT: u64 = 4 << 10;

/// The turn of a great frame, which ends when it is dropped.
pub(super) type Turn = OwnedSemaphorePermit;

/// How many bytes of unfinished frames may be held together.
pub(super) struct Share {
    /// By strangers.
    pub(super) strangers: u64,
    /// By those who have spoken.
    pub(super) all: u64,
    /// By great frames whose turn it is; none if these take no turns.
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

/// A connection's place; given back with `leave` or by being dropped.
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

    /// A place for one who was invited; `None` if there is none.
    pub(super) fn invited(&self) -> Option<Seat> {
        (!self.full()).then(|| self.seat(false))
    }

    /// A place for a stranger, for which another stranger may have to go.
    pub(super) fn stranger(&self) -> Option<Seat> {
        (!self.full() || self.evict_one()).then(|| self.seat(true))
    }

    /// Remembers the stranger who took the last place given out.
    pub(super) fn took(&self, conn: &Arc<C>) {
        let mut strangers = locked(&self.strangers);
        if strangers.len() >= 2 * self.count.most {
            strangers.retain(|c| c.upgrade().is_some_and(|c| c.seat().is_stranger()));
        }
        strangers.push_back(Arc::downgrade(conn));
    }

    /// Counts one who found no place; how many there were, when it is time to say so again.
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

    /// A whole frame has come.
    pub(super) fn has_spoken(&self) {
        self.release();
        self.stranger.store(false, Ordering::Relaxed);
    }

    /// Counts bytes of a frame that is not whole. False if too many are then held.
    pub(super) fn hold(&self, bytes: usize) -> bool {
        let bytes = bytes as u64;
        let (sum, most) = self.common();
        let own = bytes + self.held.fetch_add(bytes, Ordering::Relaxed);
        let sum = bytes + sum.fetch_add(bytes, Ordering::Relaxed);
        sum <= most || (own <= FREE && !self.stranger.load(Ordering::Relaxed))
    }

    /// The turn of a frame of so many bytes, once it comes; `None` if it needs none.
    pub(super) fn turn(&self, frame: u64) -> Option<impl Future<Output = Option<Turn>> + use<>> {
        let turns = self.count.turns.as_ref().filter(|_| frame > GREAT && !self.is_stranger())?;
        let turn = turns.clone().acquire_many_owned(units(frame));
        Some(async move { turn.await.ok() })
    }

    /// What is held by all of this seat's kind, and may be.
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

    /// The connection is broken or gone.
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
        // What was held by a call that was under way while the seat was left.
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
    fn the_oldest_who_said_nothing_gives_way_and_nobody_else() {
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
    fn strangers_hold_so_much_and_give_it_back() {
        let room = Room::new(9, Share { strangers: 100, all: 2_000_000, turns: None });
        let a = enter(&room).unwrap();
        let b = enter(&room).unwrap();
        assert!(a.0.hold(60) && b.0.hold(40));
        assert!(!b.0.hold(1));
        a.0.has_spoken();
        assert!(a.0.hold(1_000_000), "one who has spoken is no longer counted with them");
        assert!(b.0.hold(59));
        drop((a, b));
        assert_eq!(room.count.strangers_hold.load(Ordering::Relaxed), 0);
        assert_eq!(room.count.others_hold.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn great_unfinished_frames_stop_nobody_who_sends_small_ones() {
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
    fn refusals_are_told_ever_more_rarely() {
        let room: Room<Guest> = Room::new(0, Share { strangers: 0, all: 0, turns: None });
        let told: Vec<u64> = (0..1000).filter_map(|_| room.refuse()).collect();
        assert_eq!(told, [1, 2, 4, 8, 16, 32, 64, 128, 256, 512]);
    }
}
