//! One directed link: its model, its jitter, and the faults on it, each under its line of the plan.
//!
//! Latencies add up; of losses and bandwidths the worst counts. Not modelled: loss of the kernels' own packets
//! (connection requests, resets).

use std::collections::VecDeque;

use host::unit::{Rate, Ratio, millis, show_rate, show_ratio};

use crate::Time;
use crate::draw::Weather;
use crate::model::link::{Fate, Link as LinkModel, LinkLaw};
use crate::model::overlaps::Overlaps;
use crate::world::env::Env;
use crate::world::packet::Packet;

/// The bytes of headers that a packet costs on the link besides its payload.
const HEADER_BYTES: u64 = 70;

/// The sending and the receiving host.
pub(super) type Route = (usize, usize);

/// How a fault slows a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slowdown {
    pub adds_ns: u64,
    /// Zero leaves the bandwidth as it is.
    pub bandwidth: Rate,
}

/// What a fault does to a share of the messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageFaultKind {
    /// They arrive a second time, at most `within_ns` later.
    Duplicate { share: Ratio, within_ns: u64 },
    /// They arrive at most `by_ns` late.
    Delay { share: Ratio, by_ns: u64 },
    /// A byte changes. The link layer's checksum catches the share `caught` of these.
    Corrupt { share: Ratio, caught: Ratio },
    /// Those of a class, as `Network::class_id` numbers it, are dropped.
    Drop { class: usize, share: Ratio },
}

/// A fault on single messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MessageFault {
    pub line: usize,
    /// The key of its random streams.
    pub key: u64,
    pub kind: MessageFaultKind,
}

/// What a link holds until a fault releases it.
pub(super) enum Parked {
    /// A packet that this endpoint sent.
    Packet(usize, Packet),
    /// A reset that this endpoint sent.
    Reset(usize),
}

/// A directed link.
pub(super) struct Link {
    model: LinkModel,
    jitter: Weather,
    connections: u64,
    cuts: Overlaps<()>,
    holds: Overlaps<()>,
    parked: VecDeque<Parked>,
    /// Faults under which a middlebox has forgotten the connections that existed.
    forgets: Overlaps<()>,
    slowdowns: Overlaps<Slowdown>,
    /// The share that is lost, and until when.
    losses: Overlaps<(Ratio, Time)>,
    message_faults: Overlaps<MessageFault>,
    /// The millisecond and the ordinal of the last message under such faults.
    last_message: (u64, u64),
}

/// Traffic. `route` is this link's own.
impl Link {
    pub fn new(law: LinkLaw) -> Link {
        Link {
            model: LinkModel::new(law),
            jitter: Weather::default(),
            connections: 0,
            cuts: Overlaps::default(),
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

    /// Samples the latency of one of the kernels' own packets.
    pub fn latency(&mut self, env: &Env, route: Route) -> Time {
        let sample = self.sample(env, route);
        self.model.law.latency.at(sample) + self.model.extra_latency_ns
    }

    /// Sends a packet of a stream, which is retransmitted while it is lost. `None` if that would take
    /// `timeout_ns` or longer.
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

    /// Counts a packet that did not get through as an effect. `forgotten` is the line under which its
    /// connection is forgotten.
    pub fn count_blocked(&self, env: &mut Env, forgotten: Option<usize>) {
        env.faults.count_effect(self.cuts.latest().or(forgotten).or(self.holds.latest()));
    }

    /// The faults on single messages, and the key of their samples for the next message.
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

/// Faults. A method that ends one returns whether the line had one here.
impl Link {
    pub fn is_held(&self) -> bool {
        !self.holds.is_empty()
    }

    pub fn is_silent(&self) -> bool {
        self.model.is_cut() || self.is_held()
    }

    pub fn has_forgotten_connections(&self) -> bool {
        !self.forgets.is_empty()
    }

    pub fn cut(&mut self, line: usize) {
        self.model.cut();
        self.cuts.put(line, ());
    }

    pub fn heal(&mut self, line: usize) -> bool {
        self.cuts.take(line).map(|()| self.model.heal()).is_some()
    }

    pub fn hold(&mut self, line: usize) {
        self.holds.put(line, ());
    }

    pub fn release(&mut self, line: usize) -> bool {
        self.holds.take(line).is_some()
    }

    pub fn park(&mut self, parked: Parked) {
        self.parked.push_back(parked);
    }

    pub fn take_parked(&mut self) -> VecDeque<Parked> {
        std::mem::take(&mut self.parked)
    }

    pub fn forget(&mut self, line: usize) {
        self.forgets.put(line, ());
    }

    pub fn remember(&mut self, line: usize) -> bool {
        self.forgets.take(line).is_some()
    }

    pub fn slow(&mut self, line: usize, slowdown: Slowdown) {
        self.slowdowns.put(line, slowdown);
        self.apply_slowdowns();
    }

    pub fn unslow(&mut self, line: usize) {
        self.slowdowns.take(line);
        self.apply_slowdowns();
    }

    fn apply_slowdowns(&mut self) {
        self.model.extra_latency_ns = self.slowdowns.all().map(|slow| slow.adds_ns).sum();
        let own = self.model.law.bandwidth;
        let limits = self.slowdowns.all().map(|slow| slow.bandwidth).filter(|rate| rate.0 > 0);
        self.model.bandwidth =
            limits.min().map(|rate| if own.0 > 0 { rate.min(own) } else { rate });
    }

    pub fn begin_loss(&mut self, line: usize, share: Ratio, until: Time) {
        self.losses.put(line, (share, until));
        self.model.lossy = self.losses.all().collect();
    }

    pub fn end_loss(&mut self, line: usize) {
        self.losses.take(line);
        self.model.lossy = self.losses.all().collect();
    }

    pub fn message_faults(&self) -> &Overlaps<MessageFault> {
        &self.message_faults
    }

    pub fn begin_message_fault(&mut self, fault: MessageFault) {
        self.message_faults.put(fault.line, fault);
    }

    pub fn end_message_fault(&mut self, line: usize) -> bool {
        self.message_faults.take(line).is_some()
    }

    /// For people; empty if there are none.
    pub fn describe_faults(&self) -> String {
        let mut faults = Vec::new();
        if self.model.is_cut() {
            faults.push("cut".to_string());
        }
        if self.model.extra_latency_ns > 0 {
            faults.push(format!("slower by {} ms", millis(self.model.extra_latency_ns)));
        }
        if let Some(rate) = self.model.bandwidth {
            faults.push(format!("at most {}", show_rate(rate)));
        }
        if let Some((loss, _)) = self.model.lossy.iter().max() {
            faults.push(format!("loses {}", show_ratio(*loss)));
        }
        faults.join(", ")
    }
}
