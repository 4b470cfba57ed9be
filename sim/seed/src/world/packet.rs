//! What travels over a link.

use host::arm::Ticket;
use host::{Chunks, Class, Style};

/// A port. Datagram ports are numbered after the 65,536 stream ports.
pub(crate) type Port = u32;

/// What an established connection carries.
#[derive(Debug)]
pub(crate) enum Packet {
    /// A message, and its number for the observer (0 in a run without one).
    Message(Class, Chunks, u64),
    /// The orderly end of one direction.
    Fin,
}

impl Packet {
    /// The size of the payload.
    pub fn bytes(&self) -> u64 {
        match self {
            Packet::Message(_, body, _) => body.len(),
            Packet::Fin => 0,
        }
    }
}

/// A connection request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Syn {
    /// The dial that waits for the answer.
    pub ticket: Ticket,
    pub from: usize,
    pub to: usize,
    pub port: Port,
    pub style: Style,
    /// The number of retransmissions so far.
    pub attempt: u32,
}
