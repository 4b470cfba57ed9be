//! The receiving side of connections.
//!
//! A message goes to the task that is waiting for it, or into the inbox. The sender's window opens
//! once the node has read the message. If a fault slows the reader, messages stay in the inbox
//! until the process gets to them, so the window fills and the sender blocks. A closed endpoint
//! responds with a reset.
//!
//! Not modelled: a receive buffer; the window is the only bound on the inbox.

use host::backend::{OpOutput, Ticket};
use host::unit::Rate;
use host::{Chunks, DeliveryMode, DigestInputBuffer};
use performance::critical_path::with_cause;
use util::{invariant, model_bug};

use super::Network;
use super::endpoint::{report_delivery_step, report_lost};
use crate::observe::DeliveryStep;
use crate::world::env::Env;
use crate::world::packet::Packet;
use crate::world::scheduled_event::EngineEvent;
use crate::world::scheduler::WaitReason;

/// The number of leading bytes of a message that are hashed into the digest. The indices, lengths
/// and checksums in them cover the rest.
const DIGEST_PREFIX_BYTES: usize = 96;

impl Network {
    /// Makes the packet the cause of everything that its arrival wakes or releases.
    #[cold]
    pub(super) fn on_traced_arrival(&mut self, env: &mut Env, end: usize, packet: Packet) {
        let id = self.endpoints[self.endpoints[end].peer_endpoint].traced_id(&packet);
        with_cause(env.now(), |tracer| tracer.on_arrival(id), || self.on_arrival(env, end, packet));
    }

    pub(super) fn on_arrival(&mut self, env: &mut Env, end: usize, packet: Packet) {
        let now = env.now();
        let bytes = packet.payload_len();
        self.buffered_bytes -= bytes;
        env.stats.count_packet(bytes);
        env.digest.add(|buffer| {
            DigestInputBuffer::new(buffer).num(now).num(end as u64).num(bytes);
            if let Packet::Message(class, body, _) = &packet {
                buffer.extend_from_slice(class.0.as_bytes());
                let head = body.part_at_index(0).map_or(&[][..], |head| head);
                buffer.extend_from_slice(&head[..head.len().min(DIGEST_PREFIX_BYTES)]);
            }
        });
        report_delivery_step(env, &packet, DeliveryStep::Arrived);
        if !self.endpoints[end].is_alive_without_error() && !self.can_transmit(env, end) {
            self.on_lost_reset(env, self.endpoints[end].peer_endpoint, &packet);
        }
        let e = &mut self.endpoints[end];
        if !e.is_alive_without_error() || e.read_closed {
            report_lost(env, &packet, "the receiver had closed the connection");
        } else if let Packet::Message(_, _, number) = packet {
            env.observer.push_unread_message(end, number);
        }
        e.last_received_at = now;
        // A socket that its program has closed still acknowledges the peer's FIN.
        let awaits_fin = e.is_graceful_on_kill && matches!(packet, Packet::Fin);
        if e.process_ended || (e.is_closed() && !awaits_fin) {
            return self.send_reset(env, end);
        }
        if e.error.is_some() {
            // The first reset may have been lost, and an endpoint that timed out has sent none.
            let peer = e.peer_endpoint;
            if self.endpoints[peer].is_alive_without_error() {
                self.send_reset(env, end);
            }
            return;
        }
        match packet {
            Packet::WindowProbe => unreachable!("a lost connection does not come back"),
            Packet::Fin => {
                e.eof = true;
                let has_read_all = e.inbox.is_empty() && !model_bug!("fin_wakes_no_reader");
                if let Some(ticket) = e.pending_recv.take_if(|_| has_read_all) {
                    env.scheduler.complete_request(ticket, Ok(OpOutput::Frame(None)));
                }
            }
            Packet::Message(_, body, _) => {
                env.hosts[e.host].activity.message_count += 1;
                if let Some(guess) = &mut env.leader_guess
                    && guess.on_arrival(now, e.peer_host, e.host)
                {
                    env.scheduler.schedule_in(0, EngineEvent::LeaderGuessed { host: e.host });
                }
                if env.faults.request_triggers.are_in_scenario && env.hosts.is_node(e.peer_host) {
                    self.on_message_of_service(env, end, &body);
                } else if env.sites.watches(e.host) {
                    self.visit_receive_site(env, end, bytes);
                }
                let sender = self.endpoints[end].peer_endpoint;
                self.update_coalescer(env, sender, |coalescer, now| {
                    coalescer.on_arrival(now, bytes)
                });
                self.on_message_arrival(env, end, body, bytes);
            }
        }
    }

    /// Handles a message of `bytes` bytes that arrives at an intact endpoint.
    #[inline]
    fn on_message_arrival(&mut self, env: &mut Env, end: usize, body: Chunks, bytes: u64) {
        let e = &mut self.endpoints[end];
        let is_stream = e.delivery_mode == DeliveryMode::Stream;
        invariant!(!(is_stream && e.eof), "a stream delivers data after its FIN");
        // A connection that gets a response is not replayed.
        e.saved_for_replay.take_if(|replay| !replay.scheduled);
        if e.read_closed {
            return self.open_window(env, end, bytes);
        }
        e.has_unread_data = true;
        let reader = &mut self.read_throttles[e.host];
        if reader.is_limited() {
            env.faults.count_effect(reader.limiting_plan_entry());
            reader.schedule_read(env, end, bytes);
        } else if let Some(ticket) = e.pending_recv.take() {
            env.scheduler.complete_request(ticket, Ok(OpOutput::Frame(Some(body))));
            return self.open_window(env, end, bytes);
        } else if e.inbox.is_empty() {
            e.unread_since = env.now();
        }
        self.buffered_bytes += bytes;
        e.inbox.push_back(body);
    }

    /// Lets the peer send `bytes` more bytes, because the node has read that many at this endpoint.
    pub(super) fn open_window(&mut self, env: &mut Env, end: usize, bytes: u64) {
        self.endpoints[end].unread_since = env.now();
        let peer = self.endpoints[end].peer_endpoint;
        let sender = &mut self.endpoints[peer];
        sender.window_used_bytes = sender.window_used_bytes.saturating_sub(bytes);
        if !sender.send_queue.is_empty() {
            self.flush_send_queue(env, peer);
        }
    }

    /// Submits a request for the next message.
    #[inline(always)]
    pub fn submit_recv(&mut self, env: &mut Env, host: usize, end: usize) -> Ticket {
        let e = &mut self.endpoints[end];
        let may_read = e.is_draining
            || e.readable_message_count > 0
            || !self.read_throttles[e.host].is_limited();
        if let Some(body) = e.inbox.pop_front_if(|_| may_read) {
            e.readable_message_count = e.readable_message_count.saturating_sub(1);
            e.has_unread_data = true;
            let bytes = body.len();
            self.buffered_bytes -= bytes;
            self.open_window(env, end, bytes);
            return env.scheduler.open_completed_request(host, Ok(OpOutput::Frame(Some(body))));
        }
        if let Some(kind) = e.error.filter(|_| !(e.is_draining && e.eof)) {
            return env.scheduler.open_completed_request(host, Err(kind.into()));
        }
        if e.eof && e.inbox.is_empty() {
            return env.scheduler.open_completed_request(host, Ok(OpOutput::Frame(None)));
        }
        *e.pending_recv.insert(env.scheduler.open_request(host, WaitReason::Recv(end)))
    }

    pub(in crate::world) fn cancel_recv(&mut self, end: usize, ticket: Ticket) {
        self.endpoints[end].pending_recv.take_if(|receiver| *receiver == ticket);
    }

    /// Lets a slow reader read the next message of this endpoint.
    pub(super) fn on_throttled_read_due(&mut self, env: &mut Env, end: usize, epoch: u64) {
        let e = &mut self.endpoints[end];
        if self.read_throttles[e.host].rate_generation() == epoch && !e.process_ended {
            e.readable_message_count += 1;
            self.complete_pending_recv(env, end);
        }
    }

    /// Gives the first message of the inbox to the task that waits for it.
    pub(super) fn complete_pending_recv(&mut self, env: &mut Env, end: usize) {
        let e = &mut self.endpoints[end];
        let Some(ticket) = e.pending_recv else { return };
        let Some(body) = e.inbox.pop_front() else { return };
        e.pending_recv = None;
        e.readable_message_count = e.readable_message_count.saturating_sub(1);
        let bytes = body.len();
        self.buffered_bytes -= bytes;
        env.scheduler.complete_request(ticket, Ok(OpOutput::Frame(Some(body))));
        self.open_window(env, end, bytes);
    }

    /// Sets a plan entry's limit on the read rate of the host's process, or removes it if `rate` is
    /// `None`. When the last limit ends, all messages become readable immediately.
    pub(crate) fn set_read_rate(
        &mut self,
        env: &mut Env,
        host: usize,
        plan_entry: usize,
        rate: Option<Rate>,
    ) {
        self.read_throttles[host].set_rate(env.now(), plan_entry, rate);
        for end in 0..self.endpoints.len() {
            let e = &mut self.endpoints[end];
            if e.host != host || e.inbox.is_empty() {
                continue;
            }
            let reader = &mut self.read_throttles[host];
            if reader.is_limited() {
                for body in e.inbox.iter().skip(e.readable_message_count) {
                    reader.schedule_read(env, end, body.len());
                }
            } else {
                e.readable_message_count = 0;
                self.complete_pending_recv(env, end);
            }
        }
    }
}
