//! When TCP sends a partial segment: Nagle's algorithm and `TCP_CORK` at the sender, and delayed
//! ACKs at the receiver. Together they stall the second of two small writes for 40 ms.
//!
//! Not modelled: the time that an ACK travels, and the estimation of the ACK timeout. Source:
//! `tcp_nagle_check` and `tcp_event_data_sent` in net/ipv4/tcp_output.c, `__tcp_ack_snd_check` in
//! tcp_input.c.

use bytes::Bytes;

/// `TCP_DELACK_MIN`.
const ACK_DELAY_NS: u64 = 40_000_000;
/// The longest that `TCP_CORK` holds data. Source: tcp(7).
const CORK_NS: u64 = 200_000_000;

/// What a partial segment waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Coalescing {
    /// Nothing: `TCP_NODELAY`.
    NoDelay,
    /// The ACK of the previous partial segment.
    #[default]
    Nagle,
    /// More data: `TCP_CORK` or `MSG_MORE`.
    Cork,
}

/// One direction of a connection. Positions count the bytes of the stream.
#[derive(Debug, Default)]
pub struct Coalescer {
    /// The sender's choice.
    pub mode: Coalescing,
    segment_bytes: u64,
    held: Vec<u8>,
    held_since_ns: u64,
    sent: u64,
    received: u64,
    acknowledged: u64,
    /// The end of the last partial segment that was sent.
    partial_segment_end: u64,
    ack_due_ns: Option<u64>,
    last_arrival_ns: Option<u64>,
    /// Whether the receiver replies quickly, so that it expects its reply to carry the ACK.
    is_interactive: bool,
}

impl Coalescer {
    /// `segment_bytes` is the payload of a full segment.
    pub fn new(segment_bytes: u64) -> Coalescer {
        Coalescer { segment_bytes, ..Coalescer::default() }
    }

    /// The number of bytes that wait.
    pub fn held_bytes(&self) -> u64 {
        self.held.len() as u64
    }

    /// Whether a write of `len` bytes has to wait.
    pub fn must_hold(&mut self, now_ns: u64, len: u64) -> bool {
        self.expire_ack_timer(now_ns);
        self.held_bytes() + len < self.segment_bytes
            && match self.mode {
                Coalescing::NoDelay => false,
                Coalescing::Nagle => self.acknowledged < self.partial_segment_end,
                Coalescing::Cork => self.held.is_empty() || now_ns < self.held_since_ns + CORK_NS,
            }
    }

    /// Adds to the data that waits.
    pub fn hold(&mut self, now_ns: u64, data: &[u8]) {
        if self.held.is_empty() {
            self.held_since_ns = now_ns;
        }
        self.held.extend_from_slice(data);
    }

    /// Takes the data that waits, if there is any.
    pub fn take_held(&mut self) -> Option<Bytes> {
        (!self.held.is_empty()).then(|| std::mem::take(&mut self.held).into())
    }

    /// When a timer ends the wait. `None` if nothing waits, or an earlier segment is in flight.
    pub fn release_at_ns(&self) -> Option<u64> {
        match self.mode {
            _ if self.held.is_empty() => None,
            Coalescing::Cork => Some(self.held_since_ns + CORK_NS),
            Coalescing::Nagle | Coalescing::NoDelay => self.ack_due_ns,
        }
    }

    /// Records that the sender transmits `len` bytes.
    pub fn on_send(&mut self, len: u64) {
        self.sent += len;
        if !len.is_multiple_of(self.segment_bytes) {
            self.partial_segment_end = self.sent;
        }
    }

    /// Records that `len` bytes reach the receiver.
    pub fn on_arrival(&mut self, now_ns: u64, len: u64) {
        self.expire_ack_timer(now_ns);
        // Data may have been in flight when this state was created.
        self.received = (self.received + len).min(self.sent);
        self.last_arrival_ns = Some(now_ns);
        if self.is_interactive && self.received - self.acknowledged <= self.segment_bytes {
            self.ack_due_ns.get_or_insert(now_ns + ACK_DELAY_NS);
        } else {
            self.acknowledge();
        }
    }

    /// Records that the receiver sends data, which carries an ACK.
    pub fn on_reply(&mut self, now_ns: u64) {
        self.expire_ack_timer(now_ns);
        self.is_interactive |= self.last_arrival_ns.is_some_and(|at| now_ns < at + ACK_DELAY_NS);
        self.acknowledge();
    }

    /// Makes the receiver acknowledge immediately, until it next replies quickly.
    pub fn stop_delaying_acks(&mut self) {
        self.is_interactive = false;
        self.acknowledge();
    }

    fn expire_ack_timer(&mut self, now_ns: u64) {
        if self.ack_due_ns.is_some_and(|due_ns| due_ns <= now_ns) {
            self.stop_delaying_acks();
        }
    }

    fn acknowledge(&mut self) {
        self.acknowledged = self.received;
        self.ack_due_ns = None;
    }
}
