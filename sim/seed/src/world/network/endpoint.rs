//! One side of a connection.

use std::collections::VecDeque;
use std::io::ErrorKind;

use hardware::overlaps::ActiveFaultValues;
use host::backend::Ticket;
use host::unit::nanos;
use host::{Chunks, DeliveryMode, IoClass};
use performance::critical_path::MessageId;

use super::keepalive::KeepaliveTimer;
use super::link::HostPair;
use super::nagle::Nagle;
use crate::Time;
use crate::observe::{DeliveryStep, ObservedActivity};
use crate::world::env::Env;
use crate::world::packet::{Packet, Port};

/// The messages sent on a connection, saved so that a fault can replay them.
pub(super) struct ConnectionReplay {
    pub messages: Vec<(IoClass, Chunks)>,
    pub plan_entry: usize,
    /// The delay between the end of the connection and the arrival of the replay.
    pub delay_ns: Time,
    /// The connection has ended without a response, and the replay is scheduled.
    pub scheduled: bool,
}

/// The state of a socket.
#[derive(Default)]
pub(super) struct Endpoint {
    pub host: usize,
    /// The other endpoint.
    pub peer_endpoint: usize,
    pub peer_host: usize,
    pub delivery_mode: DeliveryMode,
    /// The connection's sequence number among those that the connecting host has opened to the
    /// listening host.
    pub connection_number: u64,
    /// The port on which the connection was accepted.
    pub listener_port: Port,
    /// The faults that make a middlebox forget this connection.
    pub blackhole_faults: ActiveFaultValues<()>,
    pub saved_for_replay: Option<Box<ConnectionReplay>>,
    /// The process that owned the socket has ended.
    pub process_ended: bool,
    pub error: Option<ErrorKind>,
    /// A request that waits for `error`.
    pub failure_waiter: Option<Ticket>,
    /// The port from which the peer connected, if it named one.
    pub peer_port: Option<u16>,
    pub keepalive: Option<Box<KeepaliveTimer>>,
    /// Whether the kernel sends a FIN and not a reset if the process is killed with nothing unread.
    pub is_graceful_on_kill: bool,
    /// Whether data has arrived since the program last reported that it had read everything.
    pub has_unread_data: bool,
    pub last_received_at: Time,
    /// How long after the next packet the one that follows it arrives, at the earliest.
    pub gap_after_next_packet: Time,

    pub inbox: VecDeque<Chunks>,
    /// Whether the connection has failed, and what arrived earlier is read before the error.
    pub is_draining: bool,
    /// The number of messages in the inbox that a slow reader may already read.
    pub readable_message_count: usize,
    /// When the node last read a message, or when the first message in the inbox arrived.
    pub unread_since: Time,
    pub eof: bool,
    pub pending_recv: Option<Ticket>,
    pub read_closed: bool,

    pub write_closed: bool,
    /// `None` if partial segments never wait.
    pub nagle: Option<Box<Nagle>>,
    /// Packets that wait for the window, with the requests that sent them.
    pub send_queue: VecDeque<(Option<Ticket>, Packet)>,
    /// A lost packet and all packets that follow it.
    pub retransmit_queue: VecDeque<Packet>,
    pub retransmitting_since: Time,
    pub retransmissions: u32,
    /// `TCP_USER_TIMEOUT`, if the node has set it.
    pub user_timeout: Option<Time>,
    /// When `send_queue` last stopped being empty.
    pub window_closed_at: Time,
    /// Whether a check of the user timeout at a full window is scheduled.
    pub probing_window: bool,
    /// Bytes that were sent and that the peer's node has not read yet.
    pub window_used_bytes: u64,
    /// The peer's own limit on `window_used_bytes`, if it has one.
    pub peer_window_bytes: Option<u64>,
    /// The arrival time of the last packet that this endpoint sent.
    pub last_sent_arrives_at: Time,
    /// Whether the series count it as an open connection.
    pub is_counted: bool,
}

impl Endpoint {
    /// The link that this endpoint sends over.
    pub fn route(&self) -> HostPair {
        (self.host, self.peer_host)
    }

    /// The endpoints of a connection are an even index and the next one.
    fn index(&self) -> usize {
        self.peer_endpoint ^ 1
    }

    /// How the tracer knows a packet that this endpoint sends.
    pub(crate) fn traced_id(&self, packet: &Packet) -> MessageId {
        match packet {
            Packet::Message(_, _, id) => MessageId::Data(*id),
            Packet::Fin | Packet::WindowProbe => MessageId::Fin(self.index()),
        }
    }

    /// Tells the series if the socket has stopped being an open connection.
    pub(crate) fn report_if_closed(&mut self, env: &mut Env) {
        if self.is_counted && (self.is_closed() || !self.is_alive_without_error()) {
            self.is_counted = false;
            env.series.on_connection(env.scheduler.now(), self.host, -1);
        }
    }

    /// Whether the socket's process is alive and the socket has no error.
    pub(crate) fn is_alive_without_error(&self) -> bool {
        !self.process_ended && self.error.is_none()
    }

    pub fn is_closed(&self) -> bool {
        self.read_closed && self.write_closed
    }

    /// The error that a send would get.
    pub fn send_error(&self) -> Option<ErrorKind> {
        self.error.or((self.process_ended || self.write_closed).then_some(ErrorKind::BrokenPipe))
    }

    pub(crate) fn window_has_room(&self, env: &Env, bytes: u64) -> bool {
        let window =
            env.profile.hardware.link_window.0.min(self.peer_window_bytes.unwrap_or(u64::MAX));
        self.window_used_bytes == 0 || self.window_used_bytes + bytes <= window
    }

    /// How long the endpoint retransmits before the connection times out.
    pub(crate) fn retransmit_give_up_ns(&self, env: &Env) -> Time {
        self.user_timeout.unwrap_or(nanos(env.profile.hardware.link_give_up))
    }

    /// Builds the packet for an outgoing message, and reports the send to the observer.
    #[inline(always)]
    pub(crate) fn build_packet(&self, env: &mut Env, class: IoClass, body: Chunks) -> Packet {
        env.sites.on_send(self.host);
        let mut number = 0;
        if env.observer.is_enabled() {
            let by = env.current_actor(self.host);
            number = env.observer.on_send(env.now(), by, self.peer_host, class, body.len());
            env.trace(|tracer| tracer.on_send(MessageId::Data(number), self.index(), self.route()));
        }
        Packet::Message(class, body, number)
    }
}

/// Reports a step in a message's delivery to the observer.
#[inline]
pub(super) fn report_delivery_step(env: &Env, packet: &Packet, step: DeliveryStep) {
    if let Packet::Message(_, _, message_id) = *packet {
        env.notify_observer(|| ObservedActivity::Frame { frame: message_id, step });
        env.trace(|tracer| match step {
            DeliveryStep::Held => tracer.on_held(MessageId::Data(message_id)),
            DeliveryStep::Lost(_) => tracer.on_lost(MessageId::Data(message_id)),
            _ => {}
        });
    }
}

/// Reports to the observer that a message was lost, and why.
pub(super) fn report_lost(env: &Env, packet: &Packet, why: &'static str) {
    report_delivery_step(env, packet, DeliveryStep::Lost(why));
}
