//! The failure detector. The metastorage leader pings all other nodes at every lease check, and
//! considers a node dead after a few seconds without a response. A dead node's leases are not
//! renewed. They stay valid until they expire, so a false suspicion never creates a second primary.
//!
//! Not modelled: gossip. One node pings and decides alone. Source: the membership protocol of
//! Apache Ignite 3, which has the same detection time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Mono, Mutex, Thread};

use crate::link::ConnectionPool;
use crate::wire::GridRequest;

/// A node is considered dead after this long without a response, or after three ping intervals if
/// that is longer.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Default)]
struct PingState {
    /// When this node last sent pings.
    last_ping: Mono,
    pinging_since: Mono,
    last_seen: BTreeMap<u64, Mono>,
    /// The nodes with an outstanding ping.
    awaiting_reply: BTreeMap<u64, ()>,
}

/// Tracks which other nodes respond to this node's pings.
pub(crate) struct FailureDetector {
    timeout: Duration,
    state: Mutex<PingState>,
}

impl FailureDetector {
    /// Creates a detector for nodes that are pinged once per `interval`.
    pub(crate) fn new(interval: Duration) -> FailureDetector {
        FailureDetector { timeout: FAILURE_TIMEOUT.max(interval * 3), state: Mutex::default() }
    }

    /// Pings each of `nodes` that has no outstanding ping.
    pub(crate) fn ping(
        self: &Arc<Self>,
        now: Mono,
        nodes: impl Iterator<Item = u64>,
        (thread, pool): (&Thread, &Arc<ConnectionPool>),
    ) {
        {
            let mut state = self.state.lock();
            if now.since(state.last_ping) > self.timeout {
                state.pinging_since = now;
            }
            state.last_ping = now;
        }
        for node in nodes {
            if self.state.lock().awaiting_reply.insert(node, ()).is_some() {
                continue;
            }
            let this = self.clone();
            let pool = pool.clone();
            drop(thread.spawn("grid_alive", async move {
                let response = pool.request(node, &GridRequest::GetPrimaries, Bytes::new()).await;
                let mut state = this.state.lock();
                state.awaiting_reply.remove(&node);
                if response.is_ok() {
                    let last_ping = state.last_ping;
                    state.last_seen.insert(node, last_ping);
                }
            }));
        }
    }

    /// Returns whether `node` is considered alive.
    pub(crate) fn is_alive(&self, node: u64, now: Mono) -> bool {
        let state = self.state.lock();
        let last_seen = state.last_seen.get(&node).copied().unwrap_or_default();
        now.since(last_seen.max(state.pinging_since)) < self.timeout
    }
}
