//! One directed link: its model, its jitter and its faults, keyed by plan entry.
//!
//! When faults overlap, latencies add up, and the highest loss and the lowest bandwidth apply. Not
//! modelled: loss of control packets (connection requests, resets).

use std::collections::VecDeque;

use host::unit::{Rate, Ratio, millis, show_rate, show_ratio};

use crate::Time;
use crate::draw::Jitter;
use crate::model::link::{Fate, Link as LinkModel, LinkParams};
use crate::model::overlaps::Overlaps;
use crate::world::env::Env;
use crate::world::packet::Packet;

/// The header overhead of each packet, in bytes.
const HEADER_BYTES: u64 = 70;

/// The sending and the receiving host.
pub(super) type Route = (usize, usize);

/// The extra latency and the bandwidth limit that a fault puts on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slowdown {
    pub extra_latency_ns: u64,
    /// The bandwidth limit, or zero for no limit.
    pub bandwidth: Rate,
}

/// The effect that a fault has on a fraction of a link's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageFaultKind {
    /// Affected messages arrive a second time, at most `within_ns` later.
    Duplicate { fraction: Ratio, within_ns: u64 },
    /// Affected messages arrive at most `by_ns` late.
    Delay { fraction: Ratio, by_ns: u64 },
    /// One byte of each affected message changes. The link layer's checksum detects the fraction
    /// `caught` of these.
    Corrupt { fraction: Ratio, caught: Ratio },
    /// Affected messages of one class are dropped. `class` is an id from `Network::class_id`.
    Drop { class: usize, fraction: Ratio },
}

/// A fault that affects individual messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MessageFault {
    pub plan_entry: usize,
    /// The key of the fault's random streams.
    pub key: u64,
    pub kind: MessageFaultKind,
}

/// A packet or reset that stays on a held link until the fault releases it.
pub(super) enum Parked {
    /// A packet, with the endpoint that sent it.
    Packet(usize, Packet),
    /// A reset, with the endpoint that sent it.
    Reset(usize),
}

/// A directed link.
pub(super) struct Link {
    model: LinkModel,
    jitter: Jitter,
    connections: u64,
    partitions: Overlaps<()>,
    holds: Overlaps<()>,
    parked: VecDeque<Parked>,
    /// The faults that make a middlebox forget the connections that existed when they began.
    forgets: Overlaps<()>,
    slowdowns: Overlaps<Slowdown>,
    /// The loss rate and the end time of each loss fault.
    losses: Overlaps<(Ratio, Time)>,
    message_faults: Overlaps<MessageFault>,
    /// The millisecond and the ordinal of the last message sent during a message fault.
    last_message: (u64, u64),
}

/// Traffic. `route` is always this link's own route.
impl Link {
    pub fn new(params: LinkParams) -> Link {
        Link {
            model: LinkModel::new(params),
            jitter: Jitter::default(),
            connections: 0,
            partitions: Overlaps::default(),
            holds: Overlaps::default(),
            parked: VecDeque::new(),
            forgets: Overlaps::default(),
            slowdowns: Overlaps::default(),
            losses: Overlaps::default(),
            message_faults: Overlaps::default(),
            last_message: (0, 0),
        }
    }

    pub fn model(&self) -> &LinkModel {
        &self.model
    }

    /// Counts a new connection, and returns its number.
    pub fn add_connection(&mut self) -> u64 {
        self.connections += 1;
        self.connections
    }

    fn sample(&mut self, env: &Env, route: Route) -> u64 {
        self.jitter.draw(&env.draws, "link", env.hosts.link_identity(route), env.now())
    }

    /// Samples the latency of a control packet.
    pub fn latency(&mut self, env: &Env, route: Route) -> Time {
        let sample = self.sample(env, route);
        self.model.law.latency.at(sample) + self.model.extra_latency_ns
    }

    /// Sends a stream packet, retransmitting it for as long as it is lost. Returns `None` if that
    /// would take `timeout_ns` or longer.
    #[inline]
    pub fn transmit(
        &mut self,
        env: &mut Env,
        route: Route,
        bytes: u64,
        timeout_ns: impl FnOnce(&Env) -> Time,
    ) -> Option<Fate> {
        let now = env.now();
        let latency = self.sample(env, route);
        let lossy = self.model.loss_at(now).0 > 0;
        let loss = if lossy { self.sample(env, route) } else { u64::MAX };
        self.count_effects(env, loss);
        if lossy && self.model.lost_for(now, loss) >= timeout_ns(env) {
            return None;
        }
        Some(self.model.transmit(now, bytes + HEADER_BYTES, latency, loss))
    }

    pub fn transmit_datagram(&mut self, env: &mut Env, route: Route, bytes: u64) -> Fate {
        let latency = self.sample(env, route);
        let loss = self.sample(env, route);
        self.count_effects(env, loss);
        self.model.transmit_datagram(env.now(), bytes + HEADER_BYTES, latency, loss)
    }

    /// Counts the delay and the loss of a packet as effects of the faults that cause them.
    fn count_effects(&self, env: &mut Env, loss: u64) {
        if self.model.is_cut() {
            return;
        }
        let now = env.now();
        env.faults.count_effect(self.slowdowns.latest());
        env.faults.count_effect(self.losses.latest().filter(|_| self.model.loses(now, loss)));
    }

    /// Counts a blocked packet as an effect. `forgotten` is the plan entry that made a middlebox
    /// forget the packet's connection, if any.
    pub fn count_blocked(&self, env: &mut Env, forgotten: Option<usize>) {
        env.faults.count_effect(self.partitions.latest().or(forgotten).or(self.holds.latest()));
    }

    /// Returns the active message faults, and the key of their random samples for the next message.
    pub fn next_message(&mut self, now: Time) -> (Vec<MessageFault>, u64) {
        if self.message_faults.is_empty() {
            return (Vec::new(), 0);
        }
        let ms = now / 1_000_000;
        let ordinal = if self.last_message.0 == ms { self.last_message.1 + 1 } else { 0 };
        self.last_message = (ms, ordinal);
        (self.message_faults.all().collect(), ms << 24 | ordinal)
    }
}

/// Faults. If a method that ends a fault returns a `bool`, it is true if the plan entry had that
/// fault on this link.
impl Link {
    pub fn is_held(&self) -> bool {
        !self.holds.is_empty()
    }

    pub fn is_blocked(&self) -> bool {
        self.model.is_cut() || self.is_held()
    }

    pub fn has_forgotten_connections(&self) -> bool {
        !self.forgets.is_empty()
    }

    pub fn partition(&mut self, plan_entry: usize) {
        self.model.cut();
        self.partitions.put(plan_entry, ());
    }

    pub fn heal(&mut self, plan_entry: usize) -> bool {
        self.partitions.take(plan_entry).map(|()| self.model.heal()).is_some()
    }

    pub fn hold(&mut self, plan_entry: usize) {
        self.holds.put(plan_entry, ());
    }

    pub fn release(&mut self, plan_entry: usize) -> bool {
        self.holds.take(plan_entry).is_some()
    }

    pub fn park(&mut self, parked: Parked) {
        self.parked.push_back(parked);
    }

    pub fn take_parked(&mut self) -> VecDeque<Parked> {
        std::mem::take(&mut self.parked)
    }

    pub fn forget(&mut self, plan_entry: usize) {
        self.forgets.put(plan_entry, ());
    }

    pub fn remember(&mut self, plan_entry: usize) -> bool {
        self.forgets.take(plan_entry).is_some()
    }

    pub fn slow(&mut self, plan_entry: usize, slowdown: Slowdown) {
        self.slowdowns.put(plan_entry, slowdown);
        self.apply_slowdowns();
    }

    pub fn unslow(&mut self, plan_entry: usize) {
        self.slowdowns.take(plan_entry);
        self.apply_slowdowns();
    }

    fn apply_slowdowns(&mut self) {
        self.model.extra_latency_ns = self.slowdowns.all().map(|slow| slow.extra_latency_ns).sum();
        let base = self.model.law.bandwidth;
        let limits = self.slowdowns.all().map(|slow| slow.bandwidth).filter(|rate| rate.0 > 0);
        self.model.bandwidth =
            limits.min().map(|rate| if base.0 > 0 { rate.min(base) } else { rate });
    }

    pub fn begin_loss(&mut self, plan_entry: usize, fraction: Ratio, until: Time) {
        self.losses.put(plan_entry, (fraction, until));
        self.model.lossy = self.losses.all().collect();
    }

    pub fn end_loss(&mut self, plan_entry: usize) {
        self.losses.take(plan_entry);
        self.model.lossy = self.losses.all().collect();
    }

    pub fn message_faults(&self) -> &Overlaps<MessageFault> {
        &self.message_faults
    }

    pub fn begin_message_fault(&mut self, fault: MessageFault) {
        self.message_faults.put(fault.plan_entry, fault);
    }

    pub fn end_message_fault(&mut self, plan_entry: usize) -> bool {
        self.message_faults.take(plan_entry).is_some()
    }

    /// Returns a human-readable list of the link's faults, or an empty string if there are none.
    pub fn describe_faults(&self) -> String {
        let mut faults = Vec::new();
        if self.model.is_cut() {
            faults.push("partitioned".to_string());
        }
        if self.model.extra_latency_ns > 0 {
            faults.push(format!("{} ms extra latency", millis(self.model.extra_latency_ns)));
        }
        if let Some(rate) = self.model.bandwidth {
            faults.push(format!("limited to {}", show_rate(rate)));
        }
        if let Some((loss, _)) = self.model.lossy.iter().max() {
            faults.push(format!("{} packet loss", show_ratio(*loss)));
        }
        faults.join(", ")
    }
}
