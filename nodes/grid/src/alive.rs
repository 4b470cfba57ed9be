//! Who is there: the node that leads the metastorage asks all others every time that it looks at the
//! leases, and takes who has not answered for some seconds for gone. Leases of such a node are not
//! prolonged. A node that only seems gone keeps its leases until they end, so nobody is primary beside
//! it.
//!
//! Left out: gossip; here one node asks, and takes its own word. Source: the membership protocol beneath
//! Apache Ignite 3, which takes as long.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Mono, Mutex, Thread};

use crate::link::Links;
use crate::wire::Request;

/// Who has not answered for so long is gone, or for three questions if those are far apart.
const SILENCE: Duration = Duration::from_secs(3);

#[derive(Default)]
struct State {
    /// When this node last asked, and from when on it has done so without a break.
    asked: Mono,
    since: Mono,
    heard: BTreeMap<u64, Mono>,
    /// Who has a question to answer.
    open: BTreeMap<u64, ()>,
}

/// The other nodes, as this one hears them.
pub(crate) struct Alive {
    silence: Duration,
    state: Mutex<State>,
}

impl Alive {
    /// Nobody has been heard yet; all are asked every so often.
    pub(crate) fn new(every: Duration) -> Alive {
        Alive { silence: SILENCE.max(every * 3), state: Mutex::default() }
    }

    /// Asks these nodes whether they are there.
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

    /// Whether a node is there, as far as anybody can say.
    pub(crate) fn is(&self, node: u64, now: Mono) -> bool {
        let state = self.state.lock();
        let heard = state.heard.get(&node).copied().unwrap_or_default();
        now.since(heard.max(state.since)) < self.silence
    }
}
