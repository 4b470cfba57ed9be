//! Leases, which determine each partition's primary and for how long. A lease is offered and
//! becomes valid once the candidate accepts it. A candidate that does not lead the partition's Raft
//! group redirects the offer to the leader. When any lease has less than half its time left, all
//! are renewed, except those of dead nodes. An expired lease is replaced by one for a live replica.
//! The new lease has a new token, so work begun under the old lease cannot complete under it.
//!
//! This module is pure: it computes the next leases from the current ones and the candidates'
//! responses. Times are wall-clock times, assumed to agree across nodes. Source: Apache Ignite 3's
//! placement driver.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use host::Wall;
use host::unit::nanos;
use raft_driver::rope::Numbers;

/// How long an offered lease waits to be accepted.
const OFFERED: Duration = Duration::from_secs(120);

/// The lease of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lease {
    pub(crate) holder: u64,
    /// The time of the offer, which identifies the lease.
    pub(crate) token: u64,
    pub(crate) until: u64,
    pub(crate) accepted: bool,
}

/// A candidate's response to a lease offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Said {
    Accepts,
    /// The offer should go to the given node, which leads the Raft group.
    Passes(u64),
}

/// For each partition, the token of the offered lease and the candidate's response.
pub(crate) type Sayings = BTreeMap<u32, (u64, Said)>;

/// The inputs to a lease renewal.
pub(crate) struct Terms<'a> {
    /// How long a lease lasts.
    pub(crate) interval: Duration,
    /// The number of partitions. `replicas` returns each one's nodes, the preferred one first.
    pub(crate) partitions: u32,
    pub(crate) replicas: &'a dyn Fn(u32) -> Vec<u64>,
    /// Returns whether a node is alive.
    pub(crate) lives: &'a dyn Fn(u64) -> bool,
    /// Injected bug: a dead node's leases are reassigned before they expire.
    pub(crate) early: bool,
}

impl Terms<'_> {
    /// Picks the node to offer a lease to: the last holder if it is alive, otherwise a live
    /// replica.
    fn candidate(&self, partition: u32, last: Option<u64>) -> u64 {
        let lives = |id: &u64| (self.lives)(*id);
        let replicas = (self.replicas)(partition);
        let living = last.filter(lives).or_else(|| replicas.iter().copied().find(lives));
        living.or(last).unwrap_or(replicas[0])
    }
}

/// The leases of all partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Leases(pub(crate) Vec<Lease>);

impl Lease {
    /// Returns whether the lease is accepted and has not expired.
    pub(crate) fn holds(&self, now: Wall) -> bool {
        self.accepted && self.until > now.0
    }
}

impl Leases {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(25 * self.0.len());
        for lease in &self.0 {
            out.put_u64_le(lease.holder);
            out.put_u64_le(lease.token);
            out.put_u64_le(lease.until);
            out.put_u8(lease.accepted.into());
        }
        out.freeze()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Leases {
        let mut n = Numbers(bytes);
        let lease = || {
            let holder = n.u64()?;
            let token = n.u64()?;
            let until = n.u64()?;
            Some(Lease { holder, token, until, accepted: n.u8()? != 0 })
        };
        Leases(std::iter::from_fn(lease).collect())
    }

    /// Returns the next leases and each expired lease's partition and new candidate, or `None` if
    /// no update is due.
    pub(crate) fn renewed(
        &self,
        now: Wall,
        terms: &Terms<'_>,
        said: &Sayings,
    ) -> Option<(Leases, Vec<(u32, u64)>)> {
        let mut ended = Vec::new();
        let until = now.0 + nanos(terms.interval);
        let next = (0..terms.partitions).map(|partition| {
            let old = self.0.get(partition as usize);
            let candidate = || terms.candidate(partition, old.map(|old| old.holder));
            let offer = |holder| {
                let token = old.map_or(now.0, |old| now.0.max(old.token + 1));
                Lease { holder, token, until: now.0 + nanos(OFFERED), accepted: false }
            };
            let Some(old) = old else { return (offer(candidate()), true) };
            let lives = (terms.lives)(old.holder);
            let saying = said.get(&partition).filter(|(token, _)| *token == old.token);
            match saying.map(|(_, said)| *said) {
                _ if old.until <= now.0 => {
                    ended.push((partition, candidate()));
                    (offer(candidate()), true)
                }
                _ if old.accepted && !lives && terms.early => (offer(candidate()), true),
                _ if old.accepted && !lives => (*old, false),
                _ if old.accepted => {
                    (Lease { until, ..*old }, old.until < now.0 + nanos(terms.interval) / 2)
                }
                Some(Said::Accepts) => (Lease { until, accepted: true, ..*old }, true),
                Some(Said::Passes(leader)) => (offer(leader), true),
                None if !lives => (offer(candidate()), true),
                None => (*old, false),
            }
        });
        let (next, due): (Vec<Lease>, Vec<bool>) = next.unzip();
        due.contains(&true).then_some((Leases(next), ended))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: u64 = 1_000_000_000;

    /// Renews five-second leases of two partitions while node `dead` is down. Each partition has
    /// three consecutive replicas.
    fn without(
        gone: u64,
        leases: &Leases,
        now: u64,
        said: &Sayings,
    ) -> Option<(Leases, Vec<(u32, u64)>)> {
        let terms = Terms {
            interval: Duration::from_secs(5),
            partitions: 2,
            replicas: &|p| (u64::from(p) + 1..u64::from(p) + 4).collect(),
            lives: &|node| node != gone,
            early: false,
        };
        leases.renewed(Wall(now), &terms, said)
    }

    fn next(leases: &Leases, now: u64, said: &Sayings) -> Option<(Leases, Vec<(u32, u64)>)> {
        without(0, leases, now, said)
    }

    #[test]
    fn lease_is_offered_accepted_and_renewed() {
        let (offered, _) = next(&Leases::default(), 10 * S, &Sayings::new()).expect("offers");
        assert!(offered.0.iter().all(|lease| !lease.accepted && !lease.holds(Wall(10 * S))));
        assert_eq!(next(&offered, 11 * S, &Sayings::new()), None);
        let said = Sayings::from([(0, (10 * S, Said::Accepts)), (1, (10 * S, Said::Passes(5)))]);
        let (mixed, _) = next(&offered, 11 * S, &said).expect("an update is due");
        assert_eq!((mixed.0[0].until, mixed.0[0].accepted), (16 * S, true));
        assert_eq!((mixed.0[1].holder, mixed.0[1].accepted), (5, false));
        assert!(mixed.0[1].token > offered.0[1].token);
        assert_eq!(next(&mixed, 13 * S, &said), None);
        let (later, ended) = next(&mixed, 14 * S, &said).expect("less than half is left");
        assert_eq!((later.0[0].until, later.0[0].token, ended), (19 * S, 10 * S, vec![]));
        assert_eq!(Leases::decode(&later.encode()), later);
    }

    #[test]
    fn expired_lease_gets_a_new_token() {
        let lease = Lease { holder: 3, token: S, until: 6 * S, accepted: true };
        let leases = Leases(vec![lease; 2]);
        let (new, ended) = next(&leases, 7 * S, &Sayings::new()).expect("offers");
        assert_eq!(ended, [(0, 3), (1, 3)]);
        assert_eq!((new.0[0].holder, new.0[0].token, new.0[0].accepted), (3, 7 * S, false));
    }

    #[test]
    fn dead_node_keeps_its_lease_until_it_expires() {
        let lease = |holder| Lease { holder, token: S, until: 6 * S, accepted: true };
        let leases = Leases(vec![lease(1), lease(2)]);
        let (later, _) =
            without(1, &leases, 5 * S, &Sayings::new()).expect("the live node's lease is renewed");
        assert_eq!((later.0[0].until, later.0[1].until), (6 * S, 10 * S));
        let (passed, ended) =
            without(1, &later, 7 * S, &Sayings::new()).expect("one lease has expired");
        assert_eq!((passed.0[0].holder, ended), (2, vec![(0, 2)]));
        assert_eq!(passed.0[1].holder, 2);
    }
}
