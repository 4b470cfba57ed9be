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
use crate::Time;
use crate::observe::DeliveryStep;
use crate::world::env::Env;
use crate::world::packet::Packet;
use crate::world::scheduled_event::NetworkEvent;

impl Network {
    pub(crate) fn set_user_timeout(&mut self, end: usize, timeout: Duration) {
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
        // A probe can return after the deadline.
        env.scheduler
            .schedule(next.min(deadline).max(env.now()), NetworkEvent::Retransmit { endpoint });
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

    /// Called while the endpoint has data for a closed window, which Linux probes with the backoff
    /// of a retransmission (`tcp_probe_timer`). A live peer only acknowledges the probes, so they are
    /// sent only to one that has lost the connection. It resets it, or else the connection times out.
    pub(super) fn probe_closed_window(&mut self, env: &mut Env, end: usize) {
        let e = &self.endpoints[end];
        let is_peer_lost = !self.endpoints[e.peer_endpoint].is_alive_without_error();
        if is_peer_lost && e.is_alive_without_error() && e.retransmit_queue.is_empty() {
            self.retransmit_later(env, end, Packet::WindowProbe);
        }
    }

    /// Called if the peer cannot deliver the reset with which it answers the endpoint's `packet`.
    pub(super) fn on_lost_reset(&mut self, env: &mut Env, end: usize, packet: &Packet) {
        let e = &mut self.endpoints[end];
        if !matches!(packet, Packet::WindowProbe) {
            if !e.send_queue.is_empty() {
                self.probe_closed_window(env, end);
            }
        } else if e.is_alive_without_error() && e.retransmit_queue.is_empty() {
            // The backoff and the timeout continue.
            e.retransmit_queue.push_back(Packet::WindowProbe);
            self.arm_retransmit_timer(env, end);
        }
    }

    /// When the user timeout breaks a connection whose window stays full. Linux counts it from the
    /// first window probe, which it sends one retransmission timeout after the window has closed
    /// (`tcp_probe_timer`).
    fn zero_window_deadline(&self, env: &Env, end: usize) -> Option<Time> {
        let e = &self.endpoints[end];
        let timeout = e.user_timeout.filter(|_| !e.send_queue.is_empty())?;
        let peer = &self.endpoints[e.peer_endpoint];
        // With an empty inbox the peer is not at fault: the data is still on its way.
        let unread_since = if peer.inbox.is_empty() { env.now() } else { peer.unread_since };
        let first_probe_delay = self.link_model(e.route()).law.retry_delay(0);
        let first_probe = unread_since.max(e.window_closed_at).saturating_add(first_probe_delay);
        Some(first_probe.saturating_add(timeout))
    }

    /// Schedules a check of the user timeout, if one is set. Called when a send blocks on the window.
    pub(super) fn arm_zero_window_timeout(&mut self, env: &mut Env, endpoint: usize) {
        let Some(deadline) = self.zero_window_deadline(env, endpoint) else { return };
        if !std::mem::replace(&mut self.endpoints[endpoint].probing_window, true) {
            let at = deadline.max(env.now());
            env.scheduler.schedule(at, NetworkEvent::ZeroWindowTimeout { endpoint });
        }
    }

    /// Breaks the connection if its window is still full and the peer has read nothing since.
    pub(super) fn on_zero_window_timeout(&mut self, env: &mut Env, end: usize) {
        self.endpoints[end].probing_window = false;
        if self.zero_window_deadline(env, end).is_some_and(|deadline| deadline <= env.now()) {
            return self.fail_endpoint(env, end, ErrorKind::TimedOut);
        }
        self.arm_zero_window_timeout(env, end);
    }
}
