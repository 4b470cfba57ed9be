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
use host::{Host, InjectedBug, Mutex, Thread};
use raft_driver::Raft;

use crate::Config;
use crate::call::{Proposal, RaftGroupClient};
use crate::event::GridEvent;
use crate::lease::{LeaseRenewalInputs, Leases, OfferResponse, OfferResponses};
use crate::link::ConnectionPool;
use crate::liveness::FailureDetector;
use crate::meta::{self, LocalLeases};
use crate::placement::{META_GROUP_ID, PartitionLayout};
use crate::wire::{GridRequest, Reply};

/// The state of the lease renewal loop.
pub(crate) struct LeaseUpdater {
    pub(crate) host: Host,
    pub(crate) thread: Thread,
    pub(crate) me: u64,
    pub(crate) config: Config,
    pub(crate) layout: PartitionLayout,
    pub(crate) meta_raft: Raft,
    pub(crate) leases: Arc<LocalLeases>,
    pub(crate) connection_pool: Arc<ConnectionPool>,
    pub(crate) meta_client: RaftGroupClient,
    pub(crate) offer_responses: Mutex<OfferResponses>,
    /// For each partition, the token of the last lease reported as expired.
    pub(crate) reported_expired_tokens: Mutex<BTreeMap<u32, u64>>,
    pub(crate) sent_offer_tokens: Mutex<BTreeMap<u32, u64>>,
    pub(crate) failure_detector: Arc<FailureDetector>,
}

impl LeaseUpdater {
    /// Runs the loop for as long as the node runs.
    pub(crate) async fn run(self: Arc<Self>) {
        let clock = self.host.clock();
        loop {
            if self.meta_raft.leader(META_GROUP_ID) == self.me {
                self.check_leases();
            }
            clock.sleep(self.config.lease_check).await;
        }
    }

    /// Sends pending offers, pings the other nodes, and submits a lease update if one is due.
    fn check_leases(self: &Arc<Self>) {
        let (bytes, leases) = self.leases.get();
        self.send_offers(&leases);
        let now = self.host.clock().wall();
        let mono = self.host.now();
        let others = (1..=self.layout.node_count).filter(|id| *id != self.me);
        self.failure_detector.ping(mono, others, (&self.thread, &self.connection_pool));
        let params = LeaseRenewalInputs {
            lease_duration: self.config.lease_interval,
            partition_count: self.layout.partition_count,
            replicas_of: &|partition| self.layout.replicas_of(partition).collect(),
            is_alive: &|node| node == self.me || self.failure_detector.is_alive(node, mono),
            reassign_early: self.host.is_bug_enabled(InjectedBug("lease_passed_early")),
        };
        let next = leases.renew_if_due(now, &params, &self.offer_responses.lock());
        let Some((next, expired)) = next else { return };
        for (partition, candidate) in expired {
            // While an update is pending, every check finds the same expired leases.
            let token = leases.0[partition as usize].token;
            if self.reported_expired_tokens.lock().insert(partition, token) != Some(token) {
                self.host.emit(GridEvent::LeaseExpired { partition, candidate });
            }
        }
        // The id is unique: only one node leads at a time, and it checks at most once per instant.
        let number = now.0 ^ self.me << 56;
        let times = if self.host.is_bug_enabled(InjectedBug("leases_asked_twice")) { 2 } else { 1 };
        for time in 0..times {
            let swap = meta::encode_swap(number + time, &bytes, &next.encode());
            let this = self.clone();
            drop(self.thread.spawn("grid_lease", async move { this.submit_update(swap).await }));
        }
    }

    async fn submit_update(&self, swap: Bytes) {
        let clock = self.host.clock();
        let began = clock.now();
        let outcome = self.meta_client.submit(&Proposal::without_body(swap)).await;
        let elapsed = clock.now().since(began);
        let took_ns = nanos(elapsed);
        let interval_ns = nanos(self.config.lease_interval);
        let succeeded = outcome.as_ref().is_ok_and(|response| meta::swap_succeeded(response));
        let known_ns = succeeded.then(|| nanos(self.leases.last_change_time().since(began)));
        self.host.emit(GridEvent::LeaseAsked { took_ns, known_ns });
        match outcome {
            Ok(_) => {
                if elapsed > self.config.lease_interval {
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
    fn send_offers(self: &Arc<Self>, leases: &Leases) {
        for (partition, lease) in (0..).zip(&leases.0).filter(|(_, lease)| !lease.accepted) {
            let responded = self
                .offer_responses
                .lock()
                .get(&partition)
                .is_some_and(|offer_response| offer_response.0 == lease.token);
            if responded
                || self.sent_offer_tokens.lock().insert(partition, lease.token) == Some(lease.token)
            {
                continue;
            }
            let this = self.clone();
            let lease = *lease;
            drop(self.thread.spawn("grid_offer", async move {
                let request = GridRequest::OfferLease { partition };
                let offer_response = match this
                    .connection_pool
                    .request(lease.holder, &request, Bytes::new())
                    .await
                {
                    Ok(Reply::Done) => OfferResponse::Accepted,
                    Ok(Reply::NotLeader(leader)) if leader != 0 => {
                        OfferResponse::Redirected(leader)
                    }
                    _ => {
                        this.sent_offer_tokens.lock().remove(&partition);
                        return;
                    }
                };
                this.offer_responses.lock().insert(partition, (lease.token, offer_response));
            }));
        }
    }
}
