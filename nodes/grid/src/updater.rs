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
use crate::call::{GroupClient, Proposal};
use crate::event::GridEvent;
use crate::lease::{Leases, OfferResponse, OfferResponses, RenewalParams};
use crate::link::Links;
use crate::liveness::FailureDetector;
use crate::meta::{self, LocalLeases};
use crate::placement::{Layout, META};
use crate::wire::{Reply, Request};

/// The state of the lease renewal loop.
pub(crate) struct Updater {
    pub(crate) host: Host,
    pub(crate) thread: Thread,
    pub(crate) me: u64,
    pub(crate) config: Config,
    pub(crate) layout: Layout,
    pub(crate) raft: Raft,
    pub(crate) leases: Arc<LocalLeases>,
    pub(crate) links: Arc<Links>,
    pub(crate) client: GroupClient,
    pub(crate) offer_responses: Mutex<OfferResponses>,
    /// For each partition, the token of the last lease reported as expired.
    pub(crate) reported_expired: Mutex<BTreeMap<u32, u64>>,
    pub(crate) offers_sent: Mutex<BTreeMap<u32, u64>>,
    pub(crate) failure_detector: Arc<FailureDetector>,
}

impl Updater {
    /// Runs the loop for as long as the node runs.
    pub(crate) async fn run(self: Arc<Self>) {
        let clock = self.host.clock();
        loop {
            if self.raft.leader(META) == self.me {
                self.check_leases();
            }
            clock.sleep(self.config.lease_check).await;
        }
    }

    /// Sends pending offers, pings the other nodes, and submits a lease update if one is due.
    fn check_leases(self: &Arc<Self>) {
        let (bytes, leases) = self.leases.get();
        self.offer(&leases);
        let now = self.host.clock().wall();
        let mono = self.host.now();
        let others = (1..=self.layout.nodes).filter(|id| *id != self.me);
        self.failure_detector.ping(mono, others, (&self.thread, &self.links));
        let params = RenewalParams {
            interval: self.config.lease_interval,
            partitions: self.layout.partitions,
            replicas: &|partition| self.layout.replicas(partition).collect(),
            is_alive: &|node| node == self.me || self.failure_detector.is_alive(node, mono),
            reassign_early: self.host.planted(Plant("lease_passed_early")),
        };
        let next = leases.renewed(now, &params, &self.offer_responses.lock());
        let Some((next, expired)) = next else { return };
        for (partition, candidate) in expired {
            // While an update is pending, every check finds the same expired leases.
            let token = leases.0[partition as usize].token;
            if self.reported_expired.lock().insert(partition, token) != Some(token) {
                self.host.emit(GridEvent::LeaseExpired { partition, candidate });
            }
        }
        // The id is unique: only one node leads at a time, and it checks at most once per instant.
        let number = now.0 ^ self.me << 56;
        let times = if self.host.planted(Plant("leases_asked_twice")) { 2 } else { 1 };
        for time in 0..times {
            let swap = meta::swap(number + time, &bytes, &next.encode());
            let this = self.clone();
            drop(self.thread.spawn("grid_lease", async move { this.submit_update(swap).await }));
        }
    }

    async fn submit_update(&self, swap: Bytes) {
        let clock = self.host.clock();
        let began = clock.now();
        let outcome = self.client.call(&Proposal::without_body(swap)).await;
        let took = clock.now().since(began);
        let took_ns = nanos(took);
        let interval_ns = nanos(self.config.lease_interval);
        let succeeded = outcome.as_ref().is_ok_and(|response| meta::swapped(response));
        let known_ns = succeeded.then(|| nanos(self.leases.changed_at().since(began)));
        self.host.emit(GridEvent::LeaseAsked { took_ns, known_ns });
        match outcome {
            Ok(_) => {
                if took > self.config.lease_interval {
                    self.host.emit(GridEvent::LeaseSlow { took_ns, interval_ns });
                }
                if !succeeded {
                    self.host.emit(GridEvent::LeaseOutdated);
                }
            }
            Err(_) => self.host.emit(GridEvent::LeaseFailed),
        }
    }

    /// Sends each unaccepted lease offer to its candidate.
    fn offer(self: &Arc<Self>, leases: &Leases) {
        for (partition, lease) in (0..).zip(&leases.0).filter(|(_, lease)| !lease.accepted) {
            let responded = self
                .offer_responses
                .lock()
                .get(&partition)
                .is_some_and(|offer_response| offer_response.0 == lease.token);
            if responded
                || self.offers_sent.lock().insert(partition, lease.token) == Some(lease.token)
            {
                continue;
            }
            let this = self.clone();
            let lease = *lease;
            drop(self.thread.spawn("grid_offer", async move {
                let request = Request::Grant { partition };
                let offer_response =
                    match this.links.request(lease.holder, &request, Bytes::new()).await {
                        Ok(Reply::Done) => OfferResponse::Accepted,
                        Ok(Reply::Leader(leader)) if leader != 0 => {
                            OfferResponse::Redirected(leader)
                        }
                        _ => {
                            this.offers_sent.lock().remove(&partition);
                            return;
                        }
                    };
                this.offer_responses.lock().insert(partition, (lease.token, offer_response));
            }));
        }
    }
}
