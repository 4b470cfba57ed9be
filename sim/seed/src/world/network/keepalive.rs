//! TCP keepalive. After a connection has been idle, its kernel probes the peer. A live peer
//! acknowledges the probe, a rebooted one resets the connection, and silence times it out.
//!
//! Not modelled: the latency of probes. Source: tcp(7), and `tcp_keepalive_timer`
//! in net/ipv4/tcp_timer.c.

use std::io::ErrorKind;

use hardware::link::TransmitOutcome;
use host::tcp::Keepalive;
use host::unit::nanos;

use super::Network;
use crate::Time;
use crate::world::env::Env;
use crate::world::scheduled_event::NetworkEvent;

/// The keepalive state of an endpoint.
pub(super) struct KeepaliveTimer {
    timing: Keepalive,
    /// When the timer expires next. An earlier event is stale.
    due_at: Time,
    /// When the peer last acknowledged a probe.
    acknowledged_at: Time,
    unanswered_probes: u32,
}

impl Network {
    pub(super) fn set_keepalive(&mut self, env: &mut Env, end: usize, timing: Option<Keepalive>) {
        let e = &mut self.endpoints[end];
        let Some(timing) = timing else {
            e.keepalive = None;
            return;
        };
        // Enabling keepalive starts the idle period. Changing the timing does not restart it.
        let acknowledged_at = e.keepalive.as_ref().map_or(env.now(), |old| old.acknowledged_at);
        let timer = KeepaliveTimer { timing, due_at: 0, acknowledged_at, unanswered_probes: 0 };
        e.keepalive = Some(Box::new(timer));
        let idle_until = self.last_heard_at(end).saturating_add(nanos(timing.idle));
        self.arm_keepalive_timer(env, end, idle_until.max(env.now()));
    }

    /// When the endpoint last received anything. The arrival of its own data stands in for the
    /// acknowledgement.
    fn last_heard_at(&self, end: usize) -> Time {
        let e = &self.endpoints[end];
        let acknowledged_at = e.keepalive.as_ref().map_or(0, |timer| timer.acknowledged_at);
        acknowledged_at.max(e.last_received_at).max(e.last_sent_arrives_at)
    }

    fn arm_keepalive_timer(&mut self, env: &mut Env, endpoint: usize, at: Time) {
        if let Some(timer) = &mut self.endpoints[endpoint].keepalive {
            timer.due_at = at;
            env.scheduler.schedule(at, NetworkEvent::Keepalive { endpoint });
        }
    }

    pub(super) fn on_keepalive_timer(&mut self, env: &mut Env, end: usize) {
        let now = env.now();
        let idle_since = self.last_heard_at(end);
        let e = &mut self.endpoints[end];
        if !e.is_alive_without_error() || e.is_closed() {
            return;
        }
        let Some(timer) = e.keepalive.as_mut().filter(|timer| timer.due_at <= now) else { return };
        let Keepalive { idle, interval, probes, .. } = timer.timing;
        // While data is outstanding, the retransmission timer watches the connection.
        let is_sending = !e.retransmit_queue.is_empty() || !e.send_queue.is_empty();
        let idle_until = if is_sending { now } else { idle_since }.saturating_add(nanos(idle));
        if now < idle_until {
            timer.unanswered_probes = 0;
            return self.arm_keepalive_timer(env, end, idle_until);
        }
        let gives_up = match e.user_timeout {
            Some(timeout) => timer.unanswered_probes > 0 && now - idle_since >= timeout,
            None => timer.unanswered_probes >= probes,
        };
        if gives_up {
            self.fail_endpoint(env, end, ErrorKind::TimedOut);
            return self.send_reset(env, end);
        }
        let is_acknowledged = self.send_keepalive_probe(env, end);
        let timer = self.endpoints[end].keepalive.as_mut().expect("it was checked above");
        let delay = if is_acknowledged {
            timer.acknowledged_at = now;
            timer.unanswered_probes = 0;
            idle
        } else {
            timer.unanswered_probes += 1;
            interval
        };
        self.arm_keepalive_timer(env, end, now.saturating_add(nanos(delay)));
    }

    /// Returns whether the peer acknowledges the probe.
    fn send_keepalive_probe(&mut self, env: &mut Env, end: usize) -> bool {
        let peer = self.endpoints[end].peer_endpoint;
        let mut delivers = |from: usize| {
            let route = self.endpoints[from].route();
            self.can_transmit(env, from)
                && !self.links[route].is_held()
                && matches!(
                    self.links[route].transmit_datagram(env, route, 0),
                    TransmitOutcome::Arrives(_)
                )
        };
        let is_delivered = delivers(end);
        let is_reply_delivered = delivers(peer);
        if is_delivered && !self.endpoints[peer].is_alive_without_error() {
            self.send_reset(env, peer);
            return false;
        }
        is_delivered && is_reply_delivered
    }
}
