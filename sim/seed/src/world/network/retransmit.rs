//! Retransmission and timeouts. The sending kernel queues a dropped packet and all that follow it,
//! and retries with exponential backoff. It breaks the connection after the profile's timeout, or
//! the node's if it has set one.
//!
//! The node's timeout (`TCP_USER_TIMEOUT`) also breaks a connection whose window is full because
//! the peer's process does not read.
//!
//! Not modelled: a timeout for packets on a held link. Source: tcp(7), RFC 6298, RFC 5482.

use std::io::ErrorKind;
use std::time::Duration;

use host::unit::nanos;

use super::Network;
use super::endpoint::report_delivery_step;
use crate::observe::DeliveryStep;
use crate::world::env::Env;
use crate::world::packet::Packet;
use crate::world::scheduled_event::NetworkEvent;

impl Network {
    pub fn set_user_timeout(&mut self, end: usize, timeout: Duration) {
        self.endpoints[end].user_timeout = Some(nanos(timeout));
    }

    /// Queues a packet that would be lost in every retransmission, and schedules the timeout.
    pub(super) fn queue_undeliverable_packet(
        &mut self,
        env: &mut Env,
        endpoint: usize,
        packet: Packet,
    ) {
        report_delivery_step(env, &packet, DeliveryStep::Held);
        self.buffered_bytes += packet.payload_len();
        let e = &mut self.endpoints[endpoint];
        e.retransmit_queue.push_back(packet);
        e.retransmitting_since = env.now();
        let at = env.now().saturating_add(e.retransmit_give_up_ns(env));
        env.scheduler.schedule(at, NetworkEvent::Retransmit { endpoint });
    }

    /// Queues a packet that was dropped, or that follows a dropped packet.
    pub(super) fn retransmit_later(&mut self, env: &mut Env, end: usize, packet: Packet) {
        report_delivery_step(env, &packet, DeliveryStep::Held);
        self.buffered_bytes += packet.payload_len();
        let e = &mut self.endpoints[end];
        self.links[e.route()].count_blocked_packet(env, e.blackhole_faults.latest_plan_entry());
        e.retransmit_queue.push_back(packet);
        if e.retransmit_queue.len() == 1 {
            e.retransmitting_since = env.now();
            e.retransmissions = 0;
            self.arm_retransmit_timer(env, end);
        }
    }

    /// Schedules the next attempt, or the timeout if that comes first.
    fn arm_retransmit_timer(&self, env: &mut Env, endpoint: usize) {
        let e = &self.endpoints[endpoint];
        let next =
            env.now().saturating_add(self.link_model(e.route()).law.retry_delay(e.retransmissions));
        let deadline = e.retransmitting_since.saturating_add(e.retransmit_give_up_ns(env));
        env.scheduler.schedule(next.min(deadline), NetworkEvent::Retransmit { endpoint });
    }

    pub(super) fn on_retransmit_timer(&mut self, env: &mut Env, end: usize) {
        let e = &mut self.endpoints[end];
        if e.retransmit_queue.is_empty() || e.process_ended {
            return;
        }
        if env.now() - e.retransmitting_since >= e.retransmit_give_up_ns(env) {
            return self.fail_endpoint(env, end, ErrorKind::TimedOut);
        }
        e.retransmissions += 1;
        if !self.can_transmit(env, end) {
            return self.arm_retransmit_timer(env, end);
        }
        for packet in std::mem::take(&mut self.endpoints[end].retransmit_queue) {
            self.buffered_bytes -= packet.payload_len();
            self.transmit_in_order(env, end, packet);
        }
    }

    /// If a user timeout is set, schedules a check after that time of whether the peer is reading.
    /// Called when a send blocks on the window.
    pub(super) fn arm_zero_window_timeout(&mut self, env: &mut Env, endpoint: usize) {
        let e = &mut self.endpoints[endpoint];
        if let Some(timeout) = e.user_timeout.filter(|_| !e.probing_window) {
            e.probing_window = true;
            let at = env.now().saturating_add(timeout);
            env.scheduler.schedule(at, NetworkEvent::ZeroWindowTimeout { endpoint });
        }
    }

    /// Breaks the connection if its window is full and the peer has read nothing for the user
    /// timeout.
    pub(super) fn on_zero_window_timeout(&mut self, env: &mut Env, end: usize) {
        let e = &mut self.endpoints[end];
        e.probing_window = false;
        let Some(timeout) = e.user_timeout.filter(|_| !e.send_queue.is_empty()) else { return };
        let peer = &self.endpoints[self.endpoints[end].peer_endpoint];
        if peer.inbox.is_empty() {
            return self.arm_zero_window_timeout(env, end);
        }
        let deadline = peer.unread_since.saturating_add(timeout);
        if env.now() < deadline {
            self.endpoints[end].probing_window = true;
            return env
                .scheduler
                .schedule(deadline, NetworkEvent::ZeroWindowTimeout { endpoint: end });
        }
        self.fail_endpoint(env, end, ErrorKind::TimedOut);
    }
}
