//! The receiving side of connections.
//!
//! A message goes to the task that is waiting for it, or into the inbox. The sender's window opens
//! once the node has read the message. If a fault slows the reader, messages stay in the inbox
//! until the process gets to them, so the window fills and the sender blocks. A closed endpoint
//! responds with a reset.
//!
//! Not modelled: a receive buffer; the window is the only bound on the inbox.

use host::arm::{Done, Ticket};
use host::unit::Rate;
use host::{Chunks, DigestWriter};

use super::Network;
use super::endpoint::report_step;
use crate::observe::Step;
use crate::world::env::Env;
use crate::world::packet::Packet;
use crate::world::scheduler::WaitReason;

/// The number of leading bytes of a message that are hashed into the digest. The indices, lengths
/// and checksums in them cover the rest.
const HEAD_BYTES: usize = 96;

impl Network {
    pub(super) fn on_arrival(&mut self, env: &mut Env, end: usize, packet: Packet) {
        let now = env.now();
        let bytes = packet.bytes();
        self.buffered_bytes -= bytes;
        env.stats.count_packet(bytes);
        env.digest.add(|buffer| {
            DigestWriter::new(buffer).num(now).num(end as u64).num(bytes);
            if let Packet::Message(class, body, _) = &packet {
                buffer.extend_from_slice(class.0.as_bytes());
                let head = body.part(0).map_or(&[][..], |head| head);
                buffer.extend_from_slice(&head[..head.len().min(HEAD_BYTES)]);
            }
        });
        report_step(env, &packet, Step::Arrived);
        let e = &mut self.endpoints[end];
        if !e.is_intact() || e.read_closed {
            report_step(env, &packet, Step::Lost("the receiver had closed the connection"));
        } else if let Packet::Message(_, _, number) = packet {
            env.observation.push_unread(end, number);
        }
        if e.dead || e.is_closed() {
            return self.send_reset(env, end);
        }
        if e.error.is_some() {
            // The first reset may have been lost, and an endpoint that timed out has sent none.
            let peer = e.peer;
            if self.endpoints[peer].is_intact() {
                self.send_reset(env, end);
            }
            return;
        }
        match packet {
            Packet::Fin => {
                e.eof = true;
                if let Some(ticket) = e.receiver.take_if(|_| e.inbox.is_empty()) {
                    env.scheduler.complete(ticket, Ok(Done::Frame(None)));
                }
            }
            Packet::Message(_, body, _) => self.receive(env, end, body, bytes),
        }
    }

    /// Handles a message of `bytes` bytes that arrives at an intact endpoint.
    #[inline]
    fn receive(&mut self, env: &mut Env, end: usize, body: Chunks, bytes: u64) {
        let e = &mut self.endpoints[end];
        // A connection that gets a response is not replayed.
        e.replay.take_if(|replay| !replay.scheduled);
        if e.read_closed {
            return self.open_window(env, end, bytes);
        }
        let reader = &mut self.readers[e.host];
        if reader.is_slow() {
            env.faults.count_effect(reader.slowed_by());
            reader.schedule_read(env, end, bytes);
        } else if let Some(ticket) = e.receiver.take() {
            env.scheduler.complete(ticket, Ok(Done::Frame(Some(body))));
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
        let peer = self.endpoints[end].peer;
        let sender = &mut self.endpoints[peer];
        sender.in_flight = sender.in_flight.saturating_sub(bytes);
        self.flush(env, peer);
    }

    /// Submits a request for the next message.
    pub fn submit_recv(&mut self, env: &mut Env, host: usize, end: usize) -> Ticket {
        let e = &mut self.endpoints[end];
        let may_read = e.readable > 0 || !self.readers[e.host].is_slow();
        if let Some(body) = e.inbox.pop_front_if(|_| may_read) {
            e.readable = e.readable.saturating_sub(1);
            let bytes = body.len();
            self.buffered_bytes -= bytes;
            self.open_window(env, end, bytes);
            return env.scheduler.completed(host, Ok(Done::Frame(Some(body))));
        }
        if let Some(kind) = e.error {
            return env.scheduler.completed(host, Err(kind.into()));
        }
        if e.eof && e.inbox.is_empty() {
            return env.scheduler.completed(host, Ok(Done::Frame(None)));
        }
        *e.receiver.insert(env.scheduler.request(host, WaitReason::Recv(end)))
    }

    pub(in crate::world) fn cancel_recv(&mut self, end: usize, ticket: Ticket) {
        self.endpoints[end].receiver.take_if(|receiver| *receiver == ticket);
    }

    /// Lets a slow reader read the next message of this endpoint.
    pub(super) fn on_readable(&mut self, env: &mut Env, end: usize, epoch: u64) {
        let e = &mut self.endpoints[end];
        if self.readers[e.host].epoch() == epoch && !e.dead {
            e.readable += 1;
            self.wake_receiver(env, end);
        }
    }

    /// Gives the first message of the inbox to the task that waits for it.
    fn wake_receiver(&mut self, env: &mut Env, end: usize) {
        let e = &mut self.endpoints[end];
        let Some(ticket) = e.receiver else { return };
        let Some(body) = e.inbox.pop_front() else { return };
        e.receiver = None;
        e.readable = e.readable.saturating_sub(1);
        let bytes = body.len();
        self.buffered_bytes -= bytes;
        env.scheduler.complete(ticket, Ok(Done::Frame(Some(body))));
        self.open_window(env, end, bytes);
    }

    /// Sets a plan entry's limit on the read rate of the host's process, or removes it if `rate` is
    /// `None`. When the last limit ends, all messages become readable immediately.
    pub fn set_read_rate(
        &mut self,
        env: &mut Env,
        host: usize,
        plan_entry: usize,
        rate: Option<Rate>,
    ) {
        self.readers[host].set_rate(env.now(), plan_entry, rate);
        for end in 0..self.endpoints.len() {
            let e = &mut self.endpoints[end];
            if e.host != host || e.inbox.is_empty() {
                continue;
            }
            let reader = &mut self.readers[host];
            if reader.is_slow() {
                for body in e.inbox.iter().skip(e.readable) {
                    reader.schedule_read(env, end, body.len());
                }
            } else {
                e.readable = 0;
                self.wake_receiver(env, end);
            }
        }
    }
}
