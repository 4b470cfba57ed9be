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
use host::{Host, Mono, Mutex, Plant};
use raft_driver::{ProposeError, Raft};

use crate::Config;
use crate::event::GridEvent;
use crate::link::Links;
use crate::patience::Patience;
use crate::wire::{Reply, Request};

/// A command with its body and the body's checksum.
#[derive(Clone)]
pub(crate) struct Told {
    pub(crate) context: Bytes,
    pub(crate) body: Bytes,
    pub(crate) crc: u32,
}

impl Told {
    /// Creates a proposal with an empty body.
    pub(crate) fn short(context: Bytes) -> Told {
        Told { context, body: Bytes::new(), crc: 0 }
    }
}

/// Why an attempt failed.
enum Missed {
    /// The peer is not the leader. Holds the leader's id, or 0 if unknown.
    Elsewhere(u64),
    /// The same peer can be retried.
    Later,
    /// The peer timed out or is unreachable.
    Silent,
}

/// The retry timeout expired before any attempt succeeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GaveUp;

#[derive(Debug)]
struct State {
    patience: Patience,
    /// The peer for the next attempt.
    peer: u64,
    silent: BTreeSet<u64>,
    said: bool,
    draws: u64,
}

/// A client for one Raft group.
pub(crate) struct Caller {
    host: Host,
    me: u64,
    group: u32,
    /// This node's replica, if it has one.
    raft: Option<Raft>,
    replicas: Vec<u64>,
    links: Arc<Links>,
    state: Mutex<State>,
    /// The time limit for all attempts together.
    budget: Duration,
    delay: Duration,
}

impl Caller {
    pub(crate) fn new(
        (host, me, links): (&Host, u64, &Arc<Links>),
        config: &Config,
        group: u32,
        replicas: Vec<u64>,
        raft: Option<Raft>,
    ) -> Caller {
        let budget = config.retry_timeout;
        let delay = config.retry_delay;
        let patience = Patience::new(config.response_timeout, budget, host.now());
        let peer = if replicas.contains(&me) { me } else { replicas[0] };
        let silent = BTreeSet::new();
        let said = false;
        let draws = 0;
        let state = Mutex::new(State { patience, peer, silent, said, draws });
        let host = host.clone();
        let links = links.clone();
        Caller { host, me, group, raft, replicas, links, state, budget, delay }
    }

    /// The ids of the group's members.
    pub(crate) fn replicas(&self) -> impl Iterator<Item = u64> + '_ {
        self.replicas.iter().copied()
    }

    /// Submits a command to the group and returns the state machine's response.
    pub(crate) async fn call(&self, told: &Told) -> Result<Bytes, GaveUp> {
        let clock = self.host.clock();
        let until = clock.now() + self.budget;
        loop {
            let began = clock.now();
            if began >= until {
                return Err(GaveUp);
            }
            let (peer, wait) = {
                let mut state = self.state.lock();
                (state.peer, state.patience.wait(began).min(until.since(began)))
            };
            let outcome = clock.within(wait, self.attempt(peer, told)).await;
            match outcome.unwrap_or(Err(Missed::Silent)) {
                Ok(answer) => {
                    let mut state = self.state.lock();
                    state.patience.answered(clock.now().since(began));
                    state.silent.clear();
                    return Ok(answer);
                }
                Err(Missed::Elsewhere(leader)) if leader != 0 && leader != peer => {
                    self.state.lock().peer = leader;
                }
                Err(Missed::Elsewhere(_) | Missed::Later) => self.pause(until).await,
                Err(Missed::Silent) => {
                    if self.turn_from(peer) {
                        self.pause(until).await;
                    }
                }
            }
        }
    }

    async fn pause(&self, until: Mono) {
        let clock = self.host.clock();
        clock.sleep(self.delay.min(until.since(clock.now()))).await;
    }

    /// Marks `peer` as unresponsive and picks the next peer. Returns true if all replicas are
    /// unresponsive.
    fn turn_from(&self, peer: u64) -> bool {
        let mut state = self.state.lock();
        state.patience.given_up();
        state.silent.insert(peer);
        let left: Vec<u64> =
            self.replicas.iter().copied().filter(|id| !state.silent.contains(id)).collect();
        if left.is_empty() {
            state.silent.clear();
            let again = self.host.planted(Plant("unavailable_said_again"));
            if !std::mem::replace(&mut state.said, true) || again {
                self.host.emit(GridEvent::PeersUnavailable { group: self.group });
            }
            return true;
        }
        state.said = false;
        state.draws += 1;
        let key = u64::from(self.group) << 32 | state.draws;
        state.peer = left[self.host.rng("peer", key).below(left.len() as u64) as usize];
        false
    }

    async fn attempt(&self, peer: u64, told: &Told) -> Result<Bytes, Missed> {
        let Told { context, body, crc } = told;
        match &self.raft {
            Some(raft) if peer == self.me => {
                match propose(raft, self.group, context, body.clone(), *crc).await {
                    Ok(answer) => Ok(answer),
                    Err(ProposeError::NotLeader { leader }) => Err(Missed::Elsewhere(leader)),
                    Err(ProposeError::Dropped | ProposeError::Stopped) => Err(Missed::Later),
                }
            }
            _ => {
                let request = Request::Command { group: self.group, context: context.clone() };
                match self.links.ask(peer, &request, body.clone()).await {
                    Ok(Reply::Applied(answer)) => Ok(answer),
                    Ok(Reply::Leader(leader)) => Err(Missed::Elsewhere(leader)),
                    Ok(_) => Err(Missed::Later),
                    Err(_) => Err(Missed::Silent),
                }
            }
        }
    }
}

/// Proposes a command to the local replica and waits for the result.
pub(crate) async fn propose(
    raft: &Raft,
    group: u32,
    context: &[u8],
    body: Bytes,
    crc: u32,
) -> Result<Bytes, ProposeError> {
    let (tell, outcome) = tokio::sync::oneshot::channel();
    raft.propose_with(group, context, body, crc, move |outcome| {
        let _ = tell.send(outcome);
    });
    outcome.await.unwrap_or(Err(ProposeError::Stopped)).map(|applied| applied.reply)
}
