//! Submits commands to a Raft group from any node. Each attempt goes to the presumed leader. If it
//! times out, the next attempt goes to a replica that has not timed out yet. When none is left, one
//! warning is emitted and all are retried until the retry timeout expires. A command that timed out
//! may still have been applied, and is then applied twice.
//!
//! With one replica, a single timeout makes all peers unavailable. Source: Apache Ignite 3,
//! `RaftGroupServiceImpl`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Host, InjectedBug, Mono, Mutex};
use raft_driver::{ProposeError, Raft};

use crate::Config;
use crate::event::GridEvent;
use crate::link::ConnectionPool;
use crate::timeout::AdaptiveTimeout;
use crate::wire::{GridRequest, Reply};

/// A command with its body and the body's checksum.
#[derive(Clone)]
pub(crate) struct Proposal {
    pub(crate) command: Bytes,
    pub(crate) body: Bytes,
    pub(crate) body_crc: u32,
}

impl Proposal {
    /// Creates a proposal with an empty body.
    pub(crate) fn without_body(command: Bytes) -> Proposal {
        Proposal { command, body: Bytes::new(), body_crc: 0 }
    }
}

/// Why an attempt failed.
enum AttemptError {
    /// The peer is not the leader. Holds the leader's id, or 0 if unknown.
    NotLeader(u64),
    /// The same peer can be retried.
    Retry,
    /// The peer timed out or is unreachable.
    NoResponse,
}

/// The retry timeout expired before any attempt succeeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RetryTimedOut;

#[derive(Debug)]
struct RaftGroupClientState {
    timeout: AdaptiveTimeout,
    /// The peer for the next attempt.
    next_peer: u64,
    unresponsive_peers: BTreeSet<u64>,
    warned_unavailable: bool,
    failover_count: u64,
}

/// A client for one Raft group.
pub(crate) struct RaftGroupClient {
    host: Host,
    me: u64,
    group: u32,
    /// This node's replica, if it has one.
    local_raft: Option<Raft>,
    replica_ids: Vec<u64>,
    connection_pool: Arc<ConnectionPool>,
    state: Mutex<RaftGroupClientState>,
    /// The time limit for all attempts together.
    retry_timeout: Duration,
    retry_delay: Duration,
}

impl RaftGroupClient {
    pub(crate) fn new(
        (host, me, pool): (&Host, u64, &Arc<ConnectionPool>),
        config: &Config,
        group: u32,
        replica_ids: Vec<u64>,
        local_raft: Option<Raft>,
    ) -> RaftGroupClient {
        let retry_timeout = config.retry_timeout;
        let timeout = AdaptiveTimeout::new(config.response_timeout, retry_timeout, host.now());
        let next_peer = if replica_ids.contains(&me) { me } else { replica_ids[0] };
        let state = Mutex::new(RaftGroupClientState {
            timeout,
            next_peer,
            unresponsive_peers: BTreeSet::new(),
            warned_unavailable: false,
            failover_count: 0,
        });
        RaftGroupClient {
            host: host.clone(),
            me,
            group,
            local_raft,
            replica_ids,
            connection_pool: pool.clone(),
            state,
            retry_timeout,
            retry_delay: config.retry_delay,
        }
    }

    /// The ids of the group's members.
    pub(crate) fn replica_ids(&self) -> impl Iterator<Item = u64> + '_ {
        self.replica_ids.iter().copied()
    }

    /// Submits a command to the group and returns the state machine's response.
    pub(crate) async fn submit(&self, proposal: &Proposal) -> Result<Bytes, RetryTimedOut> {
        let clock = self.host.clock();
        let deadline = clock.now() + self.retry_timeout;
        loop {
            let began = clock.now();
            if began >= deadline {
                return Err(RetryTimedOut);
            }
            let (peer, wait) = {
                let mut state = self.state.lock();
                (state.next_peer, state.timeout.next_timeout(began).min(deadline.since(began)))
            };
            let outcome = clock.timeout(wait, self.try_peer(peer, proposal)).await;
            match outcome.unwrap_or(Err(AttemptError::NoResponse)) {
                Ok(response) => {
                    let mut state = self.state.lock();
                    state.timeout.record_latency(clock.now().since(began));
                    state.unresponsive_peers.clear();
                    return Ok(response);
                }
                Err(AttemptError::NotLeader(leader)) if leader != 0 && leader != peer => {
                    self.state.lock().next_peer = leader;
                }
                Err(AttemptError::NotLeader(_) | AttemptError::Retry) => {
                    self.sleep_before_retry(deadline).await
                }
                Err(AttemptError::NoResponse) => {
                    if self.fail_over(peer) {
                        self.sleep_before_retry(deadline).await;
                    }
                }
            }
        }
    }

    async fn sleep_before_retry(&self, deadline: Mono) {
        let clock = self.host.clock();
        clock.sleep(self.retry_delay.min(deadline.since(clock.now()))).await;
    }

    /// Marks `peer` as unresponsive and picks the next peer. Returns true if all replicas are
    /// unresponsive.
    fn fail_over(&self, peer: u64) -> bool {
        let mut state = self.state.lock();
        state.timeout.back_off();
        state.unresponsive_peers.insert(peer);
        let left: Vec<u64> = self
            .replica_ids
            .iter()
            .copied()
            .filter(|id| !state.unresponsive_peers.contains(id))
            .collect();
        if left.is_empty() {
            state.unresponsive_peers.clear();
            let repeat_warning = self.host.is_bug_enabled(InjectedBug("unavailable_said_again"));
            if !std::mem::replace(&mut state.warned_unavailable, true) || repeat_warning {
                self.host.emit(GridEvent::PeersUnavailable { group: self.group });
            }
            return true;
        }
        state.warned_unavailable = false;
        state.failover_count += 1;
        let key = u64::from(self.group) << 32 | state.failover_count;
        state.next_peer = left[self.host.rng("peer", key).below(left.len() as u64) as usize];
        false
    }

    async fn try_peer(&self, peer: u64, proposal: &Proposal) -> Result<Bytes, AttemptError> {
        let Proposal { command, body, body_crc } = proposal;
        match &self.local_raft {
            Some(raft) if peer == self.me => {
                match propose_locally(raft, self.group, command, body.clone(), *body_crc).await {
                    Ok(response) => Ok(response),
                    Err(ProposeError::NotLeader { leader }) => Err(AttemptError::NotLeader(leader)),
                    Err(ProposeError::Dropped | ProposeError::Stopped) => Err(AttemptError::Retry),
                }
            }
            _ => {
                let request = GridRequest::Propose { group: self.group, command: command.clone() };
                match self.connection_pool.request(peer, &request, body.clone()).await {
                    Ok(Reply::Applied(response)) => Ok(response),
                    Ok(Reply::NotLeader(leader)) => Err(AttemptError::NotLeader(leader)),
                    Ok(_) => Err(AttemptError::Retry),
                    Err(_) => Err(AttemptError::NoResponse),
                }
            }
        }
    }
}

/// Proposes a command to the local replica and waits for the result.
pub(crate) async fn propose_locally(
    raft: &Raft,
    group: u32,
    context: &[u8],
    body: Bytes,
    crc: u32,
) -> Result<Bytes, ProposeError> {
    let (sender, outcome) = tokio::sync::oneshot::channel();
    raft.propose_with_callback(group, context, body, crc, move |outcome| {
        let _ = sender.send(outcome);
    });
    outcome.await.unwrap_or(Err(ProposeError::Stopped)).map(|applied| applied.reply)
}
