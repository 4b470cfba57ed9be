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

use host::Rng;
use host::unit::{Ratio, Span};
use seed::event::OpEnd;
use seed::workload::{Client, ClientFuture, Load, Workload};
use store::client::{Client as Store, Outcome, Target};

use crate::common::per_run::PerRun;
use crate::common::timing;
use crate::store::admin::AdminRequests;
use crate::store::kv;

host::settings! {
    /// The parameters of `reconfigure`.
    pub struct Params {
        /// The number of concurrent clients. Each requests one change at a time.
        clients: u64 = "1", "1..100";
        /// The total number of changes across all clients.
        count: u64 = "10", "1..1000000";
        /// The pause after each change.
        think: Span = "100ms..1s", "0ns..1h";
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

pub const ABOUT: &str = "Clients change the cluster's voters and learners, one change at a time.";

pub fn make(params: Params) -> Result<impl Workload, String> {
    let clients = params.clients;
    let start =
        move || ReconfigureLoad { params: params.clone(), requests: AdminRequests::default() };
    Ok(PerRun { clients, start })
}

/// The per-run state of the workload.
struct ReconfigureLoad {
    params: Params,
    /// Requests for a membership other than the initial one.
    requests: AdminRequests,
}

/// A requested cluster membership.
#[derive(Clone, Debug, PartialEq, Eq)]
struct TargetMembership {
    voters: BTreeSet<u64>,
    learners: BTreeSet<u64>,
}

/// The kind of a membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Add,
    Remove,
    Replace,
    AddLearner,
    Promote,
    Shrink,
    ReplaceAll,
}

const KINDS: [Kind; 6] =
    [Kind::Add, Kind::Remove, Kind::Replace, Kind::AddLearner, Kind::Promote, Kind::Shrink];

/// Picks a random id from `ids`, or returns `None` if the set is empty.
fn pick(ids: &BTreeSet<u64>, rng: &mut Rng) -> Option<u64> {
    match ids.len() as u64 {
        0 => None,
        n => ids.iter().nth(rng.below(n) as usize).copied(),
    }
}

impl TargetMembership {
    fn initial(hosts: u64, voters: u64) -> TargetMembership {
        let voters = if voters == 0 { hosts } else { voters.min(hosts) };
        TargetMembership { voters: (1..=voters).collect(), learners: BTreeSet::new() }
    }

    /// Returns the membership after a change of the given `kind`. Returns `None` if the change is
    /// impossible, has no effect, or leaves fewer than `min_voters` voters.
    fn with_change(
        &self,
        kind: Kind,
        hosts: u64,
        min_voters: usize,
        rng: &mut Rng,
    ) -> Option<TargetMembership> {
        let mut next = self.clone();
        let non_voters: BTreeSet<u64> =
            (1..=hosts).filter(|id| !self.voters.contains(id)).collect();
        let non_members: BTreeSet<u64> = non_voters.difference(&self.learners).copied().collect();
        match kind {
            Kind::Add => {
                next.voters.insert(pick(&non_voters, rng)?);
            }
            Kind::Remove if self.voters.len() > min_voters => {
                next.voters.remove(&pick(&self.voters, rng)?);
            }
            Kind::Replace => {
                next.voters.remove(&pick(&self.voters, rng)?);
                next.voters.insert(pick(&non_voters, rng)?);
            }
            Kind::AddLearner => {
                next.learners.insert(pick(&non_members, rng)?);
            }
            Kind::Promote => {
                next.voters.insert(pick(&self.learners, rng)?);
            }
            Kind::Shrink if self.voters.len() > min_voters => {
                while next.voters.len() > min_voters {
                    next.voters.remove(&pick(&next.voters.clone(), rng)?);
                }
            }
            Kind::ReplaceAll => {
                let mut remaining: BTreeSet<u64> = (1..=hosts).collect();
                next.voters.clear();
                // Keep as few of the current voters as possible.
                let mut order: Vec<u64> = non_voters.into_iter().collect();
                order.iter().for_each(|id| {
                    remaining.remove(id);
                });
                while order.len() < min_voters {
                    let id = pick(&remaining, rng)?;
                    remaining.remove(&id);
                    order.push(id);
                }
                next.voters.extend(order);
                next.learners.clear();
            }
            Kind::Remove | Kind::Shrink => return None,
        }
        next.learners.retain(|id| !next.voters.contains(id));
        (next != *self && next.voters.len() >= min_voters).then_some(next)
    }

    /// Returns the voters' ids as a bitmask.
    fn bits(&self) -> u64 {
        self.voters.iter().filter(|id| **id <= 64).fold(0, |set, id| set | 1 << (id - 1))
    }
}

/// One sampled membership change.
struct SampledChange {
    next: TargetMembership,
    catch_up: bool,
    pause: Duration,
}

impl ReconfigureLoad {
    fn sample(&self, hosts: u64, group: &TargetMembership, rng: &mut Rng) -> SampledChange {
        let min_voters = self.params.least as usize;
        let catch_up = rng.below(1_000_000) < u64::from(self.params.catch_up.0);
        let replace_all = rng.below(1_000_000) < u64::from(self.params.replace_all.0);
        let pause = timing::sample_span(self.params.think, rng);
        let first = rng.below(KINDS.len() as u64) as usize;
        // If a kind of change is impossible now, try the next kind.
        let kinds = KINDS.iter().cycle().skip(first).take(KINDS.len()).copied();
        let kinds = replace_all.then_some(Kind::ReplaceAll).into_iter().chain(kinds);
        let mut possible = kinds.filter_map(|kind| group.with_change(kind, hosts, min_voters, rng));
        let next = possible.next().unwrap_or_else(|| group.clone());
        SampledChange { next, catch_up, pause }
    }

    async fn change(&self, client: &Client, store: &mut Store, op: u64, sampled: &SampledChange) {
        let TargetMembership { voters, learners } = sampled.next.clone();
        let bits = sampled.next.bits();
        client.invoked(op, "change", "members", bits);
        let voters = voters.into_iter().collect();
        let learners = learners.into_iter().collect();
        let target = Target { voters, learners, catch_up: sampled.catch_up, since: None };
        let initial =
            TargetMembership::initial(client.members.all.len() as u64, self.params.voters);
        let differs = sampled.next != initial;
        if differs {
            self.requests.issued(client);
        }
        let outcome = store.change(target, self.params.within).await;
        if differs {
            self.requests.ended(&outcome);
        }
        let (end, version) = match outcome {
            Outcome::Ok { version } => (OpEnd::Ok, version),
            Outcome::Unknown => (OpEnd::Unknown, 0),
            Outcome::Mismatch { .. } | Outcome::Fail(_) => (OpEnd::Fail, 0),
        };
        client.returned(op, end, version, bits);
    }
}

impl Load for ReconfigureLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let host = client.host.clone();
            let hosts = client.members.all.len() as u64;
            let mut store = kv::connect(&client, Default::default());
            let mut group = TargetMembership::initial(hosts, self.params.voters);
            timing::stagger_start(&client, self.params.stagger).await;
            for op in kv::ops(client.index, self.params.clients, self.params.count) {
                let sampled = self.sample(hosts, &group, &mut host.rng("load", op));
                if !client.skips(op) {
                    self.change(&client, &mut store, op, &sampled).await;
                    host.clock().sleep(sampled.pause).await;
                }
                group = sampled.next;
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
        let why = self.requests.untested(not_issued)?;
        Some(format!("`reconfigure` never changed the membership: {why}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_targets(least: u64, count: u8) -> Vec<TargetMembership> {
        let params = Params { least, ..Params::default() };
        let load = ReconfigureLoad { params, requests: AdminRequests::default() };
        let mut group = TargetMembership::initial(5, 3);
        let draw = |op: u8| {
            group = load.sample(5, &group, &mut Rng::from_key([op; 32])).next;
            group.clone()
        };
        (0..count).map(draw).collect()
    }

    #[test]
    fn targets_always_have_the_minimum_number_of_voters() {
        for group in sample_targets(3, 200) {
            assert!((3..=5).contains(&group.voters.len()), "{group:?}");
            assert!(group.voters.is_disjoint(&group.learners), "{group:?}");
            assert!(group.voters.union(&group.learners).all(|id| (1..=5).contains(id)));
        }
    }

    #[test]
    fn all_kinds_occur_and_consecutive_targets_differ() {
        let all = sample_targets(3, 200);
        assert!(all.windows(2).all(|pair| pair[0] != pair[1]));
        assert!(all.iter().any(|g| g.voters.len() == 5) && all.iter().any(|g| g.voters.len() == 3));
        assert!(all.iter().any(|g| !g.learners.is_empty()));
        let gone =
            |a: &TargetMembership, b: &TargetMembership| a.voters.difference(&b.voters).count();
        assert!(all.windows(2).any(|pair| gone(&pair[0], &pair[1]) >= 2));
        let promoted =
            |a: &TargetMembership, b: &TargetMembership| b.voters.intersection(&a.learners).count();
        assert!(all.windows(2).any(|pair| promoted(&pair[0], &pair[1]) > 0));
    }

    #[test]
    fn voters_are_encoded_as_a_bitmask() {
        assert_eq!(TargetMembership::initial(5, 3).bits(), 0b111);
        assert_eq!(TargetMembership::initial(5, 0).bits(), 0b11111);
    }
}
