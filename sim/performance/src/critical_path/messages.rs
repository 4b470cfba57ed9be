//! Turns each message that arrives into the steps of its way.

use std::collections::BTreeMap;

use host::simulated::causes::Cause;
use util::Time;

use super::Wait;
use super::graph::{Node, NodeKind, Step};
use super::tracer::Tracer;

/// The simulator's own bookkeeping of lost messages is not complete, so the oldest are forgotten.
const MESSAGES_MAX: usize = 1 << 18;

/// Identifies a packet that a reader may wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MessageId {
    /// The id that the observer gives a message.
    Data(u64),
    /// The FIN that this endpoint sends. Some protocols end a response with it.
    Fin(usize),
}

/// What the link model has decided for a packet that enters the link.
#[derive(Clone, Copy, Debug, Default)]
pub struct Transmission {
    /// Until the link has sent its last byte.
    pub bandwidth_ns: Time,
    /// Whether packets of the link are being lost, so that a delay is a retransmission.
    pub is_lossy: bool,
    /// How long it may plausibly take without a loss.
    pub latency_max_ns: Time,
}

#[derive(Clone, Copy)]
pub(super) struct Message {
    pub from: usize,
    pub to: usize,
    /// The sending endpoint.
    pub endpoint: usize,
    /// The last point of its way that is known, and when that was.
    pub cause: Cause,
    pub at: Time,
    pub is_held: bool,
    pub transmission: Option<Transmission>,
}

impl Message {
    pub fn step(&self, wait: Wait) -> NodeKind {
        NodeKind::Step(Step { from: Some(self.from as u16), ..Step::of(wait) })
    }
}

#[derive(Default)]
pub(super) struct Messages {
    pub unread: BTreeMap<MessageId, Message>,
    /// By endpoint, what wrote the data that Nagle's algorithm holds, and when.
    coalesced: BTreeMap<usize, (Cause, Time)>,
}

impl Tracer {
    pub fn on_send(&mut self, id: MessageId, endpoint: usize, (from, to): (usize, usize)) {
        let mut message = Message {
            from,
            to,
            endpoint,
            cause: self.current,
            at: self.now,
            is_held: false,
            transmission: None,
        };
        if let Some((cause, since)) = self.messages.coalesced.remove(&endpoint) {
            let step = message.step(Wait::Nagle);
            message.cause = self.graph.push_step(step, to, (since, self.now), cause);
        }
        if self.messages.unread.len() == MESSAGES_MAX {
            self.messages.unread.pop_first();
        }
        self.messages.unread.insert(id, message);
        self.watch_send(id, &message);
    }

    /// Nagle's algorithm holds back a write to `endpoint`.
    pub fn on_coalesced(&mut self, endpoint: usize) {
        self.messages.coalesced.insert(endpoint, (self.current, self.now));
    }

    /// The message waits for a retransmission, or for a fault to release its link.
    pub fn on_held(&mut self, id: MessageId) {
        self.messages.unread.entry(id).and_modify(|message| message.is_held = true);
    }

    pub fn on_transmit(&mut self, id: MessageId, transmission: Transmission) {
        let Some(message) = self.messages.unread.get_mut(&id) else { return };
        if message.is_held {
            let step = message.step(Wait::Retransmission);
            message.cause =
                self.graph.push_step(step, message.to, (message.at, self.now), message.cause);
        } else if message.at < self.now {
            // It has waited for the window, which whatever runs now has opened.
            message.cause = self.graph.push(Node {
                kind: NodeKind::Resume,
                host: message.from as u16,
                at: self.now,
                since: self.graph.last_step_end(self.current),
                parent: self.current,
                other: message.cause,
                previous: Cause::UNKNOWN,
            });
        }
        message.at = self.now;
        message.transmission = Some(transmission);
    }

    /// Returns the cause of whatever the arrival wakes.
    pub fn on_arrival(&mut self, id: MessageId) -> Cause {
        let Some(mut message) = self.messages.unread.remove(&id) else { return Cause::UNKNOWN };
        message.cause = self.way_of(&message, self.now);
        if let MessageId::Data(_) = id {
            self.messages.unread.insert(id, message);
        }
        self.watch_arrival(id, &message);
        message.cause
    }

    /// Adds the steps of a message from where it was last seen up to `until`.
    pub(super) fn way_of(&mut self, message: &Message, until: Time) -> Cause {
        let Transmission { bandwidth_ns, is_lossy, latency_max_ns } =
            message.transmission.unwrap_or_default();
        let sent_at = until.min(message.at + bandwidth_ns);
        let is_delayed = is_lossy || (message.is_held && message.transmission.is_none());
        let resent_at = if is_delayed { until.saturating_sub(latency_max_ns) } else { 0 };
        let resent_at = resent_at.max(sent_at);
        let mut cause = message.cause;
        for (wait, span) in [
            (Wait::Bandwidth, (message.at, sent_at)),
            (Wait::Retransmission, (sent_at, resent_at)),
            (Wait::Network, (resent_at, until)),
        ] {
            cause = self.graph.push_step(message.step(wait), message.to, span, cause);
        }
        cause
    }

    pub fn on_read(&mut self, id: MessageId) {
        if let Some(message) = self.messages.unread.remove(&id) {
            self.consume(message.cause);
        }
    }

    pub fn on_lost(&mut self, id: MessageId) {
        self.messages.unread.remove(&id);
    }
}
