//! Drops all or a `share` of the messages of one class between the selected hosts (`on`) and the
//! others, and delivers the rest. Models a filter that fails on one kind of message, or a queue
//! that sheds low-priority traffic. Messages also disappear from within a stream, as if never sent,
//! so the loss is above the transport layer.
//!
//! The class is a name that the sending node chooses, such as `heartbeat`, `vote` or `append`, so
//! the fault is independent of the protocol. Each dropped message counts as an effect. An unused
//! class has no effects.
//!
//! Not supported: selecting messages by content. Source: the message filters of VOPR and
//! hashicorp/raft.

use host::settings::Text;
use host::unit::{Ratio, show_ratio};
use seed::fault::properties::{Facility, FaultProperties};
use seed::fault::{Fault, FaultControl};

use crate::per_target_fault;

crate::link_settings! {
    /// The parameters of `class_lossy`.
    pub struct Params {
        /// The class of messages to drop, as named by the sending node.
        class: Text = "heartbeat";
        /// The fraction of that class's messages to drop.
        share: Ratio = "100%";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Drops messages of one class between the selected hosts and the others for `lasts`. Nodes name \
    their classes. The store uses heartbeat, vote, append, raft, answer, hello, snapshot and \
    client.";
pub const PROPERTIES: FaultProperties = FaultProperties::NONE.acting_on(Facility::MessageClasses);

pub fn make_fault(p: Params) -> impl Fault {
    let sides = p.sides();
    let detail = format!(", {} of `{}` lost", show_ratio(p.share), p.class.0);
    let inject = move |c: &mut FaultControl<'_>, (a, b)| c.drop_class(a, b, &p.class.0, p.share);
    per_target_fault(sides, detail, inject, |c, (a, b)| c.end_message_fault(a, b))
        .with_end_event("class_lossy")
}
