//! Closing connections: half-close, abort, reset and process exit.
//!
//! A reset arrives after the data that was sent before it. If the link is partitioned or a
//! middlebox has forgotten the connection, the reset is lost, and the peer stays half-open until it
//! sends or times out.
//!
//! A killed node resets its connections. A killed program's sockets close as they do on Linux: with
//! a FIN after the queued data, or with a reset if received data is unread.
//!
//! Not modelled: lingering.

use std::io::ErrorKind;

use host::DeliveryMode;
use host::backend::CloseMode;
use util::model_bug;

use super::Network;
use super::endpoint::report_lost;
use super::link::ParkedPacket;
use crate::world::env::Env;
use crate::world::packet::Packet;
use crate::world::scheduled_event::NetworkEvent;

impl Network {
    pub(crate) fn close_endpoint(&mut self, env: &mut Env, end: usize, mode: CloseMode) {
        if self.endpoints[end].process_ended {
            return;
        }
        match mode {
            CloseMode::Half => self.close_write(env, end),
            CloseMode::Reader => self.close_read(env, end),
            CloseMode::Abort => {
                let intact = self.endpoints[end].is_alive_without_error();
                self.fail_endpoint(env, end, ErrorKind::ConnectionAborted);
                if intact {
                    self.send_reset(env, end);
                }
            }
        }
        self.endpoints[end].report_if_closed(env);
    }

    fn close_write(&mut self, env: &mut Env, end: usize) {
        self.send_held_segment(env, end);
        let e = &mut self.endpoints[end];
        if std::mem::replace(&mut e.write_closed, true) || e.error.is_some() {
            return;
        }
        if e.delivery_mode == DeliveryMode::Datagram && e.send_queue.is_empty() {
            let fin =
                NetworkEvent::PacketArrival { endpoint: e.peer_endpoint, packet: Packet::Fin };
            return self.send_control_packet(env, end, fin);
        }
        if model_bug!("fin_overtakes_data") {
            let fin =
                NetworkEvent::PacketArrival { endpoint: e.peer_endpoint, packet: Packet::Fin };
            return env.scheduler.schedule_in(0, fin);
        }
        env.trace(|tracer| tracer.on_send(e.traced_id(&Packet::Fin), end, e.route()));
        e.send_queue.push_back((None, Packet::Fin));
        self.flush_send_queue(env, end);
        if self.endpoints[end].is_closed() {
            self.schedule_connection_replay(env, end);
        }
    }

    fn close_read(&mut self, env: &mut Env, end: usize) {
        env.observer.report_unread_lost(env.now(), end, usize::MAX);
        let e = &mut self.endpoints[end];
        e.read_closed = true;
        let bytes: u64 = e.inbox.drain(..).map(|body| body.len()).sum();
        self.buffered_bytes -= bytes;
        self.open_window(env, end, bytes);
        if self.endpoints[end].is_closed() {
            self.schedule_connection_replay(env, end);
        }
    }

    /// Schedules the arrival of a control packet (FIN or reset), after everything that the endpoint
    /// sent earlier.
    pub(super) fn send_control_packet(&mut self, env: &mut Env, end: usize, arrival: NetworkEvent) {
        let e = &self.endpoints[end];
        let at = env.now() + self.links[e.route()].sample_control_latency(env, e.route());
        env.scheduler.schedule(at.max(e.last_sent_arrives_at), arrival);
    }

    /// Sends a reset to the endpoint's peer.
    pub(super) fn send_reset(&mut self, env: &mut Env, end: usize) {
        if !self.can_transmit(env, end) {
            return;
        }
        let e = &self.endpoints[end];
        if self.links[e.route()].is_held() {
            return self.links[e.route()].park_packet(ParkedPacket::Reset(end));
        }
        self.send_control_packet(env, end, NetworkEvent::Reset { endpoint: e.peer_endpoint });
    }

    pub(super) fn on_reset(&mut self, env: &mut Env, end: usize) {
        env.add_to_digest("reset", end as u64, 0);
        if self.endpoints[end].is_alive_without_error() {
            self.fail_endpoint(env, end, ErrorKind::ConnectionReset);
        }
    }

    /// Drops the endpoint's unsent data, and fails its pending and future requests with `kind`.
    pub(super) fn fail_endpoint(&mut self, env: &mut Env, end: usize, kind: ErrorKind) {
        self.schedule_connection_replay(env, end);
        let e = &mut self.endpoints[end];
        e.error = Some(kind);
        e.report_if_closed(env);
        e.nagle = None;
        e.readable_message_count = 0;
        let (senders, unsent): (Vec<_>, Vec<_>) = e.send_queue.drain(..).unzip();
        for packet in e.retransmit_queue.drain(..).chain(unsent) {
            report_lost(env, &packet, "the connection closed before delivery");
            self.buffered_bytes -= packet.payload_len();
        }
        // A socket of Linux keeps its receive queue until it is closed. Source: `tcp_reset`.
        e.is_draining = e.is_graceful_on_kill && kind != ErrorKind::ConnectionAborted;
        if !e.is_draining && !model_bug!("reset_keeps_inbox") {
            env.observer.report_unread_lost(env.now(), end, e.inbox.len());
            self.buffered_bytes -= e.inbox.drain(..).map(|body| body.len()).sum::<u64>();
        }
        if e.is_draining {
            // A slow reader may be waiting although it has data.
            self.complete_pending_recv(env, end);
        }
        let e = &mut self.endpoints[end];
        let receivers = e.pending_recv.take().into_iter().chain(e.failure_waiter.take());
        for ticket in receivers.chain(senders.into_iter().flatten()) {
            env.scheduler.complete_request(ticket, Err(kind.into()));
        }
        let peer = e.peer_endpoint;
        if !self.endpoints[peer].send_queue.is_empty() {
            self.probe_closed_window(env, peer);
        }
    }

    /// Closes the socket of a killed process as `close` would. The kernel keeps sending its data.
    fn orphan_endpoint(&mut self, env: &mut Env, end: usize) {
        let e = &mut self.endpoints[end];
        e.pending_recv = None;
        e.failure_waiter = None;
        e.send_queue.iter_mut().for_each(|(ticket, _)| *ticket = None);
        self.close_read(env, end);
        self.close_write(env, end);
        self.endpoints[end].report_if_closed(env);
    }

    /// Closes all sockets of a host. A host that loses power sends no resets.
    pub(in crate::world) fn end_process(&mut self, env: &mut Env, host: usize, send_resets: bool) {
        self.listeners.retain(|key, _| key.0 != host);
        for end in 0..self.endpoints.len() {
            let e = &self.endpoints[end];
            if e.host != host || e.process_ended {
                continue;
            }
            let intact = e.is_alive_without_error();
            let has_unread_data = !e.read_closed && (e.has_unread_data || !e.inbox.is_empty());
            if send_resets && intact && e.is_graceful_on_kill && !has_unread_data {
                self.orphan_endpoint(env, end);
                continue;
            }
            self.fail_endpoint(env, end, ErrorKind::ConnectionAborted);
            self.endpoints[end].process_ended = true;
            env.observer.report_unread_lost(env.now(), end, usize::MAX);
            if send_resets && intact {
                self.send_reset(env, end);
            }
        }
    }
}
