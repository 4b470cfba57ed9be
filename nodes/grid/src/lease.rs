//! Leases: who is primary for a partition, and until when. A lease is offered, and counts once its holder
//! has accepted it; who does not lead the partition's group passes it on to who does. All leases are
//! prolonged together as soon as one has less than half of its time left, but for those of nodes that are
//! gone; one that ended is replaced by a new one, which has another token, so that nothing that began
//! under the old one is completed under it, and goes to a replica that is there.
//!
//! Pure: what is to be written, given what stands there and what the candidates said. Times are those of
//! wall clocks, which all nodes are to have alike. Source: Apache Ignite 3's placement driver.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use host::Wall;
use host::unit::nanos;
use raft_driver::rope::Numbers;

/// How long a lease that was offered may wait to be accepted.
const OFFERED: Duration = Duration::from_secs(120);

/// The lease of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lease {
    pub(crate) holder: u64,
    /// Names it: when it was offered.
    pub(crate) token: u64,
    pub(crate) until: u64,
    pub(crate) accepted: bool,
}

/// What a candidate says to a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Said {
    Accepts,
    /// This one leads the group.
    Passes(u64),
}

/// What candidates said, by partition, and to which token.
pub(crate) type Sayings = BTreeMap<u32, (u64, Said)>;

/// What a renewal goes by.
pub(crate) struct Terms<'a> {
    /// How long a lease lasts.
    pub(crate) interval: Duration,
    /// How many partitions there are, and the nodes that hold each, the preferred one first.
    pub(crate) partitions: u32,
    pub(crate) replicas: &'a dyn Fn(u32) -> Vec<u64>,
    /// Whether a node is there.
    pub(crate) lives: &'a dyn Fn(u64) -> bool,
    /// Planted: leases of who is gone end at once.
    pub(crate) early: bool,
}

impl Terms<'_> {
    /// Whom to offer a partition: who had it, if that one is there, else a replica that is.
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
    /// Whether its holder is primary now.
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

    /// What is to stand there next, if that is anything new, and the partitions whose lease has ended.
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

    /// Two partitions with leases of five seconds, each on three nodes from the one of its number on.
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
    fn a_lease_is_offered_accepted_and_prolonged() {
        let (offered, _) = next(&Leases::default(), 10 * S, &Sayings::new()).expect("offers");
        assert!(offered.0.iter().all(|lease| !lease.accepted && !lease.holds(Wall(10 * S))));
        assert_eq!(next(&offered, 11 * S, &Sayings::new()), None);
        let said = Sayings::from([(0, (10 * S, Said::Accepts)), (1, (10 * S, Said::Passes(5)))]);
        let (mixed, _) = next(&offered, 11 * S, &said).expect("news");
        assert_eq!((mixed.0[0].until, mixed.0[0].accepted), (16 * S, true));
        assert_eq!((mixed.0[1].holder, mixed.0[1].accepted), (5, false));
        assert!(mixed.0[1].token > offered.0[1].token);
        assert_eq!(next(&mixed, 13 * S, &said), None);
        let (later, ended) = next(&mixed, 14 * S, &said).expect("less than half is left");
        assert_eq!((later.0[0].until, later.0[0].token, ended), (19 * S, 10 * S, vec![]));
        assert_eq!(Leases::decode(&later.encode()), later);
    }

    #[test]
    fn what_has_ended_gets_another_token() {
        let lease = Lease { holder: 3, token: S, until: 6 * S, accepted: true };
        let leases = Leases(vec![lease; 2]);
        let (new, ended) = next(&leases, 7 * S, &Sayings::new()).expect("offers");
        assert_eq!(ended, [(0, 3), (1, 3)]);
        assert_eq!((new.0[0].holder, new.0[0].token, new.0[0].accepted), (3, 7 * S, false));
    }

    #[test]
    fn who_is_gone_keeps_a_lease_to_its_end_and_no_longer() {
        let lease = |holder| Lease { holder, token: S, until: 6 * S, accepted: true };
        let leases = Leases(vec![lease(1), lease(2)]);
        let (later, _) =
            without(1, &leases, 5 * S, &Sayings::new()).expect("the other is prolonged");
        assert_eq!((later.0[0].until, later.0[1].until), (6 * S, 10 * S));
        let (passed, ended) = without(1, &later, 7 * S, &Sayings::new()).expect("one has ended");
        assert_eq!((passed.0[0].holder, ended), (2, vec![(0, 2)]));
        assert_eq!(passed.0[1].holder, 2);
    }
}
