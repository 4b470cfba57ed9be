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
use raft_driver::rope::LittleEndianReader;

/// How long an offered lease waits to be accepted.
const LEASE_OFFER_TIMEOUT: Duration = Duration::from_secs(120);

/// The lease of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lease {
    pub(crate) holder: u64,
    /// The time of the offer, which identifies the lease.
    pub(crate) token: u64,
    pub(crate) expires_at_ns: u64,
    pub(crate) accepted: bool,
}

/// A candidate's response to a lease offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OfferResponse {
    Accepted,
    /// The offer should go to the given node, which leads the Raft group.
    Redirected(u64),
}

/// For each partition, the token of the offered lease and the candidate's response.
pub(crate) type OfferResponses = BTreeMap<u32, (u64, OfferResponse)>;

/// The inputs to a lease renewal.
pub(crate) struct LeaseRenewalInputs<'a> {
    /// How long a lease lasts.
    pub(crate) lease_duration: Duration,
    /// The number of partitions. `replicas_of` returns each one's nodes, the preferred one first.
    pub(crate) partition_count: u32,
    pub(crate) replicas_of: &'a dyn Fn(u32) -> Vec<u64>,
    /// Returns whether a node is alive.
    pub(crate) is_alive: &'a dyn Fn(u64) -> bool,
    /// Injected bug: a dead node's leases are reassigned before they expire.
    pub(crate) reassign_early: bool,
}

impl LeaseRenewalInputs<'_> {
    /// Picks the node to offer a lease to: the last holder if it is alive, otherwise a live
    /// replica.
    fn pick_candidate(&self, partition: u32, last: Option<u64>) -> u64 {
        let is_alive = |id: &u64| (self.is_alive)(*id);
        let replicas = (self.replicas_of)(partition);
        let live_replica =
            last.filter(is_alive).or_else(|| replicas.iter().copied().find(is_alive));
        live_replica.or(last).unwrap_or(replicas[0])
    }
}

/// The leases of all partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Leases(pub(crate) Vec<Lease>);

impl Lease {
    /// Returns whether the lease is accepted and has not expired.
    pub(crate) fn is_valid(&self, now: Wall) -> bool {
        self.accepted && self.expires_at_ns > now.0
    }
}

impl Leases {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(25 * self.0.len());
        for lease in &self.0 {
            out.put_u64_le(lease.holder);
            out.put_u64_le(lease.token);
            out.put_u64_le(lease.expires_at_ns);
            out.put_u8(lease.accepted.into());
        }
        out.freeze()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Leases {
        let mut n = LittleEndianReader(bytes);
        let lease = || {
            let holder = n.u64()?;
            let token = n.u64()?;
            let until = n.u64()?;
            Some(Lease { holder, token, expires_at_ns: until, accepted: n.u8()? != 0 })
        };
        Leases(std::iter::from_fn(lease).collect())
    }

    /// Returns the next leases and each expired lease's partition and new candidate, or `None` if
    /// no update is due.
    pub(crate) fn renew_if_due(
        &self,
        now: Wall,
        params: &LeaseRenewalInputs<'_>,
        responses: &OfferResponses,
    ) -> Option<(Leases, Vec<(u32, u64)>)> {
        let mut expired = Vec::new();
        let until = now.0 + nanos(params.lease_duration);
        let next = (0..params.partition_count).map(|partition| {
            let old = self.0.get(partition as usize);
            let candidate = || params.pick_candidate(partition, old.map(|old| old.holder));
            let offer = |holder| {
                let token = old.map_or(now.0, |old| now.0.max(old.token + 1));
                Lease {
                    holder,
                    token,
                    expires_at_ns: now.0 + nanos(LEASE_OFFER_TIMEOUT),
                    accepted: false,
                }
            };
            let Some(old) = old else { return (offer(candidate()), true) };
            let is_alive = (params.is_alive)(old.holder);
            let response = responses.get(&partition).filter(|(token, _)| *token == old.token);
            match response.map(|(_, responses)| *responses) {
                _ if old.expires_at_ns <= now.0 => {
                    expired.push((partition, candidate()));
                    (offer(candidate()), true)
                }
                _ if old.accepted && !is_alive && params.reassign_early => {
                    (offer(candidate()), true)
                }
                _ if old.accepted && !is_alive => (*old, false),
                _ if old.accepted => (
                    Lease { expires_at_ns: until, ..*old },
                    old.expires_at_ns < now.0 + nanos(params.lease_duration) / 2,
                ),
                Some(OfferResponse::Accepted) => {
                    (Lease { expires_at_ns: until, accepted: true, ..*old }, true)
                }
                Some(OfferResponse::Redirected(leader)) => (offer(leader), true),
                None if !is_alive => (offer(candidate()), true),
                None => (*old, false),
            }
        });
        let (next, due): (Vec<Lease>, Vec<bool>) = next.unzip();
        due.contains(&true).then_some((Leases(next), expired))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND_NS: u64 = 1_000_000_000;

    /// Renews five-second leases of two partitions while node `dead` is down. Each partition has
    /// three consecutive replicas.
    fn renew_with_dead_node(
        dead: u64,
        leases: &Leases,
        now: u64,
        responses: &OfferResponses,
    ) -> Option<(Leases, Vec<(u32, u64)>)> {
        let params = LeaseRenewalInputs {
            lease_duration: Duration::from_secs(5),
            partition_count: 2,
            replicas_of: &|p| (u64::from(p) + 1..u64::from(p) + 4).collect(),
            is_alive: &|node| node != dead,
            reassign_early: false,
        };
        leases.renew_if_due(Wall(now), &params, responses)
    }

    fn renew_with_no_dead_node(
        leases: &Leases,
        now: u64,
        responses: &OfferResponses,
    ) -> Option<(Leases, Vec<(u32, u64)>)> {
        renew_with_dead_node(0, leases, now, responses)
    }

    #[test]
    fn lease_is_offered_accepted_and_renewed() {
        let (offered, _) =
            renew_with_no_dead_node(&Leases::default(), 10 * SECOND_NS, &OfferResponses::new())
                .expect("offers");
        assert!(
            offered.0.iter().all(|lease| !lease.accepted && !lease.is_valid(Wall(10 * SECOND_NS)))
        );
        assert_eq!(renew_with_no_dead_node(&offered, 11 * SECOND_NS, &OfferResponses::new()), None);
        let responses = OfferResponses::from([
            (0, (10 * SECOND_NS, OfferResponse::Accepted)),
            (1, (10 * SECOND_NS, OfferResponse::Redirected(5))),
        ]);
        let (mixed, _) = renew_with_no_dead_node(&offered, 11 * SECOND_NS, &responses)
            .expect("an update is due");
        assert_eq!((mixed.0[0].expires_at_ns, mixed.0[0].accepted), (16 * SECOND_NS, true));
        assert_eq!((mixed.0[1].holder, mixed.0[1].accepted), (5, false));
        assert!(mixed.0[1].token > offered.0[1].token);
        assert_eq!(renew_with_no_dead_node(&mixed, 13 * SECOND_NS, &responses), None);
        let (later, expired) = renew_with_no_dead_node(&mixed, 14 * SECOND_NS, &responses)
            .expect("less than half is left");
        assert_eq!(
            (later.0[0].expires_at_ns, later.0[0].token, expired),
            (19 * SECOND_NS, 10 * SECOND_NS, vec![])
        );
        assert_eq!(Leases::decode(&later.encode()), later);
    }

    #[test]
    fn expired_lease_gets_a_new_token() {
        let lease =
            Lease { holder: 3, token: SECOND_NS, expires_at_ns: 6 * SECOND_NS, accepted: true };
        let leases = Leases(vec![lease; 2]);
        let (new, expired) =
            renew_with_no_dead_node(&leases, 7 * SECOND_NS, &OfferResponses::new())
                .expect("offers");
        assert_eq!(expired, [(0, 3), (1, 3)]);
        assert_eq!((new.0[0].holder, new.0[0].token, new.0[0].accepted), (3, 7 * SECOND_NS, false));
    }

    #[test]
    fn dead_node_keeps_its_lease_until_it_expires() {
        let lease = |holder| Lease {
            holder,
            token: SECOND_NS,
            expires_at_ns: 6 * SECOND_NS,
            accepted: true,
        };
        let leases = Leases(vec![lease(1), lease(2)]);
        let (later, _) = renew_with_dead_node(1, &leases, 5 * SECOND_NS, &OfferResponses::new())
            .expect("the live node's lease is renewed");
        assert_eq!(
            (later.0[0].expires_at_ns, later.0[1].expires_at_ns),
            (6 * SECOND_NS, 10 * SECOND_NS)
        );
        let (reassigned, expired) =
            renew_with_dead_node(1, &later, 7 * SECOND_NS, &OfferResponses::new())
                .expect("one lease has expired");
        assert_eq!((reassigned.0[0].holder, expired), (2, vec![(0, 2)]));
        assert_eq!(reassigned.0[1].holder, 2);
    }
}
