//! Checks the reasons for which a leader's lease is safe (see `lease.rs` of the Raft driver), whether
//! or not a second leader appears:
//!
//! - A lease ends before the promises of a quorum of the leader's current voters do.
//! - A voter neither votes nor campaigns in a later term during a promise, or as long after a boot.
//! - A leader has no lease for the rest of its term once it starts a transfer.
//!
//! A promise starts when the voter accepts a heartbeat, and lasts one tick less than that voter's
//! minimum election timeout. The check reads the leader's clock at that instant, which no node can
//! do, and assumes the worst drift that `lease_drift` allows from then on. A missing margin therefore
//! fails even while the clocks agree. `lease_exclusive` covers clocks that drift further, and reads
//! after a lease has expired.

use std::collections::{BTreeMap, BTreeSet};

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::rule::BrokenRule;
use host::unit::show_millis;
use raft_driver::audit::RaftAudit;
use raft_driver::event::RaftEvent;
use seed::check::{Check, CheckView, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::configs::RaftMembership;
use crate::checks::group::format_group_suffix;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a lease never outlasts the promises of a quorum, at any clock drift up to `lease_drift`, and \
     voters keep their promises",
    make_without_argument::<LeaseBacked>,
);

/// The settings of a host that uses leases.
#[derive(Clone, Copy)]
struct LeaseSettings {
    promise_ns: u64,
    drift_ppm: u64,
}

/// A promise or a lease.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Expiry {
    term: u64,
    until_ns: u64,
}

/// One boot of a member of a group. All times are on its own clock.
#[derive(Default)]
struct MemberLeaseState {
    membership: Option<RaftMembership>,
    lease: Expiry,
    own_promise: Expiry,
    /// The earliest time at which each voter's promise to this member may end.
    promises_by_voter: BTreeMap<usize, Expiry>,
}

#[derive(Default)]
struct LeaseBacked {
    settings: BTreeMap<usize, LeaseSettings>,
    /// By group and host.
    members: BTreeMap<(u32, usize), MemberLeaseState>,
    /// The groups and terms in which the leader has started a transfer.
    transfers: BTreeSet<(u32, u64)>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl LeaseBacked {
    fn check_event(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), BrokenRule> {
        let host = observed.host;
        if let Some(&RaftAudit::Configured {
            uses_leases,
            min_election_timeout_ns,
            tick_ns,
            lease_drift_ppm,
            ..
        }) = observed.get()
        {
            let promise_ns = (min_election_timeout_ns / tick_ns).saturating_sub(1) * tick_ns;
            let promise_ns = if uses_leases { promise_ns } else { 0 };
            self.settings.insert(host, LeaseSettings { promise_ns, drift_ppm: lease_drift_ppm });
        }
        if let Some(&RaftEvent::TransferStarted { group, term, .. }) = observed.get() {
            self.transfers.insert((group, term));
        }
        let Some(&LeaseSettings { promise_ns: promise_ns @ 1.., .. }) = self.settings.get(&host)
        else {
            return Ok(());
        };
        let new_promise = |term| Expiry { term, until_ns: view.mono_ns(host) + promise_ns };
        if let Some(&RaftAudit::HeartbeatAccepted { group, term, leader }) = observed.get() {
            self.members.entry((group, host)).or_default().own_promise = new_promise(term);
            let leader = leader as usize - 1;
            let Some(settings) = self.settings.get(&leader) else { return Ok(()) };
            let margin_ns =
                (u128::from(promise_ns) * u128::from(settings.drift_ppm) / 1_000_000) as u64;
            let promise = Expiry { term, until_ns: view.mono_ns(leader) + promise_ns - margin_ns };
            let known = self
                .members
                .entry((group, leader))
                .or_default()
                .promises_by_voter
                .entry(host)
                .or_default();
            *known = promise.max(*known);
        }
        let Some(event) = observed.get::<RaftEvent>() else { return Ok(()) };
        let group = event.group();
        let member = self.members.entry((group, host)).or_default();
        match *event {
            RaftEvent::Recovered { term, .. } => {
                *member = MemberLeaseState { own_promise: new_promise(term), ..Default::default() };
            }
            RaftEvent::ConfigChanged { .. } => {
                member.membership = RaftMembership::from_event(event)
            }

            RaftEvent::Leader { .. } => member.own_promise = Expiry::default(),
            RaftEvent::LeaseEnded { .. } => member.lease = Expiry::default(),
            RaftEvent::LeaseHeld { term, until_ns, .. } => {
                member.lease = Expiry { term, until_ns };
                return self.check_lease(group, host, view);
            }
            // The voters may have changed, or a transfer may have started, since the last renewal.
            RaftEvent::LeaseRead { .. } => return self.check_lease(group, host, view),
            RaftEvent::Candidate { term, .. } | RaftEvent::VoteGranted { term, .. } => {
                return self.check_vote(group, host, term, view);
            }
            _ => {}
        }
        Ok(())
    }

    fn check_lease(
        &mut self,
        group: u32,
        host: usize,
        view: &CheckView<'_>,
    ) -> Result<(), BrokenRule> {
        let member = &self.members[&(group, host)];
        let Expiry { term, until_ns } = member.lease;
        let now_ns = view.mono_ns(host);
        let Some(membership) = member.membership.filter(|_| until_ns > now_ns) else {
            return Ok(());
        };
        self.compared_count += 1;
        let place = || format!("term {term}{}", format_group_suffix(group));
        require!(
            !self.transfers.contains(&(group, term)),
            "lease_after_transfer",
            "holds a lease after it started a leadership transfer ({})",
            place()
        );

        let is_backed_until = |until_ns: u64| {
            let promised =
                |voter| member.promises_by_voter.get(&voter).filter(|it| it.term == term);
            membership.has_quorum(|voter| {
                voter == host || promised(voter).is_some_and(|it| it.until_ns >= until_ns)
            })
        };
        if is_backed_until(until_ns) {
            return Ok(());
        }
        let ends = member.promises_by_voter.values().map(|promise| promise.until_ns);
        let backed_ns = ends.filter(|end| is_backed_until(*end)).fold(now_ns, u64::max);
        Err(broken_rule!(
            "lease_outlasts_promises",
            "holds a lease for {} ms more, but within `lease_drift` a quorum's promises may end \
             after {} ms ({})",
            show_millis(until_ns - now_ns),
            show_millis(backed_ns - now_ns),
            place()
        ))
    }

    fn check_vote(
        &self,
        group: u32,
        host: usize,
        term: u64,
        view: &CheckView<'_>,
    ) -> Result<(), BrokenRule> {
        let promise = self.members[&(group, host)].own_promise;
        let left_ns = promise.until_ns.saturating_sub(view.mono_ns(host));
        // The leader of a transfer has released its lease, and any earlier lease has ended.
        let is_released =
            || self.transfers.range((group, promise.term)..(group, term)).next().is_some();
        require!(
            left_ns == 0 || term <= promise.term || is_released(),
            "promise_broken",
            "voted in term {term}{}, {} ms before the end of the promise that follows a heartbeat \
             or a boot",
            format_group_suffix(group),
            show_millis(left_ns)
        );
        Ok(())
    }
}

impl Check for LeaseBacked {
    hears!(RaftEvent, RaftAudit);
    ignores_raft!(entries);
    compares!(|check| check.compared_count);
    checks_rules!(|check, observed, view| check.check_event(observed, view));
}
