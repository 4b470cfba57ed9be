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

use crate::link::Links;
use crate::wire::Request;

/// A node is considered dead after this long without a response, or after three ping intervals if
/// that is longer.
const SILENCE: Duration = Duration::from_secs(3);

#[derive(Default)]
struct State {
    /// When this node last sent pings.
    asked: Mono,
    since: Mono,
    heard: BTreeMap<u64, Mono>,
    /// The nodes with an outstanding ping.
    open: BTreeMap<u64, ()>,
}

/// Tracks which other nodes respond to this node's pings.
pub(crate) struct Alive {
    silence: Duration,
    state: Mutex<State>,
}

impl Alive {
    /// Creates a detector for nodes that are pinged once per `interval`.
    pub(crate) fn new(every: Duration) -> Alive {
        Alive { silence: SILENCE.max(every * 3), state: Mutex::default() }
    }

    /// Pings each of `nodes` that has no outstanding ping.
    pub(crate) fn ask(
        self: &Arc<Self>,
        now: Mono,
        nodes: impl Iterator<Item = u64>,
        (thread, links): (&Thread, &Arc<Links>),
    ) {
        {
            let mut state = self.state.lock();
            if now.since(state.asked) > self.silence {
                state.since = now;
            }
            state.asked = now;
        }
        for node in nodes {
            if self.state.lock().open.insert(node, ()).is_some() {
                continue;
            }
            let own = self.clone();
            let links = links.clone();
            drop(thread.spawn("grid_alive", async move {
                let answer = links.ask(node, &Request::Primaries, Bytes::new()).await;
                let mut state = own.state.lock();
                state.open.remove(&node);
                if answer.is_ok() {
                    let asked = state.asked;
                    state.heard.insert(node, asked);
                }
            }));
        }
    }

    /// Returns whether `node` is considered alive.
    pub(crate) fn is(&self, node: u64, now: Mono) -> bool {
        let state = self.state.lock();
        let heard = state.heard.get(&node).copied().unwrap_or_default();
        now.since(heard.max(state.since)) < self.silence
    }
}
