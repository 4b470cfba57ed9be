//! The leader lease: the period, on the leader's clock, in which no other node can be elected.
//! During it the leader serves reads without contacting a quorum. raft-rs's `LeaseBased` mode is
//! not used, because it has no clock.
//!
//! - The leader stamps each heartbeat with its monotonic clock, read before sending, and with the
//!   length of the promise that it requires. A voter that makes that promise echoes the stamp. A
//!   voter with other settings removes it, so rolling configuration changes are safe. The lease
//!   expires one promise length after the latest stamp that a quorum has reached.
//! - The promise: a voter ignores vote requests for the minimum election timeout after it processed
//!   the leader's last message. It does the same after boot, because it may have forgotten a
//!   promise. This holds with or without `check_quorum`. The voter's own candidacy also respects
//!   the promise, but is timed in ticks, and the first tick may come immediately. The promise is
//!   therefore one tick shorter. Missed or suppressed ticks (a blocked thread, a snapshot
//!   installation) only lengthen it.
//! - Any majority that elects another node includes a voter whose stamp the lease counts. That
//!   voter voted after its promise expired, and so after the lease expired, provided that clocks
//!   drift by at most `lease_drift`. Having voted, it echoes no more stamps of the old term. The
//!   leader itself makes no promise, and loses its lease with its leadership. Otherwise, with
//!   `check_quorum` and `pre_vote` both off, a node with a later term could never rejoin.
//! - A leader releases its lease for the rest of its term before it starts a leadership transfer.
//!   `MsgTimeoutNow` may be delayed for a long time, and voters exempt the resulting campaign from
//!   their promise. In later terms a stale `MsgTimeoutNow` elects no one, because the election for
//!   its term is already decided.
//! - During a membership change, the lease lasts only as long as the current configuration supports
//!   it. A joint configuration needs promises from a majority of each half, because either half may
//!   elect a leader afterwards. The lease is recomputed, and may end early, when the leader enters
//!   a configuration. That configuration cannot elect a leader earlier, because committing its
//!   entry requires the current leader.
//! - A leader that resumes from suspend finds its lease expired, because the host's monotonic clock
//!   keeps running during suspend. A suspended voter keeps its promise.
//!
//! Not handled: a host whose clocks all stop, and a voter that restarts with shorter timeouts or
//! without leases while its old promise is still running. These cases break the guarantee.
//!
//! Based on section 6.4.1 of Ongaro's dissertation, and on Gray and Cheriton's leases (1989).

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use host::Mono;
use host::unit::{Ratio, nanos};

use crate::rope::LittleEndianReader;

/// The last byte of a context that ends in a stamp. raft-rs's own contexts are 8-byte numbers or
/// empty.
const LEASE_STAMP_TAG: u8 = b'L';
/// Bytes that a stamp adds to a context.
const LEASE_STAMP_LEN: usize = 17;

/// The lease data that a heartbeat carries and its response echoes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaseStamp {
    /// The leader's clock reading before it sent the heartbeat.
    pub(crate) sent_at: Mono,
    /// The length of the promise that the leader requires.
    pub(crate) required_promise_ns: u64,
}

impl LeaseStamp {
    /// Returns raft-rs's heartbeat `context` with this stamp appended.
    pub(crate) fn append_to(self, context: &[u8]) -> Bytes {
        let mut out = BytesMut::with_capacity(context.len() + LEASE_STAMP_LEN);
        out.put_slice(context);
        out.put_u64_le(self.sent_at.0);
        out.put_u64_le(self.required_promise_ns);
        out.put_u8(LEASE_STAMP_TAG);
        out.freeze()
    }

    /// Removes and returns the stamp in `context`, leaving raft-rs's own data.
    pub(crate) fn strip_from(context: &mut Bytes) -> Option<LeaseStamp> {
        if context.len() % 8 != 1 || context.last() != Some(&LEASE_STAMP_TAG) {
            return None;
        }
        let stamp = context.split_off(context.len().checked_sub(LEASE_STAMP_LEN)?);
        let mut n = LittleEndianReader(&stamp);
        Some(LeaseStamp { sent_at: Mono(n.u64()?), required_promise_ns: n.u64()? })
    }
}

/// A voter's promise to the leader not to vote for another node for a fixed time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeasePromise {
    /// How long the voter ignores vote requests.
    ignore_vote_requests_for: Duration,
    /// The minimum time before the voter votes for any node, including itself.
    pub(crate) min_duration: Duration,
}

impl LeasePromise {
    /// Creates the promise of a node whose minimum election timeout is `election_ticks` ticks.
    pub(crate) fn new(tick: Duration, election_ticks: u64) -> LeasePromise {
        let ticks = |n: u64| Duration::from_nanos(nanos(tick).saturating_mul(n));
        LeasePromise {
            ignore_vote_requests_for: ticks(election_ticks),
            min_duration: ticks(election_ticks.saturating_sub(1)),
        }
    }

    /// Returns whether the promise is still in effect. `last_contact` is the time of the last
    /// message from a leader, or of boot.
    pub(crate) fn is_active(&self, last_contact: Mono, now: Mono) -> bool {
        now.since(last_contact) < self.ignore_vote_requests_for
    }

    /// Returns whether this promise is at least as long as the stamp requires.
    pub(crate) fn is_long_enough_for(&self, stamp: LeaseStamp) -> bool {
        stamp.required_promise_ns <= nanos(self.min_duration)
    }
}

/// A leader's lease in one group.
#[derive(Debug)]
pub(crate) struct LeaderLease {
    me: u64,
    /// The other voters, each with the latest stamp that it echoed in this term.
    peer_stamps: Vec<(u64, Mono)>,
    /// The voters, and the outgoing voters of a joint configuration.
    voter_sets: [Vec<u64>; 2],
    required_promise_ns: u64,
    /// The lease duration: the promise length minus the maximum clock drift over that time.
    duration: Duration,
    released: bool,
    expires_at: Mono,
}

impl LeaderLease {
    /// Creates an inactive lease for a node that is not the leader yet.
    pub(crate) fn new(me: u64, promise: LeasePromise, drift: Ratio) -> LeaderLease {
        let required_promise_ns = nanos(promise.min_duration);
        let max_drift = u128::from(required_promise_ns) * u128::from(drift.0);
        // Round the drift up, so that the lease duration is rounded down.
        let max_drift = u64::try_from(max_drift.div_ceil(1_000_000)).unwrap_or(u64::MAX);
        LeaderLease {
            me,
            peer_stamps: Vec::new(),
            voter_sets: [Vec::new(), Vec::new()],
            required_promise_ns,
            duration: Duration::from_nanos(required_promise_ns.saturating_sub(max_drift)),
            released: true,
            expires_at: Mono(0),
        }
    }

    /// Sets the voters and, for a joint configuration, the outgoing voters. Returns true if this
    /// shortens the lease, because voters that have not promised could elect another leader.
    pub(crate) fn set_voters(&mut self, voters: &[u64], outgoing: &[u64]) -> bool {
        let last_stamp = |id: u64| {
            self.peer_stamps.iter().find(|(peer, _)| *peer == id).map_or(Mono(0), |p| p.1)
        };
        let others = voters.iter().chain(outgoing.iter().filter(|id| !voters.contains(id)));
        let others = others.copied().filter(|id| *id != self.me);
        self.peer_stamps = others.map(|id| (id, last_stamp(id))).collect();
        self.voter_sets = [voters.to_vec(), outgoing.to_vec()];
        let safe_until = match self.quorum_stamp() {
            Mono::NEVER => self.expires_at,
            Mono(0) => Mono(0),
            quorum => quorum + self.duration,
        };
        let ends_early = safe_until < self.expires_at;
        self.expires_at = self.expires_at.min(safe_until);
        ends_early
    }

    /// Resets the lease for a new term of leadership. Stamps from earlier terms do not count.
    pub(crate) fn reset_for_new_term(&mut self) {
        self.peer_stamps.iter_mut().for_each(|(_, stamp)| *stamp = Mono(0));
        (self.released, self.expires_at) = (false, Mono(0));
    }

    /// Releases the lease for the rest of the term. Returns true if it was still valid.
    pub(crate) fn release(&mut self, now: Mono) -> bool {
        let held = self.is_valid(now);
        (self.released, self.expires_at) = (true, Mono(0));
        held
    }

    /// Returns the stamp for a heartbeat that is sent at `now` or later.
    pub(crate) fn heartbeat_stamp(&self, now: Mono) -> LeaseStamp {
        LeaseStamp { sent_at: now, required_promise_ns: self.required_promise_ns }
    }

    /// Records a stamp of this term that a voter echoed, and extends the lease if possible.
    pub(crate) fn record_echoed_stamp(&mut self, from: u64, stamp: Mono, now: Mono) {
        // A stamp from the future cannot have been sent by this leader.
        let Some(peer) = self.peer_stamps.iter_mut().find(|(id, _)| *id == from && stamp <= now)
        else {
            return;
        };
        if stamp <= peer.1 {
            return;
        }
        peer.1 = stamp;
        let quorum = self.quorum_stamp();
        if quorum > Mono(0) && !self.released {
            self.expires_at = self.expires_at.max(quorum + self.duration);
        }
    }

    /// Returns the latest stamp that a majority of each voter set has reached, or `Mono::NEVER` if
    /// the leader alone is a majority.
    fn quorum_stamp(&self) -> Mono {
        let [voters, outgoing] = &self.voter_sets;
        if outgoing.is_empty() {
            self.majority_stamp(voters)
        } else {
            self.majority_stamp(voters).min(self.majority_stamp(outgoing))
        }
    }

    fn majority_stamp(&self, voters: &[u64]) -> Mono {
        let needed = voters.len() / 2 + 1 - usize::from(voters.contains(&self.me));
        if needed == 0 {
            return Mono::NEVER;
        }
        let stamps =
            || self.peer_stamps.iter().filter(|(id, _)| voters.contains(id)).map(|(_, s)| *s);
        let enough = |stamp: &Mono| stamps().filter(|s| s >= stamp).count() >= needed;
        stamps().filter(enough).max().unwrap_or(Mono(0))
    }

    /// Renews an expired lease if the leader alone is a majority.
    pub(crate) fn renew_if_sole_voter(&mut self, now: Mono) {
        if !self.released && now >= self.expires_at && self.quorum_stamp() == Mono::NEVER {
            self.expires_at = now + self.duration;
        }
    }

    /// Returns the expiry time, or zero if the lease was never acquired or was released.
    pub(crate) fn expires_at(&self) -> Mono {
        self.expires_at
    }

    /// Returns whether the lease is valid at `now`.
    pub(crate) fn is_valid(&self, now: Mono) -> bool {
        now < self.expires_at
    }
}

#[cfg(test)]
#[path = "lease_tests.rs"]
mod tests;
