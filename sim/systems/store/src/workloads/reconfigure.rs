//! Clients that change the cluster's membership: which hosts are voters, learners or non-members.
//! Each request specifies the complete target membership. The target is derived at random from the
//! client's previous one by adding, removing or replacing a voter, adding or promoting a learner,
//! or shrinking to the minimum number of voters. With several clients, changes overlap and some are
//! rejected.
//!
//! Random choices are keyed by client and operation. Each change builds on the previous request,
//! even if that request failed or its outcome is unknown. An operation's value is recorded as a
//! bitmask of the voters' ids. This workload reads nothing back, which is left to the key-value
//! workloads that run alongside it. Source: Jepsen's membership nemesis (join, leave), etcd's
//! robustness tests.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use generic_workloads::common::per_run::PerRunWorkload;
use generic_workloads::common::timing;
use host::Rng;
use host::unit::{DurationRange, Ratio};
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use store::client::{Client as Store, TargetMembership};
use util::Invalid;

use crate::workloads::admin::{AdminRequestTracker, voter_mask};
use crate::workloads::kv;

host::settings! {
    /// The parameters of `reconfigure`.
    pub struct ReconfigureParams {
        /// The number of concurrent clients. Each requests one change at a time.
        clients: u64 = "1", "1..100";
        /// The total number of changes across all clients.
        count: u64 = "10", "1..1000000";
        /// The pause after each change.
        think: DurationRange = "100ms..1s", "0ns..1h";
        /// Each client starts after a random delay of at most this duration.
        stagger: Duration = "500ms", "0ns..1h";
        /// The timeout of a change, including all retries.
        within: Duration = "5s", "1ms..1h";
        /// The minimum number of voters to request. If the cluster has no more hosts than this,
        /// none is ever removed.
        least: u64 = "3", "1..64";
        /// The number of voters before the first change. 0 means all hosts.
        voters: u64 = "0", "0..64";
        /// The percentage of changes whose new voters must catch up as learners first.
        catch_up: Ratio = "50%", "0%..100%";
        /// The percentage of changes that replace several voters in one step.
        replace_all: Ratio = "15%", "0%..100%";
    }
}

pub const WORKLOAD_DESCRIPTION: &str = "\
    Clients change the cluster's voters and learners, one change at a time.";

pub fn make_workload(params: ReconfigureParams) -> Result<impl Workload, Invalid> {
    let client_count = params.clients;
    let new_load = move || ReconfigureLoad {
        params: params.clone(),
        request_tracker: AdminRequestTracker::default(),
    };
    Ok(PerRunWorkload { client_count, new_load })
}

/// The per-run state of the workload.
struct ReconfigureLoad {
    params: ReconfigureParams,
    /// Requests for a membership other than the initial one.
    request_tracker: AdminRequestTracker,
}

/// A requested cluster membership.
#[derive(Clone, Debug, PartialEq, Eq)]
struct PlannedMembership {
    voters: BTreeSet<u64>,
    learners: BTreeSet<u64>,
}

/// The kind of a membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MembershipChangeKind {
    Add,
    Remove,
    Replace,
    AddLearner,
    Promote,
    Shrink,
    ReplaceAll,
}

const SAMPLED_CHANGE_KINDS: [MembershipChangeKind; 6] = [
    MembershipChangeKind::Add,
    MembershipChangeKind::Remove,
    MembershipChangeKind::Replace,
    MembershipChangeKind::AddLearner,
    MembershipChangeKind::Promote,
    MembershipChangeKind::Shrink,
];

/// Picks a random id from `ids`, or returns `None` if the set is empty.
fn pick_random_id(ids: &BTreeSet<u64>, rng: &mut Rng) -> Option<u64> {
    match ids.len() as u64 {
        0 => None,
        n => ids.iter().nth(rng.below(n) as usize).copied(),
    }
}

impl PlannedMembership {
    fn initial(hosts: u64, voters: u64) -> PlannedMembership {
        let voters = if voters == 0 { hosts } else { voters.min(hosts) };
        PlannedMembership { voters: (1..=voters).collect(), learners: BTreeSet::new() }
    }

    /// Returns the membership after a change of the given `kind`. Returns `None` if the change is
    /// impossible, has no effect, or leaves fewer than `min_voters` voters.
    fn with_change(
        &self,
        kind: MembershipChangeKind,
        hosts: u64,
        min_voters: usize,
        rng: &mut Rng,
    ) -> Option<PlannedMembership> {
        let mut next = self.clone();
        let non_voters: BTreeSet<u64> =
            (1..=hosts).filter(|id| !self.voters.contains(id)).collect();
        let non_members: BTreeSet<u64> = non_voters.difference(&self.learners).copied().collect();
        match kind {
            MembershipChangeKind::Add => {
                next.voters.insert(pick_random_id(&non_voters, rng)?);
            }
            MembershipChangeKind::Remove if self.voters.len() > min_voters => {
                next.voters.remove(&pick_random_id(&self.voters, rng)?);
            }
            MembershipChangeKind::Replace => {
                next.voters.remove(&pick_random_id(&self.voters, rng)?);
                next.voters.insert(pick_random_id(&non_voters, rng)?);
            }
            MembershipChangeKind::AddLearner => {
                next.learners.insert(pick_random_id(&non_members, rng)?);
            }
            MembershipChangeKind::Promote => {
                next.voters.insert(pick_random_id(&self.learners, rng)?);
            }
            MembershipChangeKind::Shrink if self.voters.len() > min_voters => {
                while next.voters.len() > min_voters {
                    next.voters.remove(&pick_random_id(&next.voters.clone(), rng)?);
                }
            }
            MembershipChangeKind::ReplaceAll => {
                // Keep as few of the current voters as possible.
                let mut remaining = std::mem::replace(&mut next.voters, non_voters);
                while next.voters.len() < min_voters {
                    let id = pick_random_id(&remaining, rng)?;
                    remaining.remove(&id);
                    next.voters.insert(id);
                }
                next.learners.clear();
            }
            MembershipChangeKind::Remove | MembershipChangeKind::Shrink => return None,
        }
        next.learners.retain(|id| !next.voters.contains(id));
        (next != *self && next.voters.len() >= min_voters).then_some(next)
    }
}

/// One sampled membership change.
struct SampledReconfiguration {
    target: PlannedMembership,
    waits_for_catch_up: bool,
    pause_after: Duration,
}

impl ReconfigureLoad {
    fn sample_change(
        &self,
        hosts: u64,
        group: &PlannedMembership,
        rng: &mut Rng,
    ) -> SampledReconfiguration {
        let min_voters = self.params.least as usize;
        let waits_for_catch_up = rng.chance(self.params.catch_up.0);
        let replace_all = rng.chance(self.params.replace_all.0);
        let pause_after = timing::sample_duration(self.params.think, rng);
        let first = rng.below(SAMPLED_CHANGE_KINDS.len() as u64) as usize;
        // If a kind of change is impossible now, try the next kind.
        let kinds = SAMPLED_CHANGE_KINDS
            .iter()
            .cycle()
            .skip(first)
            .take(SAMPLED_CHANGE_KINDS.len())
            .copied();
        let kinds =
            replace_all.then_some(MembershipChangeKind::ReplaceAll).into_iter().chain(kinds);
        let mut possible = kinds.filter_map(|kind| group.with_change(kind, hosts, min_voters, rng));
        let target = possible.next().unwrap_or_else(|| group.clone());
        SampledReconfiguration { target, waits_for_catch_up, pause_after }
    }

    async fn request_change(
        &self,
        client: &Client,
        store: &mut Store,
        op: u64,
        sampled: &SampledReconfiguration,
    ) {
        let bits = voter_mask(&sampled.target.voters);
        client.record_invocation(op, "change", "members", bits);
        let target = TargetMembership {
            voters: sampled.target.voters.iter().copied().collect(),
            learners: sampled.target.learners.iter().copied().collect(),
            catch_up: sampled.waits_for_catch_up,
            since: None,
        };
        let initial =
            PlannedMembership::initial(client.members.all.len() as u64, self.params.voters);
        let differs = sampled.target != initial;
        if differs {
            self.request_tracker.record_issued(client);
        }
        let outcome = store.change_membership(target, self.params.within).await;
        if differs {
            self.request_tracker.record_outcome(&outcome);
        }
        let (op_outcome, version) = kv::outcome_and_version(&outcome);
        client.record_return(op, op_outcome, version, bits);
    }
}

impl WorkloadRun for ReconfigureLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let host = client.host.clone();
            let hosts = client.members.all.len() as u64;
            let mut store = kv::new_store_client(&client, Default::default());
            let mut group = PlannedMembership::initial(hosts, self.params.voters);
            timing::stagger_start(&client, self.params.stagger).await;
            for op in kv::client_op_numbers(client.index, self.params.clients, self.params.count) {
                let sampled = self.sample_change(hosts, &group, &mut host.rng("load", op));
                if !client.skips_op(op) {
                    self.request_change(&client, &mut store, op, &sampled).await;
                    host.clock().sleep(sampled.pause_after).await;
                }
                group = sampled.target;
            }
        })
    }

    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }

    fn untested(&self) -> Option<String> {
        let not_issued = || {
            format!(
                "no change was requested; `cluster.hosts` must exceed `least` ({}), and the load must \
                 outlast `stagger`",
                self.params.least
            )
        };
        let why = self.request_tracker.untested_reason(not_issued)?;
        Some(format!("`reconfigure` never changed the membership: {why}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_membership_series(least: u64, count: u8) -> Vec<PlannedMembership> {
        let params = ReconfigureParams { least, ..ReconfigureParams::default() };
        let load = ReconfigureLoad { params, request_tracker: AdminRequestTracker::default() };
        let mut group = PlannedMembership::initial(5, 3);
        let draw = |op: u8| {
            group = load.sample_change(5, &group, &mut Rng::from_key([op; 32])).target;
            group.clone()
        };
        (0..count).map(draw).collect()
    }

    #[test]
    fn targets_always_have_the_minimum_number_of_voters() {
        for group in sample_membership_series(3, 200) {
            assert!((3..=5).contains(&group.voters.len()), "{group:?}");
            assert!(group.voters.is_disjoint(&group.learners), "{group:?}");
            assert!(group.voters.union(&group.learners).all(|id| (1..=5).contains(id)));
        }
    }

    #[test]
    fn all_kinds_occur_and_consecutive_targets_differ() {
        let all = sample_membership_series(3, 200);
        assert!(all.windows(2).all(|pair| pair[0] != pair[1]));
        assert!(all.iter().any(|g| g.voters.len() == 5) && all.iter().any(|g| g.voters.len() == 3));
        assert!(all.iter().any(|g| !g.learners.is_empty()));
        let gone =
            |a: &PlannedMembership, b: &PlannedMembership| a.voters.difference(&b.voters).count();
        assert!(all.windows(2).any(|pair| gone(&pair[0], &pair[1]) >= 2));
        let promoted = |a: &PlannedMembership, b: &PlannedMembership| {
            b.voters.intersection(&a.learners).count()
        };
        assert!(all.windows(2).any(|pair| promoted(&pair[0], &pair[1]) > 0));
    }

    #[test]
    fn voters_are_encoded_as_a_bitmask() {
        assert_eq!(voter_mask(&PlannedMembership::initial(5, 3).voters), 0b111);
        assert_eq!(voter_mask(&PlannedMembership::initial(5, 0).voters), 0b11111);
    }
}
