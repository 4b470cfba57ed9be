//! One side of a connection.

use std::collections::VecDeque;
use std::io::ErrorKind;

use host::arm::Ticket;
use host::unit::nanos;
use host::{Chunks, Class, Style};

use super::link::Route;
use crate::Time;
use crate::model::overlaps::Overlaps;
use crate::observe::{Seen, Step};
use crate::world::env::Env;
use crate::world::packet::{Packet, Port};

/// What a connection has sent, kept so that a fault can replay it.
pub(super) struct Replay {
    pub port: Port,
    pub messages: Vec<(Class, Chunks)>,
    pub line: usize,
    /// How long after the end of the connection it arrives.
    pub after: Time,
    /// The connection has ended unanswered.
    pub scheduled: bool,
}

/// The state of a socket.
#[derive(Default)]
pub(super) struct Endpoint {
    pub host: usize,
    /// The other endpoint.
    pub peer: usize,
    pub peer_host: usize,
    pub style: Style,
    /// Counts the connections that its dialler has made to that host.
    pub number: u64,
    /// Faults under which a middlebox has forgotten this connection.
    pub forgotten: Overlaps<()>,
    pub replay: Option<Box<Replay>>,
    /// The process that owned it is gone.
    pub dead: bool,
    pub error: Option<ErrorKind>,

    pub inbox: VecDeque<Chunks>,
    /// The number of messages in the inbox that a slow reader has reached.
    pub readable: usize,
    /// When the node last read a message, or the first of those in the inbox arrived.
    pub unread_since: Time,
    pub eof: bool,
    pub receiver: Option<Ticket>,
    pub read_closed: bool,

    pub write_closed: bool,
    /// Packets that wait for the window, with the requests that sent them.
    pub send_queue: VecDeque<(Option<Ticket>, Packet)>,
    /// A packet that was lost, and all that follow it.
    pub retransmit_queue: VecDeque<Packet>,
    pub retransmitting_since: Time,
    pub retransmissions: u32,
    /// `TCP_USER_TIMEOUT`, if the node has set it.
    pub user_timeout: Option<Time>,
    pub probing_window: bool,
    /// Bytes that were sent and that the peer's node has not read.
    pub in_flight: u64,
    /// When the last packet that it sent arrives.
    pub last_arrival: Time,
}

impl Endpoint {
    /// The link that it sends over.
    pub fn route(&self) -> Route {
        (self.host, self.peer_host)
    }

    /// Whether its process lives and it has no error.
    pub fn is_intact(&self) -> bool {
        !self.dead && self.error.is_none()
    }

    pub fn is_closed(&self) -> bool {
        self.read_closed && self.write_closed
    }

    /// The error that a send would get.
    pub fn send_error(&self) -> Option<ErrorKind> {
        self.error.or((self.dead || self.write_closed).then_some(ErrorKind::BrokenPipe))
    }

    pub fn window_has_room(&self, env: &Env, bytes: u64) -> bool {
        self.in_flight == 0 || self.in_flight + bytes <= env.profile.hardware.link_window.0
    }

    /// For how long it retransmits before it gives up.
    pub fn timeout_ns(&self, env: &Env) -> Time {
        self.user_timeout.unwrap_or(nanos(env.profile.hardware.link_give_up))
    }

    /// Makes the packet for a message that it sends, and shows that to the observer.
    #[inline]
    pub fn packet(&self, env: &mut Env, class: Class, body: Chunks) -> Packet {
        let mut number = 0;
        if env.observation.is_on() {
            let by = env.actor(self.host);
            number = env.observation.sent(env.now(), by, self.peer_host, class, body.len());
        }
        Packet::Message(class, body, number)
    }
}

/// Shows the observer what becomes of a message.
#[inline]
pub(super) fn show_step(env: &Env, packet: &Packet, step: Step) {
    if let Packet::Message(_, _, frame) = *packet {
        env.show(|| Seen::Frame { frame, step });
    }
}
