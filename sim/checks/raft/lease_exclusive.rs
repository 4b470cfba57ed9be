//! Checks that leases are exclusive. At most one node holds a lease at any time, no node wins a
//! later term while another node's lease is valid, and lease reads happen only under a valid lease.
//!
//! Times are in virtual (true) time, which no host can see. A lease's expiry is converted from the
//! host's clock each time it is checked, because the clock's drift may have changed since the lease
//! was reported.
//!
//! A lease ends when it expires, when the node releases it or steps down, or when the process ends.
//! A paused process keeps its lease. Each group has its own leases. So does each partition of the
//! grid, where the lease determines the primary independently of Raft's elections.
//!
//! Not checked: whether reads were fresh (see `read_fresh`), and followers that respond on the
//! basis of another node's lease. If clocks drift further apart than the node's setting allows, a
//! violation means that the setting is wrong. Source: Gray and Cheriton, Leases (1989); Ongaro's
//! thesis, section 6.4.1.

use std::collections::BTreeMap;

use host::unit::millis;
use raft_driver::event::RaftEvent;
use seed::Time;
use seed::check::{Check, Fact, Finding, View};
use seed::event::KernelEvent;
use seed::evidence::Evidence;
use seed::registry::CheckDefinition;

use crate::common::entry::{always, without_argument};
use crate::common::node::{node_name, termination_cause};
use crate::optional::partition_lease::{self, GridEvent};
use crate::raft::group::{PARTITIONS, of_group};

pub const WORD: CheckDefinition = always(
    "in true time, at most one node holds a lease, no other node is elected while it is valid, \
     and no node serves reads under an expired lease",
    without_argument::<LeaseExclusive>,
);

/// A lease as its holder reported it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lease {
    pub(crate) term: u64,
    /// The holder's boot number when it reported the lease.
    pub(crate) boot: u32,
    /// The expiry time on the holder's monotonic clock.
    pub(crate) until_ns: u64,
}

/// The reported leases by (group, host). Some may have expired.
#[derive(Default)]
pub(crate) struct Leases {
    pub(crate) reported: BTreeMap<(u32, usize), Lease>,
}

/// Returns the lease's expiry in virtual time, or the current time if the holder's process has
/// ended.
pub(crate) fn true_expiry(view: &View<'_>, host: usize, lease: &Lease) -> Time {
    if view.live(host) && view.boot(host) == lease.boot {
        view.true_time(host, lease.until_ns)
    } else {
        view.now()
    }
}

impl Leases {
    /// Processes an event. Returns the group whose leases it may have changed, except when a
    /// process ends.
    pub(crate) fn record(&mut self, fact: &Fact<'_>) -> Option<u32> {
        if termination_cause(fact).is_some() {
            self.reported.retain(|(_, host), _| *host != fact.host);
            return None;
        }
        if let Some((partition, token, until_ns)) = partition_lease::held(fact) {
            let group = PARTITIONS + partition;
            let boot = fact.boot;
            let lease = Lease { term: token, boot, until_ns };
            self.reported.insert((group, fact.host), lease);
            return Some(group);
        }
        let event = fact.get::<RaftEvent>()?;
        let key = (event.group(), fact.host);
        match event {
            RaftEvent::LeaseHeld { term, until_ns, .. } => {
                let term = *term;
                let until_ns = *until_ns;
                self.reported.insert(key, Lease { term, boot: fact.boot, until_ns });
            }
            RaftEvent::LeaseEnded { term, .. } => self.end(key, term + 1),
            RaftEvent::Candidate { term, .. } | RaftEvent::Leader { term, .. } => {
                self.end(key, *term);
            }
            RaftEvent::Follower { .. } | RaftEvent::Recovered { .. } => self.end(key, u64::MAX),
            _ => return None,
        }
        Some(event.group())
    }

    /// Removes the lease at `key` if its term is lower than `before`.
    fn end(&mut self, key: (u32, usize), before: u64) {
        if self.reported.get(&key).is_some_and(|lease| lease.term < before) {
            self.reported.remove(&key);
        }
    }

    /// The leases of a group, with their holders.
    pub(crate) fn in_group(&self, group: u32) -> impl Iterator<Item = (usize, &Lease)> {
        self.reported.range((group, 0)..=(group, usize::MAX)).map(|((_, host), l)| (*host, l))
    }
}

/// The group, host and time of the event that is being checked.
struct EventContext<F> {
    group: u32,
    host: usize,
    now: Time,
    /// Returns the expiry of a host's lease in virtual time.
    expiry: F,
}

impl<F: Fn(usize, &Lease) -> Time> EventContext<F> {
    /// Returns another node's valid lease, if any, as (holder, lease, expiry).
    fn other_valid_lease<'a>(&self, leases: &'a Leases) -> Option<(usize, &'a Lease, Time)> {
        let others = leases.in_group(self.group).filter(|(host, _)| *host != self.host);
        let ends = others.map(|(host, lease)| (host, lease, (self.expiry)(host, lease)));
        ends.filter(|(.., end)| *end > self.now).max_by_key(|(.., end)| *end)
    }

    /// Returns the violation for an `action` that conflicts with another node's lease.
    fn conflict(
        &self,
        action: &str,
        (holder, lease, end): (usize, &Lease, Time),
    ) -> Result<(), Finding> {
        let text = format!(
            "{} {action}{} at {} ms, but the lease of {} (term {}) is valid until {} ms, {} ms later",
            node_name(self.host),
            of_group(self.group),
            millis(self.now),
            node_name(holder),
            lease.term,
            millis(end),
            millis(end - self.now)
        );
        Err(Finding { hosts: vec![self.host, holder], text })
    }

    /// Checks a lease that the node has acquired or renewed.
    fn check_grant(&self, leases: &Leases, own: &Lease) -> Result<(), Finding> {
        if (self.expiry)(self.host, own) <= self.now {
            return Ok(());
        }
        match self.other_valid_lease(leases) {
            Some(other) => self.conflict(&format!("holds a lease (term {})", own.term), other),
            None => Ok(()),
        }
    }

    /// Checks the node's election in `term`.
    fn check_election(&self, leases: &Leases, term: u64) -> Result<(), Finding> {
        match self.other_valid_lease(leases).filter(|(_, lease, _)| lease.term < term) {
            Some(other) => self.conflict(&format!("was elected (term {term})"), other),
            None => Ok(()),
        }
    }

    /// Checks reads that the node served under its lease.
    fn check_reads(&self, leases: &Leases, term: u64, reads: u64) -> Result<(), Finding> {
        let own = leases.reported.get(&(self.group, self.host)).filter(|l| l.term == term);
        let why = match own.map(|lease| (self.expiry)(self.host, lease)) {
            Some(end) if end > self.now => return Ok(()),
            Some(end) => format!(
                "that had expired at {} ms, {} ms earlier",
                millis(end),
                millis(self.now - end)
            ),
            None => "that it did not hold".to_string(),
        };
        let name = node_name(self.host);
        let group = of_group(self.group);
        let now = millis(self.now);
        let text = format!("{name} served {reads} reads{group} at {now} ms under a lease {why}");
        Err(Finding::at(self.host, text))
    }
}

#[derive(Default)]
struct LeaseExclusive {
    leases: Leases,
    /// The number of leases that were acquired or renewed.
    grants: u64,
}

impl Check for LeaseExclusive {
    hears!(KernelEvent, RaftEvent, GridEvent; no entries);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        let group = self.leases.record(fact);
        let end = |host, lease: &Lease| true_expiry(view, host, lease);
        if let (Some(group), Some(_)) = (group, partition_lease::held(fact)) {
            self.grants += 1;
            let own = self.leases.reported[&(group, fact.host)];
            return EventContext { group, host: fact.host, now: fact.at, expiry: end }
                .check_grant(&self.leases, &own);
        }
        let Some(event) = fact.get::<RaftEvent>() else { return Ok(()) };
        let context =
            EventContext { group: event.group(), host: fact.host, now: fact.at, expiry: end };
        match event {
            RaftEvent::LeaseHeld { term, until_ns, .. } => {
                self.grants += 1;
                let own = Lease { term: *term, boot: fact.boot, until_ns: *until_ns };
                context.check_grant(&self.leases, &own)
            }
            RaftEvent::Leader { term, .. } => context.check_election(&self.leases, *term),
            RaftEvent::LeaseRead { term, reads, .. } => {
                context.check_reads(&self.leases, *term, *reads)
            }
            _ => Ok(()),
        }
    }

    fn evidence(&self, _: &View<'_>) -> Evidence {
        // A run without grants is not vacuous, because a swarm disables leases in some seeds.
        Evidence::default().count(self.grants, "lease grants exclusive")
    }
}

#[cfg(test)]
mod tests {
    use host::Event;
    use seed::event::KernelEvent;

    use super::*;

    /// Returns a context in which the hosts' clocks equal virtual time.
    fn at(host: usize, now_ms: u64) -> EventContext<impl Fn(usize, &Lease) -> Time> {
        EventContext {
            group: 1,
            host,
            now: now_ms * 1_000_000,
            expiry: |_, lease: &Lease| lease.until_ns,
        }
    }

    fn lease(term: u64, until_ms: u64) -> Lease {
        Lease { term, boot: 1, until_ns: until_ms * 1_000_000 }
    }

    fn held(term: u64, until_ms: u64) -> RaftEvent {
        RaftEvent::LeaseHeld { group: 1, term, until_ns: until_ms * 1_000_000 }
    }

    fn leases_after(events: &[(usize, &dyn Event)]) -> Leases {
        let mut leases = Leases::default();
        for (host, event) in events {
            leases.record(&Fact { at: 0, host: *host, boot: 1, event: *event });
        }
        leases
    }

    #[test]
    fn consecutive_leases_pass() {
        let leases = leases_after(&[(0, &held(4, 100)), (2, &held(5, 200))]);
        at(2, 100).check_grant(&leases, &lease(5, 200)).unwrap();
        at(2, 100).check_election(&leases, 5).unwrap();
        at(0, 50).check_reads(&leases, 4, 1).unwrap();
        at(0, 50).check_grant(&leases_after(&[(0, &held(4, 100))]), &lease(4, 100)).unwrap();
    }

    #[test]
    fn overlapping_leases_fail() {
        let leases = leases_after(&[(0, &held(4, 100)), (2, &held(5, 200))]);
        let finding = at(2, 99).check_grant(&leases, &lease(5, 200)).unwrap_err();
        assert_eq!(finding.hosts, [2, 0]);
        assert_eq!(
            finding.text,
            "n3 holds a lease (term 5) at 99.000 ms, but the lease of n1 (term 4) is valid until \
             100.000 ms, 1.000 ms later"
        );
        at(2, 99).check_grant(&leases, &lease(5, 98)).expect("an expired lease does not conflict");
    }

    #[test]
    fn election_during_lease_fails() {
        let leases = leases_after(&[(0, &held(4, 100))]);
        let finding = at(1, 40).check_election(&leases, 5).unwrap_err();
        assert!(finding.text.starts_with("n2 was elected (term 5) at 40.000 ms"), "{finding:?}");
        at(1, 40)
            .check_election(&leases, 3)
            .expect("a late win of an older term does not conflict");
        let other_group = EventContext { group: 2, ..at(1, 40) };
        other_group.check_election(&leases, 5).unwrap();
    }

    #[test]
    fn reads_need_valid_lease() {
        let leases = leases_after(&[(0, &held(4, 100))]);
        let finding = at(0, 103).check_reads(&leases, 4, 7).unwrap_err();
        assert_eq!(
            finding.text,
            "n1 served 7 reads at 103.000 ms under a lease that had expired at 100.000 ms, 3.000 \
             ms earlier"
        );
        let finding = at(1, 50).check_reads(&leases, 4, 1).unwrap_err();
        assert!(finding.text.ends_with("under a lease that it did not hold"), "{finding:?}");
        assert!(at(0, 50).check_reads(&leases, 5, 1).is_err());
    }

    #[test]
    fn slow_clock_extends_lease() {
        let leases = leases_after(&[(0, &held(4, 100))]);
        let end = |_: usize, lease: &Lease| lease.until_ns * 2;
        let slow = EventContext { group: 1, host: 1, now: 150_000_000, expiry: end };
        assert!(slow.check_election(&leases, 5).is_err());
        at(1, 150).check_election(&leases, 5).unwrap();
    }

    #[test]
    fn lease_ends_on_role_change_release_or_exit() {
        let follower = RaftEvent::Follower { group: 1, term: 4, leader: 0 };
        let release = RaftEvent::LeaseEnded { group: 1, term: 4 };
        let candidate = RaftEvent::Candidate { group: 1, term: 5 };
        let crash = KernelEvent::Crashed { tasks: 1 };
        let pause = KernelEvent::Paused;
        let exit = KernelEvent::Exited { error: None };
        let ends: [&dyn Event; 5] = [&follower, &release, &candidate, &crash, &exit];
        for end in ends {
            assert!(leases_after(&[(0, &held(4, 100)), (0, end)]).reported.is_empty(), "{end:?}");
            assert_eq!(leases_after(&[(0, &held(4, 100)), (1, end)]).reported.len(), 1, "{end:?}");
        }
        let late = RaftEvent::LeaseEnded { group: 1, term: 3 };
        let stays: [&dyn Event; 2] = [&pause, &late];
        for event in stays {
            assert_eq!(
                leases_after(&[(0, &held(4, 100)), (0, event)]).reported.len(),
                1,
                "{event:?}"
            );
        }
    }
}
