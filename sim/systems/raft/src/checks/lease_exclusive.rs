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

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::{node_name, termination_cause};
use host::Meaning;
use host::unit::show_millis;
use raft_driver::event::RaftEvent;
use record::event::KernelEvent;
use record::evidence::CheckEvidence;
use seed::Time;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::group::{GRID_GROUP_ID_BASE, format_group_suffix};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "in true time, at most one node holds a lease, no other node is elected while it is valid, \
     and no node serves reads under an expired lease",
    make_without_argument::<LeaseExclusive>,
);

/// A lease as its holder reported it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReportedLease {
    pub term: u64,
    /// The holder's boot number when it reported the lease.
    pub(crate) holder_boot: u32,
    /// The expiry time on the holder's monotonic clock.
    pub(crate) expiry_ns: u64,
}

/// The reported leases by (group, host). Some may have expired.
#[derive(Default)]
pub(crate) struct LeaseTracker {
    pub reported: BTreeMap<(u32, usize), ReportedLease>,
}

/// Returns the lease's expiry in virtual time, or the current time if the holder's process has
/// ended.
pub(crate) fn expiry_in_virtual_time(
    view: &CheckView<'_>,
    host: usize,
    lease: &ReportedLease,
) -> Time {
    if view.is_live(host) && view.boot_number(host) == lease.holder_boot {
        view.virtual_time_at_mono(host, lease.expiry_ns)
    } else {
        view.now()
    }
}

impl LeaseTracker {
    /// Processes an event. Returns the group whose leases it may have changed, except when a
    /// process ends.
    pub fn record(&mut self, observed: &ObservedEvent<'_>) -> Option<u32> {
        if termination_cause(observed).is_some() {
            self.reported.retain(|(_, host), _| *host != observed.host);
            return None;
        }
        if let Some(Meaning::PartitionLease { partition, token, expiry_ns }) =
            observed.event.meaning()
        {
            let group = GRID_GROUP_ID_BASE + partition;
            let holder_boot = observed.boot;
            let lease = ReportedLease { term: token, holder_boot, expiry_ns };
            self.reported.insert((group, observed.host), lease);
            return Some(group);
        }
        let event = observed.get::<RaftEvent>()?;
        let key = (event.group(), observed.host);
        match event {
            RaftEvent::LeaseHeld { term, until_ns, .. } => {
                let term = *term;
                let expiry_ns = *until_ns;
                self.reported
                    .insert(key, ReportedLease { term, holder_boot: observed.boot, expiry_ns });
            }
            RaftEvent::LeaseEnded { term, .. } => self.remove_if_older_term(key, term + 1),
            RaftEvent::Candidate { term, .. } | RaftEvent::Leader { term, .. } => {
                self.remove_if_older_term(key, *term);
            }
            RaftEvent::Follower { .. } | RaftEvent::Recovered { .. } => {
                self.remove_if_older_term(key, u64::MAX)
            }
            _ => return None,
        }
        Some(event.group())
    }

    /// Removes the lease at `key` if its term is lower than `before`.
    fn remove_if_older_term(&mut self, key: (u32, usize), before: u64) {
        if self.reported.get(&key).is_some_and(|lease| lease.term < before) {
            self.reported.remove(&key);
        }
    }

    /// The leases of a group, with their holders.
    pub(crate) fn in_group(&self, group: u32) -> impl Iterator<Item = (usize, &ReportedLease)> {
        // An open range needs one search instead of two.
        let leases = self.reported.range((group, 0)..);
        leases.take_while(move |((of, _), _)| *of == group).map(|((_, host), l)| (*host, l))
    }
}

/// The group, host and time of the event that is being checked.
struct LeaseCheckContext<F> {
    group: u32,
    host: usize,
    now: Time,
    /// Returns the expiry of a host's lease in virtual time.
    expiry_fn: F,
}

impl<F: Fn(usize, &ReportedLease) -> Time> LeaseCheckContext<F> {
    /// Returns another node's valid lease, if any, as (holder, lease, expiry).
    fn other_valid_lease<'a>(
        &self,
        leases: &'a LeaseTracker,
    ) -> Option<(usize, &'a ReportedLease, Time)> {
        let others = leases.in_group(self.group).filter(|(host, _)| *host != self.host);
        let ends = others.map(|(host, lease)| (host, lease, (self.expiry_fn)(host, lease)));
        ends.filter(|(.., end)| *end > self.now).max_by_key(|(.., end)| *end)
    }

    /// Returns the violation for an `action` that conflicts with another node's lease.
    fn conflict_violation(
        &self,
        action: &str,
        (holder, lease, end): (usize, &ReportedLease, Time),
    ) -> Result<(), Finding> {
        let validity = if end == Time::MAX {
            "for as long as its clock is stopped".to_string()
        } else {
            format!("until {} ms, {} ms later", show_millis(end), show_millis(end - self.now))
        };
        let text = format!(
            "{} {action}{} at {} ms, but the lease of {} (term {}) is valid {validity}",
            node_name(self.host),
            format_group_suffix(self.group),
            show_millis(self.now),
            node_name(holder),
            lease.term
        );
        Err(Finding { hosts: vec![self.host, holder], text })
    }

    /// Checks a lease that the node has acquired or renewed.
    fn check_grant(&self, leases: &LeaseTracker, own: &ReportedLease) -> Result<(), Finding> {
        if (self.expiry_fn)(self.host, own) <= self.now {
            return Ok(());
        }
        match self.other_valid_lease(leases) {
            Some(other) => {
                self.conflict_violation(&format!("holds a lease (term {})", own.term), other)
            }
            None => Ok(()),
        }
    }

    /// Checks the node's election in `term`.
    fn check_election(&self, leases: &LeaseTracker, term: u64) -> Result<(), Finding> {
        match self.other_valid_lease(leases).filter(|(_, lease, _)| lease.term < term) {
            Some(other) => self.conflict_violation(&format!("was elected (term {term})"), other),
            None => Ok(()),
        }
    }

    /// Checks reads that the node served under its lease.
    fn check_reads(&self, leases: &LeaseTracker, term: u64, reads: u64) -> Result<(), Finding> {
        let own = leases.reported.get(&(self.group, self.host)).filter(|l| l.term == term);
        let why = match own.map(|lease| (self.expiry_fn)(self.host, lease)) {
            Some(end) if end > self.now => return Ok(()),
            Some(end) => format!(
                "that had expired at {} ms, {} ms earlier",
                show_millis(end),
                show_millis(self.now - end)
            ),
            None => "that it did not hold".to_string(),
        };
        let name = node_name(self.host);
        let group = format_group_suffix(self.group);
        let now = show_millis(self.now);
        let text = format!("{name} served {reads} reads{group} at {now} ms under a lease {why}");
        Err(Finding::on_host(self.host, text))
    }
}

#[derive(Default)]
struct LeaseExclusive {
    leases: LeaseTracker,
    /// The number of leases that were acquired or renewed.
    grant_count: u64,
    broken_rule: &'static str,
}

impl Check for LeaseExclusive {
    hears!(KernelEvent, RaftEvent; and meanings);
    ignores_raft!(entries);
    compares!(|check| check.grant_count);
    violation_code!(|check| check.broken_rule);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let changed_group = self.leases.record(observed);
        let event = observed.get::<RaftEvent>();
        let Some(group) = changed_group.or(event.map(RaftEvent::group)) else { return Ok(()) };
        let expiry_fn = |host, lease: &ReportedLease| expiry_in_virtual_time(view, host, lease);
        let context = LeaseCheckContext { group, host: observed.host, now: observed.at, expiry_fn };
        match event {
            // Without a Raft event, the group is a partition whose lease has just been granted.
            Some(RaftEvent::LeaseHeld { .. }) | None => {
                self.grant_count += 1;
                let own = &self.leases.reported[&(group, observed.host)];
                context
                    .check_grant(&self.leases, own)
                    .inspect_err(|_| self.broken_rule = "two_leases")
            }
            Some(RaftEvent::Leader { term, .. }) => context
                .check_election(&self.leases, *term)
                .inspect_err(|_| self.broken_rule = "elected_during_lease"),
            Some(RaftEvent::LeaseRead { term, reads, .. }) => context
                .check_reads(&self.leases, *term, *reads)
                .inspect_err(|_| self.broken_rule = "read_without_lease"),
            Some(_) => Ok(()),
        }
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        // A run without grants is not vacuous, because a swarm disables leases in some seeds.
        CheckEvidence::default().with_count(self.grant_count, "lease grants exclusive")
    }
}

#[cfg(test)]
mod tests {
    use host::Event;
    use record::event::KernelEvent;

    use super::*;

    /// Returns a context in which the hosts' clocks equal virtual time.
    fn context_at(
        host: usize,
        now_ms: u64,
    ) -> LeaseCheckContext<impl Fn(usize, &ReportedLease) -> Time> {
        LeaseCheckContext {
            group: 1,
            host,
            now: now_ms * 1_000_000,
            expiry_fn: |_, lease: &ReportedLease| lease.expiry_ns,
        }
    }

    fn reported_lease(term: u64, until_ms: u64) -> ReportedLease {
        ReportedLease { term, holder_boot: 1, expiry_ns: until_ms * 1_000_000 }
    }

    fn lease_held_event(term: u64, until_ms: u64) -> RaftEvent {
        RaftEvent::LeaseHeld { group: 1, term, until_ns: until_ms * 1_000_000 }
    }

    fn leases_after_events(events: &[(usize, &dyn Event)]) -> LeaseTracker {
        let mut leases = LeaseTracker::default();
        for (host, event) in events {
            leases.record(&ObservedEvent { at: 0, host: *host, boot: 1, event: *event });
        }
        leases
    }

    #[test]
    fn consecutive_leases_pass() {
        let leases =
            leases_after_events(&[(0, &lease_held_event(4, 100)), (2, &lease_held_event(5, 200))]);
        context_at(2, 100).check_grant(&leases, &reported_lease(5, 200)).unwrap();
        context_at(2, 100).check_election(&leases, 5).unwrap();
        context_at(0, 50).check_reads(&leases, 4, 1).unwrap();
        context_at(0, 50)
            .check_grant(
                &leases_after_events(&[(0, &lease_held_event(4, 100))]),
                &reported_lease(4, 100),
            )
            .unwrap();
    }

    #[test]
    fn overlapping_leases_fail() {
        let leases =
            leases_after_events(&[(0, &lease_held_event(4, 100)), (2, &lease_held_event(5, 200))]);
        let finding = context_at(2, 99).check_grant(&leases, &reported_lease(5, 200)).unwrap_err();
        assert_eq!(finding.hosts, [2, 0]);
        assert_eq!(
            finding.text,
            "n3 holds a lease (term 5) at 99.000 ms, but the lease of n1 (term 4) is valid until \
             100.000 ms, 1.000 ms later"
        );
        context_at(2, 99)
            .check_grant(&leases, &reported_lease(5, 98))
            .expect("an expired lease does not conflict");
    }

    #[test]
    fn election_during_lease_fails() {
        let leases = leases_after_events(&[(0, &lease_held_event(4, 100))]);
        let finding = context_at(1, 40).check_election(&leases, 5).unwrap_err();
        assert!(finding.text.starts_with("n2 was elected (term 5) at 40.000 ms"), "{finding:?}");
        context_at(1, 40)
            .check_election(&leases, 3)
            .expect("a late win of an older term does not conflict");
        let other_group = LeaseCheckContext { group: 2, ..context_at(1, 40) };
        other_group.check_election(&leases, 5).unwrap();
    }

    #[test]
    fn reads_need_valid_lease() {
        let leases = leases_after_events(&[(0, &lease_held_event(4, 100))]);
        let finding = context_at(0, 103).check_reads(&leases, 4, 7).unwrap_err();
        assert_eq!(
            finding.text,
            "n1 served 7 reads at 103.000 ms under a lease that had expired at 100.000 ms, 3.000 \
             ms earlier"
        );
        let finding = context_at(1, 50).check_reads(&leases, 4, 1).unwrap_err();
        assert!(finding.text.ends_with("under a lease that it did not hold"), "{finding:?}");
        assert!(context_at(0, 50).check_reads(&leases, 5, 1).is_err());
    }

    #[test]
    fn slow_clock_extends_lease() {
        let leases = leases_after_events(&[(0, &lease_held_event(4, 100))]);
        let end = |_: usize, lease: &ReportedLease| lease.expiry_ns * 2;
        let slow = LeaseCheckContext { group: 1, host: 1, now: 150_000_000, expiry_fn: end };
        assert!(slow.check_election(&leases, 5).is_err());
        context_at(1, 150).check_election(&leases, 5).unwrap();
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
            assert!(
                leases_after_events(&[(0, &lease_held_event(4, 100)), (0, end)])
                    .reported
                    .is_empty(),
                "{end:?}"
            );
            assert_eq!(
                leases_after_events(&[(0, &lease_held_event(4, 100)), (1, end)]).reported.len(),
                1,
                "{end:?}"
            );
        }
        let late = RaftEvent::LeaseEnded { group: 1, term: 3 };
        let stays: [&dyn Event; 2] = [&pause, &late];
        for event in stays {
            assert_eq!(
                leases_after_events(&[(0, &lease_held_event(4, 100)), (0, event)]).reported.len(),
                1,
                "{event:?}"
            );
        }
    }
}
