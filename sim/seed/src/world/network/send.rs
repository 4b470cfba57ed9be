//! The sending side of connections: from a node's message through the window onto the link.

use host::arm::{Done, Ticket};
use host::{Chunks, Class, Style, TrySendError};

use super::Network;
use super::endpoint::report_step;
use super::link::Parked;
use crate::Time;
use crate::model::link::{Fate, Link as LinkModel};
use crate::observe::Step;
use crate::world::env::Env;
use crate::world::packet::Packet;
use crate::world::scheduled_event::NetworkEvent;
use crate::world::scheduler::WaitReason;

impl Network {
    /// Submits a send request, which completes once the window has room for the message.
    pub fn submit_send(
        &mut self,
        env: &mut Env,
        host: usize,
        end: usize,
        class: Class,
        body: Chunks,
    ) -> Ticket {
        if let Some(kind) = self.endpoints[end].send_error() {
            return env.scheduler.completed(host, Err(kind.into()));
        }
        let Some(body) = self.send_now(env, end, class, body) else {
            return env.scheduler.completed(host, Ok(Done::Unit));
        };
        let packet = self.endpoints[end].packet(env, class, body);
        let ticket = env.scheduler.request(host, WaitReason::Send(end));
        self.buffered_bytes += packet.bytes();
        self.endpoints[end].send_queue.push_back((Some(ticket), packet));
        self.arm_window_probe(env, end);
        ticket
    }

    pub fn try_send(
        &mut self,
        env: &mut Env,
        end: usize,
        class: Class,
        body: Chunks,
    ) -> Result<(), TrySendError> {
        if self.endpoints[end].send_error().is_some() {
            return Err(TrySendError::Closed);
        }
        self.send_now(env, end, class, body).map_or(Ok(()), |_| Err(TrySendError::Full))
    }

    /// Sends a message, or returns it if it has to wait for the window.
    fn send_now(
        &mut self,
        env: &mut Env,
        end: usize,
        class: Class,
        body: Chunks,
    ) -> Option<Chunks> {
        if self.message_fault_count > 0 && self.is_filtered(env, end, class) {
            let packet = self.endpoints[end].packet(env, class, body);
            report_step(
                env,
                &packet,
                Step::Lost("a fault dropped it because of its message class"),
            );
            return None;
        }
        let e = &self.endpoints[end];
        if e.style == Style::Datagram {
            let packet = e.packet(env, class, body);
            self.transmit_datagram(env, end, packet);
            return None;
        }
        if !e.send_queue.is_empty() || !e.window_has_room(env, body.len()) {
            return Some(body);
        }
        let packet = e.packet(env, class, body);
        self.send_on_stream(env, end, packet);
        None
    }

    /// Sends the queued packets that the window has room for.
    pub(super) fn flush(&mut self, env: &mut Env, end: usize) {
        while let Some((_, packet)) = self.endpoints[end].send_queue.front() {
            if !self.endpoints[end].window_has_room(env, packet.bytes()) {
                return;
            }
            let (ticket, packet) =
                self.endpoints[end].send_queue.pop_front().expect("the queue has a front element");
            self.buffered_bytes -= packet.bytes();
            self.send_on_stream(env, end, packet);
            if let Some(ticket) = ticket {
                env.scheduler.complete(ticket, Ok(Done::Unit));
            }
        }
    }

    /// Charges a packet to the window, and sends it.
    pub(super) fn send_on_stream(&mut self, env: &mut Env, end: usize, packet: Packet) {
        self.endpoints[end].in_flight += packet.bytes();
        if self.endpoints[end].replay.is_some() {
            self.record_for_replay(end, &packet);
        }
        self.transmit_in_order(env, end, packet);
    }

    /// Transmits a packet of a stream, or queues it after those that wait for retransmission.
    pub(super) fn transmit_in_order(&mut self, env: &mut Env, end: usize, packet: Packet) {
        if self.endpoints[end].retransmit_queue.is_empty() {
            self.transmit(env, end, packet);
        } else {
            self.retransmit_later(env, end, packet);
        }
    }

    pub(super) fn transmit(&mut self, env: &mut Env, end: usize, mut packet: Packet) {
        if !self.can_transmit(env, end) {
            return self.retransmit_later(env, end, packet);
        }
        let route = self.endpoints[end].route();
        let link = &mut self.links[route];
        if link.is_held() {
            return self.park(env, end, packet);
        }
        let timeout_ns = |env: &Env| self.endpoints[end].timeout_ns(env);
        match link.transmit(env, route, packet.bytes(), timeout_ns) {
            Some(Fate::Arrives(at)) => {
                let late = match self.message_fault_count {
                    0 => 0,
                    _ => self.inject_into_stream(env, end, &mut packet),
                };
                let at = LinkModel::in_order(at, late, self.endpoints[end].last_arrival);
                self.endpoints[end].last_arrival = at;
                self.schedule_arrival(env, end, at, packet);
            }
            Some(Fate::Held | Fate::Lost) => self.retransmit_later(env, end, packet),
            None => self.retransmit_until_timeout(env, end, packet),
        }
    }

    pub(super) fn transmit_datagram(&mut self, env: &mut Env, end: usize, packet: Packet) {
        let route = self.endpoints[end].route();
        if !self.can_transmit(env, end) {
            report_step(
                env,
                &packet,
                Step::Lost("the link was partitioned, or the host had no power"),
            );
            return self.links[route].count_blocked(env, self.endpoints[end].forgotten.latest());
        }
        if self.links[route].is_held() {
            return self.park(env, end, packet);
        }
        match self.links[route].transmit_datagram(env, route, packet.bytes()) {
            Fate::Arrives(at) if self.message_fault_count > 0 => {
                self.inject_into_datagram(env, end, at, packet);
            }
            Fate::Arrives(at) => self.deliver_datagram(env, end, at, packet),
            Fate::Held | Fate::Lost => {
                report_step(env, &packet, Step::Lost("packet loss on the link"))
            }
        }
    }

    pub(super) fn deliver_datagram(&mut self, env: &mut Env, end: usize, at: Time, packet: Packet) {
        self.endpoints[end].last_arrival = self.endpoints[end].last_arrival.max(at);
        self.schedule_arrival(env, end, at, packet);
    }

    fn schedule_arrival(&mut self, env: &mut Env, end: usize, at: Time, packet: Packet) {
        self.buffered_bytes += packet.bytes();
        env.scheduler.schedule(at, NetworkEvent::Arrive { end: self.endpoints[end].peer, packet });
    }

    /// Buffers a packet on a held link.
    fn park(&mut self, env: &mut Env, end: usize, packet: Packet) {
        report_step(env, &packet, Step::Held);
        let link = &mut self.links[self.endpoints[end].route()];
        link.count_blocked(env, None);
        self.buffered_bytes += packet.bytes();
        link.park(Parked::Packet(end, packet));
    }
}
