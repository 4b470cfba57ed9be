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
use super::endpoint::report_step;
use crate::observe::Step;
use crate::world::env::Env;
use crate::world::packet::Packet;
use crate::world::scheduled_event::NetworkEvent;

impl Network {
    pub fn set_user_timeout(&mut self, end: usize, timeout: Duration) {
        self.endpoints[end].user_timeout = Some(nanos(timeout));
    }

    /// Queues a packet that would be lost in every retransmission, and schedules the timeout.
    pub(super) fn retransmit_until_timeout(&mut self, env: &mut Env, end: usize, packet: Packet) {
        report_step(env, &packet, Step::Held);
        self.buffered_bytes += packet.bytes();
        let e = &mut self.endpoints[end];
        e.retransmit_queue.push_back(packet);
        e.retransmitting_since = env.now();
        let at = env.now().saturating_add(e.timeout_ns(env));
        env.scheduler.schedule(at, NetworkEvent::Retransmit { end });
    }

    /// Queues a packet that was dropped, or that follows a dropped packet.
    pub(super) fn retransmit_later(&mut self, env: &mut Env, end: usize, packet: Packet) {
        report_step(env, &packet, Step::Held);
        self.buffered_bytes += packet.bytes();
        let e = &mut self.endpoints[end];
        self.links[e.route()].count_blocked(env, e.forgotten.latest());
        e.retransmit_queue.push_back(packet);
        if e.retransmit_queue.len() == 1 {
            e.retransmitting_since = env.now();
            e.retransmissions = 0;
            self.arm_retransmit_timer(env, end);
        }
    }

    /// Schedules the next attempt, or the timeout if that comes first.
    fn arm_retransmit_timer(&self, env: &mut Env, end: usize) {
        let e = &self.endpoints[end];
        let next =
            env.now().saturating_add(self.link(e.route()).law.retry_delay(e.retransmissions));
        let deadline = e.retransmitting_since.saturating_add(e.timeout_ns(env));
        env.scheduler.schedule(next.min(deadline), NetworkEvent::Retransmit { end });
    }

    pub(super) fn on_retransmit_timer(&mut self, env: &mut Env, end: usize) {
        let e = &mut self.endpoints[end];
        if e.retransmit_queue.is_empty() || e.dead {
            return;
        }
        if env.now() - e.retransmitting_since >= e.timeout_ns(env) {
            return self.fail(env, end, ErrorKind::TimedOut);
        }
        e.retransmissions += 1;
        if !self.can_transmit(env, end) {
            return self.arm_retransmit_timer(env, end);
        }
        for packet in std::mem::take(&mut self.endpoints[end].retransmit_queue) {
            self.buffered_bytes -= packet.bytes();
            self.transmit_in_order(env, end, packet);
        }
    }

    /// If a user timeout is set, schedules a check after that time of whether the peer is reading.
    /// Called when a send blocks on the window.
    pub(super) fn arm_window_probe(&mut self, env: &mut Env, end: usize) {
        let e = &mut self.endpoints[end];
        if let Some(timeout) = e.user_timeout.filter(|_| !e.probing_window) {
            e.probing_window = true;
            let at = env.now().saturating_add(timeout);
            env.scheduler.schedule(at, NetworkEvent::WindowProbe { end });
        }
    }

    /// Breaks the connection if its window is full and the peer has read nothing for the user timeout.
    pub(super) fn on_window_probe(&mut self, env: &mut Env, end: usize) {
        let e = &mut self.endpoints[end];
        e.probing_window = false;
        let Some(timeout) = e.user_timeout.filter(|_| !e.send_queue.is_empty()) else { return };
        let peer = &self.endpoints[self.endpoints[end].peer];
        if peer.inbox.is_empty() || env.now() - peer.unread_since < timeout {
            return self.arm_window_probe(env, end);
        }
        self.fail(env, end, ErrorKind::TimedOut);
    }
}
