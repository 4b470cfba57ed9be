//! The lease updater: a loop that renews leases on the metastorage leader. Every `lease_check` (500
//! ms by default) it checks its local copy of the leases, and sends any update without waiting for
//! the result. While an update is pending the local copy is stale, so further updates are rejected.
//! A slow write thus causes one warning per check. Leases of dead nodes (see `liveness`) are left
//! to expire.
//!
//! Source: Apache Ignite 3, `LeaseUpdater`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use host::unit::nanos;
use host::{Host, Mutex, Plant, Thread};
use raft_driver::Raft;

use crate::Config;
use crate::alive::Alive;
use crate::call::{Caller, Told};
use crate::event::GridEvent;
use crate::lease::{Leases, Said, Sayings, Terms};
use crate::link::Links;
use crate::meta::{self, Known};
use crate::place::{Layout, META};
use crate::wire::{Reply, Request};

/// The state of the lease renewal loop.
pub(crate) struct Updater {
    pub(crate) host: Host,
    pub(crate) thread: Thread,
    pub(crate) me: u64,
    pub(crate) config: Config,
    pub(crate) layout: Layout,
    pub(crate) raft: Raft,
    pub(crate) known: Arc<Known>,
    pub(crate) links: Arc<Links>,
    pub(crate) caller: Caller,
    pub(crate) said: Mutex<Sayings>,
    /// For each partition, the token of the last lease reported as expired.
    pub(crate) ended: Mutex<BTreeMap<u32, u64>>,
    pub(crate) asked: Mutex<BTreeMap<u32, u64>>,
    pub(crate) alive: Arc<Alive>,
}

impl Updater {
    /// Runs the loop for as long as the node runs.
    pub(crate) async fn run(self: Arc<Self>) {
        let clock = self.host.clock();
        loop {
            if self.raft.leader(META) == self.me {
                self.look();
            }
            clock.sleep(self.config.lease_check).await;
        }
    }

    /// Sends pending offers, pings the other nodes, and submits a lease update if one is due.
    fn look(self: &Arc<Self>) {
        let (bytes, leases) = self.known.get();
        self.offer(&leases);
        let now = self.host.clock().wall();
        let mono = self.host.now();
        let others = (1..=self.layout.nodes).filter(|id| *id != self.me);
        self.alive.ask(mono, others, (&self.thread, &self.links));
        let terms = Terms {
            interval: self.config.lease_interval,
            partitions: self.layout.partitions,
            replicas: &|partition| self.layout.replicas(partition).collect(),
            lives: &|node| node == self.me || self.alive.is(node, mono),
            early: self.host.planted(Plant("lease_passed_early")),
        };
        let next = leases.renewed(now, &terms, &self.said.lock());
        let Some((next, ended)) = next else { return };
        for (partition, candidate) in ended {
            // While an update is pending, every check finds the same expired leases.
            let token = leases.0[partition as usize].token;
            if self.ended.lock().insert(partition, token) != Some(token) {
                self.host.emit(GridEvent::LeaseExpired { partition, candidate });
            }
        }
        // The id is unique: only one node leads at a time, and it checks at most once per instant.
        let number = now.0 ^ self.me << 56;
        let times = if self.host.planted(Plant("leases_asked_twice")) { 2 } else { 1 };
        for time in 0..times {
            let swap = meta::swap(number + time, &bytes, &next.encode());
            let own = self.clone();
            drop(self.thread.spawn("grid_lease", async move { own.ask(swap).await }));
        }
    }

    async fn ask(&self, swap: Bytes) {
        let clock = self.host.clock();
        let began = clock.now();
        let outcome = self.caller.call(&Told::short(swap)).await;
        let took = clock.now().since(began);
        let took_ns = nanos(took);
        let interval_ns = nanos(self.config.lease_interval);
        let won = outcome.as_ref().is_ok_and(|answer| meta::swapped(answer));
        let known_ns = won.then(|| nanos(self.known.since().since(began)));
        self.host.emit(GridEvent::LeaseAsked { took_ns, known_ns });
        match outcome {
            Ok(_) => {
                if took > self.config.lease_interval {
                    self.host.emit(GridEvent::LeaseSlow { took_ns, interval_ns });
                }
                if !won {
                    self.host.emit(GridEvent::LeaseOutdated);
                }
            }
            Err(_) => self.host.emit(GridEvent::LeaseFailed),
        }
    }

    /// Sends each unaccepted lease offer to its candidate.
    fn offer(self: &Arc<Self>, leases: &Leases) {
        for (partition, lease) in (0..).zip(&leases.0).filter(|(_, lease)| !lease.accepted) {
            let known = self.said.lock().get(&partition).is_some_and(|said| said.0 == lease.token);
            if known || self.asked.lock().insert(partition, lease.token) == Some(lease.token) {
                continue;
            }
            let own = self.clone();
            let lease = *lease;
            drop(self.thread.spawn("grid_offer", async move {
                let request = Request::Grant { partition };
                let said = match own.links.ask(lease.holder, &request, Bytes::new()).await {
                    Ok(Reply::Done) => Said::Accepts,
                    Ok(Reply::Leader(leader)) if leader != 0 => Said::Passes(leader),
                    _ => {
                        own.asked.lock().remove(&partition);
                        return;
                    }
                };
                own.said.lock().insert(partition, (lease.token, said));
            }));
        }
    }
}
