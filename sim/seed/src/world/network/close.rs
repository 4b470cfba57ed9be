//! Closing connections: half-close, abort, reset and process exit.
//!
//! A reset arrives after the data that was sent before it. If the link is partitioned or a
//! middlebox has forgotten the connection, the reset is lost, and the peer stays half-open until it
//! sends or times out.
//!
//! Not modelled: lingering.

use std::io::ErrorKind;

use host::Style;
use host::arm::Close;

use super::Network;
use super::endpoint::report_step;
use super::link::Parked;
use crate::observe::Step;
use crate::world::env::Env;
use crate::world::packet::Packet;
use crate::world::scheduled_event::NetworkEvent;

impl Network {
    pub fn close(&mut self, env: &mut Env, end: usize, how: Close) {
        if self.endpoints[end].dead {
            return;
        }
        match how {
            Close::Half => self.close_write(env, end),
            Close::Reader => self.close_read(env, end),
            Close::Abort => {
                let intact = self.endpoints[end].is_intact();
                self.fail(env, end, ErrorKind::ConnectionAborted);
                if intact {
                    self.send_reset(env, end);
                }
            }
        }
    }

    fn close_write(&mut self, env: &mut Env, end: usize) {
        let e = &mut self.endpoints[end];
        if std::mem::replace(&mut e.write_closed, true) || e.error.is_some() {
            return;
        }
        if e.style == Style::Datagram && e.send_queue.is_empty() {
            let fin = NetworkEvent::Arrive { end: e.peer, packet: Packet::Fin };
            return self.send_control(env, end, fin);
        }
        e.send_queue.push_back((None, Packet::Fin));
        self.flush(env, end);
        if self.endpoints[end].is_closed() {
            self.schedule_replay(env, end);
        }
    }

    fn close_read(&mut self, env: &mut Env, end: usize) {
        env.observation.discard_unread(env.now(), end, usize::MAX);
        let e = &mut self.endpoints[end];
        e.read_closed = true;
        let bytes: u64 = e.inbox.drain(..).map(|body| body.len()).sum();
        self.buffered_bytes -= bytes;
        self.open_window(env, end, bytes);
        if self.endpoints[end].is_closed() {
            self.schedule_replay(env, end);
        }
    }

    /// Schedules the arrival of a control packet (FIN or reset), after everything that the endpoint
    /// sent earlier.
    pub(super) fn send_control(&mut self, env: &mut Env, end: usize, arrival: NetworkEvent) {
        let e = &self.endpoints[end];
        let at = env.now() + self.links[e.route()].latency(env, e.route());
        env.scheduler.schedule(at.max(e.last_arrival), arrival);
    }

    /// Sends a reset to the endpoint's peer.
    pub(super) fn send_reset(&mut self, env: &mut Env, end: usize) {
        if !self.can_transmit(env, end) {
            return;
        }
        let e = &self.endpoints[end];
        if self.links[e.route()].is_held() {
            return self.links[e.route()].park(Parked::Reset(end));
        }
        self.send_control(env, end, NetworkEvent::Reset { end: e.peer });
    }

    pub(super) fn on_reset(&mut self, env: &mut Env, end: usize) {
        env.note("reset", end as u64, 0);
        if self.endpoints[end].is_intact() {
            self.fail(env, end, ErrorKind::ConnectionReset);
        }
    }

    /// Drops the endpoint's queued data, and fails its pending and future requests with `kind`.
    pub(super) fn fail(&mut self, env: &mut Env, end: usize, kind: ErrorKind) {
        self.schedule_replay(env, end);
        let e = &mut self.endpoints[end];
        e.error = Some(kind);
        e.readable = 0;
        let (senders, unsent): (Vec<_>, Vec<_>) = e.send_queue.drain(..).unzip();
        for packet in e.retransmit_queue.drain(..).chain(unsent) {
            report_step(env, &packet, Step::Lost("the connection closed before delivery"));
            self.buffered_bytes -= packet.bytes();
        }
        env.observation.discard_unread(env.now(), end, e.inbox.len());
        self.buffered_bytes -= e.inbox.drain(..).map(|body| body.len()).sum::<u64>();
        for ticket in e.receiver.take().into_iter().chain(senders.into_iter().flatten()) {
            env.scheduler.complete(ticket, Err(kind.into()));
        }
    }

    /// Closes all sockets of a host. A host that loses power sends no resets.
    pub(in crate::world) fn end_process(&mut self, env: &mut Env, host: usize, send_resets: bool) {
        self.listeners.retain(|key, _| key.0 != host);
        for end in 0..self.endpoints.len() {
            let e = &self.endpoints[end];
            if e.host != host || e.dead {
                continue;
            }
            let intact = e.is_intact();
            self.fail(env, end, ErrorKind::ConnectionAborted);
            self.endpoints[end].dead = true;
            env.observation.discard_unread(env.now(), end, usize::MAX);
            if send_resets && intact {
                self.send_reset(env, end);
            }
        }
    }
}
