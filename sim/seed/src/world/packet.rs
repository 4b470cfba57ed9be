//! The packets that travel over a link.

use host::backend::Ticket;
use host::{Chunks, DeliveryMode, IoClass};

/// A port. Datagram ports are numbered after the 65,536 stream ports.
pub(crate) type Port = u32;

/// A packet on an established connection.
#[derive(Debug)]
pub(crate) enum Packet {
    /// A message, with its id for the observer (0 if the run has no observer).
    Message(IoClass, Chunks, u64),
    /// The orderly shutdown of one direction.
    Fin,
    /// Asks whether a closed window has opened. Only a peer that has lost the connection gets one.
    WindowProbe,
}

impl Packet {
    /// The size of the payload.
    pub(crate) fn payload_len(&self) -> u64 {
        match self {
            Packet::Message(_, body, _) => body.len(),
            Packet::Fin | Packet::WindowProbe => 0,
        }
    }
}

/// A connection request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Syn {
    /// The connect request that waits for the SYN-ACK.
    pub connect_ticket: Ticket,
    pub from_host: usize,
    pub from_port: Option<u16>,
    pub to_host: usize,
    pub to_port: Port,
    pub delivery_mode: DeliveryMode,
    /// The number of retransmissions so far.
    pub retransmissions: u32,
}
