//! Loads: who asks for what. A workload is an async function of one client; it knows the node's client
//! library and nothing of the faults. What it asks and what it is told it records through its own host.
//! What a run's load remembers dies with the run: a workload makes a new load for each.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use host::settings::Setting;
use host::{Host, Members};

use crate::event::{ClientEvent, OpEnd};
use crate::mask::Mask;
use crate::shared::Shared;
pub use crate::world::{Urge, Urges};

/// A boxed future of a client.
pub type ClientFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A load as a scenario describes it.
pub trait Workload: Send + Sync {
    /// How many clients it has; each gets a host of its own.
    fn clients(&self) -> u64;
    /// The load of one run; what it remembers ends with the run.
    fn start(&self) -> Arc<dyn Load>;
    /// Whether it runs to its end before the others, the faults and the measures begin.
    fn comes_before(&self) -> bool {
        false
    }
}

/// A workload of which a scenario says `before`.
pub(crate) struct Before(pub Arc<dyn Workload>);

impl Workload for Before {
    fn clients(&self) -> u64 {
        self.0.clients()
    }

    fn start(&self) -> Arc<dyn Load> {
        self.0.start()
    }

    fn comes_before(&self) -> bool {
        true
    }
}

/// A node's host as a parameter: `n3` is 3, and nothing is 0. A scenario refuses one that it does not have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Named(pub u64);

impl Setting for Named {
    const KIND: &'static str = "host";

    fn parse(text: &str, _: &'static str) -> Result<Named, String> {
        let number = text.trim().strip_prefix('n').and_then(|n| n.parse().ok()).filter(|n| *n > 0);
        let number = number.or(text.is_empty().then_some(0));
        number.map(Named).ok_or_else(|| format!("`{text}` is no host; write for example n3"))
    }

    fn show(&self) -> String {
        if self.0 == 0 { String::new() } else { format!("n{}", self.0) }
    }
}

/// The load of one run.
pub trait Load: Send + Sync {
    /// One client's load; ends when it has asked for all it wants.
    fn load(self: Arc<Self>, client: Client) -> ClientFuture;
    /// One client's reading back after the blackout of what it was promised.
    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture;
    /// How long a client retries reading back. The run waits this long in addition to `settle`.
    fn read_back_timeout(&self) -> Duration {
        Duration::ZERO
    }
    /// Why this load tested nothing, if that is so: "the group `billing` read no record of `orders`".
    /// Asked after the run; an answer makes the run `vacuous`.
    fn untested(&self) -> Option<String> {
        None
    }
}

/// One client: its machine, its number, and the cluster it talks to.
#[derive(Clone)]
pub struct Client {
    /// The client's own machine.
    pub host: Host,
    /// Counted from 0 within the run.
    pub number: u64,
    /// Counted from 0 within the workload.
    pub index: u64,
    /// The cluster.
    pub members: Members,
    /// Operations that the plan leaves out.
    pub(crate) mask: Arc<Mask>,
    pub(crate) shared: Shared,
    /// Among the run's hosts.
    pub(crate) at: usize,
}

/// Lets [`Load::untested`] distinguish a load that faults starved from one that could never make progress.
#[derive(Clone, Copy)]
pub struct RunProbe(Shared);

impl RunProbe {
    /// The topics that clients have passed to [`Client::declare_topic`], sorted.
    pub fn topics(self) -> Vec<String> {
        self.0.world_if_any().map_or(Vec::new(), |world| world.progress.topics())
    }

    /// Whether any injected fault has had an effect so far.
    pub fn faults_had_effect(self) -> bool {
        self.0.world_if_any().is_some_and(|world| world.env.faults.any_effect())
    }
}

impl Client {
    /// A client on a real machine, of the only workload there is. No plan leaves anything out and no fault
    /// urges it; a load that waits for an [`event`](Client::event) of others cannot run there.
    pub fn real(host: Host, members: Members, number: u64) -> Client {
        let mask = Arc::default();
        let shared = Shared::empty();
        Client { host, number, index: number, members, mask, shared, at: 0 }
    }

    /// Whether the plan leaves this operation out (an artifact that was shrunk).
    pub fn skips(&self, op: u64) -> bool {
        self.mask.skips(self.number, op)
    }

    /// To what faults urge this client now. To ask is to follow: it is an effect of the latest of them.
    pub fn urges(&self) -> Urges {
        let Some(mut world) = self.shared.world_if_any() else { return Urges::default() };
        world.env.faults.follow_urges(self.at)
    }

    /// A handle for [`Load::untested`]. What a client does must not depend on it.
    pub fn probe(&self) -> RunProbe {
        RunProbe(self.shared)
    }

    /// Declares that this client is going to write to `topic`, whether or not it will succeed.
    pub fn declare_topic(&self, topic: &str) {
        if let Some(mut world) = self.shared.world_if_any() {
            world.progress.declare_topic(topic);
        }
    }

    /// Completes with the next event, from now on, that has one of these words. A client that is on no
    /// node's side of a connection can wait so for what nodes and their machines record.
    pub fn event(&self, words: &'static [&'static str]) -> impl Future<Output = ()> + Send + use<> {
        let shared = self.shared;
        let place = shared.history().awaited.begin(words);
        std::future::poll_fn(move |cx| shared.history().awaited.poll(place, cx))
    }

    /// Records a request.
    pub fn invoked(&self, op: u64, kind: &'static str, key: &str, value: u64) {
        let key = key.to_string();
        self.host.emit(ClientEvent::Invoked { client: self.number, op, kind, key, value });
    }

    /// Records which version an operation wants its key to have. Comes right after its request.
    pub fn expects(&self, op: u64, version: u64) {
        self.host.emit(ClientEvent::Expects { client: self.number, op, version });
    }

    /// Records an outcome.
    pub fn returned(&self, op: u64, end: OpEnd, version: u64, value: u64) {
        self.host.emit(ClientEvent::Returned { client: self.number, op, end, version, value });
    }

    /// Records what an operation found at a key: (version, value). Comes before its outcome.
    pub fn read(&self, op: u64, key: &str, found: Option<(u64, u64)>) {
        let key = key.to_string();
        self.host.emit(ClientEvent::Read { client: self.number, op, key, found });
    }

    /// Records what a key reads as after the blackout: (version, value).
    pub fn read_back(&self, key: &str, found: Option<(u64, u64)>) {
        let key = key.to_string();
        self.host.emit(ClientEvent::ReadBack { client: self.number, key, found });
    }

    /// Records that a key could not be read after the blackout.
    pub fn read_back_failed(&self, key: &str) {
        let key = key.to_string();
        self.host.emit(ClientEvent::ReadBackFailed { client: self.number, key });
    }
}
