//! The sending side of connections: from a node's message through the window onto the link.

use hardware::link::{Link as LinkModel, TransmitOutcome};
use host::backend::{OpOutput, Ticket};
use host::simulated::nagle::Coalescer;
use host::{Chunks, DeliveryMode, IoClass, TrySendError};

use super::Network;
use super::endpoint::{report_delivery_step, report_lost};
use super::link::ParkedPacket;
use crate::Time;
use crate::observe::DeliveryStep;
use crate::world::env::Env;
use crate::world::packet::Packet;
use crate::world::scheduled_event::{EngineEvent, NetworkEvent};
use crate::world::scheduler::WaitReason;

impl Network {
    /// Submits a send request, which completes once the window has room for the message. Returns
    /// `None` if it has room now.
    #[inline(always)]
    pub fn submit_send(
        &mut self,
        env: &mut Env,
        host: usize,
        end: usize,
        class: IoClass,
        body: Chunks,
    ) -> Option<Ticket> {
        if let Some(kind) = self.endpoints[end].send_error() {
            return Some(env.scheduler.open_completed_request(host, Err(kind.into())));
        }
        let body = self.send_if_window_allows(env, end, class, body)?;
        let packet = self.endpoints[end].build_packet(env, class, body);
        let ticket = env.scheduler.open_request(host, WaitReason::Send(end));
        self.buffered_bytes += packet.payload_len();
        let e = &mut self.endpoints[end];
        if e.send_queue.is_empty() {
            e.window_closed_at = env.now();
        }
        e.send_queue.push_back((Some(ticket), packet));
        self.arm_zero_window_timeout(env, end);
        Some(ticket)
    }

    pub fn try_send(
        &mut self,
        env: &mut Env,
        end: usize,
        class: IoClass,
        body: Chunks,
    ) -> Result<(), TrySendError> {
        if self.endpoints[end].send_error().is_some() {
            return Err(TrySendError::Closed);
        }
        self.send_if_window_allows(env, end, class, body)
            .map_or(Ok(()), |_| Err(TrySendError::Full))
    }

    /// Sends a message, or returns it if it has to wait for the window.
    #[inline(always)]
    fn send_if_window_allows(
        &mut self,
        env: &mut Env,
        end: usize,
        class: IoClass,
        body: Chunks,
    ) -> Option<Chunks> {
        if let Some(guess) = &mut env.leader_guess {
            let e = &self.endpoints[end];
            if guess.on_send(env.scheduler.now(), e.host, e.peer_host) {
                env.scheduler.schedule_in(0, EngineEvent::LeaderGuessed { host: e.host });
            }
        }
        if self.active_message_fault_count > 0 && self.holds_request(env, end, class, &body) {
            return None;
        }
        if self.active_message_fault_count > 0 && self.drops_next_message(env, end, class) {
            let packet = self.endpoints[end].build_packet(env, class, body);
            report_lost(env, &packet, "a fault dropped it because of its message class");
            return None;
        }
        let e = &self.endpoints[end];
        if e.delivery_mode == DeliveryMode::Datagram {
            let packet = e.build_packet(env, class, body);
            self.transmit_datagram(env, end, packet);
            return None;
        }
        if e.nagle.is_some() && self.hold_partial_segment(env, end, class, &body) {
            return None;
        }
        let e = &self.endpoints[end];
        if !e.send_queue.is_empty() || !e.window_has_room(env, body.len()) {
            self.probe_closed_window(env, end);
            return Some(body);
        }
        let packet = e.build_packet(env, class, body);
        self.send_on_stream(env, end, packet);
        None
    }

    /// Sends the queued packets that the window has room for.
    pub(super) fn flush_send_queue(&mut self, env: &mut Env, end: usize) {
        while let Some((_, packet)) = self.endpoints[end].send_queue.front() {
            if !self.endpoints[end].window_has_room(env, packet.payload_len()) {
                return;
            }
            let (ticket, packet) =
                self.endpoints[end].send_queue.pop_front().expect("the queue has a front element");
            self.buffered_bytes -= packet.payload_len();
            self.send_on_stream(env, end, packet);
            if let Some(ticket) = ticket {
                env.scheduler.complete_request(ticket, Ok(OpOutput::Unit));
            }
        }
    }

    /// Charges a packet to the window, and sends it.
    #[inline(always)]
    pub(super) fn send_on_stream(&mut self, env: &mut Env, end: usize, packet: Packet) {
        let bytes = packet.payload_len();
        self.endpoints[end].window_used_bytes += bytes;
        if self.endpoints[end].saved_for_replay.is_some() {
            self.capture_for_replay(end, &packet);
        }
        self.transmit_in_order(env, end, packet);
        self.update_coalescer(env, end, |coalescer, _| coalescer.on_send(bytes));
        self.update_coalescer(env, self.endpoints[end].peer_endpoint, Coalescer::on_reply);
    }

    /// Transmits a packet of a stream, or queues it after those that wait for retransmission.
    #[inline(always)]
    pub(super) fn transmit_in_order(&mut self, env: &mut Env, end: usize, packet: Packet) {
        if self.endpoints[end].retransmit_queue.is_empty() {
            self.transmit_stream_packet(env, end, packet);
        } else {
            self.retransmit_later(env, end, packet);
        }
    }

    pub(super) fn transmit_stream_packet(&mut self, env: &mut Env, end: usize, mut packet: Packet) {
        if !self.can_transmit(env, end) {
            return self.retransmit_later(env, end, packet);
        }
        let route = self.endpoints[end].route();
        let link = &mut self.links[route];
        if link.is_held() {
            return self.park_packet(env, end, packet);
        }
        let timeout_ns = |env: &Env| self.endpoints[end].retransmit_give_up_ns(env);
        match link.transmit(env, route, packet.payload_len(), timeout_ns) {
            Some(TransmitOutcome::Arrives(at)) => {
                self.trace_transmission(env, end, &packet);
                let late = match self.active_message_fault_count {
                    0 => 0,
                    _ => self.apply_stream_faults(env, end, &mut packet),
                };
                let at = LinkModel::in_order(at, late, self.endpoints[end].last_sent_arrives_at);
                let gap = std::mem::take(&mut self.endpoints[end].gap_after_next_packet);
                self.endpoints[end].last_sent_arrives_at = at + gap;
                self.schedule_arrival(env, end, at, packet);
            }
            Some(TransmitOutcome::Held | TransmitOutcome::Lost) => {
                self.retransmit_later(env, end, packet)
            }
            None => self.queue_undeliverable_packet(env, end, packet),
        }
    }

    pub(super) fn transmit_datagram(&mut self, env: &mut Env, end: usize, packet: Packet) {
        let route = self.endpoints[end].route();
        if !self.can_transmit(env, end) {
            report_lost(env, &packet, "the link was partitioned, or the host had no power");
            return self.links[route].count_blocked_packet(
                env,
                self.endpoints[end].blackhole_faults.latest_plan_entry(),
            );
        }
        if self.links[route].is_held() {
            return self.park_packet(env, end, packet);
        }
        let outcome = self.links[route].transmit_datagram(env, route, packet.payload_len());
        self.trace_transmission(env, end, &packet);
        match outcome {
            TransmitOutcome::Arrives(at) if self.active_message_fault_count > 0 => {
                self.deliver_with_faults(env, end, at, packet);
            }
            TransmitOutcome::Arrives(at) => self.deliver_datagram(env, end, at, packet),
            TransmitOutcome::Held | TransmitOutcome::Lost => {
                report_lost(env, &packet, "packet loss on the link")
            }
        }
    }

    pub(super) fn deliver_datagram(&mut self, env: &mut Env, end: usize, at: Time, packet: Packet) {
        self.endpoints[end].last_sent_arrives_at = self.endpoints[end].last_sent_arrives_at.max(at);
        self.schedule_arrival(env, end, at, packet);
    }

    #[inline(always)]
    fn schedule_arrival(&mut self, env: &mut Env, end: usize, at: Time, packet: Packet) {
        self.buffered_bytes += packet.payload_len();
        env.scheduler.schedule(
            at,
            NetworkEvent::PacketArrival { endpoint: self.endpoints[end].peer_endpoint, packet },
        );
    }

    #[inline(always)]
    fn trace_transmission(&self, env: &Env, end: usize, packet: &Packet) {
        env.trace(|tracer| {
            let e = &self.endpoints[end];
            tracer.on_transmit(
                e.traced_id(packet),
                self.links[e.route()].last_transmission(env.now()),
            );
        });
    }

    /// Buffers a packet on a held link.
    fn park_packet(&mut self, env: &mut Env, end: usize, packet: Packet) {
        report_delivery_step(env, &packet, DeliveryStep::Held);
        let link = &mut self.links[self.endpoints[end].route()];
        link.count_blocked_packet(env, None);
        self.buffered_bytes += packet.payload_len();
        link.park_packet(ParkedPacket::Packet(end, packet));
    }
}
