//! Faults that affect a whole link and the connections over it.
//!
//! - A *partitioned* link drops packets, and the sending kernel retransmits them.
//! - A *held* link buffers packets that have already left their sender. They arrive in order when
//!   the link is released, even if the connection has since closed.
//! - A connection that a middlebox has *forgotten* carries nothing, but a new connection between
//!   the same hosts works.

use std::collections::VecDeque;

use host::Style;
use host::unit::Ratio;

use super::Network;
use super::endpoint::{Endpoint, report_step};
use super::link::{Parked, Route, Slowdown};
use crate::Time;
use crate::draw::mix;
use crate::event::KernelEvent;
use crate::observe::Step;
use crate::world::env::Env;
use crate::world::scheduled_event::NetworkEvent;

/// Emits an event on the sending host. `event` builds it from the receiving host's index and name.
fn emit(env: &mut Env, (from, to): Route, event: fn(usize, String) -> KernelEvent) {
    env.outbox.push(from, event(to, env.hosts[to].name().to_string()));
}

impl Network {
    pub fn partition(&mut self, env: &mut Env, route: Route, plan_entry: usize) {
        self.links[route].partition(plan_entry);
        emit(env, route, |to, to_name| KernelEvent::LinkCut { to, to_name });
    }

    pub fn heal(&mut self, env: &mut Env, route: Route, plan_entry: usize) {
        if self.links[route].heal(plan_entry) {
            self.emit_if_healed(env, route);
        }
    }

    fn emit_if_healed(&self, env: &mut Env, route: Route) {
        if !self.is_blocked(route) {
            emit(env, route, |to, to_name| KernelEvent::LinkHealed { to, to_name });
        }
    }

    pub fn hold(&mut self, env: &mut Env, route: Route, plan_entry: usize) {
        self.links[route].hold(plan_entry);
        emit(env, route, |to, to_name| KernelEvent::LinkCut { to, to_name });
    }

    pub fn release(&mut self, env: &mut Env, route: Route, plan_entry: usize) {
        if !self.links[route].release(plan_entry) {
            return;
        }
        self.emit_if_healed(env, route);
        if self.links[route].is_held() {
            return;
        }
        let all = self.links[route].take_parked();
        for parked in &all {
            if let Parked::Packet(_, packet) = parked {
                self.buffered_bytes -= packet.bytes();
            }
        }
        if !self.is_reachable(env, route) {
            return self.return_to_senders(env, all);
        }
        for parked in all {
            match parked {
                Parked::Packet(end, packet) if self.endpoints[end].style == Style::Datagram => {
                    self.transmit_datagram(env, end, packet);
                }
                Parked::Packet(end, packet) => self.transmit(env, end, packet),
                Parked::Reset(end) => {
                    self.send_control(
                        env,
                        end,
                        NetworkEvent::Reset { end: self.endpoints[end].peer },
                    );
                }
            }
        }
    }

    /// Puts undeliverable packets back at the front of their senders' retransmission queues.
    fn return_to_senders(&mut self, env: &mut Env, all: VecDeque<Parked>) {
        for parked in all.into_iter().rev() {
            let Parked::Packet(end, packet) = parked else { continue };
            let e = &mut self.endpoints[end];
            if e.style == Style::Datagram || e.error.is_some() {
                report_step(
                    env,
                    &packet,
                    Step::Lost("the link was partitioned while it held the message"),
                );
            } else if e.retransmit_queue.is_empty() {
                self.retransmit_later(env, end, packet);
            } else {
                self.buffered_bytes += packet.bytes();
                e.retransmit_queue.push_front(packet);
            }
        }
    }

    pub fn forget_connections(&mut self, env: &mut Env, route: Route, plan_entry: usize) {
        self.links[route].forget(plan_entry);
        for e in self.endpoints.iter_mut().filter(|e| e.route() == route && e.is_intact()) {
            e.forgotten.put(plan_entry, ());
        }
        emit(env, route, |to, to_name| KernelEvent::LinkForgot { to, to_name });
    }

    pub fn remember_connections(&mut self, env: &mut Env, route: Route, plan_entry: usize) {
        if !self.links[route].remember(plan_entry) {
            return;
        }
        for e in self.endpoints.iter_mut().filter(|e| e.route() == route) {
            e.forgotten.take(plan_entry);
        }
        if !self.links[route].has_forgotten_connections() {
            emit(env, route, |to, to_name| KernelEvent::LinkRemembers { to, to_name });
        }
    }

    /// Resets both endpoints of a fraction of the streams that were opened over the link. `key` is
    /// the key of the fault's random streams.
    pub fn reset_connections(
        &mut self,
        env: &mut Env,
        route: Route,
        plan_entry: usize,
        key: u64,
        fraction: Ratio,
    ) {
        let key = mix(key, env.hosts.link_identity(route));
        let is_open = |e: &Endpoint| e.is_intact() && !e.is_closed();
        for end in 0..self.endpoints.len() {
            let e = &self.endpoints[end];
            let peer = e.peer;
            let is_initiator = peer == end + 1 && e.route() == route && e.style == Style::Stream;
            if is_initiator
                && (is_open(e) || is_open(&self.endpoints[peer]))
                && env
                    .draws
                    .stream("connection_reset", key, mix(e.number, env.now()))
                    .chance(fraction.0)
            {
                env.faults.add_effects(plan_entry, 1);
                self.on_reset(env, end);
                self.on_reset(env, peer);
            }
        }
    }

    pub fn slow_link(&mut self, route: Route, plan_entry: usize, slowdown: Slowdown) {
        self.links[route].slow(plan_entry, slowdown);
    }

    pub fn unslow_link(&mut self, route: Route, plan_entry: usize) {
        self.links[route].unslow(plan_entry);
    }

    /// Makes the link lose `fraction` of its packets, until `until` at the latest.
    pub fn begin_loss(&mut self, route: Route, plan_entry: usize, fraction: Ratio, until: Time) {
        self.links[route].begin_loss(plan_entry, fraction, until);
    }

    pub fn end_loss(&mut self, route: Route, plan_entry: usize) {
        self.links[route].end_loss(plan_entry);
    }
}
