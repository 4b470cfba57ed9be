//! Faults that affect a whole link and the connections over it.
//!
//! - A *partitioned* link drops packets, and the sending kernel retransmits them.
//! - A *held* link buffers packets that have already left their sender. They arrive in order when
//!   the link is released, even if the connection has since closed.
//! - A connection that a middlebox has *forgotten* carries nothing, but a new connection between
//!   the same hosts works.

use std::collections::{BTreeMap, VecDeque};

use hardware::draw::hash_pair;
use host::DeliveryMode;
use host::unit::Ratio;
use record::event::KernelEvent;

use super::Network;
use super::endpoint::{Endpoint, report_lost};
use super::link::{HostPair, LinkSlowdown, ParkedPacket};
use crate::Time;
use crate::world::env::Env;
use crate::world::scheduled_event::NetworkEvent;

/// Emits an event on the sending host. `event` builds it from the receiving host's index and name.
fn emit_link_event(env: &mut Env, (from, to): HostPair, event: fn(usize, String) -> KernelEvent) {
    env.event_outbox.push(from, event(to, env.hosts[to].name().to_string()));
}

impl Network {
    pub(crate) fn cut_link(&mut self, env: &mut Env, route: HostPair, plan_entry: usize) {
        self.links[route].cut(plan_entry);
        self.repartitioned_links.insert(route);
        emit_link_event(env, route, |to, to_name| KernelEvent::LinkCut { to, to_name });
    }

    pub(crate) fn heal_link(&mut self, env: &mut Env, route: HostPair, plan_entry: usize) {
        if self.links[route].heal(plan_entry) {
            self.repartitioned_links.insert(route);
            self.emit_if_healed(env, route);
        }
    }

    /// Returns a link that has been cut or healed since it was last returned.
    pub(crate) fn pop_repartitioned_link(&mut self) -> Option<HostPair> {
        self.repartitioned_links.pop_first()
    }

    /// Counts one effect for the fault that has cut the link.
    pub(crate) fn count_partition_effect(&self, env: &mut Env, route: HostPair) {
        self.links[route].count_blocked_packet(env, None);
    }

    fn emit_if_healed(&self, env: &mut Env, route: HostPair) {
        if !self.is_blocked(route) {
            emit_link_event(env, route, |to, to_name| KernelEvent::LinkHealed { to, to_name });
        }
    }

    pub fn hold_link(&mut self, env: &mut Env, route: HostPair, plan_entry: usize) {
        self.links[route].begin_hold(plan_entry);
        emit_link_event(env, route, |to, to_name| KernelEvent::LinkCut { to, to_name });
    }

    pub fn release_link(&mut self, env: &mut Env, route: HostPair, plan_entry: usize) {
        if !self.links[route].end_hold(plan_entry) {
            return;
        }
        self.emit_if_healed(env, route);
        if self.links[route].is_held() {
            return;
        }
        let all = self.links[route].take_parked();
        for parked in &all {
            if let ParkedPacket::Packet(_, packet) = parked {
                self.buffered_bytes -= packet.payload_len();
            }
        }
        if !self.is_reachable(env, route) {
            return self.requeue_for_retransmit(env, all);
        }
        // What waits for a retransmission was sent after the held packets, which may be dropped too.
        let mut later_packets = BTreeMap::new();
        for parked in all {
            match parked {
                ParkedPacket::Packet(end, packet)
                    if self.endpoints[end].delivery_mode == DeliveryMode::Datagram =>
                {
                    self.transmit_datagram(env, end, packet);
                }
                ParkedPacket::Packet(end, packet) => {
                    let queue = &mut self.endpoints[end].retransmit_queue;
                    later_packets.entry(end).or_insert_with(|| std::mem::take(queue));
                    self.transmit_in_order(env, end, packet);
                }
                ParkedPacket::Reset(end) => {
                    self.send_control_packet(
                        env,
                        end,
                        NetworkEvent::Reset { endpoint: self.endpoints[end].peer_endpoint },
                    );
                }
            }
        }
        for (end, packets) in later_packets {
            self.endpoints[end].retransmit_queue.extend(packets);
        }
    }

    /// Puts undeliverable packets back at the front of their senders' retransmission queues.
    fn requeue_for_retransmit(&mut self, env: &mut Env, all: VecDeque<ParkedPacket>) {
        for parked in all.into_iter().rev() {
            let ParkedPacket::Packet(end, packet) = parked else { continue };
            let e = &mut self.endpoints[end];
            if e.delivery_mode == DeliveryMode::Datagram || e.error.is_some() {
                report_lost(env, &packet, "the link was partitioned while it held the message");
            } else if e.retransmit_queue.is_empty() {
                self.retransmit_later(env, end, packet);
            } else {
                self.buffered_bytes += packet.payload_len();
                e.retransmit_queue.push_front(packet);
            }
        }
    }

    pub(crate) fn begin_blackhole(&mut self, env: &mut Env, route: HostPair, plan_entry: usize) {
        self.links[route].begin_blackhole(plan_entry);
        for e in
            self.endpoints.iter_mut().filter(|e| e.route() == route && e.is_alive_without_error())
        {
            e.blackhole_faults.put(plan_entry, ());
        }
        emit_link_event(env, route, |to, to_name| KernelEvent::LinkForgot { to, to_name });
    }

    pub(crate) fn end_blackhole(&mut self, env: &mut Env, route: HostPair, plan_entry: usize) {
        if !self.links[route].end_blackhole(plan_entry) {
            return;
        }
        for e in self.endpoints.iter_mut().filter(|e| e.route() == route) {
            e.blackhole_faults.take(plan_entry);
        }
        if !self.links[route].has_forgotten_connections() {
            emit_link_event(env, route, |to, to_name| KernelEvent::LinkRemembers { to, to_name });
        }
    }

    /// Resets both endpoints of a fraction of the streams that were opened over the link. `key` is
    /// the key of the fault's random streams.
    pub fn reset_connections(
        &mut self,
        env: &mut Env,
        route: HostPair,
        plan_entry: usize,
        key: u64,
        fraction: Ratio,
    ) {
        let key = hash_pair(key, env.hosts.link_rng_key(route));
        let is_open = |e: &Endpoint| e.is_alive_without_error() && !e.is_closed();
        for end in 0..self.endpoints.len() {
            let e = &self.endpoints[end];
            let peer = e.peer_endpoint;
            let is_initiator =
                peer == end + 1 && e.route() == route && e.delivery_mode == DeliveryMode::Stream;
            if is_initiator
                && (is_open(e) || is_open(&self.endpoints[peer]))
                && env
                    .rng_streams
                    .stream("connection_reset", key, hash_pair(e.connection_number, env.now()))
                    .chance(fraction.0)
            {
                env.faults.add_effects(plan_entry, 1);
                self.on_reset(env, end);
                self.on_reset(env, peer);
            }
        }
    }

    pub(crate) fn begin_slowdown(
        &mut self,
        route: HostPair,
        plan_entry: usize,
        slowdown: LinkSlowdown,
    ) {
        self.links[route].begin_slowdown(plan_entry, slowdown);
    }

    pub(crate) fn end_slowdown(&mut self, route: HostPair, plan_entry: usize) {
        self.links[route].end_slowdown(plan_entry);
    }

    /// Makes the link lose `fraction` of its packets, until `until` at the latest.
    pub(crate) fn begin_loss(
        &mut self,
        route: HostPair,
        plan_entry: usize,
        fraction: Ratio,
        until: Time,
    ) {
        self.links[route].begin_packet_loss(plan_entry, fraction, until);
    }

    pub(crate) fn end_loss(&mut self, route: HostPair, plan_entry: usize) {
        self.links[route].end_packet_loss(plan_entry);
    }
}
