//! One directed link: its model, its jitter and its faults, keyed by plan entry.
//!
//! When faults overlap, latencies add up, and the highest loss and the lowest bandwidth apply. Not
//! modelled: loss of control packets (connection requests, resets).

use std::collections::VecDeque;

use hardware::draw::JitterStream;
use hardware::link::{Link as LinkModel, LinkParams, TransmitOutcome};
use hardware::overlaps::ActiveFaultValues;
use host::unit::{Rate, Ratio, show_millis, show_rate, show_ratio};
use performance::critical_path::Transmission;

use crate::Time;
use crate::world::env::Env;
use crate::world::packet::Packet;

/// The header overhead of each packet, in bytes.
const PACKET_HEADER_BYTES: u64 = 70;

/// The sending and the receiving host.
pub(super) type HostPair = (usize, usize);

/// The extra latency and the bandwidth limit that a fault puts on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LinkSlowdown {
    pub extra_latency_ns: u64,
    /// The bandwidth limit, or zero for no limit.
    pub bandwidth_limit: Rate,
}

/// The effect that a fault has on a fraction of a link's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageFaultKind {
    /// Affected messages arrive a second time, at most `max_delay_ns` later.
    Duplicate { max_delay_ns: u64 },
    /// Affected messages arrive at most `max_delay_ns` late.
    Delay { max_delay_ns: u64 },
    /// One byte of each affected message changes. The link layer's checksum detects the fraction
    /// `detected_fraction` of these.
    Corrupt { detected_fraction: Ratio },
    /// Affected messages of one class are dropped. `message_class_id` is an id from
    /// `Network::intern_message_class`.
    Drop { message_class_id: usize },
    /// Affected requests of one class arrive when the fault ends. See `late_requests`.
    HoldRequest { message_class_id: usize },
    /// Affected writes to a byte stream are split at any byte. The rest arrives at most
    /// `max_gap_ns` later.
    Split { max_gap_ns: u64 },
    /// The connection is reset just before each affected write to a byte stream.
    Reset,
}

/// A fault that affects individual messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MessageFault {
    pub plan_entry: usize,
    /// The key of the fault's random streams.
    pub rng_key: u64,
    /// The fraction of messages that it affects.
    pub fraction: Ratio,
    pub kind: MessageFaultKind,
}

/// A packet or reset that stays on a held link until the fault releases it.
pub(super) enum ParkedPacket {
    /// A packet, with the endpoint that sent it.
    Packet(usize, Packet),
    /// A reset, with the endpoint that sent it.
    Reset(usize),
}

/// A directed link.
#[derive(Default)]
pub(super) struct Link {
    model: LinkModel,
    jitter: JitterStream,
    connections_opened: u64,
    partition_faults: ActiveFaultValues<()>,
    hold_faults: ActiveFaultValues<()>,
    parked_packets: VecDeque<ParkedPacket>,
    /// The faults that make a middlebox forget the connections that existed when they began.
    blackhole_faults: ActiveFaultValues<()>,
    slowdowns: ActiveFaultValues<LinkSlowdown>,
    /// The loss rate and the end time of each loss fault.
    loss_faults: ActiveFaultValues<(Ratio, Time)>,
    message_faults: ActiveFaultValues<MessageFault>,
    /// The millisecond and the ordinal of the last message sent during a message fault.
    last_message_ms_and_seq: (u64, u64),
}

/// Traffic. `route` is always this link's own route.
impl Link {
    pub fn new(params: LinkParams) -> Link {
        Link { model: LinkModel::new(params), ..Link::default() }
    }

    pub fn model(&self) -> &LinkModel {
        &self.model
    }

    /// Counts a new connection, and returns its number.
    pub(crate) fn next_connection_number(&mut self) -> u64 {
        self.connections_opened += 1;
        self.connections_opened
    }

    #[inline(always)]
    pub(crate) fn sample_jitter(&mut self, env: &Env, route: HostPair) -> u64 {
        self.jitter.sample(&env.rng_streams, "link", env.hosts.link_rng_key(route), env.now())
    }

    /// Samples the latency of a control packet.
    pub(crate) fn sample_control_latency(&mut self, env: &Env, route: HostPair) -> Time {
        let sample = self.sample_jitter(env, route);
        self.model.law.latency.sample_ns(sample) + self.model.extra_latency_ns
    }

    /// Sends a stream packet, retransmitting it for as long as it is lost. Returns `None` if that
    /// would take `timeout_ns` or longer.
    #[inline]
    pub fn transmit(
        &mut self,
        env: &mut Env,
        route: HostPair,
        bytes: u64,
        timeout_ns: impl FnOnce(&Env) -> Time,
    ) -> Option<TransmitOutcome> {
        let now = env.now();
        let latency = self.sample_jitter(env, route);
        let lossy = self.model.loss_at(now).0 > 0;
        let loss = if lossy { self.sample_jitter(env, route) } else { u64::MAX };
        self.count_fault_effects(env, loss);
        if lossy && self.model.loss_delay_ns(now, loss) >= timeout_ns(env) {
            return None;
        }
        let queued_ns = self.model.backlog_ns(now);
        let outcome = self.model.transmit(now, bytes + PACKET_HEADER_BYTES, latency, loss);
        self.report_packet(env, route, bytes, queued_ns);
        Some(outcome)
    }

    pub fn transmit_datagram(
        &mut self,
        env: &mut Env,
        route: HostPair,
        bytes: u64,
    ) -> TransmitOutcome {
        let latency = self.sample_jitter(env, route);
        let loss = self.sample_jitter(env, route);
        self.count_fault_effects(env, loss);
        let queued_ns = self.model.backlog_ns(env.now());
        let outcome =
            self.model.transmit_datagram(env.now(), bytes + PACKET_HEADER_BYTES, latency, loss);
        self.report_packet(env, route, bytes, queued_ns);
        outcome
    }

    #[inline(always)]
    fn report_packet(&self, env: &mut Env, (from, _): HostPair, bytes: u64, queued_ns: Time) {
        let now = env.now();
        let busy_until = now + self.model.backlog_ns(now);
        env.series.on_packet(now, from, bytes + PACKET_HEADER_BYTES, queued_ns, busy_until);
    }

    /// What the packet that has just entered the link has ahead of it.
    pub(crate) fn last_transmission(&self, now: Time) -> Transmission {
        Transmission {
            bandwidth_ns: self.model.backlog_ns(now),
            is_lossy: self.model.loss_at(now).0 > 0,
            latency_max_ns: self.model.law.latency.at_ppm(990_000) + self.model.extra_latency_ns,
        }
    }

    /// Counts the delay and the loss of a packet as effects of the faults that cause them.
    #[inline(always)]
    fn count_fault_effects(&self, env: &mut Env, loss: u64) {
        if self.model.is_cut() {
            return;
        }
        let now = env.now();
        env.faults.count_effect(self.slowdowns.latest_plan_entry());
        env.faults.count_effect(
            self.loss_faults.latest_plan_entry().filter(|_| self.model.loses(now, loss)),
        );
    }

    /// Counts a blocked packet as an effect. `forgotten` is the plan entry that made a middlebox
    /// forget the packet's connection, if any.
    pub(crate) fn count_blocked_packet(&self, env: &mut Env, forgotten: Option<usize>) {
        env.faults.count_effect(
            self.partition_faults
                .latest_plan_entry()
                .or(forgotten)
                .or(self.hold_faults.latest_plan_entry()),
        );
    }

    pub(crate) fn resets_at_writes(&self) -> bool {
        self.message_faults.all().any(|fault| fault.kind == MessageFaultKind::Reset)
    }

    /// Returns the active message faults, and the key of their random samples for the next message.
    pub(crate) fn faults_for_next_message(&mut self, now: Time) -> (Vec<MessageFault>, u64) {
        if self.message_faults.is_empty() {
            return (Vec::new(), 0);
        }
        let ms = now / 1_000_000;
        let ordinal = if self.last_message_ms_and_seq.0 == ms {
            self.last_message_ms_and_seq.1 + 1
        } else {
            0
        };
        self.last_message_ms_and_seq = (ms, ordinal);
        (self.message_faults.all().collect(), ms << 24 | ordinal)
    }
}

/// Faults. If a method that ends a fault returns a `bool`, it is true if the plan entry had that
/// fault on this link.
impl Link {
    pub fn is_held(&self) -> bool {
        !self.hold_faults.is_empty()
    }

    pub fn is_blocked(&self) -> bool {
        self.model.is_cut() || self.is_held()
    }

    pub(crate) fn has_forgotten_connections(&self) -> bool {
        !self.blackhole_faults.is_empty()
    }

    pub fn cut(&mut self, plan_entry: usize) {
        self.model.cut();
        self.partition_faults.put(plan_entry, ());
    }

    pub fn heal(&mut self, plan_entry: usize) -> bool {
        self.partition_faults.take(plan_entry).map(|()| self.model.heal()).is_some()
    }

    pub(crate) fn begin_hold(&mut self, plan_entry: usize) {
        self.hold_faults.put(plan_entry, ());
    }

    pub(crate) fn end_hold(&mut self, plan_entry: usize) -> bool {
        self.hold_faults.take(plan_entry).is_some()
    }

    pub(crate) fn park_packet(&mut self, parked: ParkedPacket) {
        self.parked_packets.push_back(parked);
    }

    pub(crate) fn take_parked(&mut self) -> VecDeque<ParkedPacket> {
        std::mem::take(&mut self.parked_packets)
    }

    pub(crate) fn begin_blackhole(&mut self, plan_entry: usize) {
        self.blackhole_faults.put(plan_entry, ());
    }

    pub(crate) fn end_blackhole(&mut self, plan_entry: usize) -> bool {
        self.blackhole_faults.take(plan_entry).is_some()
    }

    pub(crate) fn begin_slowdown(&mut self, plan_entry: usize, slowdown: LinkSlowdown) {
        self.slowdowns.put(plan_entry, slowdown);
        self.apply_slowdowns();
    }

    pub(crate) fn end_slowdown(&mut self, plan_entry: usize) {
        self.slowdowns.take(plan_entry);
        self.apply_slowdowns();
    }

    fn apply_slowdowns(&mut self) {
        self.model.extra_latency_ns = self.slowdowns.all().map(|slow| slow.extra_latency_ns).sum();
        let base = self.model.law.bandwidth;
        let limits =
            self.slowdowns.all().map(|slow| slow.bandwidth_limit).filter(|rate| rate.0 > 0);
        self.model.bandwidth =
            limits.min().map(|rate| if base.0 > 0 { rate.min(base) } else { rate });
    }

    pub(crate) fn begin_packet_loss(&mut self, plan_entry: usize, fraction: Ratio, until: Time) {
        self.loss_faults.put(plan_entry, (fraction, until));
        self.model.lossy = self.loss_faults.all().collect();
    }

    pub(crate) fn end_packet_loss(&mut self, plan_entry: usize) {
        self.loss_faults.take(plan_entry);
        self.model.lossy = self.loss_faults.all().collect();
    }

    pub(crate) fn message_faults(&self) -> &ActiveFaultValues<MessageFault> {
        &self.message_faults
    }

    pub(crate) fn begin_message_fault(&mut self, fault: MessageFault) {
        self.message_faults.put(fault.plan_entry, fault);
    }

    pub fn end_message_fault(&mut self, plan_entry: usize) -> bool {
        self.message_faults.take(plan_entry).is_some()
    }

    /// Returns a human-readable list of the link's faults, except holds, middlebox faults and
    /// message faults.
    pub(crate) fn describe_faults(&self) -> String {
        let mut faults = Vec::new();
        if self.model.is_cut() {
            faults.push("partitioned".to_string());
        }
        if self.model.extra_latency_ns > 0 {
            faults.push(format!("{} ms extra latency", show_millis(self.model.extra_latency_ns)));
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
