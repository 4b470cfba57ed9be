//! Fault actions on individual messages, and on the rate at which a process reads them. Each action
//! is recorded under its plan entry, and ending a fault undoes only that entry's actions. The
//! models are in `world/network/message_faults` and `world/network/reader`.

use host::unit::{Rate, Ratio};

use super::control::FaultControl;
use crate::world::{MadsimApi, MessageFault, MessageFaultKind};

impl FaultControl<'_> {
    /// Limits the rate at which the host's process reads from its connections. A rate of zero stops
    /// reads. If several faults overlap, the lowest rate applies.
    pub fn slow_reader(&mut self, host: usize, rate: Rate) {
        self.cannot_reach(MadsimApi::Net);
        self.world.network.set_read_rate(
            &mut self.world.env,
            host,
            self.plan_entry_index,
            Some(rate),
        );
    }

    /// Undoes this fault's `slow_reader`.
    pub fn unslow_reader(&mut self, host: usize) {
        self.world.network.set_read_rate(&mut self.world.env, host, self.plan_entry_index, None);
    }

    /// Ends one of this fault's actions (duplicate, delay, corrupt or drop) on messages from `from`
    /// to `to`.
    pub fn end_message_fault(&mut self, from: usize, to: usize) {
        self.world.network.end_message_fault((from, to), self.plan_entry_index);
        let world = &mut *self.world;
        world.network.release_held_requests(&mut world.env, (from, to), self.plan_entry_index);
    }

    fn begin_message_fault(
        &mut self,
        route: (usize, usize),
        fraction: Ratio,
        kind: MessageFaultKind,
    ) {
        self.cannot_reach(MadsimApi::Net);
        let fault = MessageFault {
            plan_entry: self.plan_entry_index,
            rng_key: self.stream_key,
            fraction,
            kind,
        };
        self.world.network.begin_message_fault(route, fault);
    }

    /// Delivers the fraction `share` of the traffic from `from` to `to` a second time, at most
    /// `within_ns` later. Datagrams are duplicated individually. A stream is duplicated as a new
    /// connection that replays the start of an old one.
    pub fn duplicate_frames(&mut self, from: usize, to: usize, share: Ratio, within_ns: u64) {
        let kind = MessageFaultKind::Duplicate { max_delay_ns: within_ns };
        self.begin_message_fault((from, to), share, kind);
    }

    /// Delays the fraction `share` of datagrams, and of whole streams, by up to `by_ns`.
    pub fn delay_frames(&mut self, from: usize, to: usize, share: Ratio, by_ns: u64) {
        let kind = MessageFaultKind::Delay { max_delay_ns: by_ns };
        self.begin_message_fault((from, to), share, kind);
    }

    /// Corrupts the fraction `share` of messages in transit. The link layer detects the fraction
    /// `caught` of those and drops them, and a stream then retransmits them. The rest arrive with
    /// one byte changed.
    pub fn damage_frames(&mut self, from: usize, to: usize, share: Ratio, caught: Ratio) {
        let kind = MessageFaultKind::Corrupt { detected_fraction: caught };
        self.begin_message_fault((from, to), share, kind);
    }

    /// Splits the fraction `share` of the writes to a byte stream at a random byte, and delays the
    /// rest by up to `gap_ns`.
    pub fn split_segments(&mut self, from: usize, to: usize, share: Ratio, gap_ns: u64) {
        let kind = MessageFaultKind::Split { max_gap_ns: gap_ns };
        self.begin_message_fault((from, to), share, kind);
    }

    /// Resets a connection just before the fraction `share` of a program's writes to it.
    pub fn reset_at_writes(&mut self, from: usize, to: usize, share: Ratio) {
        self.begin_message_fault((from, to), share, MessageFaultKind::Reset);
    }

    /// Holds the fraction `share` of the requests of `class` until the fault ends, and resets their
    /// connections.
    pub fn hold_requests(&mut self, from: usize, to: usize, class: &str, share: Ratio) {
        let message_class_id = self.world.network.intern_message_class(class);
        let kind = MessageFaultKind::HoldRequest { message_class_id };
        self.begin_message_fault((from, to), share, kind);
    }

    /// Drops the fraction `share` of the messages of `class`, even from the middle of a stream.
    pub fn drop_class(&mut self, from: usize, to: usize, class: &str, share: Ratio) {
        let message_class_id = self.world.network.intern_message_class(class);
        let kind = MessageFaultKind::Drop { message_class_id };
        self.begin_message_fault((from, to), share, kind);
    }
}
