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
    let start = move || Changes { params: params.clone(), requests: AdminRequests::default() };
    Ok(PerRun { clients, start })
}

/// The per-run state of the workload.
struct Changes {
    params: Params,
    /// Requests for a membership other than the initial one.
    requests: AdminRequests,
}

/// A requested cluster membership.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Group {
    voters: BTreeSet<u64>,
    learners: BTreeSet<u64>,
}

/// The kind of a membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Add,
    Remove,
    Replace,
    Teach,
    Promote,
    Shrink,
    ReplaceAll,
}

const KINDS: [Kind; 6] =
    [Kind::Add, Kind::Remove, Kind::Replace, Kind::Teach, Kind::Promote, Kind::Shrink];

/// Picks a random id from `ids`, or returns `None` if the set is empty.
fn pick(ids: &BTreeSet<u64>, rng: &mut Rng) -> Option<u64> {
    match ids.len() as u64 {
        0 => None,
        n => ids.iter().nth(rng.below(n) as usize).copied(),
    }
}

impl Group {
    fn begins(hosts: u64, voters: u64) -> Group {
        let voters = if voters == 0 { hosts } else { voters.min(hosts) };
        Group { voters: (1..=voters).collect(), learners: BTreeSet::new() }
    }

    /// Returns the membership after a change of the given `kind`. Returns `None` if the change is
    /// impossible, has no effect, or leaves fewer than `min_voters` voters.
    fn changed(&self, kind: Kind, hosts: u64, least: usize, rng: &mut Rng) -> Option<Group> {
        let mut next = self.clone();
        let outside: BTreeSet<u64> = (1..=hosts).filter(|id| !self.voters.contains(id)).collect();
        let idle: BTreeSet<u64> = outside.difference(&self.learners).copied().collect();
        match kind {
            Kind::Add => {
                next.voters.insert(pick(&outside, rng)?);
            }
            Kind::Remove if self.voters.len() > least => {
                next.voters.remove(&pick(&self.voters, rng)?);
            }
            Kind::Replace => {
                next.voters.remove(&pick(&self.voters, rng)?);
                next.voters.insert(pick(&outside, rng)?);
            }
            Kind::Teach => {
                next.learners.insert(pick(&idle, rng)?);
            }
            Kind::Promote => {
                next.voters.insert(pick(&self.learners, rng)?);
            }
            Kind::Shrink if self.voters.len() > least => {
                while next.voters.len() > least {
                    next.voters.remove(&pick(&next.voters.clone(), rng)?);
                }
            }
            Kind::ReplaceAll => {
                let mut left: BTreeSet<u64> = (1..=hosts).collect();
                next.voters.clear();
                // Keep as few of the current voters as possible.
                let mut order: Vec<u64> = outside.into_iter().collect();
                order.iter().for_each(|id| {
                    left.remove(id);
                });
                while order.len() < least {
                    let id = pick(&left, rng)?;
                    left.remove(&id);
                    order.push(id);
                }
                next.voters.extend(order);
                next.learners.clear();
            }
            Kind::Remove | Kind::Shrink => return None,
        }
        next.learners.retain(|id| !next.voters.contains(id));
        (next != *self && next.voters.len() >= least).then_some(next)
    }

    /// Returns the voters' ids as a bitmask.
    fn bits(&self) -> u64 {
        self.voters.iter().filter(|id| **id <= 64).fold(0, |set, id| set | 1 << (id - 1))
    }
}

/// One sampled membership change.
struct Asked {
    next: Group,
    catch_up: bool,
    pause: Duration,
}

impl Changes {
    fn draw(&self, hosts: u64, group: &Group, rng: &mut Rng) -> Asked {
        let least = self.params.least as usize;
        let catch_up = rng.below(1_000_000) < u64::from(self.params.catch_up.0);
        let all = rng.below(1_000_000) < u64::from(self.params.replace_all.0);
        let pause = timing::draw_span(self.params.think, rng);
        let first = rng.below(KINDS.len() as u64) as usize;
        // If a kind of change is impossible now, try the next kind.
        let kinds = KINDS.iter().cycle().skip(first).take(KINDS.len()).copied();
        let kinds = all.then_some(Kind::ReplaceAll).into_iter().chain(kinds);
        let mut possible = kinds.filter_map(|kind| group.changed(kind, hosts, least, rng));
        let next = possible.next().unwrap_or_else(|| group.clone());
        Asked { next, catch_up, pause }
    }

    async fn change(&self, client: &Client, store: &mut Store, op: u64, asked: &Asked) {
        let Group { voters, learners } = asked.next.clone();
        let bits = asked.next.bits();
        client.invoked(op, "change", "members", bits);
        let voters = voters.into_iter().collect();
        let learners = learners.into_iter().collect();
        let target = Target { voters, learners, catch_up: asked.catch_up, since: None };
        let initial = Group::begins(client.members.all.len() as u64, self.params.voters);
        let differs = asked.next != initial;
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

impl Load for Changes {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let host = client.host.clone();
            let hosts = client.members.all.len() as u64;
            let mut store = kv::dial(&client, Default::default());
            let mut group = Group::begins(hosts, self.params.voters);
            timing::begin(&client, self.params.stagger).await;
            for op in kv::ops(client.index, self.params.clients, self.params.count) {
                let asked = self.draw(hosts, &group, &mut host.rng("load", op));
                if !client.skips(op) {
                    self.change(&client, &mut store, op, &asked).await;
                    host.clock().sleep(asked.pause).await;
                }
                group = asked.next;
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

    fn draws(least: u64, count: u8) -> Vec<Group> {
        let params = Params { least, ..Params::default() };
        let load = Changes { params, requests: AdminRequests::default() };
        let mut group = Group::begins(5, 3);
        let draw = |op: u8| {
            group = load.draw(5, &group, &mut Rng::from_key([op; 32])).next;
            group.clone()
        };
        (0..count).map(draw).collect()
    }

    #[test]
    fn targets_always_have_the_minimum_number_of_voters() {
        for group in draws(3, 200) {
            assert!((3..=5).contains(&group.voters.len()), "{group:?}");
            assert!(group.voters.is_disjoint(&group.learners), "{group:?}");
            assert!(group.voters.union(&group.learners).all(|id| (1..=5).contains(id)));
        }
    }

    #[test]
    fn all_kinds_occur_and_consecutive_targets_differ() {
        let all = draws(3, 200);
        assert!(all.windows(2).all(|pair| pair[0] != pair[1]));
        assert!(all.iter().any(|g| g.voters.len() == 5) && all.iter().any(|g| g.voters.len() == 3));
        assert!(all.iter().any(|g| !g.learners.is_empty()));
        let gone = |a: &Group, b: &Group| a.voters.difference(&b.voters).count();
        assert!(all.windows(2).any(|pair| gone(&pair[0], &pair[1]) >= 2));
        let promoted = |a: &Group, b: &Group| b.voters.intersection(&a.learners).count();
        assert!(all.windows(2).any(|pair| promoted(&pair[0], &pair[1]) > 0));
    }

    #[test]
    fn voters_are_encoded_as_a_bitmask() {
        assert_eq!(Group::begins(5, 3).bits(), 0b111);
        assert_eq!(Group::begins(5, 0).bits(), 0b11111);
    }
}
