//! Inputs and outputs of the partition state machine: log end offsets, events to emit and ISR
//! changes to propose. They are independent of the transport. Metadata is passed in unchanged, as
//! `PartitionState`.

use crate::event::BrokerEvent as Event;

/// The local log's end offset and durable end offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EndOffsets {
    pub(crate) log_end: i64,
    pub(crate) durable_end: i64,
}

/// An ISR change for the controller to confirm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IsrProposal {
    pub(crate) leader_epoch: i32,
    pub(crate) partition_epoch: i32,
    pub(crate) isr: Vec<i32>,
}

/// The actions that the caller must perform after a state change.
#[derive(Debug, Default)]
pub(crate) struct PartitionEffects {
    /// Events to emit, in order.
    pub(crate) events: Vec<Event>,
    /// An ISR change to send to the controller.
    pub(crate) isr_proposal: Option<IsrProposal>,
    /// A high watermark that stays hidden from consumers until the metadata log has committed it.
    pub(crate) watermark_to_log: Option<i64>,
    /// A follower's acknowledgement: its old end offset, its new end offset, and whether it is in
    /// the ISR.
    pub(crate) received_follower_ack: Option<(i64, i64, bool)>,
    /// Whether this broker's leader epoch ended, even if it also leads the next one.
    pub(crate) leader_epoch_ended: bool,
}
